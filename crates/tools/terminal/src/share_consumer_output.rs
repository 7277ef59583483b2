//! Writes share group records to standard output. Written records are acknowledged and the rest are
//! released.

use std::time::Duration;

use keld_client::{AcknowledgeType, ShareConsumer, ShareRecord};
use keld_env::Env;

use crate::stdio::Terminal;
use keld_command::command_error::Outcome;

/// The number of bytes of formatted records to collect for one write to standard output.
const CHUNK_BYTES: usize = 1 << 20;

/// Writes the records of a share consumer to standard output, and acknowledges them.
#[derive(Debug)]
pub struct ShareOutput<'a> {
    /// The runtime environment that provides the threads for blocking writes to standard output.
    pub env: &'a Env,
    /// The terminal to whose standard output the records are written.
    pub terminal: &'a mut Terminal,
    /// The share consumer from which the records are polled.
    pub consumer: ShareConsumer,
    /// How a record is acknowledged once it has been written to standard output: accept, release or
    /// reject.
    pub kind: AcknowledgeType,
    /// Maximum number of records to write.
    pub limit: Option<u64>,
    /// The number of records written to standard output so far.
    pub count: u64,
}

impl ShareOutput<'_> {
    /// Whether consuming should end, because the record limit is reached or standard output is
    /// closed.
    pub fn is_over(&self) -> bool {
        self.terminal.is_closed || self.limit.is_some_and(|limit| self.count >= limit)
    }

    /// Polls for records, which this consumer holds until their acquisition locks expire.
    pub async fn poll(
        &mut self,
        timeout: Duration,
    ) -> Result<Vec<ShareRecord>, keld_command::command_error::Failure> {
        Ok(self.consumer.poll(timeout).await?)
    }

    /// Writes records to standard output until the record limit is reached. The remaining records
    /// are released back to the share group.
    pub async fn write(
        &mut self,
        records: &[ShareRecord],
        print: impl Fn(&ShareRecord) -> Vec<u8>,
    ) {
        let mut rest = records;
        while !rest.is_empty() && !self.is_over() {
            let left = self.limit.map_or(u64::MAX, |limit| limit - self.count);
            let (mut bytes, mut count) = (Vec::new(), 0);
            for record in rest.iter().take(usize::try_from(left).unwrap_or(usize::MAX)) {
                bytes.extend(print(record));
                count += 1;
                if bytes.len() >= CHUNK_BYTES {
                    break;
                }
            }
            self.terminal.deliver(self.env, bytes).await;
            if self.terminal.is_closed {
                break;
            }
            let (written, unwritten) = rest.split_at(count);
            for record in written {
                self.consumer.acknowledge(record, self.kind);
            }
            self.count += count as u64;
            rest = unwritten;
        }
        for record in rest {
            self.consumer.acknowledge(record, AcknowledgeType::Release);
        }
    }

    /// Sends pending acknowledgements and leaves the group.
    pub async fn close(self) -> Outcome {
        Ok(self.consumer.close(Duration::from_secs(10)).await?)
    }
}
