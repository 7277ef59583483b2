//! The offsets of a connector, as `GET /connectors/NAME/offsets` returns them (KIP-875).

use keld_client::{Admin, Client, ClientError};
use keld_pipes::{Pipe, PipeDirection};
use serde_json::{Value, json};

use crate::pipe_context::group_id;
use crate::source_offsets;

/// The committed offsets of a sink, or the stored positions of a source.
pub(super) async fn read(client: &Client, pipe: &Pipe) -> Result<Vec<Value>, ClientError> {
    if let PipeDirection::In { .. } = pipe.way {
        let positions = match source_offsets::read(client, &format!("{}/", pipe.name)).await {
            // No source has stored a position yet.
            Err(ClientError::Topic { .. }) => return Ok(Vec::new()),
            positions => positions?,
        };
        let entry = |(name, position): (String, Value)| {
            let offset =
                if position.is_object() { position } else { json!({ "position": position }) };
            json!({ "partition": { "name": name }, "offset": offset })
        };
        return Ok(positions.into_iter().map(entry).collect());
    }
    let committed = Admin::new(client.clone()).list_group_offsets(&group_id(pipe), None).await?;
    let entries = committed.into_iter().map(|(at, committed)| {
        let what = format!("reading the committed offset of {at}");
        let offset = committed.map_err(|error| ClientError::Api { what, error })?.offset;
        Ok(json!({
            "partition": { "kafka_topic": at.topic.as_str(), "kafka_partition": at.partition.get() },
            "offset": { "kafka_offset": offset.get() },
        }))
    });
    entries.collect()
}
