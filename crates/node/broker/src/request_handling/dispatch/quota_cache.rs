//! Caches a client's quota lookups for all requests of a connection.

use crate::network::quotas::{
    ClientIdentity, QuotaDelay, QuotaHandle, QuotaKind, QuotaSubject, Quotas,
};
use keld_env::Monotonic;
use std::sync::{Arc, OnceLock};

/// A client's quota usage handles, valid until any limit changes.
#[derive(Debug)]
pub(super) struct QuotaCache {
    pub(super) quotas: Arc<Quotas>,
    /// The value of the quota limits' change counter when this cache was created. The cache is
    /// stale once the counter differs.
    changes: u64,
    user: Box<str>,
    client: Box<str>,
    /// One handle per quota kind, looked up on first use.
    lines: [OnceLock<Option<QuotaHandle>>; QuotaKind::ALL.len()],
}

impl QuotaCache {
    pub(super) fn new(quotas: &Arc<Quotas>, who: ClientIdentity<'_>) -> Self {
        Self {
            quotas: Arc::clone(quotas),
            changes: quotas.changes(),
            user: who.user.into(),
            client: who.client.into(),
            lines: Default::default(),
        }
    }

    pub(super) fn who(&self) -> ClientIdentity<'_> {
        ClientIdentity { user: &self.user, client: &self.client }
    }

    /// Whether the cache belongs to this client and the current limits.
    pub(super) fn is_of(&self, who: ClientIdentity<'_>) -> bool {
        self.changes == self.quotas.changes() && self.who() == who
    }

    /// Records usage and returns the throttle time.
    pub(super) fn charge(&self, kind: QuotaKind, amount: f64, now: Monotonic) -> QuotaDelay {
        let find = || self.quotas.line(kind, QuotaSubject::Client(self.who()));
        let line = self.lines[kind as usize].get_or_init(find);
        line.as_ref().map(|line| line.charge(kind, amount, now)).unwrap_or_default()
    }
}
