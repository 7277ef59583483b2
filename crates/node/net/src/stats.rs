//! What a server counts.

use std::sync::atomic::{AtomicU64, AtomicUsize};

/// Counters of a server, and a few figures of this moment.
#[derive(Debug, Default)]
pub struct ServerStats {
    /// Connections now open.
    pub open_connections: AtomicUsize,
    /// Connections ever accepted.
    pub accepted_connections: AtomicU64,
    /// Connections refused by a limit, or for want of descriptors.
    pub refused_connections: AtomicU64,
    /// Connections that ended in their handshake, by TLS or a login.
    pub refused_handshakes: AtomicU64,
    /// Connections now in their handshake.
    pub handshakes: AtomicUsize,
    /// Memory that requests and answers hold, beyond what every connection may.
    pub request_memory_bytes: AtomicUsize,
    /// The most that may be.
    pub request_memory_max_bytes: AtomicUsize,
    /// Connections that were too slow when others needed their memory.
    pub gave_way: AtomicU64,
    /// Connections whose request took too long to arrive.
    pub late_requests: AtomicU64,
    /// Bytes read.
    pub received_bytes: AtomicU64,
    /// Bytes of answers, as they were queued.
    pub sent_bytes: AtomicU64,
    /// Requests handed to the handler.
    pub requests: AtomicU64,
}
