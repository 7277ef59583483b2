//! Serializes values in the Schema Registry wire format: a zero byte, a four-byte schema id, then
//! the data.

use std::sync::Arc;

use bytes::Bytes;
use keld_schemas::Schema;
use keld_schemas::json::Json;

/// A schema with its Schema Registry id.
#[derive(Clone, Debug)]
pub struct RegisteredSchema {
    /// The schema id, which consumers use to fetch the schema.
    pub id: i32,
    /// The parsed schema.
    pub schema: Arc<Schema>,
}

impl RegisteredSchema {
    /// Serializes a JSON value. Fails if it does not match the schema.
    pub(crate) fn write(&self, text: &str) -> Result<Bytes, String> {
        let value =
            Json::parse(text).map_err(|error| format!("the value is not valid JSON: {error}"))?;
        let data = self.schema.write_data(&value);
        let data = data.map_err(|error| format!("schema {}: {error}", self.id))?;
        Ok([&[0], &self.id.to_be_bytes()[..], &data].concat().into())
    }
}
