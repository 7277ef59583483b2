//! Scans a partition one fetch response at a time.
//!
//! Raw batches are scanned on blocking threads while the next fetch is in flight. Keld brokers
//! receive the filter and omit batches without a match.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::stream::{self, StreamExt};
use keld_client::{SharedLog, StoredBatches};
use keld_env::Env;
use keld_types::{IsolationLevel, Offset, TopicPartition};

use super::{ScanResult, Search};
use crate::command_error::Failure;

/// The maximum number of fetch responses per partition that a record search is scanning or has
/// queued. Each is at most 8 MiB.
const AHEAD_MAX: usize = 2;

/// How many fetches a search sends without its record filter after a broker has ignored the filter.
/// Sending it every time would be slow, because a busy broker delays each filtered fetch before it
/// declines to filter.
const UNTOLD: u32 = 32;

/// The scan result of one fetch response.
#[derive(Debug)]
pub struct ScannedFetch {
    /// The partition whose fetched records were scanned.
    pub partition: TopicPartition,
    /// The offset that follows the scanned records, where the next fetch starts.
    pub next: i64,
    /// The records in the fetch response that match the search, and the numbers of records and
    /// bytes scanned.
    pub result: ScanResult,
}

/// Scans an offset range of a partition for matching records, and returns the results as a stream
/// in offset order.
pub fn scan_range(
    env: &Env,
    log: SharedLog,
    isolation: IsolationLevel,
    search: &Arc<Search>,
    (partition, range): (TopicPartition, Range<i64>),
) -> stream::BoxStream<'static, Result<ScannedFetch, Failure>> {
    let (env, search, end) = (env.clone(), Arc::clone(search), range.end);
    let told = Arc::clone(&search);
    let answers = stream::unfold(Some(range.start), move |at| {
        let (log, search) = (log.clone(), Arc::clone(&told));
        async move {
            let at = at.filter(|at| *at < end)?;
            let is_told =
                search.untold.try_update(Relaxed, Relaxed, |it| it.checked_sub(1)).is_err();
            let sought = search.sought.as_ref().filter(|_| is_told);
            let sought = sought.map(|sought| (sought, Offset::new(end)));
            let answer = log.sifted_batches(Offset::new(at), isolation, sought).await;
            if is_told && matches!(answer, Ok((_, None))) {
                search.untold.store(UNTOLD, Relaxed);
            }
            // Stop after an error or a fetch that made no progress.
            let next =
                answer.as_ref().ok().map(|(read, _)| read.next.get()).filter(|next| *next > at);
            Some((answer, next))
        }
    });
    let result = answers.map(move |answer| {
        let (env, search) = (env.clone(), Arc::clone(&search));
        let (partition, range) = (partition.clone(), range.clone());
        async move {
            let (StoredBatches { batches, next }, sifted) = answer?;
            let work = move || {
                let mut result = search.look(&partition, &batches, &range)?;
                if let Some(sifted) = sifted {
                    result.records = result.records.saturating_add(sifted.records);
                    result.bytes = result.bytes.saturating_add(sifted.bytes);
                }
                Ok(ScannedFetch { partition, next: next.get(), result })
            };
            let done: Option<Result<ScannedFetch, String>> =
                env.block("look through records", work).await;
            done.ok_or(Failure::Silent)?.map_err(Failure::failed)
        }
    });
    result.buffered(AHEAD_MAX).boxed()
}
