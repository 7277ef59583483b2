//! A link that collects each mark piecemeal, while the source goes on.

use std::collections::BTreeMap;

use keld_catalog::{
    CommitsReport, CutFinder, JournalPosition, LinkCut, OffsetsReport, PartitionCut, PartitionKey,
    PartitionMark, Round,
};

use super::cluster::{CHANGELOG, Cluster, PARTITIONS, SALES, Topics};
use super::{Checked, index, offset, require};

#[derive(Default)]
pub(super) struct Link {
    /// The stored cut.
    pub(super) cut: Option<LinkCut>,
    search: Search,
}

/// The state that a crash of the standby's broker loses.
#[derive(Default)]
struct Search {
    finder: CutFinder,
    /// The mark that is being collected, with the time and the mirrors' ends before it.
    report: OffsetsReport,
    time: usize,
    ends: BTreeMap<PartitionKey, i64>,
    compacted: BTreeMap<PartitionKey, i64>,
    /// The number of the mark's parts that have been read.
    collected: usize,
    /// The commits for which the coordinator waits before it reports.
    settling: Vec<usize>,
}

pub(super) fn partition_cut(cut: &LinkCut, partition: usize) -> PartitionCut {
    cut.partitions.values().next().unwrap()[&partition.try_into().unwrap()]
}

impl Link {
    pub(super) fn restart(&mut self) {
        self.search = Search::default();
    }

    /// The offset up to which a mirror with transactions may be read and compacted.
    pub(super) fn hold(&self, partition: usize) -> usize {
        self.cut.as_ref().and_then(|it| partition_cut(it, partition).stable).map_or(0, index)
    }

    /// Reads the next part of a mark.
    pub(super) fn collect(&mut self, source: &mut Cluster, mirrors: &Topics, now: usize) {
        let search = &mut self.search;
        let topic = source.topic_id;
        let key = |partition: usize| (topic, i32::try_from(partition).unwrap());
        match search.collected {
            0 => {
                let end = |partition: usize| offset(mirrors.logs[partition].end());
                search.time = now;
                search.ends = (0..PARTITIONS).map(|it| (key(it), end(it))).collect();
                search.report.group_shards = vec![0];
                search.report.groups = source.groups();
            }
            part @ 1..=PARTITIONS => {
                let partition = part - 1;
                let log = &source.topics.logs[partition];
                let is_output = SALES.contains(&partition) || CHANGELOG.contains(&partition);
                let marked = PartitionMark {
                    stable: offset(log.stable()),
                    end: offset(log.end()),
                    transactional: is_output && log.end() > 0,
                    ..PartitionMark::default()
                };
                search.report.partitions.entry(topic).or_default().insert(key(partition).1, marked);
                search.compacted.insert(key(partition), offset(log.compacted_end));
                search.settling = source.ending().collect();
            }
            _ if source.ending().any(|id| search.settling.contains(&id)) => return,
            _ => {
                self.cut = search.finish_mark(source).or(self.cut.take());
                return;
            }
        }
        search.collected += 1;
    }

    /// Checks what a failover would leave of `mirrors` now.
    pub(super) fn check(&self, source: &Cluster, mirrors: &Topics) -> Checked {
        let Some(cut) = &self.cut else { return Ok(()) };
        let mut kept = mirrors.clone();
        for (partition, log) in kept.logs.iter_mut().enumerate() {
            log.end_at(index(partition_cut(cut, partition).end));
        }
        kept.move_groups(cut);
        self.check_kept(source, mirrors, &kept)
    }

    /// Checks that a failover has `kept` all that it has promised of `mirrors`.
    pub(super) fn check_kept(&self, source: &Cluster, mirrors: &Topics, kept: &Topics) -> Checked {
        let transactions = kept.whole_transactions()?;
        kept.check_outputs()?;

        let time = index(self.cut.as_ref().unwrap().time_ms);
        let mut earlier = source.commit_times.iter().filter(|(_, committed)| **committed < time);
        let has_earlier = earlier.all(|(id, _)| transactions.contains_key(id));
        require(has_earlier, 5, "a transaction from before the cut's time is lost")?;

        for (partition, (before, after)) in mirrors.logs.iter().zip(&kept.logs).enumerate() {
            let is_plain = !SALES.contains(&partition) && !CHANGELOG.contains(&partition);
            let seen = 0..if is_plain { before.end() } else { self.hold(partition) };
            let is_kept = before.committed(seen.clone()) == after.committed(seen);
            require(is_kept, 5, "a record that the standby's consumers have read is lost")?;
        }
        Ok(())
    }
}

impl Search {
    fn finish_mark(&mut self, source: &mut Cluster) -> Option<LinkCut> {
        let commits = CommitsReport {
            end: JournalPosition { process: source.topic_id, commits: source.commit_count },
            commits: std::mem::take(&mut source.journal),
            shards: [(0, source.coordinator_epoch)].into(),
            metadata_offset: 0,
        };
        let round = Round {
            partitions: self.ends.keys().copied().collect(),
            group_shards: 1,
            transaction_shards: 1,
            offsets: vec![std::mem::take(&mut self.report)],
            commits: [(0, commits)].into(),
            ..Round::default()
        };
        self.collected = 0;
        self.finder.observe(round, offset(self.time));
        self.finder.find(&self.ends, &self.compacted).ok()
    }
}
