//! Who uses the console: people who have logged in, and nobody in particular where nobody has to.
//!
//! A person is the machine as he sees it: each connection to a broker is his own. Passwords are kept in
//! memory for as long as he is here, and nowhere else.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use keld_env::{Env, Monotonic};
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom as _, SystemRandom};

/// How long somebody may be away.
const AWAY_MAX: Duration = Duration::from_secs(12 * 60 * 60);

/// People at the same time; whoever was away longest gives way.
const PEOPLE_MAX: usize = 1_000;

/// Somebody.
#[derive(Clone, Debug)]
pub(crate) struct Person {
    /// The name; none where nobody logs in.
    pub(crate) user: Option<String>,
    /// The machine as he sees it.
    pub(crate) env: Env,
    /// What his pages say with each request.
    pub(crate) token: String,
}

/// A key by which somebody is found, as it would tell how much of a guess is right by the time it takes.
type Digest = Vec<u8>;

/// Those who have logged in, by what their browsers keep.
#[derive(Debug, Default)]
pub(crate) struct People(Mutex<BTreeMap<Digest, (Person, Monotonic)>>);

/// Text that nobody guesses.
pub(crate) fn secret() -> Result<String, String> {
    let mut bytes = [0; 32];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map_err(|_| "the system gives no random numbers".to_owned())?;
    Ok(bytes.iter().fold(String::new(), |mut text, byte| {
        // Writing to a string does not fail.
        write!(text, "{byte:02x}").ok();
        text
    }))
}

fn key(secret: &str) -> Digest {
    digest(&SHA256, secret.as_bytes()).as_ref().to_vec()
}

/// Whether two texts are the same, in a time that tells nothing of where they differ.
pub(crate) fn is_same(one: &str, two: &str) -> bool {
    key(one) == key(two)
}

impl People {
    fn held(&self) -> MutexGuard<'_, BTreeMap<Digest, (Person, Monotonic)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets somebody in; gives what his browser shall keep.
    pub(crate) fn enter(&self, person: Person, now: Monotonic) -> Result<String, String> {
        let cookie = secret()?;
        self.know(&cookie, person, now);
        Ok(cookie)
    }

    /// Lets somebody in by what he says with each request.
    pub(crate) fn know(&self, secret: &str, person: Person, now: Monotonic) {
        let mut held = self.held();
        held.retain(|_, (_, seen)| now.saturating_sub(*seen) < AWAY_MAX);
        if held.len() >= PEOPLE_MAX {
            let longest = held.iter().min_by_key(|(_, (_, seen))| *seen);
            if let Some(longest) = longest.map(|(key, _)| key.clone()) {
                held.remove(&longest);
            }
        }
        held.insert(key(secret), (person, now));
    }

    /// Whose browser this is.
    pub(crate) fn find(&self, cookie: &str, now: Monotonic) -> Option<Person> {
        let mut held = self.held();
        let (person, seen) = held.get_mut(&key(cookie))?;
        if now.saturating_sub(*seen) >= AWAY_MAX {
            held.remove(&key(cookie));
            return None;
        }
        *seen = now;
        Some(person.clone())
    }

    /// Forgets somebody.
    pub(crate) fn leave(&self, cookie: &str) {
        self.held().remove(&key(cookie));
    }
}

#[cfg(test)]
mod tests {
    use keld_env::sim::Simulation;

    use super::*;

    #[test]
    fn people_are_known_until_they_leave_or_stay_away() {
        let env = Simulation::new(1).process("node").env().clone();
        let people = People::default();
        let start = Monotonic::default();
        let person = |name: &str| Person {
            user: Some(name.to_owned()),
            env: env.clone(),
            token: String::new(),
        };
        let anna = people.enter(person("anna"), start).expect("a cookie");
        let ben = people.enter(person("ben"), start).expect("a cookie");
        let name = |cookie: &str, at| people.find(cookie, start + at)?.user;
        let hour = Duration::from_secs(3600);
        assert_eq!(name(&anna, hour).as_deref(), Some("anna"));
        assert_eq!(name("", hour), None);
        assert_eq!(name(&anna, 12 * hour).as_deref(), Some("anna"), "seen an hour after the start");
        assert_eq!(name(&ben, 12 * hour), None);
        people.leave(&anna);
        assert_eq!(name(&anna, 12 * hour), None);
    }
}
