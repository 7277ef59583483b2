//! The broker's object store for tiered storage. It is opened on first use, and its requests are
//! counted. It is writable only while the ownership marker, an object under the store's key prefix,
//! names this cluster.
//!
//! A store that cannot be opened or reached never stops the broker. It is reported as a fault.

use super::fault_status::{FaultSlot, Faults, StoreWork, kind_of};
use crate::common::node_context::NodeContext;
use async_trait::async_trait;
use bytes::Bytes;
use futures_util::FutureExt;
use keld_config::{RemoteBackend, RemoteStoreOptions};
use keld_diagnostics::FaultKind;
use keld_env::Monotonic;
use keld_object_store::{
    HedgedStore, MeteredStore, ObjectInfo, ObjectStore, RequestCounts, StoreError, Upload,
    open_remote,
};
use keld_tiering::{ClusterMarker, MARKER_KEY};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::runtime::Handle;

/// The maximum size in bytes of an object store request body that is hashed for signing on the
/// calling thread. Larger bodies are hashed on a blocking thread.
const INLINE_BYTES_MAX: usize = 256 << 10;

/// How long writes to the object store rely on one read of its ownership marker. This bounds how
/// long a cluster keeps writing after another cluster has taken over its key prefix.
const MARKER_VALIDITY: Duration = Duration::from_secs(60);

/// The minimum interval between attempts to open the store with fresh credentials.
const REOPEN_INTERVAL: Duration = Duration::from_secs(1);

/// Extra time that the broker waits for an object store request beyond the store client's own
/// timeout.
const TIMEOUT_GRACE: Duration = Duration::from_secs(1);

/// The cluster that owns the object store's key prefix, according to the ownership marker object.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum PrefixOwner {
    ThisCluster,
    Other { cluster_id: String },
}

#[derive(Debug)]
struct Client {
    store: Arc<dyn ObjectStore>,
    meter: Arc<MeteredStore>,
    opened_at: Monotonic,
    is_denied: bool,
}

#[derive(Debug, Default)]
struct State {
    client: Option<Client>,
    /// The request counts of earlier object store clients that have since been replaced.
    earlier_counts: RequestCounts,
    /// When the object store's ownership marker was last seen to name this cluster.
    owned_at: Option<Monotonic>,
}

/// The object store of tiered storage.
#[derive(Debug)]
pub(crate) struct RemoteStore {
    node_context: Arc<NodeContext>,
    options: RemoteStoreOptions,
    faults: Arc<Faults>,
    /// Replaces the configured store in the simulation.
    injected: Option<Arc<dyn ObjectStore>>,
    state: Mutex<State>,
}

impl RemoteStore {
    pub(super) fn new(
        node_context: Arc<NodeContext>,
        options: RemoteStoreOptions,
        faults: Arc<Faults>,
        injected: Option<Arc<dyn ObjectStore>>,
    ) -> Self {
        Self { node_context, options, faults, injected, state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The number of object store requests since the broker started.
    pub(super) fn counts(&self) -> RequestCounts {
        total_counts(&self.state())
    }

    /// Succeeds if this cluster owns the object store's key prefix. If the prefix has no ownership
    /// marker object yet, writes one to claim it.
    pub(crate) async fn may_write(&self) -> Result<(), StoreError> {
        match self.owner().await? {
            PrefixOwner::ThisCluster => Ok(()),
            PrefixOwner::Other { cluster_id } => Err(self.foreign_error(&cluster_id)),
        }
    }

    /// Makes this cluster the owner of the object store's key prefix, by overwriting the ownership
    /// marker.
    pub(crate) async fn take_over(&self) -> Result<(), StoreError> {
        let put = async { self.client().await?.put(MARKER_KEY, self.own_marker()).await };
        self.track(StoreWork::Marker, MARKER_KEY, put).await?;
        self.read_marker().await.map(drop)
    }

    /// Returns which cluster owns the object store's key prefix, according to the ownership marker
    /// object. Sends no request if the marker recently named this cluster.
    pub(super) async fn owner(&self) -> Result<PrefixOwner, StoreError> {
        let now = self.node_context.env.clock.monotonic();
        if self.state().owned_at.is_some_and(|at| now < at + MARKER_VALIDITY) {
            return Ok(PrefixOwner::ThisCluster);
        }
        self.read_marker().await
    }

    /// Reads the marker object that says which cluster owns the object store's key prefix. Creates
    /// it for this cluster if there is none.
    pub(super) async fn read_marker(&self) -> Result<PrefixOwner, StoreError> {
        let (slot, asked_at) = (FaultSlot::Store(StoreWork::Marker), self.now());
        let read = || async {
            let get = async { self.client().await?.get(MARKER_KEY, None).await };
            self.track(StoreWork::Marker, MARKER_KEY, get).await
        };
        let mut content = read().await?;
        if content.is_none() {
            let put =
                async { self.client().await?.put_if_absent(MARKER_KEY, self.own_marker()).await };
            self.track(StoreWork::Marker, MARKER_KEY, put).await?;
            content = read().await?;
        }
        let marker = ClusterMarker::parse(&content.unwrap_or_default()).map_err(|error| {
            let reason = format!("{error}; if this lasts, delete the object");
            let error = StoreError::Failed { location: self.location(MARKER_KEY), reason };
            self.faults.report(slot, FaultKind::ObjectDamaged, error.to_string());
            error
        })?;
        let is_ours = marker.cluster_id == self.node_context.cluster_id.as_str();
        self.state().owned_at = is_ours.then_some(asked_at);
        if is_ours {
            self.faults.clear(slot);
            return Ok(PrefixOwner::ThisCluster);
        }
        let message = self.foreign_error(&marker.cluster_id).to_string();
        self.faults.report(slot, FaultKind::ForeignPrefix, message);
        Ok(PrefixOwner::Other { cluster_id: marker.cluster_id })
    }

    /// Runs an object store request with a deadline. A failure is reported as a tiered storage
    /// fault for this kind of `work`.
    pub(super) async fn track<T>(
        &self,
        work: StoreWork,
        key: &str,
        request: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let deadline = self.now() + self.options.timeout + TIMEOUT_GRACE;
        let result = tokio::select! {
            biased;
            result = request => result,
            () = self.node_context.env.clock.sleep_until(deadline) => {
                Err(StoreError::Timeout { location: self.location(key) })
            }
        };
        if let Err(error) = &result {
            if let (StoreError::Denied { .. }, Some(client)) = (error, &mut self.state().client) {
                client.is_denied = true;
            }
            self.faults.report(FaultSlot::Store(work), kind_of(error), error.to_string());
        }
        result
    }

    /// Appends a part to the multipart upload of `key`.
    pub(super) async fn put_part(
        &self,
        key: &str,
        mut upload: Box<dyn Upload>,
        part: Bytes,
    ) -> Result<Box<dyn Upload>, StoreError> {
        let size = part.len();
        let request = async move { upload.put_part(part).await.map(|()| upload) };
        self.track(StoreWork::Write, key, self.send(key, size, request)).await
    }

    /// Runs an object store request whose body has `size` bytes. The first poll of an S3 request
    /// hashes the body to sign it. For a large body that would stall a request thread, so that poll
    /// runs on a blocking thread.
    async fn send<T: Send + 'static>(
        &self,
        key: &str,
        size: usize,
        request: impl Future<Output = Result<T, StoreError>> + Send + 'static,
    ) -> Result<T, StoreError> {
        let is_signed =
            self.injected.is_none() && matches!(self.options.backend, RemoteBackend::S3(_));
        let runtime = Handle::try_current().ok().filter(|_| is_signed && size > INLINE_BYTES_MAX);
        let Some(runtime) = runtime else { return request.await };
        let first_poll = move || {
            let (_context, mut request) = (runtime.enter(), Box::pin(request));
            (request.as_mut().now_or_never(), request)
        };
        match self.node_context.env.block("sign a request", first_poll).await {
            Some((Some(result), _)) => result,
            Some((None, request)) => request.await,
            None => Err(self.interrupted(key)),
        }
    }

    fn interrupted(&self, key: &str) -> StoreError {
        let reason = "the request was interrupted".to_owned();
        StoreError::Failed { location: self.location(key), reason }
    }

    /// Runs an object store request like [`Self::track`]. On success, also clears the fault that
    /// was reported for this kind of `work`.
    async fn run<T>(
        &self,
        work: StoreWork,
        key: &str,
        request: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let value = self.track(work, key, request).await?;
        self.faults.clear(FaultSlot::Store(work));
        Ok(value)
    }

    /// Returns the current object store client. If the store has rejected the credentials, they are
    /// loaded again first.
    async fn client(&self) -> Result<Arc<dyn ObjectStore>, StoreError> {
        let now = self.now();
        let is_usable = |client: &&Client| {
            !client.is_denied || self.injected.is_some() || now < client.opened_at + REOPEN_INTERVAL
        };
        if let Some(client) = self.state().client.as_ref().filter(is_usable) {
            return Ok(Arc::clone(&client.store));
        }
        let env = &self.node_context.env;
        let opened = match &self.injected {
            Some(store) => Arc::clone(store),
            None => {
                let (own_env, options) = (env.clone(), self.options.clone());
                let opened = env.block("open the store", move || open_remote(&own_env, &options));
                opened.await.ok_or_else(|| self.interrupted(""))??
            }
        };
        let mut state = self.state();
        // A concurrent request may have opened it too.
        if let Some(client) = state.client.as_ref().filter(is_usable) {
            return Ok(Arc::clone(&client.store));
        }
        let meter = Arc::new(MeteredStore::new(opened));
        let hedged = HedgedStore::new(Arc::<MeteredStore>::clone(&meter), Arc::clone(&env.clock));
        let store: Arc<dyn ObjectStore> = Arc::new(hedged);
        state.earlier_counts = total_counts(&state);
        state.client =
            Some(Client { store: Arc::clone(&store), meter, opened_at: now, is_denied: false });
        Ok(store)
    }

    fn now(&self) -> Monotonic {
        self.node_context.env.clock.monotonic()
    }

    fn own_marker(&self) -> Bytes {
        ClusterMarker { cluster_id: self.node_context.cluster_id.to_string() }.encode().into()
    }

    /// Builds the error for a write that is refused because another cluster, `owner`, owns the
    /// object store's key prefix.
    pub(super) fn foreign_error(&self, owner: &str) -> StoreError {
        StoreError::Config(format!(
            "{} belongs to cluster {}, so this cluster ({}) neither uploads nor deletes there",
            self.options.location(),
            owner.escape_debug(),
            self.node_context.cluster_id
        ))
    }
}

fn total_counts(state: &State) -> RequestCounts {
    let earlier = state.earlier_counts;
    let current = state.client.as_ref().map(|client| client.meter.counts()).unwrap_or_default();
    RequestCounts {
        get: earlier.get + current.get,
        put: earlier.put + current.put,
        list: earlier.list + current.list,
        delete: earlier.delete + current.delete,
        errors: earlier.errors + current.errors,
        bytes_read: earlier.bytes_read + current.bytes_read,
        bytes_written: earlier.bytes_written + current.bytes_written,
    }
}

#[async_trait]
impl ObjectStore for RemoteStore {
    fn location(&self, key: &str) -> String {
        format!("{}/{key}", self.options.location().trim_end_matches('/'))
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.may_write().await?;
        let request = async {
            let (client, own_key, size) = (self.client().await?, key.to_owned(), bytes.len());
            self.send(key, size, async move { client.put(&own_key, bytes).await }).await
        };
        self.run(StoreWork::Write, key, request).await
    }

    async fn put_if_absent(&self, key: &str, bytes: Bytes) -> Result<bool, StoreError> {
        self.may_write().await?;
        let request = async { self.client().await?.put_if_absent(key, bytes).await };
        self.run(StoreWork::Write, key, request).await
    }

    async fn start_upload(&self, key: &str) -> Result<Box<dyn Upload>, StoreError> {
        self.may_write().await?;
        // A full store still starts uploads, so a success ends no fault.
        let request = async { self.client().await?.start_upload(key).await };
        self.track(StoreWork::Write, key, request).await
    }

    async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>, StoreError> {
        self.run(StoreWork::Read, key, async { self.client().await?.get(key, range).await }).await
    }

    async fn list(&self, directory: &str, prefix: &str) -> Result<Vec<ObjectInfo>, StoreError> {
        let request = async { self.client().await?.list(directory, prefix).await };
        self.run(StoreWork::Read, directory, request).await
    }

    async fn list_directories(&self, directory: &str) -> Result<Vec<String>, StoreError> {
        let request = async { self.client().await?.list_directories(directory).await };
        self.run(StoreWork::Read, directory, request).await
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.may_write().await?;
        self.run(StoreWork::Delete, key, async { self.client().await?.delete(key).await }).await
    }

    async fn abort_uploads(&self, key: &str) -> Result<(), StoreError> {
        self.may_write().await?;
        let request = async { self.client().await?.abort_uploads(key).await };
        self.track(StoreWork::Delete, key, request).await
    }
}
