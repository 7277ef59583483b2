//! What a source and a sink are given, and what each has to do.
//!
//! A new one is a file in `sources` or `sinks` and a line in `kinds`: its settings with their words for
//! people, what it does with a sample, and what it does with the world.

use std::convert::Infallible;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use keld_pipes::{Item, Kind, Options, Pipe};
use keld_schemas::Schema;
use keld_types::{Offset, TopicPartition};

use crate::outlet::Outlet;
use crate::place::Place;
use crate::report::Report;

/// A kind of source.
#[derive(Clone, Copy)]
pub(crate) struct Source {
    pub(crate) kind: &'static Kind,
    /// Only one node runs it at a time.
    pub(crate) is_alone: bool,
    /// The items of what somebody would send, at a time in nanoseconds. Touches nothing.
    pub(crate) sample: Sample,
    /// Brings items until it fails, and says why in one sentence. Whoever ends it drops it.
    pub(crate) run: fn(Inflow) -> Endless,
}

type Sample = fn(&Options, &[u8], i64) -> Result<Vec<Item>, String>;

/// Goes on until it fails.
pub(crate) type Endless = BoxFuture<'static, Result<Infallible, String>>;

/// What a source works with.
#[derive(Clone, Debug)]
pub(crate) struct Inflow {
    /// Tasks started through its environment end with the source.
    pub(crate) place: Place,
    pub(crate) pipe: Arc<Pipe>,
    pub(crate) options: Options,
    /// Takes items, and answers when the promises of their classes hold.
    pub(crate) outlet: Arc<Outlet>,
    pub(crate) report: Arc<Report>,
}

impl Inflow {
    /// The time: nanoseconds since 1970.
    pub(crate) fn now_ns(&self) -> i64 {
        self.place.env.clock.wall_ms().saturating_mul(1_000_000)
    }
}

/// A kind of sink.
#[derive(Clone, Copy)]
pub(crate) struct SinkKind {
    pub(crate) kind: &'static Kind,
    /// Prepares to write; the error says in one sentence why it cannot.
    pub(crate) open: fn(Outflow) -> Opening,
}

/// A sink that is being prepared.
pub(crate) type Opening = BoxFuture<'static, Result<Box<dyn Sink>, String>>;

/// What a sink works with.
#[derive(Clone, Debug)]
pub(crate) struct Outflow {
    pub(crate) place: Place,
    pub(crate) pipe: Arc<Pipe>,
    pub(crate) options: Options,
}

/// Takes records away, one partition's at a time and in their order.
pub(crate) trait Sink: Send {
    /// Gets a partition. The note is what [`write`](Self::write) gave with the offset that was committed
    /// last, on whichever node; what came behind it will come again.
    fn begin<'a>(
        &'a mut self,
        _partition: &'a TopicPartition,
        _note: &'a str,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// These partitions are somebody else's: what was collected of them is forgotten.
    fn leave(&mut self, _partitions: &[TopicPartition]) {}

    /// Takes items. All of them are safe when it completes, but for those that it refuses. After an error
    /// the same items come again; the text says in one sentence what is wrong.
    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<Written, String>>;

    /// Makes safe what was collected and is due, or all of it, and gives where those partitions go on.
    /// Asked for every second or more often.
    fn settle(
        &mut self,
        _is_last: bool,
    ) -> BoxFuture<'_, Result<Vec<(TopicPartition, Offset)>, String>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
}

/// Items of one partition.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) partition: TopicPartition,
    pub(crate) items: Vec<Item>,
    /// Where the partition goes on.
    pub(crate) next: Offset,
    /// The schema of the last of them, where the registry has one.
    pub(crate) schema: Option<Arc<Schema>>,
}

/// What became of a batch.
#[derive(Debug, Default)]
pub(crate) struct Written {
    /// Kept with the offset.
    pub(crate) note: String,
    /// Items that will never be taken, by their place in the batch, with the reasons.
    pub(crate) refused: Vec<(usize, String)>,
    /// It was only collected: [`Sink::settle`] says when it is safe.
    pub(crate) is_held: bool,
}
