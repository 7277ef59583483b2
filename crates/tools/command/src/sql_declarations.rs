//! The messages with which `keld apply` has `keld-sql --declarations` read and run the files in
//! `views`. A process takes one request and gives one response, each as a line of JSON.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A request to `keld-sql`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SqlRequest {
    /// Compares the text of each file, by the name of its object, with the stored definitions.
    Compare(BTreeMap<String, String>),
    /// Creates or replaces an object.
    Declare {
        /// The object's name.
        name: String,
        /// The text of its file.
        text: String,
        /// The inputs that a new pipe is about to create or fill.
        awaited_topics: Vec<String>,
    },
    /// Drops the object with this name.
    Drop(String),
}

/// The response to a [`SqlRequest`].
#[derive(Default, Debug, Serialize, Deserialize)]
pub struct SqlResponse {
    /// The message and the hint, if the request failed.
    pub error: Option<(String, Option<String>)>,
    /// The statement's warnings.
    pub notices: Vec<String>,
    /// The compared objects, by name.
    pub declared: BTreeMap<String, DeclaredSql>,
    /// The kind of each stored object, by name.
    pub stored: BTreeMap<String, String>,
}

/// The table or view that a file declares.
#[derive(Debug, Serialize, Deserialize)]
pub struct DeclaredSql {
    /// `table`, `view`, `stream` or `materialized view`.
    pub kind: String,
    /// Whether it writes a topic with its name.
    pub has_topic: bool,
    /// The topics, tables and views that it reads.
    pub inputs: Vec<String>,
    /// The partitions and configs of its topic, which a replacement does not change.
    pub topic_options: BTreeMap<String, String>,
    /// Whether the stored definition equals it.
    pub is_current: bool,
}
