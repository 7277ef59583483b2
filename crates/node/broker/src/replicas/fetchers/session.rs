//! The fetching side of an incremental fetch session (KIP-227): what the leader knows of our wishes.

use keld_types::ErrorCode;
use std::collections::BTreeMap;

/// The epoch of a request that names everything.
const INITIAL_EPOCH: i32 = 0;

/// A session with one leader, which knows partitions by `K` and wants each from a position `P` on.
#[derive(Debug)]
pub(crate) struct Session<K, P> {
    id: i32,
    epoch: i32,
    /// What the leader was told of each partition.
    told: BTreeMap<K, P>,
}

/// What a request says.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Wish<K, P> {
    pub(crate) session_id: i32,
    pub(crate) epoch: i32,
    /// Partitions that are new or whose position changed.
    pub(crate) named: Vec<(K, P)>,
    /// Partitions that are no longer wanted.
    pub(crate) forgotten: Vec<K>,
}

impl<K, P> Default for Session<K, P> {
    fn default() -> Self {
        Self { id: 0, epoch: INITIAL_EPOCH, told: BTreeMap::new() }
    }
}

impl<K: Ord + Clone, P: PartialEq + Clone> Session<K, P> {
    /// The next request, for all that is wanted now.
    pub(crate) fn next(&mut self, wanted: &BTreeMap<K, P>) -> Wish<K, P> {
        let gone = self.told.keys().filter(|key| !wanted.contains_key(*key));
        let gone: Vec<_> = gone.map(|key| (key.clone(), None)).collect();
        self.next_of(wanted.iter().map(|(key, at)| (key.clone(), Some(at.clone()))).chain(gone))
    }

    /// Whether the next request names everything.
    pub(crate) fn is_new(&self) -> bool {
        self.epoch == INITIAL_EPOCH
    }

    /// The next request, where all but these are wanted as before; `None` for one that is not wanted.
    /// While the session [`is_new`](Self::is_new), these are all.
    pub(crate) fn next_of(
        &mut self,
        wishes: impl IntoIterator<Item = (K, Option<P>)>,
    ) -> Wish<K, P> {
        if self.is_new() {
            self.told.clear();
        }
        let (session_id, epoch) = (self.id, self.epoch);
        let mut wish = Wish { session_id, epoch, named: Vec::new(), forgotten: Vec::new() };
        for (key, at) in wishes {
            match at {
                Some(at) if self.told.get(&key) == Some(&at) => {}
                Some(at) => {
                    self.told.insert(key.clone(), at.clone());
                    wish.named.push((key, at));
                }
                None => wish.forgotten.extend(self.told.remove(&key).map(|_| key)),
            }
        }
        wish
    }

    /// Takes an answer's session part. False when the leader knows the session no more: what the
    /// answer has of partitions counts for nothing, and the next request names everything.
    pub(crate) fn take(&mut self, error_code: ErrorCode, session_id: i32) -> bool {
        if !error_code.is_none() {
            self.restart();
            if error_code == ErrorCode::FETCH_SESSION_ID_NOT_FOUND {
                self.id = 0;
            }
            return false;
        }
        self.epoch = match (session_id, self.epoch) {
            // The leader keeps none.
            (0, _) => INITIAL_EPOCH,
            (_, i32::MAX) => 1,
            (_, epoch) => epoch + 1,
        };
        self.id = session_id;
        true
    }

    /// The next request names everything; it ends the session it names.
    pub(crate) fn restart(&mut self) {
        self.epoch = INITIAL_EPOCH;
        self.told.clear();
    }

    /// What the leader was told of a partition.
    pub(crate) fn told(&self, key: &K) -> Option<&P> {
        self.told.get(key)
    }
}

/// Whether a leader has only lost the session: the next request, which names everything, begins another.
pub(crate) fn is_lost(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::FETCH_SESSION_ID_NOT_FOUND
            | ErrorCode::INVALID_FETCH_SESSION_EPOCH
            | ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR
    )
}

/// What a request says of each topic.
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
