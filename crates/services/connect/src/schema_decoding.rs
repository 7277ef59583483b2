//! Deserializes keys and values in the Schema Registry wire format to JSON.

use std::sync::Arc;

use keld_client::{SchemaFault, Schemas};
use keld_pipes::{Item, Payload};
use keld_schemas::Schema;

/// Replaces a schema-encoded key and value with JSON, and returns the value's schema. The outer
/// error is a failed registry request, the inner one an undecodable record.
pub(crate) async fn decode(
    schemas: &mut Schemas,
    item: &mut Item,
) -> Result<Result<Option<Arc<Schema>>, String>, String> {
    let value = match &item.value {
        Payload::Bytes(bytes) => Some(bytes.clone()),
        Payload::Nothing | Payload::Json(_) => None,
    };
    let mut known = None;
    for (bytes, is_key) in [(item.key.clone(), true), (value, false)] {
        let Some(bytes) = bytes.filter(|bytes| Schemas::id_of(bytes).is_some()) else { continue };
        match schemas.decode(&bytes).await {
            Ok((text, _)) if is_key => item.key = Some(text.into()),
            Ok((text, schema)) => {
                item.value = Payload::Bytes(text.into());
                known = Some(schema);
            }
            Err(SchemaFault::Client(error)) => return Err(error.to_string()),
            Err(SchemaFault::Value(reason)) => return Ok(Err(reason)),
        }
    }
    Ok(Ok(known))
}
