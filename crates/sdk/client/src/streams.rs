//! Membership in a streams group (KIP-1071): the broker hands out tasks, and copies of the state of tasks.
//!
//! ```text
//! joining (epoch 0) --answered--> member --thrown out--> lost: its owner drops everything, and joins anew
//! ```
//!
//! A task of its own sends the heartbeats. What the member is to have comes with their answers; what it has
//! is told by [`StreamsMember::report`], and only then do others get what it gave up.

use crate::admin::{NewTopic, StreamsTasks, TaskIds};
use crate::client::Client;
use crate::config::in_ms;
use crate::consumer::GroupMetadata;
use crate::error::{ApiError, ClientError};
use crate::heartbeats::Pace;
use keld_env::Address;
use keld_types::{ErrorCode, GroupId, TopicName};
use keld_wire::messages::streams_group_heartbeat_request as request;
use keld_wire::messages::streams_group_heartbeat_response as response;
use keld_wire::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use keld_wire::{Message, Str};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;

/// The epoch with which a member leaves; one that is expected back says −2.
const GONE: i32 = -1;
const AWAY: i32 = -2;

/// A part of an application's topology, as the broker needs to know it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsPart {
    /// Its id: tasks are named by it.
    pub id: String,
    /// Topics of others that it reads.
    pub sources: Vec<TopicName>,
    /// Topics of the application's own that it reads.
    pub repartitions: Vec<NewTopic>,
    /// Topics that keep its state.
    pub changelogs: Vec<NewTopic>,
    /// Topics of the application's own that it writes, for another part.
    pub written: Vec<TopicName>,
}

/// Settings of a member.
#[derive(Clone, Debug)]
pub struct StreamsMemberConfig {
    /// `application.id`.
    pub group: GroupId,
    /// The same for all members of a process: a task and its copy are kept apart.
    pub process_id: String,
    /// `group.instance.id`: the member keeps its tasks over a restart.
    pub instance_id: Option<String>,
    /// `application.server`: where the process answers questions.
    pub endpoint: Option<Address>,
    /// How long giving a task up may take.
    pub rebalance_timeout: Duration,
    /// The application.
    pub topology: Vec<StreamsPart>,
}

/// See the module's documentation. Dropping it ends the heartbeats; the group misses it when its session
/// has timed out.
#[derive(Debug)]
pub struct StreamsMember {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    client: Client,
    config: StreamsMemberConfig,
    id: String,
    state: Mutex<State>,
    /// There is something to tell.
    news: Notify,
}

#[derive(Debug, Default)]
struct State {
    epoch: i32,
    /// What it is to have, where its owner has not heard yet.
    target: Option<Result<StreamsTasks, ClientError>>,
    /// What it has.
    owned: StreamsTasks,
    /// Whether the coordinator has yet to hear of it.
    is_owned_news: bool,
    /// What the group's status says, while something is in the way.
    obstacle: Option<String>,
    is_lost: bool,
    is_closed: bool,
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The member can do nothing more.
    fn lose(&self, error: ClientError) {
        let mut state = self.state();
        state.is_lost = true;
        state.target = Some(Err(error));
    }
}

impl StreamsMember {
    /// Joins in the background.
    pub fn join(client: &Client, config: StreamsMemberConfig) -> Self {
        let client = client.separate();
        let id = client.env().random.uuid().to_string();
        let (state, news) = (Mutex::default(), Notify::new());
        let shared = Arc::new(Shared { client, config, id, state, news });
        let task = heartbeats(Arc::clone(&shared));
        shared.client.env().spawn.spawn("streams heartbeats", Box::pin(task));
        Self { shared }
    }

    /// What the member is to have, if that has changed since the last call. After an error it is none any
    /// more: others may have its tasks.
    pub fn take_target(&self) -> Option<Result<StreamsTasks, ClientError>> {
        self.shared.state().target.take()
    }

    /// Tells what the member has now.
    pub fn report(&self, owned: StreamsTasks) {
        let mut state = self.shared.state();
        state.owned = owned;
        state.is_owned_news = true;
        drop(state);
        self.shared.news.notify_one();
    }

    /// What keeps the group from working, in the broker's words.
    pub fn obstacle(&self) -> Option<String> {
        self.shared.state().obstacle.clone()
    }

    /// The member's place, for a transaction that commits its offsets.
    pub fn metadata(&self) -> Result<GroupMetadata, ClientError> {
        let state = self.shared.state();
        if state.is_lost || state.epoch <= 0 {
            let what = format!("committing offsets of group {}", self.shared.config.group);
            let message = Some("this process is no member of it".to_owned());
            let error = ApiError { code: ErrorCode::UNKNOWN_MEMBER_ID, message };
            return Err(ClientError::Api { what, error });
        }
        Ok(GroupMetadata {
            group: self.shared.config.group.clone(),
            generation: state.epoch,
            member_id: self.shared.id.clone(),
            instance_id: self.shared.config.instance_id.clone(),
        })
    }

    /// Leaves, and with it all tasks; one with an instance id is expected back.
    pub async fn leave(self) -> Result<(), ClientError> {
        let shared = &self.shared;
        let was_member = {
            let mut state = shared.state();
            state.is_closed = true;
            state.epoch > 0 && !state.is_lost
        };
        shared.news.notify_one();
        if !was_member {
            return Ok(());
        }
        let epoch = if shared.config.instance_id.is_some() { AWAY } else { GONE };
        let request = StreamsGroupHeartbeatRequest { member_epoch: epoch, ..named(shared) };
        let response = ask(shared, request).await?;
        let what = || format!("leaving group {}", shared.config.group);
        ClientError::check(what, response.error_code, response.error_message.as_deref())
    }
}

impl Drop for StreamsMember {
    fn drop(&mut self) {
        self.shared.state().is_closed = true;
        self.shared.news.notify_one();
    }
}

/// A request that says who sends it and nothing else.
fn named(shared: &Shared) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest {
        group_id: Str::from(shared.config.group.as_str()),
        member_id: Str::from(&shared.id),
        instance_id: shared.config.instance_id.as_ref().map(Str::from),
        rebalance_timeout_ms: -1,
        ..StreamsGroupHeartbeatRequest::default()
    }
}

async fn ask(
    shared: &Shared,
    request: StreamsGroupHeartbeatRequest,
) -> Result<StreamsGroupHeartbeatResponse, ClientError> {
    let timeout = shared.client.config().request_timeout;
    let version_max = StreamsGroupHeartbeatRequest::LATEST_STABLE_VERSION;
    shared.client.call_coordinator(&shared.config.group, request, version_max, timeout).await
}

/// Joins, and tells the coordinator that the member lives, until its owner is gone or it is lost.
async fn heartbeats(shared: Arc<Shared>) {
    let mut pace = Pace::default();
    loop {
        let told = {
            let mut state = shared.state();
            if state.is_closed {
                return;
            }
            let is_news = std::mem::take(&mut state.is_owned_news);
            (state.epoch, (is_news || pace.is_again()).then(|| state.owned.clone()))
        };
        let answer = ask(&shared, report(&shared, &told)).await;
        let answered = answer.and_then(|response| take(&shared, response));
        let at = (&shared.client, &shared.config.group);
        if let Err(error) = pace.wait(at, answered, &shared.news).await {
            return shared.lose(error);
        }
    }
}

/// What a member says; everything while it joins.
fn report(
    shared: &Shared,
    (epoch, owned): &(i32, Option<StreamsTasks>),
) -> StreamsGroupHeartbeatRequest {
    let config = &shared.config;
    let ids = |tasks: &TaskIds| -> Vec<request::TaskIds> {
        let ids = tasks.iter().map(|(id, partitions)| request::TaskIds {
            subtopology_id: Str::from(id),
            partitions: partitions.clone(),
            ..request::TaskIds::default()
        });
        ids.collect()
    };
    let joins = *epoch == 0;
    let nothing = StreamsTasks::default();
    let owned = if joins { Some(&nothing) } else { owned.as_ref() };
    let timeout = in_ms(config.rebalance_timeout);
    StreamsGroupHeartbeatRequest {
        member_epoch: *epoch,
        rebalance_timeout_ms: if joins { timeout } else { -1 },
        topology: joins.then(|| topology(&config.topology)),
        process_id: joins.then(|| Str::from(&config.process_id)),
        user_endpoint: config.endpoint.as_ref().filter(|_| joins).map(|at| request::Endpoint {
            host: Str::from(&at.host),
            port: at.port,
            ..request::Endpoint::default()
        }),
        client_tags: joins.then(Vec::new),
        active_tasks: owned.map(|owned| ids(&owned.active)),
        standby_tasks: owned.map(|owned| ids(&owned.standby)),
        warmup_tasks: owned.map(|owned| ids(&owned.warmup)),
        ..named(shared)
    }
}

fn topology(parts: &[StreamsPart]) -> request::Topology {
    let names = |topics: &[TopicName]| topics.iter().map(|it| Str::from(it.as_str())).collect();
    let subtopologies = parts.iter().map(|part| request::Subtopology {
        subtopology_id: Str::from(&part.id),
        source_topics: names(&part.sources),
        repartition_source_topics: part.repartitions.iter().map(info).collect(),
        state_changelog_topics: part.changelogs.iter().map(info).collect(),
        repartition_sink_topics: names(&part.written),
        ..request::Subtopology::default()
    });
    request::Topology {
        epoch: 0,
        subtopologies: subtopologies.collect(),
        ..request::Topology::default()
    }
}

fn info(topic: &NewTopic) -> request::TopicInfo {
    let configs = topic.configs.iter().map(|(key, value)| request::KeyValue {
        key: Str::from(key),
        value: Str::from(value),
        ..request::KeyValue::default()
    });
    request::TopicInfo {
        name: Str::from(topic.name.as_str()),
        partitions: topic.partitions.unwrap_or(0),
        replication_factor: topic.replication_factor.unwrap_or(0),
        topic_configs: configs.collect(),
        ..request::TopicInfo::default()
    }
}

/// Takes in what the coordinator says; when it wants to hear again.
fn take(shared: &Shared, response: StreamsGroupHeartbeatResponse) -> Result<Duration, ClientError> {
    let group = &shared.config.group;
    shared.client.check_coordinator(group, response.error_code);
    let what = || format!("membership in group {group}");
    ClientError::check(what, response.error_code, response.error_message.as_deref())?;
    let interval = u64::try_from(response.heartbeat_interval_ms).unwrap_or(0).max(1);
    let ids = |tasks: Option<Vec<response::TaskIds>>| -> TaskIds {
        let tasks = tasks.unwrap_or_default().into_iter();
        tasks.map(|it| (it.subtopology_id.to_string(), it.partitions)).collect()
    };
    let status = response.status.unwrap_or_default();
    let obstacle: Vec<&str> = status.iter().map(|status| &*status.status_detail).collect();
    let obstacle = Some(obstacle.join(" ")).filter(|text| !text.is_empty());
    let mut state = shared.state();
    if state.obstacle != obstacle {
        if let Some(obstacle) = &obstacle {
            tracing::info!(group = %shared.config.group, "{obstacle}");
        }
        state.obstacle = obstacle;
    }
    state.epoch = response.member_epoch;
    if response.active_tasks.is_some() {
        state.target = Some(Ok(StreamsTasks {
            active: ids(response.active_tasks),
            standby: ids(response.standby_tasks),
            warmup: ids(response.warmup_tasks),
        }));
    }
    Ok(Duration::from_millis(interval))
}
