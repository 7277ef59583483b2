//! Broker heartbeat sessions.
//!
//! Sessions are in-memory state of the active controller and restart on failover. A session belongs
//! to one broker epoch. It expires after `broker.session.timeout.ms` without a heartbeat, or when
//! the process is known to be dead: its connection broke and its listener refuses connections. Time
//! in which the controller itself was paused does not count, since it could not receive heartbeats.

use crate::command::BrokerRef;
use keld_metadata::ClusterImage;
use keld_types::{BrokerEpoch, BrokerId, Offset};
use std::collections::BTreeMap;
use std::time::Duration;

/// How many times per `broker.session.timeout.ms` the controller checks for expired broker
/// sessions.
const CHECKS_PER_SESSION: u32 = 4;

#[derive(Clone, Debug)]
struct Session {
    epoch: BrokerEpoch,
    /// When the broker's session expires. `None` before its first heartbeat and after the session
    /// has ended.
    ends_at: Option<Duration>,
    /// The metadata offset that the broker last reported, or -1.
    metadata_offset: Offset,
    /// The log offset of the broker's registration record.
    registered_at: Offset,
    /// The metadata log offset of the last record that moved the broker's partition leaderships to
    /// other brokers. Set only during a controlled shutdown.
    shutdown_offset: Option<Offset>,
    /// Whether the broker has sent no heartbeat since its connection broke or this controller
    /// became active.
    is_disconnected: bool,
}

/// The heartbeat sessions of all brokers.
#[derive(Clone, Debug)]
pub(crate) struct BrokerSessions {
    timeout: Duration,
    brokers: BTreeMap<BrokerId, Session>,
    observed_at: Option<Duration>,
}

impl BrokerSessions {
    pub(crate) const fn new(timeout: Duration) -> Self {
        Self { timeout, brokers: BTreeMap::new(), observed_at: None }
    }

    /// Starts a full-length heartbeat session for every unfenced broker when this controller
    /// becomes active. The broker on this same node gets no session, because its previous process
    /// is certainly dead.
    pub(crate) fn activate(&mut self, image: &ClusterImage, node: BrokerId, now: Duration) {
        self.observed_at = Some(now);
        self.brokers = image
            .brokers
            .values()
            .map(|broker| {
                let session = Session {
                    ends_at: (!broker.fenced && broker.id != node)
                        .then(|| now.saturating_add(self.timeout)),
                    is_disconnected: true,
                    ..Session::new(broker.epoch, Offset::new(broker.epoch.get()))
                };
                (broker.id, session)
            })
            .collect();
    }

    fn check_interval(&self) -> Duration {
        self.timeout / CHECKS_PER_SESSION
    }

    /// Returns the time until the controller must next check broker sessions. That is the earliest
    /// session expiry or the next regular check, whichever comes first. The regular checks let the
    /// controller tell its own pauses apart from silent brokers.
    pub(crate) fn due_in(&self, now: Duration) -> Duration {
        let check = self.observed_at.map(|at| at.saturating_add(self.check_interval()));
        let first_end = self.brokers.values().filter_map(|session| session.ends_at).min();
        let next = check.into_iter().chain(first_end).min();
        next.map_or(Duration::MAX, |at| at.saturating_sub(now))
    }

    /// Records the current time in order to detect pauses of the controller's process. After a
    /// pause, extends all broker sessions by the lost time.
    pub(crate) fn observe(&mut self, now: Duration) {
        let before = self.observed_at.replace(now).unwrap_or(now);
        let expected = self.check_interval();
        let slept = now.saturating_sub(before);
        if slept > expected.saturating_mul(2) {
            let lost = slept - expected;
            for session in self.brokers.values_mut() {
                session.ends_at = session.ends_at.map(|at| at.saturating_add(lost));
            }
        }
    }

    /// Records that a broker registered at the metadata log offset `registered_at`. This applies
    /// both to a new broker epoch and to a repeated registration with the same one.
    pub(crate) fn registered(&mut self, broker: BrokerRef, registered_at: Offset) {
        match self.brokers.get_mut(&broker.id).filter(|known| known.epoch == broker.epoch) {
            Some(known) => known.registered_at = registered_at,
            None => {
                self.brokers.insert(broker.id, Session::new(broker.epoch, registered_at));
            }
        }
    }

    /// Whether the broker has an unexpired session in this epoch.
    pub(crate) fn is_valid(&self, broker: BrokerRef, now: Duration) -> bool {
        let session = self.brokers.get(&broker.id).filter(|known| known.epoch == broker.epoch);
        session.and_then(|known| known.ends_at).is_some_and(|at| now < at)
    }

    /// The log offset of the broker's registration record.
    pub(crate) fn registered_at(&self, broker: BrokerRef) -> Offset {
        self.brokers
            .get(&broker.id)
            .filter(|known| known.epoch == broker.epoch)
            .map_or(Offset::new(broker.epoch.get()), |known| known.registered_at)
    }

    /// Renews the broker's session on a heartbeat.
    pub(crate) fn touch(
        &mut self,
        broker: BrokerRef,
        fenced: bool,
        metadata_offset: Offset,
        now: Duration,
    ) {
        let ends_at = now.saturating_add(self.timeout);
        let session = self.session(broker);
        session.ends_at = Some(ends_at);
        session.is_disconnected = false;
        session.metadata_offset = metadata_offset;
        if fenced {
            session.shutdown_offset = None;
        }
    }

    /// Ends a broker's heartbeat session after its controlled shutdown, so that a new process can
    /// register with its ID immediately.
    pub(crate) fn end(&mut self, broker: BrokerRef) {
        self.session(broker).ends_at = None;
    }

    /// Records that the broker's heartbeat connection broke. This alone does not end the session.
    pub(crate) fn disconnected(&mut self, broker: BrokerRef) {
        if let Some(session) = self.known(broker) {
            session.is_disconnected = true;
        }
    }

    /// Whether the broker has sent no heartbeat since its connection broke or this controller
    /// became active.
    pub(crate) fn is_disconnected(&self, broker: BrokerRef) -> bool {
        let session = self.brokers.get(&broker.id).filter(|known| known.epoch == broker.epoch);
        session.is_some_and(|known| known.is_disconnected)
    }

    /// Expires the session of a broker whose listener refuses connections, unless it has sent a
    /// heartbeat since the disconnect.
    pub(crate) fn gone(&mut self, broker: BrokerRef, now: Duration) {
        if let Some(session) = self.known(broker).filter(|known| known.is_disconnected) {
            session.ends_at = session.ends_at.map(|at| at.min(now));
        }
    }

    /// Starts a broker's controlled shutdown by storing the offset of the last metadata record that
    /// moved its partition leaderships. Only the first call has an effect.
    pub(crate) fn begin_shutdown(&mut self, broker: BrokerRef, offset: Offset) {
        let session = self.session(broker);
        session.shutdown_offset.get_or_insert(offset);
    }

    /// The offset of the last metadata record that moved a broker's partition leaderships, if the
    /// broker is in controlled shutdown.
    pub(crate) fn shutdown_offset(&self, broker: BrokerRef) -> Option<Offset> {
        let session = self.brokers.get(&broker.id).filter(|known| known.epoch == broker.epoch)?;
        session.shutdown_offset
    }

    /// Returns how far the slowest active broker has replicated the metadata log, as the offset
    /// from its last heartbeat. Fenced brokers and those in controlled shutdown do not count.
    /// Returns `None` if no broker is active.
    pub(crate) fn lowest_active_offset(&self, image: &ClusterImage) -> Option<Offset> {
        let active = self.brokers.iter().filter(|(id, session)| {
            session.shutdown_offset.is_none()
                && image.broker(**id).is_some_and(|known| !known.fenced)
        });
        active.map(|(_, session)| session.metadata_offset).min()
    }

    /// Ends one expired broker heartbeat session, if there is any, and returns its broker.
    pub(crate) fn take_expired(&mut self, now: Duration) -> Option<BrokerRef> {
        let is_over = |session: &Session| session.ends_at.is_some_and(|at| at <= now);
        let (id, session) = self.brokers.iter_mut().find(|(_, session)| is_over(session))?;
        session.ends_at = None;
        Some(BrokerRef { id: *id, epoch: session.epoch })
    }

    fn known(&mut self, broker: BrokerRef) -> Option<&mut Session> {
        self.brokers.get_mut(&broker.id).filter(|known| known.epoch == broker.epoch)
    }

    fn session(&mut self, broker: BrokerRef) -> &mut Session {
        let fresh = || Session::new(broker.epoch, Offset::new(broker.epoch.get()));
        let session = self.brokers.entry(broker.id).or_insert_with(fresh);
        if session.epoch != broker.epoch {
            *session = fresh();
        }
        session
    }
}

impl Session {
    const fn new(epoch: BrokerEpoch, registered_at: Offset) -> Self {
        Self {
            epoch,
            ends_at: None,
            metadata_offset: Offset::NONE,
            registered_at,
            shutdown_offset: None,
            is_disconnected: false,
        }
    }
}
