//! The systems that both clusters write: a fenced table, and receivers that remember IDs.

use std::collections::BTreeMap;

use keld_pipes::{Change, Term, TopicOrigin};

use super::cluster::{Cluster, NAME, SALES};
use super::log::Record;
use super::{Checked, index, require};

/// A bug that a test plants in the fence.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum FenceBug {
    /// A claim names only its own cluster, so that a former primary takes it for an unrelated one.
    PredecessorsOmitted,
    /// A cluster that has taken over once never gives way.
    OnlyFirstTermFenced,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Name {
    Schema(usize),
    Event { partition: usize, offset: usize, term: u64 },
}

#[derive(Default)]
pub(super) struct Destinations {
    pub(super) bug: Option<FenceBug>,
    /// The number of writes and starts that the fence has refused.
    pub(super) refusals: usize,
    /// The number of a term whose cluster cannot reach the table.
    pub(super) missed_term: u64,
    claim: Option<Term>,
    /// For each partition, the topic ID and the offset up to which the table has its records.
    positions: BTreeMap<usize, (String, usize)>,
    /// The appended rows of each partition, with their offsets.
    rows: BTreeMap<usize, Vec<(usize, Record)>>,
    names: BTreeMap<Name, usize>,
}

impl Destinations {
    /// Checks invariant 4.
    pub(super) fn give_name(&mut self, name: Name, value: usize) -> Checked {
        require(*self.names.entry(name).or_insert(value) == value, 4, "an ID names two things")
    }

    /// Delivers the records of `partition` again, as an HTTP sink may.
    pub(super) fn send_events(&mut self, cluster: &Cluster, partition: usize) -> Checked {
        let log = &cluster.topics.logs[partition];
        let shared = cluster.pipes.origins.get(NAME).into_iter().flat_map(|it| it.shared.values());
        let mirrored_end = shared.map(|ends| index(ends[partition])).max().unwrap_or(0);
        for (offset, record) in log.committed(0..log.stable()) {
            let term = cluster.pipes.term.number - u64::from(offset < mirrored_end);
            self.give_name(Name::Event { partition, offset, term }, record.value)?;
        }
        Ok(())
    }

    /// Starts the sink of `cluster`, or appends the next records of `partition`.
    pub(super) fn run_sink(&mut self, cluster: &mut Cluster, partition: usize) -> Checked {
        if cluster.pipes.term.number == self.missed_term {
            return Ok(());
        }
        let topic_id = cluster.topic_id.to_string();
        let position = self.positions.get(&partition).filter(|(id, _)| *id == topic_id);
        let next = position.map_or(0, |(_, next)| *next);

        // A running sink reads the term only if it finds no offset of its own.
        if (next == 0 || !cluster.is_sink_running) && self.is_fenced(cluster) {
            self.refusals += 1;
            cluster.change(&Change::Depose("another cluster has taken over".to_owned()));
            return Ok(());
        }
        if !cluster.is_sink_running {
            cluster.is_sink_running = true;
            self.take_over(cluster);
            return Ok(());
        }

        let is_latest = self.claim.as_ref().is_none_or(|it| it.number <= cluster.pipes.term.number);
        require(is_latest, 3, "the table has taken a write of a lower term")?;
        let log = &cluster.topics.logs[partition];
        self.rows.entry(partition).or_default().extend(log.committed(next..log.stable()));
        self.positions.insert(partition, (topic_id, log.stable()));
        Ok(())
    }

    /// Checks that the table has each sale of `cluster` once, and no other (invariant 1).
    pub(super) fn check_table(&self, cluster: &Cluster) -> Checked {
        if cluster.pipes.term.number == self.missed_term {
            return Ok(());
        }
        let is_equal = |at: usize| self.rows[&at] == cluster.topics.logs[at].all_committed();
        require(SALES.into_iter().all(is_equal), 1, "the table differs from its topic")
    }

    fn is_fenced(&self, cluster: &Cluster) -> bool {
        let own = &cluster.pipes.term;
        let is_exempt = self.bug == Some(FenceBug::OnlyFirstTermFenced) && own.number > 0;
        !is_exempt && self.claim.as_ref().is_some_and(|it| own.is_replaced_by(cluster.id, it))
    }

    /// Stores the term, gives the positions the cluster's topic ID, and drops the rows above them.
    fn take_over(&mut self, cluster: &Cluster) {
        let mut term = cluster.pipes.term.clone();
        let Some(origin) = cluster.pipes.origins.get(NAME) else { return };
        if self.bug == Some(FenceBug::PredecessorsOmitted) {
            term.predecessors.clear();
        }
        let is_new = self.claim.replace(term.clone()) != Some(term);

        for (partition, (topic_id, next)) in &mut self.positions {
            if is_new && *topic_id == origin.id {
                topic_id.push(TopicOrigin::FORMER);
            }
            if let Some(ends) = origin.shared.get(topic_id) {
                topic_id.clone_from(&origin.id);
                *next = index(ends[*partition]).min(*next);
                self.rows.entry(*partition).or_default().retain(|(offset, _)| offset < next);
            }
        }
    }
}
