//! A schema of the registry, and values as its serializers write them: a 0, the id in four bytes, the data.

use std::sync::Arc;

use bytes::Bytes;
use keld_schemas::Schema;
use keld_schemas::json::Json;

/// See the module's documentation.
#[derive(Clone, Debug)]
pub struct Registered {
    /// By which readers ask for it.
    pub id: i32,
    /// The schema.
    pub schema: Arc<Schema>,
}

impl Registered {
    /// The bytes of a value that is given as JSON; the error says what does not fit.
    pub(crate) fn write(&self, text: &str) -> Result<Bytes, String> {
        let value = Json::parse(text).map_err(|error| format!("the value is no JSON: {error}"))?;
        let data = self.schema.write_data(&value);
        let data = data.map_err(|error| format!("schema {}: {error}", self.id))?;
        Ok([&[0], &self.id.to_be_bytes()[..], &data].concat().into())
    }
}
