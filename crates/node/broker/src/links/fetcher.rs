//! The fetcher task of a link. There is one for each source broker that leads a partition mirrored
//! here, with one request in flight.

use super::broker_handles::Shared;
use super::divergence_check;
use super::link::{Link, NextFetch};
use super::partition_fetch_state::PartitionFetch;
use super::source_cluster_requests::{self, FetchPosition};
use crate::data_plane::replicas::fetchers::session::{self, Session};
use futures_util::stream::{self, StreamExt};
use keld_client::{Client, OffsetSpec};
use keld_links::History;
use keld_log::EpochEndOffset;
use keld_replication::{Fetched, Partition, PartitionError, Truncated};
use keld_types::{
    BrokerId, ErrorCode, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName,
    TopicPartition,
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
        for topic in response.responses {
            let name = TopicName::new(&*topic.topic);
            for data in topic.partitions {
                let index = PartitionIndex::new(data.partition_index);
                if let Some(fetch) = asked.remove(&TopicPartition::new(name.clone(), index)) {
                    self.handle(fetch, data).await;
                }
            }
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
                let (partition, asked) = (Arc::clone(&fetch.partition), fetch.position);
                let truncate = move || partition.truncate_mirror(&asked, diverging);
                self.truncate(&fetch, truncate, "the source does not have them").await;
            }
            ErrorCode::NONE => self.append(&fetch, data).await,
            ErrorCode::OFFSET_OUT_OF_RANGE => self.handle_out_of_range(&fetch).await,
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
        if let Some(preparation) = fetch.partition.prepare_fetched(&records) {
            preparation.await;
        }

        let bytes = records.len();
        let fetched = Fetched {
            records,
            high_watermark: Offset::new(data.high_watermark),
            log_start: Offset::new(data.log_start_offset),
        };
        let now = self.shared.node_context.env.clock.monotonic();
        let result = if let Some(pool) = fetch.partition.fetched_pool(&fetched.records) {
            let mirror = Arc::clone(&fetch.partition);
            let position = fetch.position;
            let response = fetched.clone();
            let work = move || mirror.append_mirrored(&position, &response);
            self.shared.node_context.env.block_in(pool, work).await.unwrap_or(Ok(None))
        } else {
            fetch.partition.append_mirrored(&fetch.position, &fetched)
        };

        match result {
            Ok(Some(_)) => {
                self.link.with(&fetch.partition, |followed| {
                    followed.fetched(&fetch.leader, Some(fetched.high_watermark), bytes, now)
                });
            }
            Ok(None) if fetch.partition.mirror_position() == Some(fetch.position) => {
                self.fail(fetch, "this broker cannot act as the leader right now");
            }
            // The log or the leadership changed while the request was in flight.
            Ok(None) => {}
            Err(error) => self.fail(fetch, &error.to_string()),
        }
    }

    /// Handles `OFFSET_OUT_OF_RANGE` from a cluster link's source cluster. If the source has
    /// already deleted the next records, restarts the mirror partition at the source's log start
    /// offset. For any other cause, reports the fetch as failed.
    async fn handle_out_of_range(&self, fetch: &PartitionFetch) {
        let name = fetch.at_source();
        let mut range = [Offset::ZERO; 2];
        for (bound, spec) in range.iter_mut().zip([OffsetSpec::Earliest, OffsetSpec::Latest]) {
            let query = BTreeMap::from([(name.clone(), spec)]);
            let listed =
                self.link.source.admin.list_offsets(&query, IsolationLevel::ReadUncommitted);
            match listed.await.map(|mut listed| listed.remove(&name)) {
                Ok(Some(Ok(found))) => *bound = found.offset,
                Ok(Some(Err(error))) => return self.fail(fetch, &error.to_string()),
                Ok(None) => return self.fail(fetch, "the source returned no offsets"),
                Err(error) => return self.fail(fetch, &error.to_string()),
            }
        }
        let ([start, end], position) = (range, fetch.position);
        if start > position.fetch_offset {
            let partition = Arc::clone(&fetch.partition);
            let restart = move || partition.restart_mirror(&position, start);
            let why = format!("the source deleted its records below {start} before they were read");
            return self.truncate(fetch, restart, &why).await;
        }
        let reason = format!(
            "the source has offsets {start} to {end} and does not know the epoch of this mirror, \
             which ends at {}; fail the topic over to keep its records, or delete it to mirror the \
             source's",
            position.fetch_offset
        );
        self.fail(fetch, &reason);
    }

    /// Runs `work`, which truncates or restarts a mirror partition's log, and reports any lost
    /// records with the reason `why`.
    async fn truncate(
        &self,
        fetch: &PartitionFetch,
        work: impl FnOnce() -> Result<Option<Truncated>, PartitionError> + Send + 'static,
        why: &str,
    ) {
        self.link.with(&fetch.partition, |followed| followed.diverged());
        let position = fetch.position;
        let loss = match self.shared.node_context.env.block("truncate a mirror", work).await {
            Some(Ok(Some(truncated))) if truncated.log_end < position.fetch_offset => {
                let last = position.fetch_offset + -1;
                format!("offsets {} to {last} were truncated: {why}", truncated.log_end)
            }
            // A new mirror of a topic whose first records have expired loses nothing.
            Some(Ok(Some(_))) if position.fetch_offset > position.log_start => {
                format!("{why}, so the mirror restarted there")
            }
            Some(Err(error)) => return self.fail(fetch, &error.to_string()),
            Some(Ok(_)) | None => return,
        };
        let (link, partition) = (&self.link.name, fetch.partition.topic_partition());
        tracing::warn!(%link, %partition, "{loss}");
        self.link.with(&fetch.partition, |followed| followed.lost(loss));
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
