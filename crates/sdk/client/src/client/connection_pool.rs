//! The client's connection pool: opens connections on demand, finds a reachable broker and drops
//! lost connections. Requests that wait for the same connection keep their order.

use super::waits::Awaited;
use super::{Client, Topics};
use crate::connection::Connection;
use crate::error::ClientError;
use crate::listener_probe::missing_sasl;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use keld_env::{Address, Monotonic};
use keld_transport::timer;
use keld_types::BrokerId;
use keld_wire::ApiKey;
use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::time::Duration;
use tokio::sync::oneshot;

/// How long all brokers may be unreachable before the client logs it. Retries continue.
const OUTAGE_LOG_DELAY: Duration = Duration::from_secs(2);

/// How long a request for any broker waits for a connection before it also tries the next broker.
/// A hung broker still accepts connections, and would hold the request for `request.timeout.ms`.
const NEXT_BROKER_DELAY: Duration = Duration::from_secs(1);
/// The same for a client with an outage policy, which a user is waiting for.
const NEXT_BROKER_DELAY_SHORT: Duration = Duration::from_millis(250);

/// An entry of the connection pool: either an open connection to a broker, or the callers that wait
/// while it is being opened.
///
/// A separate task opens the connection, so a caller whose future is no longer polled cannot block
/// the others. Waiters are woken in arrival order to keep a producer's requests ordered. A
/// `tokio::sync::watch` would wake them in random order.
#[derive(Debug)]
pub(super) enum Slot {
    Connecting(Vec<oneshot::Sender<Result<Connection, ClientError>>>),
    Open(Connection),
}

/// A period during which no broker has been reachable.
#[derive(Debug)]
pub(super) struct Outage {
    since: Monotonic,
    /// The most recent error from trying to connect to a broker.
    reason: Option<String>,
    is_logged: bool,
}

/// Removes the connections of one [`Client::separate`] client from the pool when it is dropped.
///
/// The task that opens a connection holds the guard too, so none is being opened by then.
#[derive(Debug)]
pub(super) struct ConnectionGuard(pub(super) Client);

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.0.inner.slots.lock().retain(|(_, lane), _| *lane != self.0.lane);
    }
}

impl Client {
    /// Closes the connections of this client, and of its producers, consumers and
    /// [`separate`](Self::separate) clients. Requests in flight complete, and the next request opens
    /// a new connection. Flush producers first, because two connections do not keep their order.
    pub fn close_connections(&self) {
        self.inner.slots.lock().retain(|_, slot| matches!(slot, Slot::Connecting(_)));
    }

    /// Runs `task`, a future that sends several requests without awaiting each response, and
    /// ensures that the requests reach the broker in the order in which they were created.
    ///
    /// Without this, on a multi-thread runtime, a connection could finish opening while `task` is
    /// being polled. A new request would then use that connection ahead of the older requests that
    /// waited for it.
    pub(crate) async fn in_order<T>(&self, task: impl Future<Output = T>) -> T {
        let mut task = pin!(task);
        poll_fn(|context| {
            let _handover = self.handover.lock();
            task.as_mut().poll(context)
        })
        .await
    }

    /// Returns a connection to any reachable broker, with the broker's address. If no broker is
    /// reachable, logs the outage once, at info level.
    pub(super) fn any(&self) -> BoxFuture<'_, Result<(Address, Connection), ClientError>> {
        Box::pin(async move {
            let clock = &*self.env().clock;
            let now = clock.monotonic();
            let since = {
                let mut state = self.state();
                let new = || Outage { since: now, reason: None, is_logged: false };
                state.outage.get_or_insert_with(new).since
            };
            let mut finding = pin!(self.find_any());
            let found = tokio::select! {
                biased;
                found = &mut finding => found,
                () = clock.sleep_until(since + OUTAGE_LOG_DELAY) => {
                    self.log_outage();
                    finding.await
                }
            };
            let mut state = self.state();
            match &found {
                Ok(_) => state.outage = None,
                Err(error) => {
                    if let Some(outage) = &mut state.outage {
                        outage.reason = Some(error.to_string());
                    }
                }
            }
            drop(state);
            found
        })
    }

    fn log_outage(&self) {
        let mut state = self.state();
        let Some(outage) = state.outage.as_mut().filter(|outage| !outage.is_logged) else {
            return;
        };
        outage.is_logged = true;
        let reason = outage.reason.take();
        drop(state);
        let reason = reason.unwrap_or_else(|| {
            let asked: Vec<String> =
                self.config().bootstrap.iter().map(ToString::to_string).collect();
            format!("no response from {}", asked.join(", "))
        });
        tracing::info!("{reason}; still trying");
    }

    /// Finds a reachable broker and returns its address and connection. Tries the brokers in the
    /// cached metadata round-robin, then the bootstrap addresses.
    async fn find_any(&self) -> Result<(Address, Connection), ClientError> {
        let (known, turn) = {
            let mut state = self.state();
            state.turn = state.turn.wrapping_add(1);
            let known: Vec<Address> =
                state.metadata.brokers.values().map(|broker| broker.address.clone()).collect();
            (known, state.turn)
        };
        let start = turn % known.len().max(1);
        let in_turn = known[start..].iter().chain(&known[..start]);
        let bootstrap = self.config().bootstrap.iter().filter(|address| !known.contains(address));
        let mut untried: VecDeque<&Address> = in_turn.chain(bootstrap).collect();
        let mut delay = NEXT_BROKER_DELAY;
        if self.outage_policy.is_some() {
            untried.make_contiguous().sort_by_cached_key(|address| self.is_doubtful(address));
            delay = NEXT_BROKER_DELAY_SHORT;
        }

        let clock = &*self.env().clock;
        let mut attempts = FuturesUnordered::new();
        let mut reasons = Vec::new();
        let mut rejected = None;
        loop {
            if let Some(address) = untried.pop_front() {
                attempts.push(async move { (address, self.open(address).await) });
            }
            let ended = if untried.is_empty() {
                attempts.next().await
            } else {
                let deadline = clock.monotonic() + delay;
                let Ok(ended) = timer::until(clock, deadline, attempts.next()).await else {
                    continue;
                };
                ended
            };
            match ended {
                Some((address, Ok(connection))) => return Ok((address.clone(), connection)),
                Some((_, Err(error))) => {
                    reasons.push(error.to_string());
                    rejected = rejected.or(Some(error).filter(ClientError::is_rejection));
                }
                None => break,
            }
        }

        // Prefer an authentication failure, which is not retriable.
        Err(rejected.unwrap_or_else(|| ClientError::Bootstrap { reasons: reasons.join("; ") }))
    }

    pub(super) async fn broker(&self, id: BrokerId) -> Result<(Address, Connection), ClientError> {
        self.connect_to(id, self).await
    }

    /// Returns the connection of `pool` to broker `id`, under this client's outage policy.
    pub(super) fn connect_to<'a>(
        &'a self,
        id: BrokerId,
        pool: &'a Self,
    ) -> BoxFuture<'a, Result<(Address, Connection), ClientError>> {
        Box::pin(async move {
            if let Some(error) = self.abandoned_broker(id) {
                return Err(error);
            }

            let failed = |error| self.note_outcome(id, Some(&error)).unwrap_or(error);
            let address = self.address(id).await.map_err(failed)?;
            let connection = tokio::select! {
                biased;
                opened = pool.open(&address) => opened.map_err(failed)?,
                error = self.watch(Some(Awaited::Broker(id)), &address) => return Err(error),
            };

            if let Some(reason) = connection.wrong_broker(id) {
                pool.remove(&address, &connection);
                self.inner.to_brokers.network.avoid_last_address(&address);
                self.make_stale();
                return Err(failed(ClientError::Connect { address, reason }));
            }
            Ok((address, connection))
        })
    }

    pub(super) async fn address(&self, id: BrokerId) -> Result<Address, ClientError> {
        let known = |client: &Self| client.metadata().brokers.get(&id).map(|b| b.address.clone());
        if let Some(address) = known(self) {
            return Ok(address);
        }
        self.refresh(Topics::None, false).await?;
        known(self).ok_or_else(|| ClientError::Disconnected {
            broker: format!("broker {id}"),
            reason: "it is not in the cluster's metadata".to_owned(),
        })
    }

    pub(super) async fn open(&self, address: &Address) -> Result<Connection, ClientError> {
        let (waiter, over) = oneshot::channel();
        {
            let mut slots = self.inner.slots.lock();
            let key = (address.clone(), self.lane);
            match slots.get_mut(&key) {
                Some(Slot::Open(connection)) if connection.is_alive() => {
                    return Ok(connection.clone());
                }
                Some(Slot::Connecting(waiters)) => {
                    // Drop cancelled waiters so that the list stays bounded.
                    waiters.retain(|waiter| !waiter.is_closed());
                    waiters.push(waiter);
                }
                Some(Slot::Open(_)) | None => {
                    slots.insert(key, Slot::Connecting(vec![waiter]));
                    let task = self.clone().connect_slot(address.clone());
                    self.env().spawn.spawn("client connect", task);
                }
            }
        }
        over.await.unwrap_or(Err(ClientError::Closed))
    }

    /// Opens the pooled connection to `address` for the callers that wait for it. If that fails,
    /// removes the pool's entry for the connection.
    fn connect_slot(self, address: Address) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let may_probe = self.config().protection.protocol.has_tls() && self.is_bootstrapping();
            let plaintext = may_probe.then(|| self.env());
            let expiry = self.connect_expiry(&address);
            let opened = Connection::open(
                &self.inner.to_brokers,
                plaintext,
                self.config(),
                &address,
                expiry,
            )
            .await;
            let opened = opened.map(|(connection, versions)| {
                self.note_features(&versions);
                connection
            });
            if opened.is_err() {
                self.inner.to_brokers.network.avoid_last_address(&address);
            }
            let key = (address, self.lane);
            let _handover = self.handover.lock();
            let mut slots = self.inner.slots.lock();
            let slot = match &opened {
                Ok(connection) => slots.insert(key, Slot::Open(connection.clone())),
                Err(_) => slots.remove(&key),
            };
            if let Some(Slot::Connecting(waiters)) = slot {
                for waiter in waiters {
                    // The waiter may have been cancelled.
                    waiter.send(opened.clone()).ok();
                }
            }
        })
    }

    /// Removes the connection from the pool after a disconnect or a timeout. Responses arrive in
    /// order, so one missing response would block all later requests.
    pub(super) fn drop_if_lost<T>(
        &self,
        address: &Address,
        connection: &Connection,
        answer: Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        if let Err(ClientError::Disconnected { .. } | ClientError::Timeout { .. }) = &answer {
            self.remove(address, connection);
        }
        answer
    }

    fn remove(&self, address: &Address, connection: &Connection) {
        let mut slots = self.inner.slots.lock();
        let key = (address.clone(), self.lane);
        if matches!(slots.get(&key), Some(Slot::Open(open)) if open.is_same(connection)) {
            slots.remove(&key);
        }
    }

    /// Whether a connection to `address` is still being opened, or its broker is being waited for.
    fn is_doubtful(&self, address: &Address) -> bool {
        let receiver = self.receiver_of(ApiKey::Metadata, address);
        let is_awaited = receiver.is_some_and(|subject| self.state().waits.contains_key(&subject));
        let lanes = (address.clone(), 0)..=(address.clone(), u32::MAX);
        is_awaited
            || self
                .inner
                .slots
                .lock()
                .range(lanes)
                .any(|(_, slot)| matches!(slot, Slot::Connecting(_)))
    }

    /// Whether the client has not received metadata from any broker yet. Until it has, a disconnect
    /// may mean that its TLS or SASL settings are wrong.
    pub(super) fn is_bootstrapping(&self) -> bool {
        self.state().metadata.brokers.is_empty()
    }

    /// Turns an unexplained disconnect into an authentication error if the broker at `address`
    /// requires SASL. It probes the broker only if `answer` is a disconnect during bootstrap and
    /// the client has no SASL credentials. In all other cases it returns `answer` unchanged.
    pub(super) async fn check_sasl<T>(
        &self,
        address: &Address,
        answer: Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let may_lack_sasl = matches!(answer, Err(ClientError::Disconnected { .. }))
            && !self.config().protection.protocol.has_login()
            && self.is_bootstrapping();
        if may_lack_sasl
            && let Some(error) = missing_sasl(&self.inner.to_brokers, self.config(), address).await
        {
            return Err(error);
        }
        answer
    }
}
