//! A partition looked through piece by piece.
//!
//! Batches are fetched as they are stored, the next answer while the one before it is looked through,
//! which happens on threads beside the one that waits for brokers. Brokers of Keld are told what is sought,
//! and leave out batches that have nothing of it.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::stream::{self, StreamExt};
use keld_client::{SharedLog, StoredBatches};
use keld_env::Env;
use keld_types::{IsolationLevel, Offset, TopicPartition};

use super::{Looked, Search};
use crate::failure::Failure;

/// Answers of a partition that are looked through or wait for it: each is 8 MiB at most.
const AHEAD_MAX: usize = 2;

/// Fetches that are not told what is sought after one that was told in vain: a broker without time to
/// spare lets each of them wait first.
const UNTOLD: u32 = 32;

/// What came of a stretch of a partition.
#[derive(Debug)]
pub(crate) struct Stretch {
    pub(crate) partition: TopicPartition,
    pub(crate) next: i64,
    pub(crate) looked: Looked,
}

/// The stretches of a partition in their order.
pub(crate) fn stretches(
    env: &Env,
    log: SharedLog,
    isolation: IsolationLevel,
    search: &Arc<Search>,
    (partition, range): (TopicPartition, Range<i64>),
) -> stream::BoxStream<'static, Result<Stretch, Failure>> {
    let (env, search, end) = (env.clone(), Arc::clone(search), range.end);
    let told = Arc::clone(&search);
    let answers = stream::unfold(Some(range.start), move |at| {
        let (log, search) = (log.clone(), Arc::clone(&told));
        async move {
            let at = at.filter(|at| *at < end)?;
            let is_told =
                search.untold.fetch_update(Relaxed, Relaxed, |it| it.checked_sub(1)).is_err();
            let sought = search.sought.as_ref().filter(|_| is_told);
            let sought = sought.map(|sought| (sought, Offset::new(end)));
            let answer = log.sifted_batches(Offset::new(at), isolation, sought).await;
            if is_told && matches!(answer, Ok((_, None))) {
                search.untold.store(UNTOLD, Relaxed);
            }
            // Nothing comes behind a failure, nor where nothing came.
            let next =
                answer.as_ref().ok().map(|(read, _)| read.next.get()).filter(|next| *next > at);
            Some((answer, next))
        }
    });
    let looked = answers.map(move |answer| {
        let (env, search) = (env.clone(), Arc::clone(&search));
        let (partition, range) = (partition.clone(), range.clone());
        async move {
            let (StoredBatches { batches, next }, sifted) = answer?;
            let work = move || {
                let mut looked = search.look(&partition, &batches, &range)?;
                if let Some(sifted) = sifted {
                    looked.records = looked.records.saturating_add(sifted.records);
                    looked.bytes = looked.bytes.saturating_add(sifted.bytes);
                }
                Ok(Stretch { partition, next: next.get(), looked })
            };
            let done: Option<Result<Stretch, String>> =
                env.block("look through records", work).await;
            done.ok_or(Failure::Silent)?.map_err(Failure::failed)
        }
    });
    looked.buffered(AHEAD_MAX).boxed()
}
