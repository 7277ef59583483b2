//! The fetcher task of a link. There is one for each source broker that leads a partition mirrored
//! here, with one request in flight.

mod missed_tombstones;
mod truncation;

use super::broker_handles::Shared;
use super::divergence_check;
use super::link::{Link, NextFetch};
use super::partition_fetch_state::PartitionFetch;
use super::source_cluster_requests::{self, FetchPosition};
use crate::data_plane::replicas::fetchers::session::{self, Session};
use futures_util::stream::{self, StreamExt};
use keld_client::Client;
use keld_links::History;
use keld_log::EpochEndOffset;
use keld_replication::{Fetched, Partition};
use keld_types::{
    BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName, TopicPartition,
};
use keld_wire::messages::fetch_response::PartitionData;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Fetches a cluster link's mirror partitions from the source cluster's broker `leader`, until that
/// broker leads none of them or the link stops.
pub(super) async fn run(shared: Arc<Shared>, link: Arc<Link>, leader: BrokerId) {
    let client = link.source.client().separate();
    let (stop, mut assigned) = (link.stop.clone(), link.assigned.subscribe());
    let clock = Arc::clone(&shared.node_context.env.clock);
    let mut fetcher = Fetcher { shared, link, client, leader, session: Session::default() };
    let fetching = async {
        loop {
            assigned.borrow_and_update();
            match fetcher.link.next_fetch(leader, clock.monotonic()) {
                NextFetch::Fetch(fetches) => fetcher.fetch(fetches).await,
                NextFetch::Wait(until) => tokio::select! {
                    biased;
                    _ = assigned.changed() => {}
                    () = clock.sleep_until(until) => {}
                },
                NextFetch::End => return,
            }
        }
    };
    stop.run_until_cancelled(fetching).await;
}

struct Fetcher {
    shared: Arc<Shared>,
    link: Arc<Link>,
    client: Client,
    leader: BrokerId,
    /// The incremental fetch session with the source cluster's broker, which lets requests omit
    /// idle partitions.
    session: Session<TopicPartition, FetchPosition>,
}

impl Fetcher {
    async fn fetch(&mut self, fetches: Vec<PartitionFetch>) {
        let (unchecked, mut fetches): (Vec<_>, Vec<_>) =
            fetches.into_iter().partition(|fetch| fetch.needs_history_check);
        fetches.extend(self.check_histories(unchecked).await);
        if fetches.is_empty() {
            return;
        }
        let mut asked: BTreeMap<TopicPartition, PartitionFetch> =
            fetches.into_iter().map(|fetch| (fetch.at_source(), fetch)).collect();
        let positions = asked.iter().map(|(name, fetch)| {
            let position = FetchPosition { leader_epoch: fetch.leader.epoch, own: fetch.position };
            (name.clone(), position)
        });
        let request = self.session.next(&positions.collect());
        let response =
            match source_cluster_requests::fetch(&self.client, self.leader, &request).await {
                Ok(response) => response,
                Err(error) => {
                    self.session.restart();
                    return self.fail_all(asked.values(), &error.to_string());
                }
            };
        if !self.session.take(response.error_code, response.session_id) {
            if !session::is_lost(response.error_code) {
                return self.fail_all(asked.values(), &response.error_code.to_string());
            }
            // The broker may have restarted, with another log.
            for fetch in asked.values() {
                self.link.with(&fetch.partition, |followed| followed.disconnected());
            }
            return;
        }
        let mut owes_trim = false;
        for topic in response.responses {
            let name = TopicName::new(&*topic.topic);
            for data in topic.partitions {
                let index = PartitionIndex::new(data.partition_index);
                if let Some(fetch) = asked.remove(&TopicPartition::new(name.clone(), index)) {
                    let (partition, start) = (Arc::clone(&fetch.partition), data.log_start_offset);
                    self.handle(fetch, data).await;
                    // A trim stops at the high watermark, and a session would not report it again.
                    owes_trim |= partition.offsets().is_some_and(|it| it.log_start.get() < start);
                }
            }
        }
        if owes_trim && self.link.cut().is_none() {
            self.session.restart();
        }
        // The response omits unchanged partitions. A new leadership here needs their offsets again.
        let now = self.shared.node_context.env.clock.monotonic();
        for fetch in asked.values() {
            let unchanged =
                self.link.with(&fetch.partition, |it| it.fetched(&fetch.leader, None, 0, now));
            if unchanged == Some(false) {
                self.session.restart();
            }
        }
    }

    /// Compares each mirror partition's log with the source cluster's and returns the partitions
    /// that are safe to fetch. The remaining partitions are retried after a backoff.
    async fn check_histories(&self, fetches: Vec<PartitionFetch>) -> Vec<PartitionFetch> {
        let (shared, client) = (&*self.shared, &self.client);
        let checks = stream::iter(fetches.clone()).map(|fetch| async move {
            divergence_check::compare(shared, client, &fetch.partition, &fetch.leader).await
        });
        let mut checks = checks.buffered(divergence_check::CONCURRENCY);
        let (mut fetches, mut passed) = (fetches.into_iter(), Vec::new());
        while let Some((verdict, fetch)) = checks.next().await.zip(fetches.next()) {
            match verdict {
                Ok(History::Shared | History::Compatible | History::Disjoint) => {
                    self.link.with(&fetch.partition, |it| it.history_checked(&fetch.leader));
                    passed.push(fetch);
                }
                Ok(History::Conflict(reason)) => {
                    let advice = "fail the topic over to keep its records, or delete it to mirror \
                                  the source's";
                    self.fail(&fetch, &format!("{reason}; {advice}"));
                }
                Ok(History::Unknown(reason)) => {
                    self.fail(&fetch, &reason);
                    self.link.changed.notify_one();
                }
                Err(error) => {
                    self.fail_all(
                        [&fetch].into_iter().chain(fetches.as_slice()),
                        &error.to_string(),
                    );
                    break;
                }
            }
        }
        passed
    }

    /// Backs off all partitions in `fetches` after the source cluster's broker failed to answer,
    /// and triggers a metadata refresh, because another broker may lead them by now.
    fn fail_all<'a>(&self, fetches: impl Iterator<Item = &'a PartitionFetch>, reason: &str) {
        let partitions = fetches.filter(|fetch| self.back_off(fetch, reason)).count();
        if partitions > 0 {
            let (link, broker) = (&self.link.name, self.leader);
            tracing::info!(%link, %broker, partitions, reason, "cannot fetch from the source");
        }
        self.link.changed.notify_one();
    }

    fn fail(&self, fetch: &PartitionFetch, reason: &str) {
        if self.back_off(fetch, reason) {
            let (link, partition) = (&self.link.name, fetch.partition.topic_partition());
            tracing::info!(%link, %partition, reason, "cannot fetch from the source");
        }
    }

    /// Records a failed fetch of a mirror partition and delays its next one. Returns whether
    /// `reason` differs from the previous failure's.
    fn back_off(&self, fetch: &PartitionFetch, reason: &str) -> bool {
        let now = self.shared.node_context.env.clock.monotonic();
        self.link.with(&fetch.partition, |followed| followed.failed(reason, now)).unwrap_or(false)
    }

    async fn handle(&self, fetch: PartitionFetch, data: PartitionData) {
        let source_start = Offset::new(data.log_start_offset);
        match data.error_code {
            // Without topic ids, a recreated topic looks like the loss of the whole log.
            ErrorCode::NONE
                if data.diverging_epoch.epoch >= 0
                    && fetch.leader.topic_id == TopicId::ZERO
                    && fetch.position.fetch_offset > fetch.position.log_start
                    && data.diverging_epoch.end_offset <= fetch.position.log_start.get() =>
            {
                let reason = "the source has none of the mirror's records, so the topic may have been \
                              recreated; fail it over to keep them, or delete it to mirror the source's";
                self.fail(&fetch, reason);
            }
            ErrorCode::NONE if data.diverging_epoch.epoch >= 0 => {
                let diverging = EpochEndOffset {
                    leader_epoch: LeaderEpoch::new(data.diverging_epoch.epoch),
                    end_offset: Offset::new(data.diverging_epoch.end_offset),
                };
                if let Err(reason) = Box::pin(self.truncate(&fetch, diverging, source_start)).await
                {
                    self.fail(&fetch, &reason);
                }
            }
            ErrorCode::NONE if truncation::is_unverifiable(&fetch, source_start) => {
                let restart = self.restart(&fetch, fetch.position.fetch_offset, source_start);
                if let Err(reason) = Box::pin(restart).await {
                    self.fail(&fetch, &reason);
                }
            }
            ErrorCode::NONE => self.append(&fetch, data).await,
            ErrorCode::OFFSET_OUT_OF_RANGE => {
                if let Err(reason) = Box::pin(self.handle_out_of_range(&fetch)).await {
                    self.fail(&fetch, &reason);
                }
            }
            code => {
                self.fail(&fetch, &source_cluster_requests::refusal(code, &fetch.leader.topic));
                if code != ErrorCode::TOPIC_AUTHORIZATION_FAILED {
                    self.link.changed.notify_one();
                }
            }
        }
    }

    async fn append(&self, fetch: &PartitionFetch, data: PartitionData) {
        let records = data.records.and_then(|records| records.to_bytes()).unwrap_or_default();
        if let Err(reason) = self.check_tombstones(fetch, &records).await {
            return self.fail(fetch, &reason);
        }
        if let Some(preparation) = fetch.partition.prepare_fetched(&records) {
            preparation.await;
        }

        let bytes = records.len();
        let fetched = Fetched {
            records,
            high_watermark: Offset::new(data.high_watermark),
            // The cut says when a trim applies.
            log_start: Offset::new(if self.link.cut().is_some() {
                0
            } else {
                data.log_start_offset
            }),
        };
        let now = self.shared.node_context.env.clock.monotonic();
        let (link, mirror) = (Arc::clone(&self.link), Arc::clone(&fetch.partition));
        let (position, high_watermark) = (fetch.position, fetched.high_watermark);
        let pool = mirror.fetched_pool(&fetched.records);
        let work = move || {
            let may_append = link.may_append.read();
            if *may_append { mirror.append_mirrored(&position, &fetched) } else { Ok(None) }
        };
        let result = match pool {
            Some(pool) => {
                self.shared.node_context.env.block_in(pool, work).await.unwrap_or(Ok(None))
            }
            None => work(),
        };

        match result {
            Ok(Some(_)) => {
                self.link.with(&fetch.partition, |followed| {
                    followed.fetched(&fetch.leader, Some(high_watermark), bytes, now)
                });
            }
            Ok(None) if !*self.link.may_append.read() => {}
            Ok(None) if fetch.partition.mirror_position() == Some(fetch.position) => {
                self.fail(fetch, "this broker cannot act as the leader right now");
            }
            // The log or the leadership changed while the request was in flight.
            Ok(None) => {}
            Err(error) => self.fail(fetch, &error.to_string()),
        }
    }
}

/// Prepares mirror partitions for their first fetch from the source cluster. Blocks.
pub(super) fn prepare(partitions: &[Arc<Partition>]) {
    for partition in partitions {
        if let Err(error) = partition.begin_mirroring() {
            tracing::warn!(partition = %partition.topic_partition(), %error, "cannot prepare the mirror");
        }
    }
}
