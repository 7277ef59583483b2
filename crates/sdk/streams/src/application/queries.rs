//! Interactive queries: reads of committed state, routed to the instance that owns it.
//!
//! Each task's owner stores its HTTP address in the metadata of its committed offsets. Any
//! instance, or any client that can read the group's offsets, can therefore find the owner.

use super::instance_state::{KeySelection, Process, QueryRow, StateQuery};
use super::offset_metadata::OffsetMetadata;
use super::topic_layout::TaskId;
use crate::serdes::{BadData, Data, encode};
use crate::store::{KEYS_END, Kind, Raw, window_key, window_of};
use crate::task_state::{GlobalId, StoreId};
use keld_client::{Admin, Client, ClientError, parse_addresses, partition_for_key};
use keld_config::SslOptions;
use keld_transport::https::{Endpoint, Request};
use keld_transport::timer;
use keld_types::{GroupId, TopicPartition};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The timeout for a query to another instance or to a local worker thread.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum size of a response from another instance, in bytes.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// An error from an interactive state query.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum QueryError {
    /// The topology has no store with this name.
    #[error("the topology has no state store `{0}`")]
    Unknown(String),
    /// The key or the stored value does not match the requested types.
    #[error(transparent)]
    Data(#[from] BadData),
    /// The state store cannot be queried now: it is moving to another instance or being restored,
    /// or the instance that has it is unreachable. Retry later.
    #[error("{0}: retry shortly")]
    NotNow(String),
    /// The request to the cluster that finds which application instance has the state store failed.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// The store or global table that a query reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum QueryTarget {
    Store(StoreId),
    Global(GlobalId),
}

/// Runs interactive queries for this process, locally or on other instances.
#[derive(Clone, Debug)]
pub(super) struct QueryRouter {
    pub(super) process: Arc<Process>,
    pub(super) client: Client,
}

impl QueryRouter {
    pub(super) fn find(&self, name: &str) -> Result<QueryTarget, QueryError> {
        let plan = &self.process.layout.plan;
        let store = plan.stores.iter().position(|store| store.name == name);
        let global = || plan.globals.iter().position(|global| global.topic == name);
        let store = store.map(|place| QueryTarget::Store(StoreId(place)));
        let found = store.or_else(|| global().map(|place| QueryTarget::Global(GlobalId(place))));
        found.ok_or_else(|| QueryError::Unknown(name.to_owned()))
    }

    /// Queries a state store for the value of `key`.
    pub(super) async fn get(
        &self,
        kept: QueryTarget,
        key: &[u8],
    ) -> Result<Option<Raw>, QueryError> {
        let found = self.ask(kept, Some(key), KeySelection::Key(key.to_vec())).await?;
        Ok(found.into_iter().next().map(|found| found.value))
    }

    /// Returns all windows of `key`, ordered by start, or `None` if the store is not a window
    /// store.
    pub(super) async fn windows(
        &self,
        kept: QueryTarget,
        key: &[u8],
    ) -> Result<Option<Vec<QueryRow>>, QueryError> {
        let QueryTarget::Store(store) = kept else { return Ok(None) };
        let kind = self.process.layout.plan.stores[store.0].shape.kind;
        let Kind::Windows { .. } = kind else { return Ok(None) };
        let [from, to] = [(0, 0), (i64::MAX, u32::MAX)]
            .map(|(start, number)| window_key(key, start, number).to_vec());
        let length = from.len();
        let wanted = KeySelection::Range { from, to, count_max: usize::MAX };
        let mut found = self.ask(kept, Some(key), wanted).await?;
        found.retain(|found| found.key.len() == length);
        Ok(Some(found))
    }

    /// Queries all partitions of a state store for the entries with keys in `from..=to`. Returns
    /// them ordered by their serialized keys.
    pub(super) async fn range(
        &self,
        kept: QueryTarget,
        (from, to): (Vec<u8>, Option<Vec<u8>>),
        count_max: usize,
    ) -> Result<Vec<QueryRow>, QueryError> {
        let to = to.unwrap_or_else(|| KEYS_END.to_vec());
        let mut found = self.ask(kept, None, KeySelection::Range { from, to, count_max }).await?;
        found.sort_unstable();
        found.truncate(count_max);
        Ok(found)
    }

    /// Runs a state query on the task that owns `key`, or on all of the store's tasks if `key` is
    /// `None`.
    async fn ask(
        &self,
        kept: QueryTarget,
        key: Option<&[u8]>,
        wanted: KeySelection,
    ) -> Result<Vec<QueryRow>, QueryError> {
        let store = match kept {
            QueryTarget::Store(store) => store,
            QueryTarget::Global(global) => return self.ask_global(global, &wanted),
        };
        let layout = &self.process.layout;
        let name = &layout.plan.stores[store.0].name;
        let place =
            layout.subtopology_of(store).ok_or_else(|| QueryError::Unknown(name.clone()))?;
        let partitions = layout.subtopologies[place].key_partitions;
        let partitions = match key.map(|key| partition_for_key(key, partitions)) {
            Some(one) => one.map(|one| one.get()..one.get() + 1).unwrap_or_default(),
            None => 0..partitions,
        };
        let (mut found, mut elsewhere) = (Vec::new(), Vec::new());
        for partition in partitions {
            let task = TaskId { place, partition };
            match self.ask_here(task, store, wanted.clone()).await {
                Some(here) => found.extend(here),
                None => elsewhere.push(task),
            }
        }
        let owners = self.owners(&elsewhere).await?;
        for task in elsewhere {
            let owner =
                owners.get(&task).filter(|owner| self.process.endpoint.get() != Some(owner));
            let nobody = || {
                let partition = task.partition;
                QueryError::NotNow(format!(
                    "no instance serves partition {partition} of state store `{name}`"
                ))
            };
            let owner = owner.ok_or_else(nobody)?;
            let path = path_of(store, task.partition, &wanted);
            let there = fetch(&self.process, owner, &path).await.map_err(|error| {
                QueryError::NotNow(format!(
                    "cannot query state store `{name}` on {owner} ({error})"
                ))
            })?;
            found.extend(there);
        }
        Ok(found)
    }

    /// Runs a state store query on a stream task in this process. Returns `None` if no worker
    /// thread runs the task or the task is not ready.
    pub(super) async fn ask_here(
        &self,
        task: TaskId,
        store: StoreId,
        wanted: KeySelection,
    ) -> Option<Vec<QueryRow>> {
        let (answer, answered) = oneshot::channel();
        self.process.ask(StateQuery { task, store, wanted, answer });
        let clock = &*self.process.env.clock;
        let deadline = clock.monotonic() + QUERY_TIMEOUT;
        timer::until(clock, deadline, answered).await.ok()?.ok()?
    }

    fn ask_global(&self, id: GlobalId, wanted: &KeySelection) -> Result<Vec<QueryRow>, QueryError> {
        let found = wanted.find_in(&mut self.process.globals.lock(id));
        found.map_err(|error| QueryError::NotNow(error.to_string()))
    }

    /// Returns, for each stream task, the HTTP address of the application instance that runs it.
    /// Each instance publishes its address in the metadata of its committed offsets.
    async fn owners(&self, tasks: &[TaskId]) -> Result<BTreeMap<TaskId, String>, QueryError> {
        let input = |task: &TaskId| {
            let place = &self.process.layout.subtopologies[task.place];
            place.inputs(task.partition).next().map(|(_, partition)| partition)
        };
        let inputs: BTreeMap<TopicPartition, TaskId> =
            tasks.iter().filter_map(|task| Some((input(task)?, *task))).collect();
        if inputs.is_empty() {
            return Ok(BTreeMap::new());
        }
        let partitions: Vec<TopicPartition> = inputs.keys().cloned().collect();
        let group = GroupId::new(&*self.process.settings.application);
        let admin = Admin::new(self.client.clone());
        let committed = admin.list_group_offsets(&group, Some(&partitions)).await?;
        let owners = committed.into_iter().filter_map(|(partition, offset)| {
            let owner = OffsetMetadata::decode(&offset.ok()?.metadata).endpoint;
            Some((*inputs.get(&partition)?, owner)).filter(|(_, owner)| !owner.is_empty())
        });
        Ok(owners.collect())
    }
}

/// Builds the URL path with which one application instance queries a partition of a state store on
/// another instance.
fn path_of(store: StoreId, partition: i32, wanted: &KeySelection) -> String {
    match wanted {
        KeySelection::Key(key) => {
            format!("/tasks/{}/{partition}?key={}", store.0, hex::encode(key))
        }
        KeySelection::Range { from, to, count_max } => {
            let (from, to) = (hex::encode(from), hex::encode(to));
            format!("/tasks/{}/{partition}?from={from}&to={to}&count={count_max}", store.0)
        }
    }
}

/// Sends a state store query over HTTP to the application instance at the address `owner`, and
/// returns the result rows.
async fn fetch(process: &Process, owner: &str, path: &str) -> io::Result<Vec<QueryRow>> {
    let at = parse_addresses(owner).map_err(io::Error::other)?;
    let at = at.first().ok_or(io::ErrorKind::AddrNotAvailable)?;
    let token = process.settings.serve_token.as_ref();
    let head = token.map(|token| format!("Authorization: Bearer {}\r\n", token.reveal()));
    let endpoint =
        Endpoint::new(&process.env, &format!("http://{at}{path}"), &SslOptions::default());
    let request = Request {
        method: "GET",
        head: head.as_deref().unwrap_or_default(),
        body: &[],
        answer_bytes_max: RESPONSE_BYTES_MAX,
        timeout: QUERY_TIMEOUT,
    };
    let answer = endpoint.map_err(io::Error::other)?.ask(request).await;
    let answer = answer.map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData => {
            io::Error::other(format!("{error}; request fewer keys at once"))
        }
        _ => error,
    })?;
    if matches!(answer.status, 401 | 403) {
        return Err(io::Error::other("access denied; give all instances the same `serve_token`"));
    }
    if answer.status != 200 {
        return Err(io::Error::other(format!("HTTP status {}", answer.status)));
    }
    let found: Vec<(String, String)> = serde_json::from_slice(&answer.body)?;
    let read = |(key, value): (String, String)| {
        let (key, value) = (hex::decode(key).ok()?, hex::decode(value).ok()?);
        Some(QueryRow { key: Raw::from_vec(key), value: Raw::from_vec(value) })
    };
    let found: Option<Vec<QueryRow>> = found.into_iter().map(read).collect();
    found.ok_or_else(|| io::ErrorKind::InvalidData.into())
}

/// Typed state store queries, which serialize the key and deserialize the result. The public query
/// methods of `Application` call these.
impl QueryRouter {
    pub(super) async fn get_as<K: Data, V: Data>(
        self,
        name: String,
        key: K,
    ) -> Result<Option<V>, QueryError> {
        let found = self.get(self.find(&name)?, &encode(&key)?).await?;
        Ok(found.map(|value| V::read(&value)).transpose()?)
    }

    pub(super) async fn windows_as<K: Data, V: Data>(
        self,
        name: String,
        key: K,
    ) -> Result<Vec<(i64, V)>, QueryError> {
        let found = self.windows(self.find(&name)?, &encode(&key)?).await?;
        let found =
            found.ok_or_else(|| BadData::new(format!("state store `{name}` is not windowed")))?;
        let read = |found: QueryRow| {
            let start = window_of(&found.key).map_or(0, |(_, start)| start);
            Ok((start, V::read(&found.value)?))
        };
        found.into_iter().map(read).collect()
    }

    pub(super) async fn range_as<K: Data, V: Data>(
        self,
        name: String,
        keys: (K, K),
        count_max: usize,
    ) -> Result<Vec<(K, V)>, QueryError> {
        let keys = (encode(&keys.0)?, Some(encode(&keys.1)?));
        let found = self.range(self.find(&name)?, keys, count_max).await?;
        let read = |found: QueryRow| Ok((K::read(&found.key)?, V::read(&found.value)?));
        found.into_iter().map(read).collect()
    }
}
