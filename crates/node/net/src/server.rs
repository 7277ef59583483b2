//! Listeners, and what all connections share: limits, counts, the end.

use crate::connection::{Connection, Parts};
use crate::counts::Counts;
use crate::descriptors::{Descriptors, Room};
use crate::gate::{Arrival, Gate};
use crate::handler::RequestHandler;
use crate::limits::Limits;
use crate::memory::{Account, GRACE, Memory};
use crate::pace::Pace;
use crate::phase::{Phase, Phases};
use crate::quiet::{Quiet, QuietConnections};
use crate::session::Session;
use crate::stats::ServerStats;
use crate::visit::Hosts;
use keld_env::{Address, BoxFuture, ColdReads, Env, Listener, Stream, is_out_of_descriptors};
use keld_transport::Receive;
use keld_types::{Principal, Proof};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// How long accepting pauses after an error (no more descriptors, mostly).
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// One entry of `listeners`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListenerSpec {
    /// Its name, as in `listener.security.protocol.map`.
    pub name: Arc<str>,
    /// Where it listens.
    pub address: Address,
}

/// A listener that listens.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Bound {
    /// Its name.
    pub name: Arc<str>,
    /// The address with the port the system chose.
    pub address: SocketAddr,
}

/// A listener with its name.
type Named = (Arc<str>, Box<dyn Listener>);

/// The listeners of a node and their connections.
#[derive(Debug)]
pub struct Server {
    bound: Vec<Bound>,
    /// Bound, not yet accepting.
    idle: Mutex<Vec<Named>>,
    shared: Arc<Shared>,
}

struct Shared {
    env: Env,
    handler: Arc<dyn RequestHandler>,
    limits: RwLock<Arc<Limits>>,
    stats: Arc<ServerStats>,
    by_ip: Counts<IpAddr>,
    /// Connections of those who have proven who they are.
    by_principal: Counts<Principal>,
    by_listener: BTreeMap<Arc<str>, OfListener>,
    pace: Pace,
    next_connection: AtomicU64,
    /// Nothing more is accepted.
    stopping: CancellationToken,
    /// What the connections see of the end.
    phases: Arc<Phases>,
    /// What connections leave to others.
    descriptors: Descriptors,
    /// Those that give way first.
    quiet: Arc<QuietConnections>,
    /// Those in their handshake.
    entering: QuietConnections,
    /// What requests may hold.
    memory: Arc<Memory>,
    /// What answers must wait for the disk for.
    cold: Arc<ColdReads>,
    /// Where readers are that have left their own worker.
    hosts: Arc<Hosts>,
    /// A connection ended.
    closed: Notify,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared").field("stats", &self.stats).finish_non_exhaustive()
    }
}

/// What is counted of one listener.
#[derive(Debug, Default)]
struct OfListener {
    open_connections: AtomicUsize,
    pace: Pace,
    /// What its connections go through first, if anything.
    gate: RwLock<Option<Arc<dyn Gate>>>,
}

/// Counts a connection for as long as it lives.
struct Place {
    shared: Arc<Shared>,
    ip: IpAddr,
    listener: Arc<str>,
    /// Who has it, once he has proven it.
    principal: Option<Principal>,
}

impl Server {
    /// Binds all listeners, or none: an error names the address that could not be bound. Nothing is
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
        let (stats, phases) = (Arc::new(ServerStats::default()), Arc::new(Phases::default()));
        let memory_max = limits.memory_bytes_max;
        stats.request_memory_max_bytes.store(memory_max, Ordering::Relaxed);
        let clock = Arc::clone(&env.clock);
        let memory = Memory::new(memory_max, clock, Arc::clone(&phases), Arc::clone(&stats));
        let shared = Arc::new(Shared {
            memory: Arc::new(memory),
            entering: QuietConnections::default(),
            cold: ColdReads::new(Arc::clone(&env.spawn)),
            hosts: Hosts::new(Arc::clone(&env.spawn)),
            descriptors: Descriptors::new(env.disk.open_files_max()),
            quiet: Arc::default(),
            env: env.clone(),
            handler,
            limits: RwLock::new(Arc::new(limits)),
            stats,
            by_ip: Counts::default(),
            by_principal: Counts::default(),
            by_listener: specs
                .iter()
                .map(|spec| (Arc::clone(&spec.name), OfListener::default()))
                .collect(),
            pace: Pace::default(),
            next_connection: AtomicU64::new(0),
            stopping: CancellationToken::new(),
            phases,
            closed: Notify::new(),
        });
        let bound = listeners
            .iter()
            .map(|(name, listener)| Bound {
                name: Arc::clone(name),
                address: listener.local_address(),
            })
            .collect();
        Ok(Self { bound, idle: Mutex::new(listeners), shared })
    }

    /// Begins to accept on the listeners whose name `is_wanted`, where that is not done yet.
    /// Connections that came before wait in the system's backlog.
    pub fn start(&self, is_wanted: impl Fn(&str) -> bool) {
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let (wanted, left) = std::mem::take(&mut *idle)
            .into_iter()
            .partition::<Vec<Named>, _>(|(name, _)| is_wanted(name));
        *idle = left;
        drop(idle);
        for (name, listener) in wanted {
            let accepting = accept(Arc::clone(&self.shared), name, listener);
            self.shared.env.spawn.spawn("accept", Box::pin(accepting));
        }
    }

    /// The listeners with the ports the system chose.
    pub fn bound(&self) -> &[Bound] {
        &self.bound
    }

    /// Changes the limits: those of counts at once, those of a connection for new ones.
    pub fn set_limits(&self, limits: Limits) {
        let mut held = self.shared.limits.write().unwrap_or_else(PoisonError::into_inner);
        *held = Arc::new(limits);
        drop(held);
        // Whoever waits for room looks again.
        self.shared.closed.notify_waiters();
    }

    /// Has new connections of a listener go through a gate before they are served.
    pub fn set_gate(&self, listener: &str, gate: Arc<dyn Gate>) {
        if let Some(own) = self.shared.by_listener.get(listener) {
            *own.gate.write().unwrap_or_else(PoisonError::into_inner) = Some(gate);
        }
    }

    /// The counters.
    pub fn stats(&self) -> Arc<ServerStats> {
        Arc::clone(&self.shared.stats)
    }

    /// Stops accepting and reading, lets answers in flight go out for at most `grace`, then closes
    /// what is left.
    pub async fn stop(&self, grace: Duration) {
        self.shared.stopping.cancel();
        self.shared.phases.enter(Phase::Stopping);
        self.idle.lock().unwrap_or_else(PoisonError::into_inner).clear();
        let clock = &self.shared.env.clock;
        let mut timer = clock.sleep_until(clock.monotonic() + grace);
        loop {
            let closed = self.shared.closed.notified();
            if self.shared.stats.open_connections.load(Ordering::SeqCst) == 0 {
                return;
            }
            tokio::select! {
                () = closed => {}
                () = &mut timer => break,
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
                    shared.keep_out(stream, pause);
                }
            }
            Err(error) => {
                if is_out_of_descriptors(&error) {
                    shared.descriptors.note_short();
                    shared.end_quiet();
                } else {
                    tracing::error!(listener = %name, %error, "cannot accept connections");
                }
                let clock = &shared.env.clock;
                clock.sleep_until(clock.monotonic() + ACCEPT_RETRY).await;
            }
        }
    }
}

impl Shared {
    fn limits(&self) -> Arc<Limits> {
        Arc::clone(&self.limits.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Waits until the listener may have another connection.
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

    /// Waits until a connection that came may be served: they come no faster than the limits say.
    async fn pause(&self, listener: &str) {
        let clock = &self.env.clock;
        loop {
            let limits = self.limits();
            let taken = match (
                limits.of_listener(listener).and_then(|own| own.creation_rate),
                self.by_listener.get(listener),
            ) {
                (Some(rate), Some(own)) => own.pace.take(rate, clock.monotonic()),
                _ => Ok(()),
            };
            match taken {
                Ok(()) => break,
                Err(wait) => clock.sleep_until(clock.monotonic() + wait).await,
            }
        }
        loop {
            let rate = self.limits().creation_rate;
            match self.pace.take(rate, clock.monotonic()) {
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
        let Some(mut place) = self.place(name, peer.ip()) else { return };
        let limits = self.limits();
        if let Err(error) = stream.tune(&limits.tuning_of(name)) {
            // It serves as the system has it.
            tracing::warn!(listener = %name, %peer, %error, "connection is not tuned");
        }
        let connection_id = self.next_connection.fetch_add(1, Ordering::Relaxed);
        let session = Session {
            connection_id,
            listener: Arc::clone(name),
            peer,
            principal: Principal::anonymous(),
            proof: Proof::None,
            software: None,
            kept: None,
        };
        let gate = self
            .by_listener
            .get(name)
            .and_then(|own| own.gate.read().unwrap_or_else(PoisonError::into_inner).clone());
        let handshake = match gate.is_some().then(|| self.begin_handshake(connection_id)) {
            Some(None) => return,
            begun => begun.flatten(),
        };
        let is_asked = handshake.as_ref().map(Quiet::signal).unwrap_or_default();
        let parts = Parts {
            stream,
            session,
            handler: Arc::clone(&self.handler),
            limits,
            clock: Arc::clone(&self.env.clock),
            stats: Arc::clone(&self.stats),
            phases: Arc::clone(&self.phases),
            quiet: Arc::clone(&self.quiet),
            cold: Arc::clone(&self.cold),
            receive: Receive::default(),
            account: Account::new(&self.memory, connection_id, is_asked),
            visit: self.hosts.at_home(worker),
        };
        if let (Some(gate), Some(handshake)) = (gate, handshake) {
            let task = async move {
                let passed = place.shared.pass(gate, parts, &handshake).await;
                place.shared.end_handshake(&handshake);
                let Some(parts) = passed else { return };
                if place.belongs_to(&parts.session.principal) {
                    place.serve(Box::new(Connection::new(parts))).await;
                } else {
                    parts.phases.forget(connection_id);
                }
            };
            self.env.spawn.spawn_on(worker, "connection", Box::pin(task));
            return;
        }
        let task = async move {
            // Made here, on its worker, so that its timer is that worker's.
            place.serve(Box::new(Connection::new(parts))).await;
        };
        self.env.spawn.spawn_on(worker, "connection", Box::pin(task));
    }

    /// Closes a connection later: whoever comes too often would come again at once.
    fn keep_out(&self, stream: Box<dyn Stream>, pause: Duration) {
        self.stats.refused_connections.fetch_add(1, Ordering::Relaxed);
        let clock = &self.env.clock;
        let over = clock.sleep_until(clock.monotonic() + pause);
        let waiting = async move {
            over.await;
            drop(stream);
        };
        self.env.spawn.spawn("kept out", Box::pin(waiting));
    }

    /// Gives a connection a place among those in their handshake: in that of the one that is longest at
    /// it, if there are as many as may be. `None` where those are all new.
    fn begin_handshake(&self, connection: u64) -> Option<Quiet> {
        let now = self.env.clock.monotonic();
        let until = now.saturating_sub(GRACE);
        let Ok(ended) = self.entering.make_room(self.limits().handshakes_max, until) else {
            self.stats.refused_connections.fetch_add(1, Ordering::Relaxed);
            return None;
        };
        ended.into_iter().for_each(|connection| self.phases.wake(connection));
        self.stats.handshakes.fetch_add(1, Ordering::Relaxed);
        Some(self.entering.enter(now, connection))
    }

    fn end_handshake(&self, handshake: &Quiet) {
        self.entering.leave(handshake);
        self.stats.handshakes.fetch_sub(1, Ordering::Relaxed);
    }

    /// Takes a connection through a gate, as long as it may take and the server goes on.
    async fn pass(&self, gate: Arc<dyn Gate>, parts: Parts, handshake: &Quiet) -> Option<Parts> {
        let Parts { stream, session, handler, receive, account, .. } = parts;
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
                tracing::debug!(%peer, %listener, "connection closed: others need its place");
                None
            }
            entered = gate.enter(Arrival { stream, session, handler, receive, account }) => entered,
            () = deadline => {
                tracing::debug!(%peer, %listener, "connection closed: its handshake takes too long");
                None
            }
        };
        let Some(Arrival { stream, session, handler, receive, account }) = entered else {
            self.phases.forget(connection);
            self.stats.refused_handshakes.fetch_add(1, Ordering::Relaxed);
            return None;
        };
        Some(Parts { stream, session, handler, receive, account, ..parts })
    }

    /// Whether a connection can be served without taking what others need. Where descriptors are short
    /// it takes the place of the one that was quiet for the longest time; two of those end, as the low
    /// number that becomes free lets the next one in without a question.
    fn has_descriptor_for(&self, stream: &dyn Stream) -> bool {
        match self.descriptors.room(stream.descriptor_number()) {
            Room::Enough => true,
            Room::ForAnother => {
                let has_ended = self.end_quiet();
                self.end_quiet();
                has_ended
            }
            Room::Gone => {
                self.end_quiet();
                false
            }
        }
    }

    /// Has the connection end that was quiet for the longest time. Returns whether there was one.
    fn end_quiet(&self) -> bool {
        let ended = self.quiet.end_longest();
        ended.inspect(|connection| self.phases.wake(*connection)).is_some()
    }

    fn place(self: &Arc<Self>, listener: &Arc<str>, ip: IpAddr) -> Option<Place> {
        let limit = self.limits().connections_max_of(ip);
        if !self.by_ip.add(&ip, limit) {
            self.stats.refused_connections.fetch_add(1, Ordering::Relaxed);
            tracing::info!(%ip, limit, "rejected connection: the address has as many as it may");
            return None;
        }
        self.stats.open_connections.fetch_add(1, Ordering::SeqCst);
        self.stats.accepted_connections.fetch_add(1, Ordering::Relaxed);
        if let Some(own) = self.by_listener.get(listener) {
            own.open_connections.fetch_add(1, Ordering::SeqCst);
        }
        let (shared, listener) = (Arc::clone(self), Arc::clone(listener));
        Some(Place { shared, ip, listener, principal: None })
    }
}

impl Place {
    /// Serves a connection here, and has it go on wherever it moves to.
    fn serve(self, mut connection: Box<Connection>) -> BoxFuture<()> {
        Box::pin(async move {
            let Some(worker) = connection.run().await else {
                // It is closed before it no longer counts.
                drop(connection);
                return;
            };
            let spawn = Arc::clone(&self.shared.env.spawn);
            spawn.spawn_on(worker, "connection", self.serve(connection));
        })
    }

    /// Counts the connection for who it is; whether he may have another.
    fn belongs_to(&mut self, principal: &Principal) -> bool {
        if *principal == Principal::anonymous() {
            return true;
        }
        let limit = self.shared.limits().connections_per_principal_max;
        if !self.shared.by_principal.add(principal, limit) {
            self.shared.stats.refused_connections.fetch_add(1, Ordering::Relaxed);
            tracing::info!(%principal, limit, "rejected connection: the user has as many as he may");
            return false;
        }
        self.principal = Some(principal.clone());
        true
    }
}

impl Drop for Place {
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
