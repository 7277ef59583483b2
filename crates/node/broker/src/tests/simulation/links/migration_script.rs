//! The script of a simulated operator. It migrates a topic from the west cluster to the east
//! cluster, then fails back and migrates to the west again.
//!
//! It decides with [`Promotion`], [`LinkStatus`] and [`History`], as `keld link` does. A check on a
//! cluster is repeated until it passes, because a replaced broker may give a stale answer.
//! Repeating hides no real loss, because a lost record or offset never comes back.

use super::super::nodes::host;
use super::oracle::{LINK, Oracle, Side, TOPIC};
use super::workload::{Cluster, FOLLOWING_GROUP};
use crate::tests::support::eligible_replicas_on;
use futures_util::future::{join, join_all};
use keld_client::{ConfigOperation, ConfigResource, ConfigResourceType, NewTopic};
use keld_config::link_option;
use keld_env::Env;
use keld_links::{
    History, LinkState, LinkStatus, MIRROR_LINK, MIRROR_OPTIONS, MIRROR_SOURCE_ID, Promotion,
};
use keld_node_requests::{CompareWithSource, DescribeLink};
use keld_transport::timer;
use keld_types::{BrokerId, ErrorCode, TopicName};
use keld_wire::NodeCall;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// The consumer group that moves to the mirror cluster before the producers do, and commits an
/// offset there once.
const MOVED_GROUP: &str = "shipping";
/// The initial partition count of the mirrored test topic. Each simulated migration between the
/// clusters may add a partition.
const PARTITIONS: usize = 2;
/// How long one step of the simulated migration may take. Injected faults end well before that.
const STEP_TIMEOUT: Duration = Duration::from_secs(90);
const RETRY_INTERVAL: Duration = Duration::from_millis(400);
/// How long faults are injected from the start of each migration.
const FAULTS_DURATION: Duration = Duration::from_secs(14);
/// The time that the link gets to check the end offsets before and after the source misleads it.
const MISLED_DURATION: Duration = Duration::from_secs(5);

struct Operator {
    env: Env,
    oracle: Arc<Oracle>,
    replicas: i16,
}

pub(super) async fn run(env: Env, oracle: Arc<Oracle>) -> Result<(), String> {
    let [west, east] = [Side::West, Side::East].map(|side| Cluster::new(&env, side));
    let replicas = [1, 2, 3, 3][(env.random.next_u64() % 4) as usize];
    let operator = Operator { env, oracle, replicas };
    operator.set_up(&west, &east).await?;

    let is_planned = operator.chance(2);
    let moved = operator.migrate(&west, &east, is_planned).await?;
    operator.check_records(&east).await?;
    if is_planned {
        operator.check_following_group(&east).await?;
    }

    operator.fail_back(&west, &east).await?;
    operator.migrate(&east, &west, true).await?;
    operator.check_records(&west).await?;
    operator.check_following_group(&west).await?;
    operator.check_one_history(&west, &east).await?;
    if let Some(offset) = moved {
        operator.check_moved_group(&east, offset).await?;
        operator.check_moved_group(&west, offset).await?;
    }
    Ok(())
}

impl Operator {
    /// Returns `true` at random, with a probability of 1 in `times`.
    fn chance(&self, times: u64) -> bool {
        self.env.random.next_u64().is_multiple_of(times)
    }

    async fn sleep_up_to(&self, ms: u64) {
        timer::sleep(&*self.env.clock, Duration::from_millis(self.env.random.next_u64() % ms))
            .await;
    }

    /// Repeats `attempt` until it succeeds; fails with its last error after [`STEP_TIMEOUT`].
    async fn retry<T, F: Future<Output = Result<T, String>>>(
        &self,
        step: &str,
        mut attempt: impl FnMut() -> F,
    ) -> Result<T, String> {
        let deadline = self.oracle.now() + STEP_TIMEOUT;
        loop {
            match attempt().await {
                Ok(value) => {
                    self.oracle.note(step);
                    return Ok(value);
                }
                Err(error) if self.oracle.now() >= deadline => {
                    return Err(format!("{step}: {error}"));
                }
                Err(_) => timer::sleep(&*self.env.clock, RETRY_INTERVAL).await,
            }
        }
    }

    async fn set_up(&self, west: &Cluster, east: &Cluster) -> Result<(), String> {
        for cluster in [west, east] {
            let client = cluster.admin.client();
            self.retry("all brokers are up", || async {
                let metadata = client.refresh_topics([], false).await.map_err(text)?;
                let first = BrokerId::new(*cluster.side.nodes().start());
                let response = client.call_broker(first, eligible_replicas_on(), 1, STEP_TIMEOUT);
                let is_up = metadata.brokers.len() == 3
                    && response.await.map_err(text)?.error_code.is_none();
                is_up.then_some(()).ok_or_else(|| "not yet".to_owned())
            })
            .await?;
        }
        let min_isr = if self.replicas == 3 { "2" } else { "1" };
        let topic =
            NewTopic::new(TopicName::new(TOPIC)).with_config("min.insync.replicas", min_isr);
        let topic = NewTopic {
            replication_factor: Some(self.replicas),
            ..topic.with_partitions(PARTITIONS as i32)
        };
        let created = west.admin.create_topics(&[topic], false).await.map_err(text)?;
        created.into_values().try_for_each(|result| result.map(drop)).map_err(text)?;
        self.retry("the group that will move starts at 0", || west.commit(MOVED_GROUP, 0)).await?;
        self.create_link(east).await
    }

    async fn create_link(&self, mirror: &Cluster) -> Result<(), String> {
        let servers = mirror.side.other().nodes().map(|id| format!("{}:9092", host(id)));
        let servers = servers.collect::<Vec<_>>().join(",");
        let replicas = self.replicas.to_string();
        self.set_link(mirror, &[("bootstrap.servers", &servers), ("replication.factor", &replicas)])
            .await
    }

    async fn set_link(&self, mirror: &Cluster, options: &[(&str, &str)]) -> Result<(), String> {
        let set = |(name, value): &(&str, &str)| {
            (link_option(LINK, name), ConfigOperation::Set((*value).to_owned()))
        };
        let brokers = ConfigResource::new(ConfigResourceType::Broker, "");
        self.alter(mirror, brokers, options.iter().map(set).collect()).await
    }

    async fn alter(
        &self,
        cluster: &Cluster,
        resource: ConfigResource,
        changes: Vec<(String, ConfigOperation)>,
    ) -> Result<(), String> {
        let step = format!("{:?}: {changes:?}", cluster.side);
        let changes = BTreeMap::from([(resource, changes)]);
        self.retry(&step, || async {
            let results = cluster.admin.alter_configs(&changes, false).await.map_err(text)?;
            results.into_values().try_for_each(|result| result).map_err(text)
        })
        .await
    }

    async fn grow(&self, cluster: &Cluster, total: usize) -> Result<(), String> {
        let name = TopicName::new(TOPIC);
        self.retry(&format!("{:?} has {total} partitions", cluster.side), || async {
            let result = cluster.admin.create_partitions(&name, total as i32, None, false).await;
            match result.map_err(text)? {
                Err(error) if error.code != ErrorCode::INVALID_PARTITIONS => Err(text(error)),
                _ => Ok(()),
            }
        })
        .await
    }

    /// Moves the producer from the `source` cluster to the `mirror` cluster. Uses a promotion if
    /// `is_planned` is set, and a failover otherwise. Returns the offset that [`MOVED_GROUP`]
    /// committed on the mirror.
    async fn migrate(
        &self,
        source: &Cluster,
        mirror: &Cluster,
        is_planned: bool,
    ) -> Result<Option<i64>, String> {
        {
            let mut state = self.oracle.state();
            state.faults = None;
            (state.mirror, state.checked, state.committed) = (Some(mirror.side), 0, None);
        }
        let stop = CancellationToken::new();
        let operating = async {
            let _stop_on_return = stop.drop_guard_ref();
            if source.side == Side::West && self.chance(2) {
                self.mislead_link(source, mirror).await?;
            }
            self.oracle.state().faults = Some((source.side, self.oracle.now() + FAULTS_DURATION));
            let moved = self.operate(source, mirror).await?;
            if is_planned {
                return Ok::<_, String>((moved, None));
            }
            // The producer keeps writing to the source, which gets a tail that the mirror lacks.
            let safe_until = self.fail_over(mirror).await?;
            self.sleep_up_to(1500).await;
            Ok((moved, Some(safe_until)))
        };
        let ((), outcome) = join(source.produce(&self.oracle, stop.clone()), operating).await;
        let (moved, safe_until) = outcome?;
        match safe_until {
            Some(time) => self.oracle.state().acknowledged.retain(|record| record.at < time),
            None => self.promote(mirror).await?,
        }
        Ok(moved)
    }

    /// Makes the source acknowledge records where the link does not look: in a new partition, or at
    /// the successor of a replaced leader. The link could then report too small a lag, but only if
    /// every partition that it knows looks current. So this runs before the random faults, and the
    /// replaced broker leads all partitions.
    async fn mislead_link(&self, source: &Cluster, mirror: &Cluster) -> Result<(), String> {
        let replaces_leader = self.replicas > 1 && self.chance(2);
        if replaces_leader {
            let leader = source.side.nodes().start() + 1;
            let gather = || source.gather_leaders(leader, self.replicas as usize);
            self.retry("one broker leads all partitions", gather).await?;
        }
        self.retry("the link is current", || async {
            let lag = self.status(mirror).await?.topic_lag(TOPIC);
            lag.time.map(drop).ok_or_else(|| format!("its lag is {lag}"))
        })
        .await?;
        timer::sleep(&*self.env.clock, MISLED_DURATION).await;

        if replaces_leader {
            self.replace_leader(source).await;
        } else {
            self.sleep_up_to(3000).await;
            self.grow(source, PARTITIONS + 1).await?;
            let produce = || source.produce_to_newest(&self.oracle, PARTITIONS + 1);
            self.retry("the new partition has a record", produce).await?;
        }
        timer::sleep(&*self.env.clock, MISLED_DURATION).await;
        Ok(())
    }

    /// Disturbs the simulated migration with random operations: adding a partition, moving a
    /// consumer group to the mirror cluster, pausing the link or replacing a leader in the source
    /// cluster. Returns the offset that the moved group committed, if it was moved.
    async fn operate(&self, source: &Cluster, mirror: &Cluster) -> Result<Option<i64>, String> {
        self.sleep_up_to(6000).await;
        let mut moved = None;
        if source.side == Side::West && !self.chance(4) {
            let end = self.retry("the mirror is readable", || mirror.end()).await?;
            self.retry(&format!("the group moves, at {end}"), || mirror.commit(MOVED_GROUP, end))
                .await?;
            moved = Some(end);
        }
        let pauses = self.chance(3);
        if pauses {
            self.set_link(mirror, &[("paused", "true")]).await?;
        }
        if self.chance(2) {
            self.grow(source, PARTITIONS + if source.side == Side::West { 1 } else { 2 }).await?;
        }
        self.sleep_up_to(4000).await;
        if pauses {
            self.set_link(mirror, &[("paused", "false")]).await?;
        }
        if self.replicas > 1 && self.chance(6) {
            self.replace_leader(source).await;
        }
        Ok(moved)
    }

    /// Causes a partition leader in the source cluster to be replaced while the link still reaches
    /// it, then waits a while for its successor to acknowledge a record. Random faults rarely
    /// produce this situation.
    async fn replace_leader(&self, source: &Cluster) {
        let controller = BrokerId::new(*source.side.nodes().start());
        let partitions = source.partitions().await.unwrap_or_default().into_iter();
        let mut leaders = partitions.filter_map(|it| Some((it.index.get(), it.leader?)));
        let Some((partition, leader)) = leaders.find(|(_, leader)| *leader != controller) else {
            return;
        };
        self.oracle.state().leader_to_replace = Some(leader.get());
        let began = self.oracle.now();
        let is_written = || {
            let state = self.oracle.state();
            let mut recent = state.acknowledged.iter().filter(|it| it.at > began + RETRY_INTERVAL);
            recent.any(|it| it.partition == partition)
        };
        while !is_written() && self.oracle.now() < began + Duration::from_secs(9) {
            timer::sleep(&*self.env.clock, RETRY_INTERVAL).await;
        }
    }

    /// Sends `request` to every broker of `cluster`.
    async fn ask_brokers<C: NodeCall>(
        cluster: &Cluster,
        request: &C,
    ) -> Vec<(BrokerId, Result<C::Response, String>)> {
        let client = cluster.admin.client();
        let brokers = client.metadata().brokers.clone().into_keys();
        let deadline = client.env().clock.monotonic() + client.config().api_timeout;
        let ask = |id| async move {
            (id, cluster.admin.node_request(id, request, deadline).await.map_err(text))
        };
        join_all(brokers.map(ask)).await
    }

    async fn status(&self, mirror: &Cluster) -> Result<LinkStatus, String> {
        let counts = BTreeMap::from([(TOPIC.to_owned(), mirror.partitions().await?.len() as i32)]);
        let request = DescribeLink { link: LINK.to_owned() };
        Ok(LinkStatus::merge(counts, Self::ask_brokers(mirror, &request).await))
    }

    async fn make_writable(&self, mirror: &Cluster) -> Result<(), String> {
        self.oracle.state().mirror = None;
        let removals = MIRROR_OPTIONS.map(|name| (name.to_owned(), ConfigOperation::Delete));
        self.alter(mirror, topic_resource(), removals.to_vec()).await
    }

    async fn promote(&self, mirror: &Cluster) -> Result<(), String> {
        self.oracle.note("the producer has stopped; promoting");
        let mut promotion = Promotion::new(BTreeSet::new());
        let deadline = self.oracle.now() + STEP_TIMEOUT;
        loop {
            let asked = self.oracle.now();
            let status = self.status(mirror).await;
            // A request to pause that timed out may have been applied after the request to resume.
            if status.as_ref().is_ok_and(|status| status.state == LinkState::Paused) {
                self.set_link(mirror, &[("paused", "false")]).await?;
            }
            let losses = status.as_ref().map(|it| it.losses.clone()).unwrap_or_default();
            match status.map(|status| promotion.observe(&status, asked, self.oracle.now())) {
                Ok(blockers) if blockers.is_empty() && !losses.is_empty() => {
                    return Err(format!("promote reports a false loss: {losses:?}"));
                }
                Ok(blockers) if blockers.is_empty() => return self.make_writable(mirror).await,
                waiting if asked >= deadline => {
                    return Err(format!("promote waits for {waiting:?}"));
                }
                _ => timer::sleep(&*self.env.clock, RETRY_INTERVAL).await,
            }
        }
    }

    /// Fails the mirror topic over. Returns the time before which, according to the link's reported
    /// lag, no acknowledged record was lost.
    async fn fail_over(&self, mirror: &Cluster) -> Result<Duration, String> {
        let safe_until = self.retry("failing over", || async {
            let asked = self.oracle.now();
            let lag = self.status(mirror).await?.topic_lag(TOPIC);
            Ok(lag.time.map_or(Duration::ZERO, |time| asked.saturating_sub(time)))
        });
        let safe_until = safe_until.await?;
        self.make_writable(mirror).await?;
        Ok(safe_until)
    }

    async fn fail_back(&self, former: &Cluster, primary: &Cluster) -> Result<(), String> {
        self.create_link(former).await?;
        // A failover may have left behind a partition that was added to the former primary.
        self.grow(primary, PARTITIONS + 1).await?;
        let request = CompareWithSource { link: LINK.to_owned(), topic: TOPIC.to_owned() };
        let compared = self.retry("the histories are compared", || async {
            let count = former.partitions().await?.len();
            let responses = Self::ask_brokers(former, &request).await.into_iter();
            let verdicts = responses.filter_map(|(_, it)| it.ok()).flatten().collect();
            match History::of_topic(count as i32, &verdicts) {
                History::Shared | History::Compatible | History::Unknown(_) => Ok(()),
                refused => Err(format!("a former primary is refused: {refused:?}")),
            }
        });
        compared.await?;
        let marks = vec![
            (MIRROR_LINK.to_owned(), ConfigOperation::Set(LINK.to_owned())),
            (MIRROR_SOURCE_ID.to_owned(), ConfigOperation::Delete),
        ];
        self.alter(former, topic_resource(), marks).await
    }

    async fn check_records(&self, cluster: &Cluster) -> Result<(), String> {
        let expected = self.oracle.state().acknowledged.clone();
        self.retry(&format!("{:?} has all {} records", cluster.side, expected.len()), || async {
            let records = cluster.records().await?;
            let mut lost = expected.iter();
            match lost.find(|it| records.get(&(it.partition, it.offset)) != Some(&it.value)) {
                Some(record) => Err(format!("lost {record:?}")),
                None => Ok(()),
            }
        })
        .await
    }

    /// Checks that `cluster` has the last acknowledged offset commit of `FOLLOWING_GROUP`, the
    /// group that commits in whichever cluster the producer writes to. The offset may be higher,
    /// because a commit that timed out may have been applied.
    async fn check_following_group(&self, cluster: &Cluster) -> Result<(), String> {
        let Some(expected) = self.oracle.state().committed else { return Ok(()) };
        self.retry(&format!("{:?} has the offset {expected}", cluster.side), || async {
            let (found, end) = (cluster.committed(FOLLOWING_GROUP).await?, cluster.end().await?);
            let is_right = found.is_some_and(|found| (expected..=end).contains(&found));
            is_right.then_some(()).ok_or_else(|| format!("found {found:?}; the log ends at {end}"))
        })
        .await
    }

    async fn check_moved_group(&self, cluster: &Cluster, expected: i64) -> Result<(), String> {
        self.retry(&format!("the moved group is at {expected} in {:?}", cluster.side), || async {
            let found = cluster.committed(MOVED_GROUP).await?;
            (found == Some(expected)).then_some(()).ok_or_else(|| format!("found {found:?}"))
        })
        .await
    }

    /// Checks that after a failback the `former` primary cluster has no record that the `other`
    /// cluster lacks.
    async fn check_one_history(&self, former: &Cluster, other: &Cluster) -> Result<(), String> {
        self.retry("both clusters have one history", || async {
            let (own, other) = (former.records().await?, other.records().await?);
            match own.iter().find(|(at, value)| other.get(at) != Some(value)) {
                Some(record) => Err(format!("only the former primary has {record:?}")),
                None => Ok(()),
            }
        })
        .await
    }
}

fn topic_resource() -> ConfigResource {
    ConfigResource::new(ConfigResourceType::Topic, TOPIC)
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
