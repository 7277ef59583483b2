//! Writes consumed records to standard output. Offsets of records that were not written are not
//! committed.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_client::{Consumer, ConsumerRecord};
use keld_env::Env;
use keld_types::{Offset, TopicPartition};

use crate::stdio::Terminal;
use keld_command::command_error::{Failure, Outcome};

/// The number of bytes of formatted records to collect for one write to standard output.
const CHUNK_BYTES: usize = 1 << 20;

/// How long shutdown waits for a slow reader of standard output.
const READER_TIMEOUT: Duration = Duration::from_secs(1);

type Offsets = BTreeMap<TopicPartition, Offset>;

/// Writes a consumer's records to standard output, and keeps the consumer's positions in line with
/// what has really been written.
#[derive(Debug)]
pub struct ConsumerOutput<'a> {
    env: &'a Env,
    /// The terminal to whose standard output the records are written.
    pub terminal: &'a mut Terminal,
    /// The consumer from which the records are polled.
    pub consumer: &'a mut Consumer,
    /// The number of records written to standard output so far.
    pub count: u64,
    /// The partition offsets of the write to standard output that is in progress, if there is one.
    pending: Option<PendingWrite>,
}

/// Tracks how far each partition's records have been written to standard output while a write is in
/// progress.
#[derive(Debug)]
struct PendingWrite {
    /// For each partition, the offset that follows the records already written to standard output.
    written: Offsets,
    /// For each partition, the offset that will follow the written records once the current write
    /// completes.
    writing: Offsets,
}

impl PendingWrite {
    /// Returns the partition offsets as they are before any of `records` is written to standard
    /// output.
    fn before(records: &[ConsumerRecord]) -> Self {
        let mut start = Offsets::new();
        for run in records.chunk_by(|one, next| one.partition == next.partition) {
            if let Some(first) = run.first() {
                start.entry(first.partition.clone()).or_insert(first.offset);
            }
        }
        Self { writing: start.clone(), written: start }
    }

    /// Marks `records` as being written.
    fn begin(&mut self, records: &[ConsumerRecord]) {
        let runs = records.chunk_by(|one, next| one.partition == next.partition);
        let lasts = runs.filter_map(|run| run.last());
        self.writing.extend(lasts.map(|last| (last.partition.clone(), last.offset.next())));
    }
}

impl<'a> ConsumerOutput<'a> {
    /// Creates a writer that has written no records yet.
    pub fn new(env: &'a Env, terminal: &'a mut Terminal, consumer: &'a mut Consumer) -> Self {
        Self { env, terminal, consumer, count: 0, pending: None }
    }

    /// Whether `limit` records have been written.
    pub fn is_full(&self, limit: Option<u64>) -> bool {
        limit.is_some_and(|limit| self.count >= limit)
    }

    /// Writes polled records to standard output until `limit` records have been written in total.
    /// `print` formats each record, or returns `None` to skip it. The consumer is rewound to the
    /// first record that was over the limit or could not be written.
    pub async fn write(
        &mut self,
        records: &[ConsumerRecord],
        limit: Option<u64>,
        print: impl Fn(&ConsumerRecord) -> Option<Vec<u8>>,
    ) -> Outcome {
        let append = move |record: &ConsumerRecord, out: &mut Vec<u8>| {
            print(record).map(|text| out.extend_from_slice(&text)).is_some()
        };
        self.write_with(records, limit, append).await
    }

    /// Like [`Self::write`], without an allocation for each record. `append` adds a record to the
    /// output, or returns false to skip it.
    pub async fn write_with(
        &mut self,
        records: &[ConsumerRecord],
        limit: Option<u64>,
        append: impl Fn(&ConsumerRecord, &mut Vec<u8>) -> bool,
    ) -> Outcome {
        let mut rest = records;
        let pending = self.pending.insert(PendingWrite::before(records));
        while !rest.is_empty() {
            let (mut bytes, mut taken, mut written) = (Vec::new(), 0, 0_u64);
            for record in rest {
                if bytes.len() >= CHUNK_BYTES
                    || limit.is_some_and(|limit| self.count + written >= limit)
                {
                    break;
                }
                taken += 1;
                written += u64::from(append(record, &mut bytes));
            }
            if taken == 0 {
                return self.settle().await;
            }
            let (chunk, after) = rest.split_at(taken);
            pending.begin(chunk);
            if written > 0 {
                self.terminal.deliver(self.env, bytes).await;
            }
            if self.terminal.is_closed {
                return self.settle().await;
            }
            pending.written.clone_from(&pending.writing);
            self.count += written;
            rest = after;
        }
        self.pending = None;
        Ok(())
    }

    /// Seeks the consumer back to the first record of each partition that has not been written to
    /// standard output. Call this before closing the consumer, because a write may have been
    /// interrupted.
    pub async fn settle(&mut self) -> Outcome {
        let Some(pending) = self.pending.take() else { return Ok(()) };
        let clock = &*self.env.clock;
        let is_delivering = self.terminal.is_delivering();
        tokio::select! {
            biased;
            () = self.terminal.delivered() => {}
            () = clock.sleep_until(clock.monotonic() + READER_TIMEOUT) => {
                self.terminal.give_up_output();
            }
        }
        let is_through = is_delivering && !self.terminal.is_closed;
        let end = if is_through { pending.writing } else { pending.written };
        for (partition, offset) in end {
            self.consumer.seek(&partition, offset)?;
        }
        Ok(())
    }
}

/// Fails if standard output did not accept all records that the group consumed.
pub fn check_written(terminal: &mut Terminal, group: &str) -> Outcome {
    terminal.take_failure().map_or(Ok(()), |error| {
        let message = format!("cannot write to standard output: {error}");
        let hint = format!("group {group} resumes at the first record that was not written");
        Err(Failure::failed(message).with_hint(hint))
    })
}
