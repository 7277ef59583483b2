//! The lease that keeps a second long operation off a topic (`docs/design/topic-history.md`).

use std::fmt;
use std::time::Duration;

const ACQUIRE_PREFIX: &str = "keld.lease.acquire.";
const RELEASE_PREFIX: &str = "keld.lease.release.";

/// The longest description of a holder. It has room for two topic names.
const HOLDER_BYTES_MAX: usize = 600;

/// A request for a topic's lease, sent as the name of a hidden config of the topic. The config's
/// value is the other holder, if there is one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeaseQuery<'a> {
    /// Takes or renews the lease for this command.
    Acquire(&'a str),
    /// Ends the lease, if this command holds it.
    Release(&'a str),
}

impl<'a> LeaseQuery<'a> {
    /// How long a lease lasts unless it is renewed.
    pub const DURATION: Duration = Duration::from_secs(6);

    /// The holder for all erasures, which work together.
    pub const ERASURE: &'static str = "topic erase";

    /// Parses the name of a hidden config.
    pub fn parse(name: &'a str) -> Option<Self> {
        let holder = |prefix| {
            let holder = name.strip_prefix(prefix)?;
            (holder.len() <= HOLDER_BYTES_MAX && !holder.contains(char::is_control))
                .then_some(holder)
        };
        holder(ACQUIRE_PREFIX)
            .map(Self::Acquire)
            .or_else(|| holder(RELEASE_PREFIX).map(Self::Release))
    }
}

impl fmt::Display for LeaseQuery<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Acquire(holder) => write!(f, "{ACQUIRE_PREFIX}{holder}"),
            Self::Release(holder) => write!(f, "{RELEASE_PREFIX}{holder}"),
        }
    }
}
