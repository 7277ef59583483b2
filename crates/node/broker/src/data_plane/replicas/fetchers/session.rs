//! The client side of an incremental fetch session (KIP-227).

use keld_types::ErrorCode;
use std::collections::BTreeMap;

/// The fetch session epoch that marks a request as a full fetch, which opens a new session.
const INITIAL_EPOCH: i32 = 0;

/// A fetch session with one leader. `K` identifies a partition and `P` is its fetch position.
#[derive(Debug)]
pub(crate) struct Session<K, P> {
    id: i32,
    epoch: i32,
    /// The fetch position that was last sent to the leader, for each partition in the fetch
    /// session.
    sent: BTreeMap<K, P>,
}

/// The session id, session epoch and partition changes to send in one request of a fetch session.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SessionUpdate<K, P> {
    pub(crate) session_id: i32,
    pub(crate) epoch: i32,
    /// The partitions to list in the Fetch request, because they are new to the fetch session or
    /// their fetch position changed.
    pub(crate) named: Vec<(K, P)>,
    /// The partitions to remove from the fetch session.
    pub(crate) forgotten: Vec<K>,
}

impl<K, P> Default for Session<K, P> {
    fn default() -> Self {
        Self { id: 0, epoch: INITIAL_EPOCH, sent: BTreeMap::new() }
    }
}

impl<K: Ord + Clone, P: PartialEq + Clone> Session<K, P> {
    /// Returns the session fields and partition changes for the next fetch request, given all
    /// partitions to fetch and their positions.
    pub(crate) fn next(&mut self, wanted: &BTreeMap<K, P>) -> SessionUpdate<K, P> {
        let gone = self.sent.keys().filter(|key| !wanted.contains_key(*key));
        let gone: Vec<_> = gone.map(|key| (key.clone(), None)).collect();
        self.next_of(wanted.iter().map(|(key, at)| (key.clone(), Some(at.clone()))).chain(gone))
    }

    /// Whether the next request is a full fetch.
    pub(crate) fn is_new(&self) -> bool {
        self.epoch == INITIAL_EPOCH
    }

    /// Returns the session fields and partition changes for the next fetch request, given only the
    /// changed partitions. A position of `None` removes a partition. While the session
    /// [`is_new`](Self::is_new), all partitions must be passed.
    pub(crate) fn next_of(
        &mut self,
        changes: impl IntoIterator<Item = (K, Option<P>)>,
    ) -> SessionUpdate<K, P> {
        if self.is_new() {
            self.sent.clear();
        }
        let (session_id, epoch) = (self.id, self.epoch);
        let mut update =
            SessionUpdate { session_id, epoch, named: Vec::new(), forgotten: Vec::new() };
        for (key, at) in changes {
            match at {
                Some(at) if self.sent.get(&key) == Some(&at) => {}
                Some(at) => {
                    self.sent.insert(key.clone(), at.clone());
                    update.named.push((key, at));
                }
                None => update.forgotten.extend(self.sent.remove(&key).map(|_| key)),
            }
        }
        update
    }

    /// Updates the fetch session from a Fetch response's error code and session id. Returns `false`
    /// on an error: the response's partitions must then be ignored, and the next request is a full
    /// fetch.
    pub(crate) fn take(&mut self, error_code: ErrorCode, session_id: i32) -> bool {
        if !error_code.is_none() {
            self.restart();
            if error_code == ErrorCode::FETCH_SESSION_ID_NOT_FOUND {
                self.id = 0;
            }
            return false;
        }
        self.epoch = match (session_id, self.epoch) {
            // The leader did not create a session.
            (0, _) => INITIAL_EPOCH,
            (_, i32::MAX) => 1,
            (_, epoch) => epoch + 1,
        };
        self.id = session_id;
        true
    }

    /// Makes the next request a full fetch, which closes the old session.
    pub(crate) fn restart(&mut self) {
        self.epoch = INITIAL_EPOCH;
        self.sent.clear();
    }

    /// Returns the fetch position that was last sent to the leader for the partition `key`.
    pub(crate) fn sent(&self, key: &K) -> Option<&P> {
        self.sent.get(key)
    }
}

/// Whether a Fetch error code only means that the fetch session was lost, so that a full fetch
/// recovers from it.
pub(crate) fn is_lost(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::FETCH_SESSION_ID_NOT_FOUND
            | ErrorCode::INVALID_FETCH_SESSION_EPOCH
            | ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR
    )
}

/// Groups items by topic.
pub(crate) fn by_topic<K: Ord, T>(
    items: impl IntoIterator<Item = (K, T)>,
) -> impl Iterator<Item = (K, Vec<T>)> {
    let mut topics: BTreeMap<K, Vec<T>> = BTreeMap::new();
    for (topic, item) in items {
        topics.entry(topic).or_default().push(item);
    }
    topics.into_iter()
}

#[cfg(test)]
mod tests;
