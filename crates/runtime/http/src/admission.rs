//! Admits connections within the limits that a node's HTTP and syslog listeners share.
//!
//! Connections are rejected while too many file descriptors are in use. The descriptor number shows
//! this, because the OS assigns the lowest free one.

use std::future::poll_fn;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::Poll;

use keld_env::{Clock, Env, Stream};

use crate::access::HttpSecurity;
use crate::body_memory::BodyLease;
use crate::connection_limits::{Activity, ConnectionSlot};

/// The reciprocal of the fraction of file descriptors that is reserved for opening logs: these
/// listeners reject connections that would use the last 1/32. Kafka listeners keep a larger
/// reserve, so HTTP stays reachable when Kafka clients use up their share.
const RESERVED_PART: usize = 32;

/// The reciprocal of the fraction of file descriptors that these connections may use, so that Kafka
/// clients can connect however many there are.
const HTTP_PART: usize = 2;

/// Applies the connection limits to one listener.
#[derive(Debug)]
pub struct ConnectionAdmission {
    security: HttpSecurity,
    clock: Arc<dyn Clock>,
    descriptors: usize,
    connection_bytes: usize,
}

/// A connection's place within the limits, which is released when this is dropped.
#[derive(Debug)]
pub struct AdmittedConnection {
    pub(crate) activity: Arc<Activity>,
    clock: Arc<dyn Clock>,
    lease: BodyLease,
    _slot: ConnectionSlot,
}

impl ConnectionAdmission {
    /// Creates the limits of a listener. `connection_bytes` is the memory of each connection, which
    /// must fit into the budget for request bodies. It is 0 if requests charge their memory instead.
    pub fn new(env: &Env, security: HttpSecurity, connection_bytes: usize) -> Self {
        let descriptors = env.disk.open_files_max();
        Self { security, clock: Arc::clone(&env.clock), descriptors, connection_bytes }
    }

    /// Admits a connection from `address`, which may evict another. Returns `None` if it is rejected.
    ///
    /// An evicted connection keeps its descriptor until its task runs, so yield between two calls.
    pub fn admit(&self, stream: &dyn Stream, address: IpAddr) -> Option<AdmittedConnection> {
        let descriptors_max = self.descriptors - self.descriptors / RESERVED_PART;
        if stream.descriptor_number().is_some_and(|number| number >= descriptors_max) {
            return None;
        }

        let address = address.to_canonical();
        let mut limits = self.security.connection_limits(address);
        let fitting = limits.body_memory_bytes.checked_div(self.connection_bytes);
        limits.total_max = limits.total_max.min(self.descriptors / HTTP_PART);
        limits.total_max = limits.total_max.min(fitting.unwrap_or(usize::MAX).max(1));

        let activity = Activity::new(limits, self.clock.monotonic());
        let slot = self.security.connections.admit(address, &activity)?;
        let lease =
            BodyLease::new(Arc::clone(&self.security.body_memory), limits.body_memory_bytes);
        Some(AdmittedConnection { activity, clock: Arc::clone(&self.clock), lease, _slot: slot })
    }
}

impl AdmittedConnection {
    /// Runs `work` for the client. Meanwhile, idle connections are evicted before this one.
    pub async fn busy_with(&self, work: impl Future<Output = ()>) {
        self.activity.begin_request();
        work.await;
        self.activity.end_request(self.clock.monotonic());
    }

    /// Charges an incomplete message of `bytes` to the budget for request bodies, in place of the
    /// last one. Returns whether it fits.
    pub fn try_hold(&self, bytes: usize) -> bool {
        self.lease.release();
        bytes == 0 || self.lease.try_grow(bytes)
    }

    /// Completes when the connection must close, because another has taken its place.
    pub async fn evicted(&self) {
        poll_fn(|context| {
            // This registers the waker.
            self.activity.deadline(context.waker());
            if self.activity.is_evicted() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}
