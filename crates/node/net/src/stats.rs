//! Server metrics.

use std::sync::atomic::{AtomicU64, AtomicUsize};

/// Connection and traffic counters and gauges of a server.
#[derive(Debug, Default)]
pub struct ServerStats {
    /// Currently open connections.
    pub open_connections: AtomicUsize,
    /// Total accepted connections.
    pub accepted_connections: AtomicU64,
    /// Connections rejected by a limit or for lack of file descriptors.
    pub refused_connections: AtomicU64,
    /// Connections that failed their TLS or SASL handshake.
    pub refused_handshakes: AtomicU64,
    /// Connections currently in their handshake.
    pub handshakes: AtomicUsize,
    /// The bytes in use in the request memory pool. The small amount that each connection may use
    /// without a reservation is not counted.
    pub request_memory_bytes: AtomicUsize,
    /// Size of the request memory pool in bytes.
    pub request_memory_max_bytes: AtomicUsize,
    /// Slow connections that were closed to reclaim memory.
    pub gave_way: AtomicU64,
    /// The number of connections that were closed because the client took too long to finish
    /// sending a request.
    pub late_requests: AtomicU64,
    /// Total bytes read from clients.
    pub received_bytes: AtomicU64,
    /// Total response bytes, counted when queued.
    pub sent_bytes: AtomicU64,
}
