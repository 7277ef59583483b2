//! The types with which an application commits only between its source's transactions
//! (`docs/design/commit-boundaries.md`).
//!
//! A writer numbers its records with *units*, each of which has whole transactions. The *boundary*
//! `n` is the state after all units below `n`.

use crate::task_state::StoreId;
use futures_util::future::BoxFuture;
use keld_record::Header;
use keld_types::TopicName;
use std::collections::BTreeMap;

/// The header with a record's unit and its index in that unit, such as `17.0`.
pub(crate) const ORDER_HEADER: &str = "__keld.order";

const PROGRESS_PREFIX: &str = ",boundary_";

/// The boundaries `first..=open`, at each of which a topic has a true state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Boundaries {
    /// The writer has merged units before this one, or written a snapshot.
    pub first: i64,
    /// The first unit that is not complete.
    pub open: i64,
}

/// How far a numbered input may be processed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UnitLimit {
    /// The records of this unit and of later ones wait.
    pub open: i64,
    /// No record that was committed before the lookup has a higher unit, unless another writer has
    /// numbered it. Such a record must not wait, because its unit may never be complete.
    pub newest: i64,
}

/// The newest state of the inputs that has only whole transactions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Frontier {
    /// The limit of each numbered input. The others are read to their ends.
    pub limits: BTreeMap<TopicName, UnitLimit>,
    /// The boundaries of all inputs, if they have the units of one source. The output then has
    /// those units too. Otherwise the application numbers it by the clock.
    pub shared: Option<Boundaries>,
}

/// The state of an application's output. It is committed in the metadata of the offset in
/// partition 0 of the input whose name sorts first, as in `,boundary_12_17_0:1`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OutputProgress {
    /// `None` until the task's current owner has reached a boundary.
    pub boundaries: Option<Boundaries>,
    /// Whether the output lacks results of records below the committed offsets.
    pub is_held: bool,
}

/// The function of `Topology::commit_at_boundaries`.
pub(crate) type FindFrontier = dyn Fn(u64) -> BoxFuture<'static, Option<Frontier>> + Send + Sync;

pub(crate) struct BoundaryPlan {
    pub(crate) find: Box<FindFrontier>,
    /// The store for the output of an unfinished step. A topology without state has none, because
    /// it takes no row back.
    pub(crate) held: Option<StoreId>,
}

impl Boundaries {
    /// The boundaries of an output whose `inputs` have had no record since `self.open`.
    #[must_use]
    pub fn extended_to(self, inputs: Self) -> Self {
        let first = if inputs.first <= self.open { self.first } else { inputs.first };
        Self { first, open: inputs.open }
    }
}

impl OutputProgress {
    /// Reads the progress in the metadata of a committed offset.
    pub fn parse(metadata: &str) -> Option<Self> {
        let mut numbers = metadata.split_once(PROGRESS_PREFIX)?.1.split(['_', ':']);
        let mut next = || numbers.next()?.parse::<i64>().ok();
        let boundaries = Boundaries { first: next()?, open: next()? };
        Some(Self { boundaries: Some(boundaries).filter(|it| it.open > 0), is_held: next()? != 0 })
    }

    pub(crate) fn encode(self) -> String {
        let Boundaries { first, open } =
            self.boundaries.unwrap_or(Boundaries { first: 0, open: 0 });
        format!("{PROGRESS_PREFIX}{first}_{open}_{}:1", u8::from(self.is_held))
    }
}

/// The unit of a record with `headers`, if it is numbered.
pub(crate) fn unit_of(headers: &[Header]) -> Option<i64> {
    let order = std::str::from_utf8(Header::last_value(headers, ORDER_HEADER)?).ok()?;
    order.split_once('.')?.0.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_read_back_from_the_end_of_other_metadata() {
        for boundaries in [None, Some(Boundaries { first: 12, open: 17 })] {
            let progress = OutputProgress { boundaries, is_held: boundaries.is_none() };
            let metadata = format!("host:80{}", progress.encode());
            assert_eq!(OutputProgress::parse(&metadata), Some(progress));
        }
        assert_eq!(OutputProgress::parse("host:80"), None);
    }
}
