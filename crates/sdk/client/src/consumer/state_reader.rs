//! Reads a topic from which a service builds its state, such as `_schemas`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use futures_util::future::BoxFuture;
use keld_record::{Record, RecordError};
use keld_types::{ErrorCode, Offset};

use super::partition_reader::{LogRead, SharedLog, StoredBatches};
use crate::ClientError;

/// The result of [`SharedLog::read_state`].
#[derive(Clone, Debug)]
pub enum StateRead {
    /// The next records.
    Records(LogRead),
    /// The topic does not exist.
    Missing,
    /// The topic was recreated, or its first records were deleted. It now starts at this offset.
    StartOver(Offset),
}

impl SharedLog {
    /// Like [`Self::read`], for a topic that may not exist yet, or no longer has the offset `from`.
    /// A denial is an error, never a missing topic.
    pub async fn read_state(&self, from: Offset, wait: Duration) -> Result<StateRead, ClientError> {
        match self.read(from, wait).await {
            Err(error) if error.is_topic_denied() => Err(error),
            Err(ClientError::Topic { .. }) => Ok(StateRead::Missing),
            Err(error) if error.code() == Some(ErrorCode::OFFSET_OUT_OF_RANGE) => {
                self.start().await.map(StateRead::StartOver)
            }
            read => read.map(StateRead::Records),
        }
    }

    /// The last committed record of each wanted key in `offsets`, which may be a tombstone. Starts
    /// over if the first records are deleted meanwhile.
    pub fn latest_records<'a>(
        &'a self,
        offsets: Range<Offset>,
        is_wanted: &'a (dyn Fn(&str) -> bool + Sync),
    ) -> BoxFuture<'a, Result<BTreeMap<String, Record>, ClientError>> {
        Box::pin(async move {
            let mut latest = BTreeMap::new();
            let mut next = offsets.start;
            while next < offsets.end {
                let read = match self.next_batches(next).await {
                    Err(error) if error.code() == Some(ErrorCode::OFFSET_OUT_OF_RANGE) => {
                        let start = self.start().await?;
                        if start <= next || start >= offsets.end {
                            return Err(error);
                        }
                        latest.clear();
                        next = start;
                        continue;
                    }
                    read => read?,
                };

                let damaged = |error: RecordError| ClientError::Records {
                    partition: self.partition.clone(),
                    offset: next,
                    reason: error.to_string(),
                };
                for batch in &read.batches {
                    for record in batch.records().map_err(damaged)? {
                        let record = record.map_err(damaged)?;
                        let key = record.key.as_deref().unwrap_or_default();
                        let key = String::from_utf8_lossy(key).into_owned();
                        if (next..offsets.end).contains(&record.offset) && is_wanted(&key) {
                            latest.insert(key, record);
                        }
                    }
                }
                next = read.next;
            }
            Ok(latest)
        })
    }

    /// Reads past `from`. A new leader's high watermark can be below the old one's for a moment.
    async fn next_batches(&self, from: Offset) -> Result<StoredBatches, ClientError> {
        let clock = &*self.writer.env().clock;
        let after = self.writer.config().api_timeout;
        let deadline = clock.monotonic() + after;
        loop {
            let read = self.stored_batches(from).await?;
            if read.next > from {
                return Ok(read);
            }
            if clock.monotonic() >= deadline {
                let what = format!("reading {}", self.partition);
                return Err(ClientError::Timeout { what, after });
            }
            clock.sleep_until(clock.monotonic() + self.writer.config().retry_backoff).await;
        }
    }
}
