//! The last good addresses of host names, and the look-ups that are in flight.

use crate::clock::Monotonic;
use crate::network::Address;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::sync::oneshot;

/// The maximum number of cached names. The least recently looked up is evicted.
const NAMES_MAX: usize = 4096;
/// The age up to which addresses count as recent. Java caches them for as long.
const RECENT_AGE_MAX: Duration = Duration::from_secs(30);
/// How long a connection attempt waits for a look-up before it uses recent addresses.
const RECENT_LOOKUP_WAIT: Duration = Duration::from_millis(50);
/// How long a connection attempt waits for a look-up before it uses older addresses.
const OLD_LOOKUP_WAIT: Duration = Duration::from_secs(1);
/// How long addresses are kept while look-ups fail. RFC 8767 suggests one to three days.
const FAILING_AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Debug, Default)]
pub(crate) struct NameCache(BTreeMap<Address, CachedName>);

#[derive(Debug, Default)]
struct CachedName {
    /// The last good addresses, in the order in which to try them.
    addresses: Vec<SocketAddr>,
    last_connected: Option<SocketAddr>,
    lookup_began_at: Monotonic,
    lookup_ended_at: Monotonic,
    /// The attempts that wait for the look-up in flight. `None` if there is no such look-up.
    waiters: Option<Vec<oneshot::Sender<()>>>,
    /// When look-ups began to fail, and the latest error.
    failure: Option<(Monotonic, io::Error)>,
}

/// A connection attempt's share in a look-up.
pub(crate) struct PendingLookup {
    /// Whether the caller must start the look-up.
    pub(crate) is_new: bool,
    pub(crate) ended: oneshot::Receiver<()>,
    /// When to stop waiting and use the last good addresses. `None` if there are none.
    pub(crate) deadline: Option<Monotonic>,
}

impl NameCache {
    /// Joins the look-up of `name`, or registers a new one.
    pub(crate) fn begin_lookup(&mut self, name: &Address, now: Monotonic) -> PendingLookup {
        if self.0.len() >= NAMES_MAX && !self.0.contains_key(name) {
            let oldest = self.0.iter().min_by_key(|(_, cached)| cached.lookup_began_at);
            if let Some(oldest) = oldest.map(|(name, _)| name.clone()) {
                self.0.remove(&oldest);
            }
        }

        let cached = self.0.entry(name.clone()).or_default();
        let is_new = cached.waiters.is_none();
        if is_new {
            cached.lookup_began_at = now;
        }

        let (waiter, ended) = oneshot::channel();
        let waiters = cached.waiters.get_or_insert_default();
        waiters.retain(|waiter| !waiter.is_closed());
        waiters.push(waiter);

        let is_recent = now < cached.lookup_ended_at + RECENT_AGE_MAX;
        let wait = if is_recent { RECENT_LOOKUP_WAIT } else { OLD_LOOKUP_WAIT };
        let deadline = (!cached.addresses.is_empty()).then_some(cached.lookup_began_at + wait);
        PendingLookup { is_new, ended, deadline }
    }

    /// Stores the result of a look-up, and wakes the attempts that wait for it.
    pub(crate) fn end_lookup(
        &mut self,
        name: &Address,
        result: io::Result<Vec<SocketAddr>>,
        now: Monotonic,
    ) {
        let Some(cached) = self.0.get_mut(name) else { return };
        cached.lookup_ended_at = now;

        match result {
            Ok(mut addresses) => {
                // New addresses go first, and the others keep the order that attempts gave them.
                addresses.sort_by_key(|new| cached.addresses.iter().position(|old| old == new));
                cached.addresses = addresses;
                cached.failure = None;
            }
            Err(error) => {
                let since = cached.failure.as_ref().map_or(now, |(since, _)| *since);
                if now >= since + FAILING_AGE_MAX {
                    cached.addresses.clear();
                }
                cached.failure = Some((since, error));
            }
        }

        for waiter in cached.waiters.take().into_iter().flatten() {
            waiter.send(()).ok();
        }
    }

    /// The addresses to try, or the reason why there are none.
    pub(crate) fn addresses(&self, name: &Address) -> io::Result<Vec<SocketAddr>> {
        match self.0.get(name) {
            Some(cached) if !cached.addresses.is_empty() => Ok(cached.addresses.clone()),
            Some(CachedName { failure: Some((_, error)), .. }) => {
                Err(io::Error::new(error.kind(), error.to_string()))
            }
            Some(_) | None => Err(io::ErrorKind::AddrNotAvailable.into()),
        }
    }

    /// Makes `address` the first to try.
    pub(crate) fn note_connected(&mut self, name: &Address, address: SocketAddr) {
        let Some(cached) = self.0.get_mut(name) else { return };
        cached.addresses.sort_by_key(|other| *other != address);
        cached.last_connected = Some(address);
    }

    /// Makes the address of the last connection the last to try.
    pub(crate) fn avoid_last_address(&mut self, name: &Address) {
        let Some(cached) = self.0.get_mut(name) else { return };
        let avoided = cached.last_connected.take();
        cached.addresses.sort_by_key(|other| Some(*other) == avoided);
    }
}
