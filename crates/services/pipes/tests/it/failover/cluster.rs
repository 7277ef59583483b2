//! A cluster that runs a pipe and a view, each with two tasks that share their output partitions.
//!
//! Task `n` reads partition `n`. The pipe copies [`ORDERS`] to [`SALES`], and the view sums those by key
//! in its [`CHANGELOG`].

use std::collections::BTreeMap;
use std::ops::Range;

use keld_catalog::{Commit, CommittedOffset, GroupOffsets, Id, LinkCut};
use keld_pipes::{Change, ConnectorTypes, State};
use keld_types::Uuid;

use super::log::{Entry, Log, PRODUCERS, Record};
use super::{Checked, Random, index, offset, require};

pub(super) const ORDERS: Range<usize> = 0..2;
pub(super) const SALES: Range<usize> = 2..4;
pub(super) const CHANGELOG: Range<usize> = 4..6;
pub(super) const SCHEMAS: usize = 6;
pub(super) const PARTITIONS: usize = 7;

/// The name of the topic that has all partitions, and of the pipe that stands for all pipes.
pub(super) const NAME: &str = "shop";

/// Stands for the marker in `__consumer_offsets`.
const GROUP_MARKER: usize = PARTITIONS;

/// The part of a cluster that a cut covers.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Topics {
    pub(super) logs: [Log; PARTITIONS],
    /// Each task's committed offset, and that commit's position in `__consumer_offsets`.
    pub(super) offsets: [Option<(usize, usize)>; PRODUCERS],
}

/// A transaction whose markers are being written.
struct Transaction {
    id: usize,
    commit: Commit,
    next_input: usize,
    /// The first offset in each output, until its marker is written.
    unmarked: BTreeMap<usize, usize>,
    /// The number of commit markers in the outputs. `None` if it aborts.
    markers: Option<usize>,
}

pub(super) struct Cluster {
    pub(super) id: &'static str,
    pub(super) topic_id: Id,
    pub(super) leader_epoch: usize,
    pub(super) topics: Topics,
    pub(super) pipes: State,
    /// Whether its sink has started since the last restart or takeover.
    pub(super) is_sink_running: bool,
    /// The commits that no link has collected.
    pub(super) journal: Vec<Commit>,
    pub(super) commit_count: u64,
    pub(super) coordinator_epoch: i32,
    /// The time at which each transaction of this term was committed, by its ID.
    pub(super) commit_times: BTreeMap<usize, usize>,
    ending: [Option<Transaction>; PRODUCERS],
}

impl Cluster {
    pub(super) fn new(id: &'static str, number: u64) -> Self {
        Self {
            id,
            topic_id: Id(Uuid::from_parts(number, number)),
            leader_epoch: 0,
            topics: Topics::default(),
            pipes: State::default(),
            is_sink_running: false,
            journal: Vec::new(),
            commit_count: 0,
            coordinator_epoch: 0,
            commit_times: BTreeMap::new(),
            ending: Default::default(),
        }
    }

    pub(super) fn change(&mut self, change: &Change) {
        let kinds = ConnectorTypes { sources: &[], sinks: &[] };
        for (key, value) in self.pipes.decide(change, kinds).unwrap() {
            self.pipes.apply(Some(&key), value.as_deref()).unwrap();
        }
    }

    pub(super) fn runs_pipes(&self) -> bool {
        self.pipes.pipes.get(NAME).is_some_and(|it| !it.is_paused)
    }

    pub(super) fn append(&mut self, partition: usize, entry: Entry) {
        self.topics.logs[partition].entries.push((self.leader_epoch, entry));
    }

    /// Appends a schema whose ID is `step` above the last one, and returns that ID.
    pub(super) fn take_schema_id(&mut self, step: usize, value: usize) -> usize {
        let last = self.topics.logs[SCHEMAS].all_committed().pop();
        let key = last.map_or(0, |(_, record)| record.key) + step;
        self.append(SCHEMAS, Entry::Plain(Record { key, value }));
        key
    }

    /// The IDs of the transactions that lack a marker.
    pub(super) fn ending(&self) -> impl Iterator<Item = usize> {
        self.ending.iter().flatten().map(|it| it.id)
    }

    /// Forgets the transactions, as the topics become mirrors.
    pub(super) fn stop(&mut self) {
        self.ending = Default::default();
        self.journal.clear();
        self.commit_times.clear();
        self.is_sink_running = false;
    }

    /// The committed offsets, as the group coordinator reports them.
    pub(super) fn groups(&self) -> Vec<GroupOffsets> {
        let mut groups = Vec::new();
        for tasks in [ORDERS, SALES] {
            let offsets = tasks.filter_map(|task| Some((task, self.topics.offsets[task]?)));
            groups.extend(self.group(offsets.collect()));
        }
        groups
    }

    /// Writes the records of a transaction, or one of its markers.
    pub(super) fn run_task(&mut self, task: usize, now: usize, random: &mut Random) {
        let Some(mut ending) = self.ending[task].take() else {
            self.ending[task] = self.begin(task, now, random);
            return;
        };

        let chosen = random.below(ending.unmarked.len());
        let (&partition, &first) = ending.unmarked.iter().nth(chosen).unwrap();
        ending.unmarked.remove(&partition);
        if partition == GROUP_MARKER {
            self.topics.offsets[task] = Some((ending.next_input, ending.id));
        } else {
            let end = offset(self.topics.logs[partition].end());
            ending.commit.markers.push((self.topic_id, partition.try_into().unwrap(), end));
            ending.commit.first_offsets.push(offset(first));
            let marker = match ending.markers {
                Some(markers) => Entry::Commit { producer: task, transaction: ending.id, markers },
                None => Entry::Abort { producer: task },
            };
            self.append(partition, marker);
        }

        if !ending.unmarked.is_empty() {
            self.ending[task] = Some(ending);
        } else if ending.markers.is_some() {
            self.journal.push(ending.commit);
            self.commit_count += 1;
            self.commit_times.insert(ending.id, now);
        }
    }

    fn begin(&mut self, task: usize, id: usize, random: &mut Random) -> Option<Transaction> {
        let input = &self.topics.logs[task];
        let next_input = input.stable();
        let records = input.committed(self.topics.offset(task)..next_input);
        if records.is_empty() || !self.runs_pipes() {
            return None;
        }

        // A task may have moved, so it restores its state each time.
        let mut sums = self.topics.view();
        let mut unmarked = BTreeMap::new();
        for (_, mut record) in records {
            let mut output = SALES.start + random.below(SALES.len());
            if SALES.contains(&task) {
                let key = view_key(task, record);
                let sum = sums.entry(key).or_default();
                *sum += record.value;
                output = CHANGELOG.start + record.key % CHANGELOG.len();
                record = Record { key, value: *sum };
            }
            unmarked.entry(output).or_insert(self.topics.logs[output].end());
            self.append(output, Entry::Data { producer: task, record });
        }

        let markers = (random.below(8) > 0).then_some(unmarked.len());
        unmarked.extend(markers.map(|_| (GROUP_MARKER, 0)));
        let commit = Commit {
            group_shards: vec![0],
            producer_id: Some(offset(task)),
            groups: Vec::from_iter(self.group(vec![(task, (next_input, id))])),
            ..Commit::default()
        };
        Some(Transaction { id, commit, next_input, unmarked, markers })
    }

    fn group(&self, offsets: Vec<(usize, (usize, usize))>) -> Option<GroupOffsets> {
        let name = if ORDERS.contains(&offsets.first()?.0) { "pipe" } else { "view" };
        let committed = |(task, (next, position)): (usize, _)| CommittedOffset {
            topic: self.topic_id,
            partition: task.try_into().unwrap(),
            offset: offset(next),
            metadata: String::new(),
            position: Some(offset(position)),
        };
        Some(GroupOffsets {
            group: name.to_owned(),
            shard: 0,
            transactional: true,
            is_noted: false,
            offsets: offsets.into_iter().map(committed).collect(),
        })
    }
}

/// Each task of the view has its own keys.
fn view_key(task: usize, sale: Record) -> usize {
    sale.key * PRODUCERS + task
}

impl Topics {
    pub(super) fn offset(&self, task: usize) -> usize {
        self.offsets[task].map_or(0, |(next, _)| next)
    }

    pub(super) fn has_caught_up(&self) -> bool {
        let unread = |task: usize| self.logs[task].committed(self.offset(task)..usize::MAX);
        (0..PRODUCERS).all(|task| unread(task).is_empty())
    }

    pub(super) fn move_groups(&mut self, cut: &LinkCut) {
        self.offsets = Default::default();
        for committed in cut.groups.iter().flat_map(|it| &it.offsets) {
            self.offsets[index(committed.partition)] = Some((index(committed.offset), 0));
        }
    }

    /// The IDs of the committed transactions. Fails if one lacks a marker (invariant 2).
    pub(super) fn whole_transactions(&self) -> Checked<BTreeMap<usize, usize>> {
        let mut missing = BTreeMap::new();
        for (_, entry) in self.logs.iter().flat_map(|it| &it.entries) {
            if let Entry::Commit { transaction, markers, .. } = entry {
                *missing.entry(*transaction).or_insert(*markers) -= 1;
            }
        }
        require(missing.values().all(|it| *it == 0), 2, "a transaction is kept in part")?;
        Ok(missing)
    }

    /// Checks that the outputs are those of the input below the committed offsets (invariants 1 and 2).
    pub(super) fn check_outputs(&self) -> Checked {
        let is_within = (0..PRODUCERS).all(|task| self.offset(task) <= self.logs[task].stable());
        require(is_within, 2, "an offset exceeds its partition's last stable offset")?;

        let read = |task: usize| self.logs[task].committed(0..self.offset(task));
        let mut orders: Vec<_> = ORDERS.flat_map(read).map(|(_, record)| record).collect();
        let sales = SALES.flat_map(|partition| self.logs[partition].all_committed());
        let mut sales: Vec<_> = sales.map(|(_, record)| record).collect();
        orders.sort_unstable();
        sales.sort_unstable();
        require(orders == sales, 1, "the pipe's output differs from its input")?;

        let mut sums = BTreeMap::new();
        for task in SALES {
            for (_, sale) in read(task) {
                *sums.entry(view_key(task, sale)).or_default() += sale.value;
            }
        }
        require(sums == self.view(), 1, "the view differs from its query")
    }

    fn view(&self) -> BTreeMap<usize, usize> {
        let mut sums = BTreeMap::new();
        for (_, record) in CHANGELOG.flat_map(|partition| self.logs[partition].all_committed()) {
            sums.insert(record.key, record.value);
        }
        sums
    }
}
