//! Caches a client's quota lookups for all requests of a connection.

use crate::network::quotas::{
    ClientIdentity, QuotaDelay, QuotaHandle, QuotaKind, QuotaSubject, Quotas,
};
use keld_env::Monotonic;
use std::sync::{Arc, OnceLock};

/// A connection's cached handles to its client's quotas, which avoid a lookup per request. They are
/// valid until any quota limit changes.
#[derive(Debug)]
pub(super) struct QuotaCache {
    pub(super) quotas: Arc<Quotas>,
    /// The value of the quota limits' change counter when this cache was created. The cache is
    /// stale once the counter differs.
    changes: u64,
    user: Box<str>,
    client: Box<str>,
    /// A handle to the client's quota of each kind, looked up on first use. It is `None` if the
    /// client has no quota of that kind.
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

    /// Whether these cached quota handles are still valid: they belong to the client `who`, and no
    /// quota limit has changed.
    pub(super) fn is_of(&self, who: ClientIdentity<'_>) -> bool {
        self.changes == self.quotas.changes() && self.who() == who
    }

    /// Charges `amount` to the client's quota of this kind and returns how long the client must be
    /// throttled.
    pub(super) fn charge(&self, kind: QuotaKind, amount: f64, now: Monotonic) -> QuotaDelay {
        let find = || self.quotas.line(kind, QuotaSubject::Client(self.who()));
        let line = self.lines[kind as usize].get_or_init(find);
        line.as_ref().map(|line| line.charge(kind, amount, now)).unwrap_or_default()
    }
}
