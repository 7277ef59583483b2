//! The GUID of a schema: a hash of its content, which is the same in every context and cluster.

use md5::{Digest as _, Md5};
use serde_json::Value;

use crate::Format;

/// Computes the GUID of a schema from its canonical `text`, its `references` as the registry's API
/// lists them, and its `contract`: the metadata and the rule set.
pub fn schema_guid(
    format: Format,
    text: &str,
    references: impl IntoIterator<Item = Value>,
    contract: [Option<&Value>; 2],
) -> [u8; 16] {
    let mut bytes = text.as_bytes().to_vec();
    let mut append = |part: &str| {
        bytes.push(0);
        bytes.extend_from_slice(part.as_bytes());
    };

    // For a plain Avro schema, the GUID is the hash of the text alone.
    if format != Format::Avro {
        append(format.name());
    }
    for reference in references {
        append(&reference.to_string());
    }
    for mut value in contract.into_iter().flatten().cloned() {
        value.sort_all_objects();
        append(&value.to_string());
    }
    Md5::digest(&bytes).into()
}
