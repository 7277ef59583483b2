//! The custom processors of generated topologies.

use super::operators::{SIZE, SIZE_MS};
use keld_record::Header;
use keld_streams::{
    Context, Every, KeyValueStore, ProcessError, Processor, Record, Stores, WindowStore,
};
use std::time::Duration;

/// Emits the difference from the key's previous value.
pub(super) struct Differences;

impl Processor for Differences {
    type Key = String;
    type Value = i64;
    type StateKey = String;
    type StateValue = i64;
    type OutKey = String;
    type OutValue = i64;

    fn process(
        &self,
        record: Record<'_, String, i64>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let difference = record.value - context.get(record.key)?.unwrap_or(0);
        context.put(record.key, record.value)?;
        context.forward(Record { value: &difference, ..record })
    }
}

/// Moves a value to or from the record's metadata.
pub(super) enum Metadata {
    ToHeader,
    FromHeader,
    AddOffset,
}

impl Processor for Metadata {
    type Key = String;
    type Value = i64;
    type StateKey = String;
    type StateValue = i64;
    type OutKey = String;
    type OutValue = i64;

    fn process(
        &self,
        record: Record<'_, String, i64>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let number = match self {
            Self::ToHeader => {
                let headers = vec![Header::new("number", record.value.to_be_bytes().to_vec())];
                return context.forward_with_headers(Record { value: &0, ..record }, headers);
            }
            Self::FromHeader => {
                let bytes = Header::last_value(context.headers(), "number").expect("a header");
                i64::from_be_bytes(bytes.try_into().expect("eight bytes"))
            }
            Self::AddOffset => record.value + 100 * context.input().expect("a record").offset,
        };
        context.forward(Record { value: &number, ..record })
    }
}

/// Emits the sum of the key's last windows, of which the oldest have expired.
pub(super) struct RecentSums(WindowStore<String, i64>);

impl RecentSums {
    pub(super) fn new(stores: &Stores<'_>, name: &str) -> Self {
        Self(stores.windows(name, Duration::from_millis(15)))
    }
}

impl Processor for RecentSums {
    type Key = String;
    type Value = i64;
    type StateKey = String;
    type StateValue = i64;
    type OutKey = String;
    type OutValue = i64;

    fn process(
        &self,
        record: Record<'_, String, i64>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let start = record.timestamp / 5 * 5;
        let current = self.0.fetch(context, record.key, start, start)?;
        let sum = record.value + current.first().map_or(0, |(_, sum)| *sum);
        self.0.put(context, record.key, start, &sum)?;

        let windows = self.0.fetch(context, record.key, start - 20, start)?;
        let total: i64 = windows.iter().map(|(_, sum)| *sum).sum();
        context.forward(Record { value: &total, ..record })
    }
}

/// Sums each key's values. Its timers emit all sums, and remove the even ones.
pub(super) enum TimedSums {
    StreamTime,
    StreamTimeAndWallClock,
    /// Stores the period of its last emission, so that a restart does not repeat it.
    OncePerPeriod(KeyValueStore<String, i64>),
}

impl Processor for TimedSums {
    type Key = String;
    type Value = i64;
    type StateKey = String;
    type StateValue = i64;
    type OutKey = String;
    type OutValue = i64;

    fn process(
        &self,
        record: Record<'_, String, i64>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let sum = record.value + context.get(record.key)?.unwrap_or(0);
        context.put(record.key, &sum)
    }

    fn every(&self) -> Option<Every> {
        Some(Every::StreamTime(SIZE))
    }

    fn punctuate(&self, now: i64, context: &mut Context<'_, Self>) -> Result<(), ProcessError> {
        if let Self::OncePerPeriod(periods) = self {
            let key = "last".to_owned();
            if periods.get(context, &key)?.is_some_and(|last| last >= now / SIZE_MS) {
                return Ok(());
            }
            periods.put(context, &key, &(now / SIZE_MS))?;
        }

        for (key, sum) in context.all()? {
            context.forward(Record { key: &key, value: &sum, timestamp: now })?;
            if sum % 2 == 0 {
                context.remove(&key)?;
            }
        }
        Ok(())
    }

    fn timers(&self) -> Vec<Every> {
        match self {
            Self::StreamTimeAndWallClock => vec![Every::WallClock(Duration::from_millis(7))],
            Self::StreamTime | Self::OncePerPeriod(_) => Vec::new(),
        }
    }

    fn on_timer(
        &self,
        _timer: usize,
        now: i64,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        self.punctuate(now, context)
    }
}
