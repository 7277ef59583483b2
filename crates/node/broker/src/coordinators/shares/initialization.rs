//! Restores a share partition from its stored state, or initializes it at its start offset.

use super::persister_client::{Key, StoredState};
use super::settings::ShareSettings;
use crate::common::node_context::NodeContext;
use crate::tiering::reader::{OffsetLookup, RemoteReader, TieredQuery};
use keld_config::ShareOffsetReset;
use keld_env::ColdReads;
use keld_log::{CacheMiss, LogError};
use keld_replication::{Blocking, OffsetQuery, Partition, PartitionError, ReadFrom, ServedBy};
use keld_shares::SharePartition;
use keld_types::{ErrorCode, IsolationLevel, Offset};
use std::sync::Arc;

/// The inputs for loading a share partition.
#[derive(Debug)]
pub(super) struct Initializer<'a> {
    pub(super) node_context: &'a NodeContext,
    pub(super) cold_reads: &'a Arc<ColdReads>,
    pub(super) remote: Option<&'a RemoteReader>,
    pub(super) key: &'a Key,
    pub(super) partition: &'a Partition,
}

impl Initializer<'_> {
    /// Builds a share partition's in-memory state from `kept`, the state that the share coordinator
    /// stored. If no start offset was stored, starts at the offset that the group's reset policy
    /// selects.
    pub(super) async fn shares(
        &self,
        kept: &StoredState,
        settings: &ShareSettings,
    ) -> Result<SharePartition, ErrorCode> {
        let Some(start) = kept.start else {
            return Ok(SharePartition::begin(self.first_offset(settings.offset_reset).await?));
        };
        let now = self.node_context.env.clock.monotonic();
        SharePartition::load(start, &kept.batches, &settings.rules, now).map_err(|error| {
            let (group, partition) = (&self.key.group, self.partition.topic_partition());
            tracing::error!(
                %group, %partition, %error, "the state of a share partition is corrupt"
            );
            ErrorCode::UNKNOWN_SERVER_ERROR
        })
    }

    /// The offset at which a share group without stored state starts reading, according to the
    /// policy `reset`.
    async fn first_offset(&self, reset: ShareOffsetReset) -> Result<Offset, ErrorCode> {
        let wall_ms = self.node_context.env.clock.wall_ms();
        let query = match reset {
            ShareOffsetReset::Earliest => OffsetQuery::Earliest,
            ShareOffsetReset::Latest => OffsetQuery::Latest,
            ShareOffsetReset::ByDuration(back) => {
                let back_ms = i64::try_from(back.as_millis()).unwrap_or(i64::MAX);
                OffsetQuery::Timestamp(wall_ms.saturating_sub(back_ms).max(0))
            }
        };
        let from = ReadFrom::Consumer(IsolationLevel::ReadUncommitted);
        let epoch = Some(self.key.leader_epoch);
        let ask = |query| match self.partition.query_offset(query, from, epoch, Blocking::Refused) {
            Ok(answer) => Ok(Ok(answer.offset)),
            Err(PartitionError::Log(LogError::Cold { spot, .. })) => Err(spot),
            Err(error) => Ok(Err(crate::common::error_codes::error_code(&error))),
        };
        let mut found = ask(query);
        while let Err(CacheMiss { file, position, length }) = found {
            // The retry reports any I/O error.
            self.cold_reads.warm(file, position, length).await.ok();
            found = ask(query);
        }
        if let Some(query) = TieredQuery::covering(query, self.partition) {
            let reader = self.remote.ok_or(ErrorCode::KAFKA_STORAGE_ERROR)?;
            let (partition, served_by) = (self.partition, ServedBy::Leader);
            let lookup = OffsetLookup { partition, served_by, from, current_leader_epoch: epoch };
            let answer = reader.query_offset(lookup, query, reader.list_offsets_timeout()).await;
            found = Ok(answer.map(|answer| answer.offset).map_err(|error| error.error_code()));
        }
        match found {
            // No record is recent enough.
            Ok(Ok(Offset::NONE)) => {
                ask(OffsetQuery::Latest).unwrap_or(Err(ErrorCode::KAFKA_STORAGE_ERROR))
            }
            Ok(answer) => answer,
            Err(_) => Err(ErrorCode::KAFKA_STORAGE_ERROR),
        }
    }
}
