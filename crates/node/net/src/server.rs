//! The server: listeners, accept loops, connection limits and shutdown.

use crate::client_identity::Session;
use crate::connection::{Connection, ConnectionParts};
use crate::connection_counts::ConnectionCounts;
use crate::connection_rate::ConnectionRateLimiter;
use crate::file_descriptors::{Availability, DescriptorReserve};
use crate::handler::RequestHandler;
use crate::handshake::{ConnectionHandshake, PendingConnection};
use crate::idle_connections::{IdleConnections, IdleEntry};
use crate::limits::Limits;
use crate::memory_pool::{Account, EVICTION_GRACE, MemoryPool};
use crate::shutdown::{Phase, ShutdownState};
use crate::stats::ServerStats;
use crate::worker_affinity::GuestCounts;
use keld_env::{Address, BoxFuture, ColdReads, Env, Listener, Stream, is_out_of_descriptors};
use keld_transport::ReadBuffer;
use keld_types::{AuthMethod, Principal};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// Backoff after a failed `accept`, usually from running out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// The name and address of one listener in the `listeners` config.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListenerSpec {
    /// The listener name, as in `listener.security.protocol.map`.
    pub name: Arc<str>,
    /// The address to bind.
    pub address: Address,
}

/// A listener that has been bound to a port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BoundListener {
    /// The listener name.
    pub name: Arc<str>,
    /// The bound address, including the port the OS assigned.
    pub address: SocketAddr,
}

type NamedListener = (Arc<str>, Box<dyn Listener>);

/// The listeners of a node and their connections.
#[derive(Debug)]
pub struct Server {
    bound: Vec<BoundListener>,
    /// Listeners that are bound but not yet accepting.
    idle: Mutex<Vec<NamedListener>>,
    shared: Arc<Shared>,
}

struct Shared {
    env: Env,
    handler: Arc<dyn RequestHandler>,
    limits: RwLock<Arc<Limits>>,
    stats: Arc<ServerStats>,
    by_ip: ConnectionCounts<IpAddr>,
    /// Open connections per authenticated principal.
    by_principal: ConnectionCounts<Principal>,
    by_listener: BTreeMap<Arc<str>, ListenerState>,
    rate_limiter: ConnectionRateLimiter,
    next_connection: AtomicU64,
    /// Cancelled at shutdown to stop the accept loops.
    stopping: CancellationToken,
    /// The shutdown phase, as connections observe it.
    phases: Arc<ShutdownState>,
    descriptors: DescriptorReserve,
    /// Idle connections, closed first when file descriptors run short.
    quiet: Arc<IdleConnections>,
    /// Connections in their TLS or SASL handshake.
    handshakes: IdleConnections,
    memory: Arc<MemoryPool>,
    /// Loads response data that is not in the page cache, so that disk reads do not block the
    /// worker threads.
    cold: Arc<ColdReads>,
    /// For each worker thread, the number of connections that have migrated to it from another
    /// worker.
    guest_counts: Arc<GuestCounts>,
    /// Notified when a connection closes or the limits change.
    closed: Notify,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared").field("stats", &self.stats).finish_non_exhaustive()
    }
}

/// The state of one listener: its connection count, its connection rate limiter, and the handshake
/// that its new connections must pass.
#[derive(Debug, Default)]
struct ListenerState {
    open_connections: AtomicUsize,
    rate_limiter: ConnectionRateLimiter,
    /// The handshake that new connections must pass, if any.
    gate: RwLock<Option<Arc<dyn ConnectionHandshake>>>,
}

/// Counts a connection against the connection limits until dropped.
struct ConnectionPermit {
    shared: Arc<Shared>,
    ip: IpAddr,
    listener: Arc<str>,
    /// The connection's principal, once authenticated.
    principal: Option<Principal>,
}

impl Server {
    /// Binds all listeners or none. An error names the address that failed. No connection is
    /// accepted before [`start`](Self::start).
    pub async fn bind(
        env: &Env,
        specs: &[ListenerSpec],
        limits: Limits,
        handler: Arc<dyn RequestHandler>,
    ) -> io::Result<Self> {
        let mut listeners = Vec::new();
        for spec in specs {
            let listener = env.network.listen(spec.address.clone(), limits.backlog).await?;
            listeners.push((Arc::clone(&spec.name), listener));
        }
        let (stats, phases) =
            (Arc::new(ServerStats::default()), Arc::new(ShutdownState::default()));
        let memory_max = limits.memory_bytes_max;
        stats.request_memory_max_bytes.store(memory_max, Ordering::Relaxed);
        let clock = Arc::clone(&env.clock);
        let memory = MemoryPool::new(memory_max, clock, Arc::clone(&phases), Arc::clone(&stats));
        let shared = Arc::new(Shared {
            memory: Arc::new(memory),
            handshakes: IdleConnections::default(),
            cold: ColdReads::new(Arc::clone(&env.spawn)),
            guest_counts: GuestCounts::new(Arc::clone(&env.spawn)),
            descriptors: DescriptorReserve::new(env.disk.open_files_max()),
            quiet: Arc::default(),
            env: env.clone(),
            handler,
            limits: RwLock::new(Arc::new(limits)),
            stats,
            by_ip: ConnectionCounts::default(),
            by_principal: ConnectionCounts::default(),
            by_listener: specs
                .iter()
                .map(|spec| (Arc::clone(&spec.name), ListenerState::default()))
                .collect(),
            rate_limiter: ConnectionRateLimiter::default(),
            next_connection: AtomicU64::new(0),
            stopping: CancellationToken::new(),
            phases,
            closed: Notify::new(),
        });
        let bound = listeners
            .iter()
            .map(|(name, listener)| BoundListener {
                name: Arc::clone(name),
                address: listener.local_address(),
            })
            .collect();
        Ok(Self { bound, idle: Mutex::new(listeners), shared })
    }

    /// Starts accepting connections on each listener whose name `is_wanted` selects, unless it has
    /// already started. Clients that connected before this call have been waiting in the listen
    /// backlog.
    pub fn start(&self, is_wanted: impl Fn(&str) -> bool) {
        let mut idle = self.idle.lock();
        let (wanted, left) = std::mem::take(&mut *idle)
            .into_iter()
            .partition::<Vec<NamedListener>, _>(|(name, _)| is_wanted(name));
        *idle = left;
        drop(idle);
        for (name, listener) in wanted {
            let accepting = accept(Arc::clone(&self.shared), name, listener);
            self.shared.env.spawn.spawn("accept", Box::pin(accepting));
        }
    }

    /// The bound listeners, with the ports the OS assigned.
    pub fn bound(&self) -> &[BoundListener] {
        &self.bound
    }

    /// The server's current connection limits.
    pub fn limits(&self) -> Arc<Limits> {
        self.shared.limits()
    }

    /// Replaces the server's connection limits. Limits on the number of connections apply
    /// immediately. Limits within a connection apply only to new connections.
    pub fn set_limits(&self, limits: Limits) {
        let mut held = self.shared.limits.write();
        *held = Arc::new(limits);
        drop(held);
        // Wake accept loops that are waiting at a connection limit.
        self.shared.closed.notify_waiters();
    }

    /// Sets the handshake that new connections of `listener` must pass before they are served.
    pub fn set_authenticator(&self, listener: &str, authenticator: Arc<dyn ConnectionHandshake>) {
        if let Some(own) = self.shared.by_listener.get(listener) {
            *own.gate.write() = Some(authenticator);
        }
    }

    /// The server's connection and traffic metrics.
    pub fn stats(&self) -> Arc<ServerStats> {
        Arc::clone(&self.shared.stats)
    }

    /// Closes the open connections that the handler counts as clients', without waiting for their
    /// requests. New connections are served as before.
    pub fn disconnect_clients(&self) {
        self.shared.phases.disconnect_below(self.shared.next_connection.load(Ordering::Relaxed));
    }

    /// Closes the connections that have a [`Session::history`] of Produce requests, once their
    /// requests in flight are answered.
    pub fn drain_producers(&self) {
        self.shared.phases.drain_producers();
    }

    /// Stops accepting and reading, waits up to `grace` for in-flight responses, then closes the
    /// remaining connections.
    pub async fn stop(&self, grace: Duration) {
        self.shared.stopping.cancel();
        self.shared.phases.enter(Phase::Stopping);
        self.idle.lock().clear();
        let clock = &self.shared.env.clock;
        let mut timer = clock.sleep_until(clock.monotonic() + grace);
        loop {
            let closed = self.shared.closed.notified();
            if self.shared.stats.open_connections.load(Ordering::SeqCst) == 0 {
                return;
            }
            tokio::select! {
                biased;
                () = &mut timer => break,
                () = closed => {}
            }
        }
        self.shared.phases.enter(Phase::Aborting);
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.shared.stopping.cancel();
        self.shared.phases.enter(Phase::Aborting);
    }
}

async fn accept(shared: Arc<Shared>, name: Arc<str>, mut listener: Box<dyn Listener>) {
    let mut worker = 0;
    loop {
        let accepted = tokio::select! {
            biased;
            () = shared.stopping.cancelled() => return,
            () = shared.room(&name) => {
                tokio::select! {
                    biased;
                    () = shared.stopping.cancelled() => return,
                    accepted = poll_fn(|context| listener.poll_accept(context)) => accepted,
                }
            }
        };
        match accepted {
            Ok((stream, peer)) => {
                tokio::select! {
                    biased;
                    () = shared.stopping.cancelled() => return,
                    () = shared.pause(&name) => {}
                }
                let pause = shared.handler.pause_of(peer.ip());
                if pause.is_zero() {
                    shared.serve(&name, worker, stream, peer);
                    worker = worker.wrapping_add(1);
                } else {
                    shared.reject_after(stream, pause);
                }
            }
            Err(error) => {
                if is_out_of_descriptors(&error) {
                    shared.descriptors.note_short();
                    shared.evict_idle();
                } else {
                    tracing::error!(listener = %name, %error, "cannot accept connections");
                }
                let clock = &shared.env.clock;
                clock.sleep_until(clock.monotonic() + ACCEPT_BACKOFF).await;
            }
        }
    }
}

impl Shared {
    fn limits(&self) -> Arc<Limits> {
        Arc::clone(&self.limits.read())
    }

    /// Waits until both the server and `listener` are below `max.connections`.
    async fn room(&self, listener: &str) {
        loop {
            let closed = self.closed.notified();
            let limits = self.limits();
            let own_max = limits.of_listener(listener).and_then(|own| own.connections_max);
            let own_max = own_max.unwrap_or(usize::MAX);
            let own = self.by_listener.get(listener);
            let own = own.map_or(0, |own| own.open_connections.load(Ordering::SeqCst));
            let all = self.stats.open_connections.load(Ordering::SeqCst);
            if all < limits.connections_max && own < own_max {
                return;
            }
            closed.await;
        }
    }

    /// Delays an accepted connection to enforce the listener's and the server's creation rate.
    async fn pause(&self, listener: &str) {
        let clock = &self.env.clock;
        loop {
            let limits = self.limits();
            let taken = match (
                limits.of_listener(listener).and_then(|own| own.creation_rate),
                self.by_listener.get(listener),
            ) {
                (Some(rate), Some(own)) => own.rate_limiter.take(rate, clock.monotonic()),
                _ => Ok(()),
            };
            match taken {
                Ok(()) => break,
                Err(wait) => clock.sleep_until(clock.monotonic() + wait).await,
            }
        }
        loop {
            let rate = self.limits().creation_rate;
            match self.rate_limiter.take(rate, clock.monotonic()) {
                Ok(()) => return,
                Err(wait) => clock.sleep_until(clock.monotonic() + wait).await,
            }
        }
    }

    fn serve(
        self: &Arc<Self>,
        name: &Arc<str>,
        worker: usize,
        stream: Box<dyn Stream>,
        peer: SocketAddr,
    ) {
        if !self.has_descriptor_for(&*stream) {
            self.stats.refused_connections.fetch_add(1, Ordering::Relaxed);
            return;
        }
        let Some(mut permit) = self.acquire_permit(name, peer.ip()) else { return };
        let limits = self.limits();
        if let Err(error) = stream.tune(&limits.tuning_of(name)) {
            // Serve the connection with the OS defaults.
            tracing::warn!(listener = %name, %peer, %error, "cannot set socket options");
        }
        let connection_id = self.next_connection.fetch_add(1, Ordering::Relaxed);
        let session = Session {
            connection_id,
            // A copy, because each request clones it, and workers must not share its reference count.
            listener: Arc::from(&**name),
            peer,
            claimed_address: None,
            principal: Principal::anonymous(),
            proof: AuthMethod::None,
            credential: None,
            revocation: None,
            software: None,
            kept: None,
            history: None,
        };
        let gate = self.by_listener.get(name).and_then(|own| own.gate.read().clone());
        let handshake = match gate.is_some().then(|| self.begin_handshake(connection_id)) {
            Some(None) => return,
            begun => begun.flatten(),
        };
        let should_release = handshake.as_ref().map(IdleEntry::signal).unwrap_or_default();
        let parts = ConnectionParts {
            stream,
            session,
            handler: Arc::clone(&self.handler),
            limits,
            clock: Arc::clone(&self.env.clock),
            stats: Arc::clone(&self.stats),
            phases: Arc::clone(&self.phases),
            quiet: Arc::clone(&self.quiet),
            cold: Arc::clone(&self.cold),
            receive: ReadBuffer::default(),
            account: Account::new(&self.memory, connection_id, should_release),
            affinity: self.guest_counts.at_home(worker),
        };
        if let (Some(gate), Some(handshake)) = (gate, handshake) {
            let task = async move {
                let passed = permit.shared.run_handshake(gate, parts, &handshake).await;
                permit.shared.end_handshake(&handshake);
                let Some(parts) = passed else { return };
                if permit.register_principal(&parts.session.principal) {
                    permit.serve(Box::new(Connection::new(parts))).await;
                } else {
                    parts.phases.forget(connection_id);
                }
            };
            self.env.spawn.spawn_on(worker, "connection", Box::pin(task));
            return;
        }
        let task = async move {
            // Construct the connection on its worker, so that its timer belongs to that worker.
            permit.serve(Box::new(Connection::new(parts))).await;
        };
        self.env.spawn.spawn_on(worker, "connection", Box::pin(task));
    }

    /// Closes a throttled connection after waiting for `pause`. Without the wait, the client would
    /// reconnect immediately.
    fn reject_after(&self, stream: Box<dyn Stream>, pause: Duration) {
        self.stats.refused_connections.fetch_add(1, Ordering::Relaxed);
        let clock = &self.env.clock;
        let over = clock.sleep_until(clock.monotonic() + pause);
        let waiting = async move {
            over.await;
            drop(stream);
        };
        self.env.spawn.spawn("throttled connection", Box::pin(waiting));
    }

    /// Reserves one of the limited slots for concurrent TLS or SASL handshakes, evicting the oldest
    /// handshake if all slots are taken. Returns `None` if even the oldest began too recently to be
    /// evicted.
    fn begin_handshake(&self, connection: u64) -> Option<IdleEntry> {
        let now = self.env.clock.monotonic();
        let until = now.saturating_sub(EVICTION_GRACE);
        let Ok(ended) = self.handshakes.make_room(self.limits().handshakes_max, until) else {
            self.stats.refused_connections.fetch_add(1, Ordering::Relaxed);
            return None;
        };
        ended.into_iter().for_each(|connection| self.phases.wake(connection));
        self.stats.handshakes.fetch_add(1, Ordering::Relaxed);
        Some(self.handshakes.enter(now, connection))
    }

    fn end_handshake(&self, handshake: &IdleEntry) {
        self.handshakes.leave(handshake);
        self.stats.handshakes.fetch_sub(1, Ordering::Relaxed);
    }

    /// Runs a connection's handshake. Gives up on timeout, eviction or shutdown.
    async fn run_handshake(
        &self,
        gate: Arc<dyn ConnectionHandshake>,
        parts: ConnectionParts,
        handshake: &IdleEntry,
    ) -> Option<ConnectionParts> {
        let ConnectionParts { stream, session, handler, receive, account, .. } = parts;
        let (peer, listener) = (session.peer, Arc::clone(&session.listener));
        let connection = session.connection_id;
        let deadline = parts.clock.sleep_until(parts.clock.monotonic() + parts.limits.handshake);
        let mut is_registered = false;
        let must_end = poll_fn(|context| {
            if !std::mem::replace(&mut is_registered, true) {
                self.phases.register(connection, context.waker().clone());
            }
            if handshake.must_end() { Poll::Ready(()) } else { Poll::Pending }
        });
        let entered = tokio::select! {
            biased;
            () = self.stopping.cancelled() => None,
            () = must_end => {
                tracing::debug!(%peer, %listener, "connection closed: too many pending handshakes");
                None
            }
            entered = gate.enter(PendingConnection { stream, session, handler, receive, account }) => entered,
            () = deadline => {
                tracing::debug!(%peer, %listener, "connection closed: handshake timed out");
                None
            }
        };
        let Some(PendingConnection { stream, session, handler, receive, account }) = entered else {
            self.phases.forget(connection);
            self.stats.refused_handshakes.fetch_add(1, Ordering::Relaxed);
            return None;
        };
        Some(ConnectionParts { stream, session, handler, receive, account, ..parts })
    }

    /// Returns whether a new connection can be served without using up the reserved file
    /// descriptors. During a shortage, closes the two longest idle connections. The first makes
    /// room for the new connection. The second frees a low descriptor number, so that the next
    /// connection passes this check.
    fn has_descriptor_for(&self, stream: &dyn Stream) -> bool {
        match self.descriptors.room(stream.descriptor_number()) {
            Availability::Enough => true,
            Availability::AfterEviction => {
                let has_ended = self.evict_idle();
                self.evict_idle();
                has_ended
            }
            Availability::Exhausted => {
                self.evict_idle();
                false
            }
        }
    }

    /// Evicts the longest idle connection. Returns whether there was one.
    fn evict_idle(&self) -> bool {
        let ended = self.quiet.evict_oldest();
        ended.inspect(|connection| self.phases.wake(*connection)).is_some()
    }

    fn acquire_permit(
        self: &Arc<Self>,
        listener: &Arc<str>,
        ip: IpAddr,
    ) -> Option<ConnectionPermit> {
        let limit = self.limits().connections_max_of(ip);
        if !self.by_ip.add(&ip, limit) {
            self.stats.refused_connections.fetch_add(1, Ordering::Relaxed);
            tracing::info!(
                %ip, limit, "rejected connection: the IP address has reached its connection limit"
            );
            return None;
        }
        self.stats.open_connections.fetch_add(1, Ordering::SeqCst);
        self.stats.accepted_connections.fetch_add(1, Ordering::Relaxed);
        if let Some(own) = self.by_listener.get(listener) {
            own.open_connections.fetch_add(1, Ordering::SeqCst);
        }
        let (shared, listener) = (Arc::clone(self), Arc::clone(listener));
        Some(ConnectionPermit { shared, ip, listener, principal: None })
    }
}

impl ConnectionPermit {
    /// Serves the connection. When the connection migrates to another worker thread, a new task is
    /// spawned there to continue.
    fn serve(self, mut connection: Box<Connection>) -> BoxFuture<()> {
        Box::pin(async move {
            let Some(worker) = connection.run().await else {
                // Close the socket before releasing the permit.
                drop(connection);
                return;
            };
            let spawn = Arc::clone(&self.shared.env.spawn);
            spawn.spawn_on(worker, "connection", self.serve(connection));
        })
    }

    /// Counts the connection against the per-principal limit. Returns `false` if the limit is
    /// reached.
    fn register_principal(&mut self, principal: &Principal) -> bool {
        if *principal == Principal::anonymous() {
            return true;
        }
        let limit = self.shared.limits().connections_per_principal_max;
        if !self.shared.by_principal.add(principal, limit) {
            self.shared.stats.refused_connections.fetch_add(1, Ordering::Relaxed);
            tracing::info!(
                %principal, limit, "rejected connection: the user has reached its connection limit"
            );
            return false;
        }
        self.principal = Some(principal.clone());
        true
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        if let Some(principal) = self.principal.take() {
            self.shared.by_principal.remove(&principal);
        }
        self.shared.by_ip.remove(&self.ip);
        self.shared.stats.open_connections.fetch_sub(1, Ordering::SeqCst);
        if let Some(own) = self.shared.by_listener.get(&self.listener) {
            own.open_connections.fetch_sub(1, Ordering::SeqCst);
        }
        self.shared.closed.notify_waiters();
    }
}
