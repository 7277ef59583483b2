//! Adds the authenticated writer's identity, as record headers, to each pipe definition produced to
//! `__keld_pipes`, and to each SQL definition. A pipe is a built-in connector.
//!
//! A pipe runs with its owner's permissions, and clients write definitions directly, so the owner
//! in a record's value proves nothing. `keld-pipes` reads these headers in `pipe_owner.rs`.

use super::sql_definitions;
use crate::common::node_context::NodeContext;
use crate::network::request_context::RequestContext;
use keld_record::{BatchBuilder, BatchProducer, Compression, Header, Record, RecordBatch};
use keld_security::acl::{AclOperation, CLUSTER_NAME, ResourceType};
use keld_types::{ErrorCode, TopicName};

const TOPIC: &str = "__keld_pipes";

/// The key prefix of the records in `__keld_pipes` that define a pipe (a built-in connector).
const DEFINITION: &[u8] = b"pipe/";

/// The prefix of the record headers in which the broker stores who wrote a pipe (connector)
/// definition. Only the broker sets these headers.
const WRITER: &str = "keld.writer.";

/// The maximum decompressed size of a batch for [`TOPIC`].
const BYTES_MAX: u64 = 16 << 20;

/// Returns `batch` with the writer's identity in the headers of each definition. Other topics
/// are unaffected, and so is a broker without an authorizer.
#[inline]
pub(super) fn identify_writer(
    context: &RequestContext,
    node: &NodeContext,
    topic: &TopicName,
    batch: RecordBatch,
) -> Result<RecordBatch, ErrorCode> {
    if context.access.is_none() || ![TOPIC, sql_definitions::TOPIC].contains(&topic.as_str()) {
        return Ok(batch);
    }

    let is_sql = topic.as_str() == sql_definitions::TOPIC;
    if is_sql && !is_admin(context) {
        let image = node.image_now();
        for record in batch.records_bounded(BYTES_MAX).map_err(|_| ErrorCode::INVALID_RECORD)? {
            let record = record.map_err(|_| ErrorCode::INVALID_RECORD)?;
            sql_definitions::authorize(context, &image, &record)?;
        }
    }

    // A batch that cannot be rewritten must not be appended with the client's own headers.
    let prefix: &[u8] = if is_sql { &[] } else { DEFINITION };
    with_headers(batch, prefix, &writer_headers(context)).ok_or(ErrorCode::INVALID_RECORD)
}

/// With either permission, a user can already act as any other.
fn is_admin(context: &RequestContext) -> bool {
    [AclOperation::Alter, AclOperation::ClusterAction]
        .into_iter()
        .any(|operation| context.permits(operation, ResourceType::Cluster, CLUSTER_NAME))
}

fn writer_headers(context: &RequestContext) -> Vec<Header> {
    let identity = [
        ("principal", context.principal.to_string()),
        ("host", context.host().to_string()),
        ("admin", is_admin(context).to_string()),
    ];
    let groups = context.principal.groups().iter().map(|group| ("group", group.clone()));
    let all = identity.into_iter().chain(groups);
    all.map(|(name, value)| Header::new(format!("{WRITER}{name}"), value)).collect()
}

#[cold]
fn with_headers(batch: RecordBatch, key_prefix: &[u8], writer: &[Header]) -> Option<RecordBatch> {
    batch.verify_crc().ok()?;
    let is_definition = |it: &Record| it.key.as_deref().unwrap_or_default().starts_with(key_prefix);
    let header = *batch.header();
    let producer = BatchProducer {
        id: header.producer_id,
        epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
    };
    let mut builder = BatchBuilder::new(Compression::None)
        .producer(producer)
        .transactional(header.is_transactional())
        .control(header.is_control());
    let mut has_definition = false;
    for record in batch.records_bounded(BYTES_MAX).ok()? {
        let mut record = record.ok()?;
        if is_definition(&record) {
            has_definition = true;
            record.headers.retain(|it| !it.key.starts_with(WRITER.as_bytes()));
            record.headers.extend_from_slice(writer);
        }
        builder.append_record(&record).ok()?;
        if builder.size() as u64 > BYTES_MAX {
            return None;
        }
    }
    if has_definition { builder.finish_batch().ok() } else { Some(batch) }
}
