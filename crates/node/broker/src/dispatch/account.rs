//! The quotas of one sender, looked up once for all requests of its connection.

use crate::quotas::{Kind, Line, Pause, Quotas, Taker, Who};
use keld_env::Monotonic;
use std::sync::{Arc, OnceLock};

/// Where what a sender takes is counted, for as long as no limit changes.
#[derive(Debug)]
pub(super) struct Account {
    pub(super) quotas: Arc<Quotas>,
    /// How often limits had changed when it was opened.
    changes: u64,
    user: Box<str>,
    client: Box<str>,
    /// By kind, from when something of that kind was taken.
    lines: [OnceLock<Option<Line>>; Kind::ALL.len()],
}

impl Account {
    pub(super) fn new(quotas: &Arc<Quotas>, who: Who<'_>) -> Self {
        Self {
            quotas: Arc::clone(quotas),
            changes: quotas.changes(),
            user: who.user.into(),
            client: who.client.into(),
            lines: Default::default(),
        }
    }

    pub(super) fn who(&self) -> Who<'_> {
        Who { user: &self.user, client: &self.client }
    }

    /// Whether it is this sender's, under the limits that hold now.
    pub(super) fn is_of(&self, who: Who<'_>) -> bool {
        self.changes == self.quotas.changes() && self.who() == who
    }

    /// Counts what was taken; how long the sender is to wait.
    pub(super) fn charge(&self, kind: Kind, amount: f64, now: Monotonic) -> Pause {
        let find = || self.quotas.line(kind, Taker::Client(self.who()));
        let line = self.lines[kind as usize].get_or_init(find);
        line.as_ref().map(|line| line.charge(kind, amount, now)).unwrap_or_default()
    }
}
