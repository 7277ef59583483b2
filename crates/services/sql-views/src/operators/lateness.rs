//! The parts that the operators share which correct their results for late rows
//! (`docs/design/late-records.md`).

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use keld_streams::{Context, ProcessError, Processor, Record};

use crate::changes::{Change, json_array};

/// State outlives the last row that can need it by this much, which covers the rounding of times.
const MARGIN_MS: i64 = 1000;

/// The entries that a scan reads first. Most need only a few, and each further page doubles them.
const PAGE_ENTRIES_MIN: usize = 4;
const PAGE_ENTRIES_MAX: usize = 1024;

/// How far behind the watermark an operator accepts a row.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lateness {
    /// Results wait for the rows that are at most this far behind.
    pub(crate) grace_ms: i64,
    /// A row that is at most this much later corrects the results.
    pub(crate) late_ms: i64,
}

/// The results of a group before and after a late change, with their timestamps by ID.
#[derive(Default)]
pub(crate) struct Difference {
    pub(crate) before: Results,
    pub(crate) after: Results,
}

type Results = BTreeMap<Bytes, (Bytes, i64)>;

impl Lateness {
    /// Whether the results up to `time_ms` have been passed on.
    pub(crate) fn is_closed(self, time_ms: i64, watermark: i64) -> bool {
        time_ms + self.grace_ms < watermark
    }

    /// Whether the state that a row with `time_ms` needs may be gone.
    pub(crate) fn is_expired(self, time_ms: i64, watermark: i64) -> bool {
        self.is_closed(time_ms + self.late_ms, watermark)
    }

    /// How far behind the watermark an entry must be kept, if rows up to `reach_ms` later need it.
    pub(crate) fn retention(self, reach_ms: i64) -> Duration {
        Duration::from_millis((reach_ms + self.grace_ms + self.late_ms + MARGIN_MS).unsigned_abs())
    }
}

impl Difference {
    /// Passes on the results that differ.
    pub(crate) fn forward<P: Processor<OutKey = (), OutValue = Change>>(
        mut self,
        group: &[u8],
        context: &mut Context<'_, P>,
    ) -> Result<(), ProcessError> {
        let mut forward = |weight: i8, id: &Bytes, (row, timestamp): (Bytes, i64)| {
            forward_in_group(group, &Change { weight, id: id.clone(), row }, timestamp, context)
        };
        for (id, before) in self.before {
            let after = self.after.remove(&id);
            if after.as_ref() != Some(&before) {
                forward(-1, &id, before)?;
                after.map_or(Ok(()), |after| forward(1, &id, after))?;
            }
        }
        self.after.into_iter().try_for_each(|(id, after)| forward(1, &id, after))
    }
}

/// Passes on a result with its group in its ID, so that a row which moves to another group and task
/// gets a new one.
pub(crate) fn forward_in_group<P: Processor<OutKey = (), OutValue = Change>>(
    group: &[u8],
    change: &Change,
    timestamp: i64,
    context: &mut Context<'_, P>,
) -> Result<(), ProcessError> {
    let value = Change { id: json_array(&[group, &change.id]), ..change.clone() };
    context.forward(Record { key: &(), value: &value, timestamp })
}

/// Returns the entries from the key `first` on, up to the first that is not wanted. `read` returns
/// a number of entries from a key on.
pub(crate) fn scan_while<V>(
    first: &[u8],
    read: impl Fn(&[u8], usize) -> Result<Vec<(Bytes, V)>, ProcessError>,
    mut is_wanted: impl FnMut(&Bytes, &V) -> bool,
) -> Result<Vec<(Bytes, V)>, ProcessError> {
    let mut found: Vec<(Bytes, V)> = Vec::new();
    let mut count = PAGE_ENTRIES_MIN;
    loop {
        let page = match found.last() {
            Some((last, _)) => read(&[&last[..], b"\0"].concat(), count)?,
            None => read(first, count)?,
        };
        let known = found.len();
        found.extend(page.into_iter().take_while(|(key, value)| is_wanted(key, value)));
        if found.len() - known < count {
            return Ok(found);
        }
        count = PAGE_ENTRIES_MAX.min(2 * count);
    }
}
