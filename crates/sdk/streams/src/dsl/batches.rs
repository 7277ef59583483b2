//! A stateless operator that passes many records to one call, for vectorized functions.
//!
//! Records wait until the batch is full, a punctuation is due or the task commits. Output is
//! visible only after a commit, so batching adds no latency. A rollback discards the waiting
//! records.

use super::stream::Stream;
use crate::record_forwarding::{Downstream, OperatorFn, OperatorResult, Record, catch_panic};
use crate::serdes::BadData;
use crate::task_state::{Failure, Source, State};
use keld_record::Header;
use std::sync::Arc;

/// A record in the batch that [`Stream::flat_map_batches`] passes to its function.
#[derive(Debug)]
pub struct BatchInput<K, V> {
    /// The record key.
    pub key: K,
    /// The record value.
    pub value: V,
    /// The record's timestamp in Unix milliseconds.
    pub timestamp: i64,
    source: Option<Source>,
    /// The headers that a processor has set.
    headers: Option<Vec<Header>>,
}

/// A record that the function of [`Stream::flat_map_batches`] returns.
#[derive(Debug)]
pub struct BatchOutput<K, V> {
    /// The index of the input record whose headers this record inherits. That record goes to the
    /// dead-letter topic if a later operator fails.
    pub input: usize,
    /// The record key.
    pub key: K,
    /// The record value.
    pub value: V,
    /// The record's timestamp in Unix milliseconds.
    pub timestamp: i64,
}

/// Why the function of [`Stream::flat_map_batches`] failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BatchError {
    /// A record is invalid. The function is called again with parts of the batch, and each record
    /// that fails alone goes to the dead-letter topic.
    Record(String),
    /// An external service is unavailable. The transaction is aborted and retried.
    Transient(String),
}

type BatchResult<K, V> = Result<Vec<BatchOutput<K, V>>, BatchError>;
type BatchFn<K, V, K2, V2> = dyn Fn(&[BatchInput<K, V>]) -> BatchResult<K2, V2> + Send + Sync;

struct BatchOperator<K, V, K2, V2> {
    /// The operator's key in `State::batches`.
    index: usize,
    transform: Box<BatchFn<K, V, K2, V2>>,
    out: Arc<Downstream<OperatorFn<K2, V2>>>,
}

impl<K, V> BatchInput<K, V> {
    /// The partition and offset of the topic record that this record was derived from. `None` for
    /// the output of a timer or of a closing window.
    pub fn position(&self) -> Option<(i32, i64)> {
        self.source.as_ref().map(|source| (source.partition, source.offset))
    }

    /// The headers of the topic record that this record was derived from.
    pub fn headers(&self) -> &[Header] {
        let of_input = self.source.as_ref().map(|source| &source.headers[..]);
        self.headers.as_deref().or(of_input).unwrap_or_default()
    }
}

impl<'t, K, V> Stream<'t, K, V>
where
    K: Clone + Send + Sync + 'static,
    V: Clone + Send + Sync + 'static,
{
    /// Transforms up to `records_max` records at a time into any number of records. The batches
    /// have arbitrary bounds, and all records of one come from the same task.
    ///
    /// ```
    /// use keld_streams::{BatchOutput, TestDriver, Topology};
    ///
    /// let topology = Topology::new();
    /// let doubled = topology.stream::<String, i64>("in").flat_map_batches(1024, |records| {
    ///     let outputs = records.iter().enumerate().map(|(input, record)| {
    ///         let (key, timestamp) = (record.key.clone(), record.timestamp);
    ///         BatchOutput { input, key, value: record.value * 2, timestamp }
    ///     });
    ///     Ok(outputs.collect())
    /// });
    /// doubled.to("out");
    ///
    /// let mut driver = TestDriver::new(topology)?;
    /// driver.topic("in").send("a".to_owned(), 21_i64, 5);
    /// assert_eq!(driver.topic("out").read(), [("a".to_owned(), 42_i64, 5)]);
    /// # Ok::<(), keld_streams::TopologyError>(())
    /// ```
    pub fn flat_map_batches<K2: 'static, V2: 'static>(
        &self,
        records_max: usize,
        transform: impl Fn(&[BatchInput<K, V>]) -> BatchResult<K2, V2> + Send + Sync + 'static,
    ) -> Stream<'t, K2, V2> {
        let (next, out) = self.rekeyed("flat_map_batches");
        let index = self.topology.plan().batch_operators.len();
        let operator = Arc::new(BatchOperator { index, transform: Box::new(transform), out });
        let at_commit = Arc::clone(&operator);
        self.topology.plan().batch_operators.push(Arc::new(move |state| at_commit.flush(state)));
        self.attach(move |state, Record { key, value, timestamp }| {
            let (key, value, source) = (key.clone(), value.clone(), state.source.clone());
            let headers = state.headers.clone();
            let batch = operator.waiting(state);
            batch.push(BatchInput { key, value, timestamp, source, headers });
            if batch.len() < records_max { Ok(()) } else { operator.flush(state) }
        });
        next
    }
}

impl<K: Send + Sync + 'static, V: Send + Sync + 'static, K2, V2> BatchOperator<K, V, K2, V2> {
    fn waiting<'s>(&self, state: &'s mut State) -> &'s mut Vec<BatchInput<K, V>> {
        let batch = state.batches.entry(self.index);
        let batch = batch.or_insert_with(|| Box::new(Vec::<BatchInput<K, V>>::new()));
        batch.downcast_mut().expect("only this operator uses its index")
    }

    fn flush(&self, state: &mut State) -> OperatorResult {
        let batch = std::mem::take(self.waiting(state));
        if batch.is_empty() {
            return Ok(());
        }
        let current = (state.source.take(), state.headers.take());
        let done = self.process(state, &batch);
        (state.source, state.headers) = current;
        done
    }

    fn process(&self, state: &mut State, batch: &[BatchInput<K, V>]) -> OperatorResult {
        let reason = match catch_panic(|| (self.transform)(batch)) {
            Ok(Ok(outputs)) => {
                for BatchOutput { input, key, value, timestamp } in outputs {
                    state.source = batch.get(input).and_then(|input| input.source.clone());
                    state.headers = batch.get(input).and_then(|input| input.headers.clone());
                    self.out.send(state, Record { key: &key, value: &value, timestamp })?;
                }
                return Ok(());
            }
            Ok(Err(BatchError::Transient(reason))) => return Err(BadData::transient(reason).into()),
            Ok(Err(BatchError::Record(reason))) | Err(Failure::Record(reason)) => reason,
            Err(failure) => return Err(failure),
        };
        if let [record] = batch {
            state.source.clone_from(&record.source);
            state.dead_letter(&reason);
            return Ok(());
        }
        let (first, second) = batch.split_at(batch.len() / 2);
        self.process(state, first)?;
        self.process(state, second)
    }
}
