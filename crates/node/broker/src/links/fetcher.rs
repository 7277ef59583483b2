//! One task for each broker of the source that leads something this node mirrors: asks it for what is
//! new, one request at a time, and takes what comes.

use super::link::{Link, Next, Wish};
use super::shared::Shared;
use super::source::{Place, Source};
use crate::replicas::fetchers::session::{self, Session};
use keld_client::{Client, OffsetSpec};
use keld_env::Monotonic;
use keld_log::EpochEndOffset;
use keld_replication::{Fetched, Partition, PartitionError, Truncated};
use keld_types::{
    BrokerId, ErrorCode, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, TopicName,
    TopicPartition,
};
use keld_wire::messages::fetch_response::PartitionData;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Runs until nothing of its broker is mirrored here, or the link ends.
pub(super) async fn run(shared: Arc<Shared>, link: Arc<Link>, source: Source, leader: BrokerId) {
    let client = source.client().separate();
    let session = Session::default();
    let mut task = Task { shared, link, source, client, leader, session };
    let mut assigned = task.link.assigned.subscribe();
    let clock = Arc::clone(&task.shared.facts.env.clock);
    loop {
        assigned.borrow_and_update();
        let wishes = match task.link.next(leader, clock.monotonic()) {
            Next::Ask(wishes) => wishes,
            Next::Wait(until) => {
                tokio::select! {
                    biased;
                    () = task.link.stop.cancelled() => return,
                    _ = assigned.changed() => {}
                    () = clock.sleep_until(until) => {}
                }
                continue;
            }
            Next::End => return,
        };
        let stop = task.link.stop.clone();
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            () = task.ask(wishes) => {}
        }
    }
}

struct Task {
    shared: Arc<Shared>,
    link: Arc<Link>,
    source: Source,
    client: Client,
    leader: BrokerId,
    /// What its broker was told: the topics that have nothing new cost nobody anything.
    session: Session<TopicPartition, Place>,
}

impl Task {
    async fn ask(&mut self, wishes: Vec<Wish>) {
        let clock = Arc::clone(&self.shared.facts.env.clock);
        let asked_at = clock.monotonic();
        let mut asked: BTreeMap<TopicPartition, Wish> =
            wishes.into_iter().map(|wish| (wish.at_source(), wish)).collect();
        let places = asked.iter().map(|(at, wish)| {
            let place = Place { leader_epoch: wish.leader_epoch, position: wish.position };
            (at.clone(), place)
        });
        let told = self.session.next(&places.collect());
        let response = match Source::fetch(&self.client, self.leader, &told).await {
            Ok(response) => response,
            Err(error) => {
                self.session.restart();
                return self.delay_all(&asked, error.to_string());
            }
        };
        if !self.session.take(response.error_code, response.session_id) {
            if !session::is_lost(response.error_code) {
                self.delay_all(&asked, response.error_code.to_string());
            }
            return;
        }
        for topic in response.responses {
            let name = TopicName::new(&*topic.topic);
            for data in topic.partitions {
                let at =
                    TopicPartition::new(name.clone(), PartitionIndex::new(data.partition_index));
                if let Some(wish) = asked.remove(&at) {
                    self.take(wish, data, asked_at).await;
                }
            }
        }
        let unchanged = asked.values().map(|wish| &*wish.partition);
        if !self.link.unchanged(unchanged, (asked_at, clock.monotonic())) {
            // One that is followed anew has to be told of again.
            self.session.restart();
        }
    }

    /// Nobody answered: another broker may lead by now.
    fn delay_all(&self, wishes: &BTreeMap<TopicPartition, Wish>, words: String) {
        let now = self.shared.facts.env.clock.monotonic();
        let news =
            wishes.values().filter(|wish| self.link.delay(&wish.partition, now, &words)).count();
        if news > 0 {
            let (link, broker) = (&self.link.name, self.leader);
            tracing::info!(%link, %broker, partitions = news, reason = words, "not followed");
        }
        self.link.changed.notify_one();
    }

    async fn take(&self, wish: Wish, data: PartitionData, asked_at: Monotonic) {
        match data.error_code {
            ErrorCode::NONE if data.diverging_epoch.epoch >= 0 => {
                let diverging = EpochEndOffset {
                    leader_epoch: LeaderEpoch::new(data.diverging_epoch.epoch),
                    end_offset: Offset::new(data.diverging_epoch.end_offset),
                };
                let (partition, asked) = (Arc::clone(&wish.partition), wish.position);
                let work = move || partition.truncate_mirror(&asked, diverging);
                let cut = self.shared.facts.env.block("cut a mirror", work).await;
                self.was_cut(&wish, cut, "the source's history is another from there on");
            }
            ErrorCode::NONE => self.append(&wish, data, asked_at),
            ErrorCode::OFFSET_OUT_OF_RANGE => self.find_place(&wish).await,
            ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
                let words = format!("the link's user may not read {} at the source", wish.source);
                self.delay(&wish, &words);
            }
            code => {
                self.delay(&wish, &format!("the source says {code}"));
                self.link.changed.notify_one();
            }
        }
    }

    fn append(&self, wish: &Wish, data: PartitionData, asked_at: Monotonic) {
        let records = data.records.and_then(|records| records.to_bytes()).unwrap_or_default();
        let bytes = records.len();
        let fetched = Fetched {
            records,
            high_watermark: Offset::new(data.high_watermark),
            log_start: Offset::new(data.log_start_offset),
        };
        let now = self.shared.facts.env.clock.monotonic();
        match wish.partition.append_mirrored(&wish.position, &fetched) {
            Ok(Some(end)) => {
                let ends = (fetched.high_watermark, end);
                self.link.answered(&wish.partition, (asked_at, now), ends, bytes);
            }
            Ok(None) if wish.partition.mirror_position() == Some(wish.position) => {
                self.delay(wish, "it may not be led here now");
            }
            // Another leader was faster.
            Ok(None) => {}
            Err(error) => self.refused(wish, &error),
        }
    }

    fn refused(&self, wish: &Wish, error: &PartitionError) {
        self.delay(wish, &error.to_string());
    }

    fn delay(&self, wish: &Wish, reason: &str) {
        let now = self.shared.facts.env.clock.monotonic();
        if self.link.delay(&wish.partition, now, reason) {
            let (link, partition) = (&self.link.name, wish.partition.topic_partition());
            tracing::info!(%link, %partition, reason, "not followed");
        }
    }

    /// The source has nothing at the end of the mirror, and does not say that histories part.
    async fn find_place(&self, wish: &Wish) {
        let index = wish.partition.topic_partition().partition;
        let at = TopicPartition::new(wish.source.clone(), index);
        let mut ends = [Offset::ZERO; 2];
        for (end, spec) in ends.iter_mut().zip([OffsetSpec::Earliest, OffsetSpec::Latest]) {
            let wanted = BTreeMap::from([(at.clone(), spec)]);
            let listed = self.source.admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted);
            match listed.await.map(|mut listed| listed.remove(&at)) {
                Ok(Some(Ok(found))) => *end = found.offset,
                Ok(Some(Err(error))) => {
                    return self.delay(wish, &error.to_string());
                }
                Ok(None) => return,
                Err(error) => return self.delay(wish, &error.to_string()),
            }
        }
        let [start, end] = ends;
        let position = wish.position;
        if start > position.fetch_offset {
            let partition = Arc::clone(&wish.partition);
            let work = move || partition.restart_mirror(&position, start);
            let cut = self.shared.facts.env.block("begin a mirror", work).await;
            let words =
                format!("the source deleted its records up to {start} before they were read");
            self.was_cut(wish, cut, &words);
            return;
        }
        let words = format!(
            "the source has records {start} to {end}, this mirror ends at {}, and the source does not \
             know its history: nothing is cut; fail the topic over, or delete it to begin anew",
            position.fetch_offset
        );
        self.delay(wish, &words);
    }

    fn was_cut(
        &self,
        wish: &Wish,
        cut: Option<Result<Option<Truncated>, PartitionError>>,
        why: &str,
    ) {
        let position = wish.position;
        match cut {
            Some(Ok(Some(cut))) if cut.log_end < position.fetch_offset => {
                let last = position.fetch_offset + -1;
                let words = format!("records {} to {last} were cut: {why}", cut.log_end);
                self.link.lost(&wish.partition, words);
            }
            // A new mirror of a topic whose first records are gone has lost nothing.
            Some(Ok(Some(_))) if position.fetch_offset > position.log_start => {
                self.link.lost(&wish.partition, format!("{why}: the mirror begins anew"));
            }
            Some(Ok(_)) => {}
            Some(Err(error)) => self.refused(wish, &error),
            None => {}
        }
    }
}

/// Prepares partitions to be filled. Blocks.
pub(super) fn prepare(partitions: &[Arc<Partition>]) {
    for partition in partitions {
        if let Err(error) = partition.begin_mirroring() {
            tracing::warn!(partition = %partition.topic_partition(), %error, "not ready as a mirror");
        }
    }
}
