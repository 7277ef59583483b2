//! What the topic of pipes adds up to, and the records by which it is changed.
//!
//! | key | value |
//! |---|---|
//! | `pipe/NAME` | `settings` of its file, `paused` |
//! | `classes` | `settings` of their file |
//! | `status/NAME/NODE` | how a node does with a pipe: `state`, `reason`, `since`, `restarts`, `at`, `counts` |
//!
//! An empty value takes away. What has no meaning here stays as it is.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use crate::class::Classes;
use crate::pipe::{Kinds, Pipe};

/// The topic, which has one partition and is compacted.
pub const TOPIC: &str = "__keld_pipes";

/// A record of the topic: key, and value if it is no tombstone.
pub type Record = (Vec<u8>, Option<Vec<u8>>);

/// See the module's documentation.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct State {
    /// Pipes by name.
    pub pipes: BTreeMap<String, Declared>,
    /// The classes, and what their file says.
    pub classes: Classes,
    /// What nodes say of pipes, by pipe and node.
    pub statuses: BTreeMap<(String, String), Status>,
}

/// A pipe that somebody has declared.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Declared {
    /// Its file.
    pub settings: BTreeMap<String, String>,
    /// Nobody runs it for now.
    pub is_paused: bool,
}

/// How a node does with a pipe.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Status {
    /// `running`, `waiting` for another node to stop, or `failed`.
    pub state: String,
    /// One sentence on what is wrong.
    pub reason: String,
    /// Since when, in milliseconds since 1970.
    pub since_ms: i64,
    /// How often it was started again.
    pub restarts: u32,
    /// Addresses where it listens.
    pub at: Vec<String>,
    /// What became of events, by class.
    pub counts: BTreeMap<String, Counts>,
}

/// What became of events since the node began with the pipe.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counts {
    /// They are in a topic, or in the sink.
    pub written: u64,
    /// A step has ended their way.
    pub filtered: u64,
    /// Others stand for them.
    pub sampled: u64,
    /// There was no room for them.
    pub shed: u64,
    /// They are in the topic of errors.
    pub errors: u64,
}

/// What somebody wants to have changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// A pipe by its file.
    Declare {
        /// Its name.
        name: String,
        /// Its file.
        settings: BTreeMap<String, String>,
        /// It may be there already and be another one.
        is_replaced: bool,
    },
    /// Nobody runs it until it is resumed.
    Pause(String),
    /// It goes on where it was.
    Resume(String),
    /// It is gone.
    Delete(String),
    /// Classes by their file.
    Classes(BTreeMap<String, String>),
}

/// Why a change was not made.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Refused<F> {
    /// It makes no sense; the text says what would.
    Invalid(String),
    /// The cluster did not take it, in the words of whoever asked it.
    Failed(F),
}

impl<F> From<F> for Refused<F> {
    fn from(failure: F) -> Self {
        Self::Failed(failure)
    }
}

impl Counts {
    /// The counts with their names.
    pub fn named(self) -> [(&'static str, u64); 5] {
        [
            ("written", self.written),
            ("filtered", self.filtered),
            ("sampled", self.sampled),
            ("shed", self.shed),
            ("errors", self.errors),
        ]
    }

    fn of_json(value: &Value) -> Self {
        let count = |name: &str| value[name].as_u64().unwrap_or_default();
        Self {
            written: count("written"),
            filtered: count("filtered"),
            sampled: count("sampled"),
            shed: count("shed"),
            errors: count("errors"),
        }
    }

    /// The same with more.
    pub fn add(&mut self, more: Self) {
        self.written += more.written;
        self.filtered += more.filtered;
        self.sampled += more.sampled;
        self.shed += more.shed;
        self.errors += more.errors;
    }
}

impl Status {
    /// The record by which a node tells it.
    pub fn record(&self, pipe: &str, node: &str) -> Record {
        let counts = self.counts.iter().map(|(class, counts)| {
            let counts = counts.named().map(|(name, count)| (name.to_owned(), json!(count)));
            (class.clone(), Value::Object(counts.into_iter().collect()))
        });
        let value = json!({
            "state": self.state,
            "reason": self.reason,
            "since": self.since_ms,
            "restarts": self.restarts,
            "at": self.at,
            "counts": counts.collect::<Map<_, _>>(),
        });
        (status_key(pipe, node), Some(value.to_string().into_bytes()))
    }

    fn of_json(value: &Value) -> Self {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let counts = value["counts"].as_object().into_iter().flatten();
        Self {
            state: text(&value["state"]),
            reason: text(&value["reason"]),
            since_ms: value["since"].as_i64().unwrap_or_default(),
            restarts: value["restarts"]
                .as_u64()
                .and_then(|it| it.try_into().ok())
                .unwrap_or_default(),
            at: value["at"].as_array().into_iter().flatten().map(text).collect(),
            counts: counts
                .map(|(class, counts)| (class.clone(), Counts::of_json(counts)))
                .collect(),
        }
    }
}

fn status_key(pipe: &str, node: &str) -> Vec<u8> {
    format!("status/{pipe}/{node}").into_bytes()
}

fn settings_of(value: &Value) -> BTreeMap<String, String> {
    let members = value["settings"].as_object().into_iter().flatten();
    let texts = members.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())));
    texts.collect()
}

impl Declared {
    fn record(&self, name: &str) -> Record {
        let value = json!({ "settings": self.settings, "paused": self.is_paused });
        (format!("pipe/{name}").into_bytes(), Some(value.to_string().into_bytes()))
    }
}

impl State {
    /// Takes a record of the topic. The error says why it has no meaning.
    pub fn apply(&mut self, key: Option<&[u8]>, value: Option<&[u8]>) -> Result<(), String> {
        let key = key.and_then(|key| std::str::from_utf8(key).ok()).unwrap_or_default();
        let read = |value: &[u8]| {
            serde_json::from_slice::<Value>(value).map_err(|error| format!("{key}: {error}"))
        };
        let value = value.map(read).transpose()?;
        let (kind, name) = key.split_once('/').unwrap_or((key, ""));
        match (kind, value) {
            ("pipe", Some(value)) => {
                let is_paused = value["paused"] == true;
                let declared = Declared { settings: settings_of(&value), is_paused };
                self.pipes.insert(name.to_owned(), declared);
            }
            ("pipe", None) => {
                self.pipes.remove(name);
            }
            ("classes", Some(value)) => self.classes = Classes::parse(&settings_of(&value))?,
            ("classes", None) => self.classes = Classes::default(),
            ("status", value) => {
                let (pipe, node) = name.split_once('/').ok_or_else(|| format!("{key}: no node"))?;
                let at = (pipe.to_owned(), node.to_owned());
                match value {
                    Some(value) => self.statuses.insert(at, Status::of_json(&value)),
                    None => self.statuses.remove(&at),
                };
            }
            _ => return Err(format!("{key}: nobody here knows it")),
        }
        Ok(())
    }

    /// The records by which a change is made; none where all is so already.
    pub fn decide(&self, change: &Change, kinds: Kinds) -> Result<Vec<Record>, String> {
        let declared = |name: &String| {
            self.pipes.get(name).ok_or_else(|| {
                let near = keld_config::nearest(name, self.pipes.keys().map(String::as_str));
                let near = near.map_or(String::new(), |near| format!(": did you mean {near}?"));
                format!("there is no pipe {name}{near}")
            })
        };
        let paused = |name: &String, is_paused: bool| {
            let pipe = declared(name)?;
            let changed = Declared { is_paused, ..pipe.clone() };
            Ok(if pipe.is_paused == is_paused { Vec::new() } else { vec![changed.record(name)] })
        };
        match change {
            Change::Declare { name, settings, is_replaced } => {
                Pipe::parse(name, settings, kinds)?.check_classes(&self.classes)?;
                let there = self.pipes.get(name);
                if there.is_some_and(|pipe| pipe.settings == *settings) {
                    return Ok(Vec::new());
                }
                if there.is_some() && !is_replaced {
                    return Err(format!("there is another pipe {name} already"));
                }
                let is_paused = there.is_some_and(|pipe| pipe.is_paused);
                Ok(vec![Declared { settings: settings.clone(), is_paused }.record(name)])
            }
            Change::Pause(name) => paused(name, true),
            Change::Resume(name) => paused(name, false),
            Change::Delete(name) => {
                declared(name)?;
                let statuses = self.statuses.keys().filter(|(pipe, _)| pipe == name);
                let statuses = statuses.map(|(pipe, node)| (status_key(pipe, node), None));
                Ok([(format!("pipe/{name}").into_bytes(), None)]
                    .into_iter()
                    .chain(statuses)
                    .collect())
            }
            Change::Classes(settings) => {
                let classes = Classes::parse(settings)?;
                for (name, declared) in &self.pipes {
                    // One that a later release has declared says nothing here.
                    let Ok(pipe) = Pipe::parse(name, &declared.settings, kinds) else { continue };
                    pipe.check_classes(&classes)
                        .map_err(|reason| format!("pipe {name}: {reason}"))?;
                }
                if classes == self.classes {
                    return Ok(Vec::new());
                }
                let value = json!({ "settings": settings }).to_string().into_bytes();
                Ok(vec![(b"classes".to_vec(), Some(value))])
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pipe::Kind;

    const WEB: Kind = Kind { name: "web", about: "", settings: &[] };
    const KINDS: Kinds = Kinds { sources: &[&WEB], sinks: &[] };

    fn settings(text: &str) -> BTreeMap<String, String> {
        let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    fn declare(name: &str, text: &str, is_replaced: bool) -> Change {
        Change::Declare { name: name.to_owned(), settings: settings(text), is_replaced }
    }

    /// Makes a change; how many records it took.
    fn change(state: &mut State, change: &Change) -> Result<usize, String> {
        let records = state.decide(change, KINDS)?;
        for (key, value) in &records {
            state.apply(Some(key), value.as_deref())?;
        }
        Ok(records.len())
    }

    #[test]
    fn records_say_what_was_decided() {
        let mut state = State::default();
        assert_eq!(change(&mut state, &declare("a", "source=web", false)), Ok(1));
        assert_eq!(change(&mut state, &declare("a", "source=web", false)), Ok(0), "as it is");
        let other = "there is another pipe a already".to_owned();
        assert_eq!(change(&mut state, &declare("a", "source=web to=x", false)), Err(other));
        assert_eq!(change(&mut state, &Change::Pause("a".to_owned())), Ok(1));
        assert_eq!(change(&mut state, &declare("a", "source=web to=x", true)), Ok(1));
        assert!(state.pipes["a"].is_paused, "it stays so");
        assert_eq!(change(&mut state, &Change::Resume("a".to_owned())), Ok(1));
        let counts = [("debug".to_owned(), Counts { written: 5, shed: 7, ..Counts::default() })];
        let status = Status {
            state: "failed".to_owned(),
            reason: "no room".to_owned(),
            since_ms: 5,
            restarts: 2,
            at: vec!["127.0.0.1:1".to_owned()],
            counts: counts.into(),
        };
        let (key, value) = status.record("a", "1");
        state.apply(Some(&key), value.as_deref()).expect("a status");
        assert_eq!(state.statuses[&("a".to_owned(), "1".to_owned())], status);
        assert_eq!(change(&mut state, &Change::Delete("a".to_owned())), Ok(2), "with its status");
        assert_eq!(state, State::default());
        let gone = change(&mut state, &Change::Pause("a".to_owned()));
        assert_eq!(gone, Err("there is no pipe a".to_owned()));
    }

    #[test]
    fn classes_that_pipes_name_stay() {
        let mut state = State::default();
        let classes = |text: &str| Change::Classes(settings(text));
        assert!(change(&mut state, &declare("a", "source=web class=own", false)).is_err());
        assert_eq!(change(&mut state, &classes("own.levels=audit")), Ok(1));
        assert_eq!(change(&mut state, &declare("a", "source=web class=own", false)), Ok(1));
        let refused = change(&mut state, &classes("")).expect_err("it is named");
        assert!(refused.starts_with("pipe a: there is no class own"), "{refused}");
    }

    #[test]
    fn nonsense_changes_nothing() {
        let mut state = State::default();
        for (key, value) in [
            (&b"pipe/a"[..], Some(&b"{"[..])),
            (b"later/a", Some(b"{}")),
            (b"classes", Some(br#"{"settings":{"x":"y"}}"#)),
            (b"status/a", None),
            (b"\xff", None),
        ] {
            assert!(state.apply(Some(key), value).is_err(), "{key:?}");
        }
        assert_eq!(state, State::default());
    }
}
