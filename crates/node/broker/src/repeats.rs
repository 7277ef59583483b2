//! Rate-limits log messages that clients trigger on every retry. Each is logged when new, then
//! periodically with the number of suppressed repeats.

use keld_env::Monotonic;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// How long repeats of a message are suppressed.
const PAUSE: Duration = Duration::from_secs(300);

/// Maximum distinct messages tracked. The least recently logged one is evicted.
const KNOWN_MAX: usize = 256;

/// A rate limiter for repeated log messages.
#[derive(Debug, Default)]
pub(crate) struct Repeats {
    known: Mutex<BTreeMap<String, Said>>,
}

#[derive(Debug)]
struct Said {
    at: Monotonic,
    kept_back: u64,
}

impl Repeats {
    /// Returns the number of suppressed repeats if the message should be logged now.
    pub(crate) fn say(&self, what: String, now: Monotonic) -> Option<u64> {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(said) = known.get_mut(&what) {
            if now.saturating_sub(said.at) < PAUSE {
                said.kept_back += 1;
                return None;
            }
            said.at = now;
            return Some(std::mem::take(&mut said.kept_back));
        }
        if known.len() >= KNOWN_MAX {
            let oldest = known.iter().min_by_key(|(_, said)| said.at);
            if let Some(oldest) = oldest.map(|(what, _)| what.clone()) {
                known.remove(&oldest);
            }
        }
        known.insert(what, Said { at: now, kept_back: 0 });
        Some(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_is_said_once_in_a_while_with_how_often_it_was_kept_back() {
        let repeats = Repeats::default();
        let say = |what: &str, at: u64| repeats.say(what.to_owned(), Duration::from_secs(at));
        assert_eq!(
            [say("a", 0), say("a", 1), say("b", 2), say("a", 299)],
            [Some(0), None, Some(0), None]
        );
        assert_eq!([say("a", 300), say("a", 301), say("a", 600)], [Some(2), None, Some(1)]);
    }

    #[test]
    fn what_was_said_longest_ago_is_forgotten_first() {
        let repeats = Repeats::default();
        let say = |what: usize, at: Duration| repeats.say(what.to_string(), at);
        for what in 0..=KNOWN_MAX {
            assert_eq!(say(what, Duration::from_millis(what as u64)), Some(0));
        }
        let now = Duration::from_secs(1);
        assert_eq!([say(1, now), say(0, now)], [None, Some(0)]);
        assert_eq!(repeats.known.lock().unwrap().len(), KNOWN_MAX);
    }
}
