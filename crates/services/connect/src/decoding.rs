//! Records whose bytes name a schema of the registry, as JSON.

use std::sync::Arc;

use keld_client::{SchemaFault, Schemas};
use keld_pipes::{Item, Payload};
use keld_schemas::Schema;

/// Makes JSON of a key and a value that name their schemas, and gives that of the value. The inner error
/// says why that cannot be.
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
