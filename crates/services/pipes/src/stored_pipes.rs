//! The state stored in `__keld_pipes`, and the records that change it.
//!
//! | key | value |
//! |---|---|
//! | `pipe/NAME` | the pipe's `settings`, `kept`, `history`, `paused`, `stopped` if it is true, and its `keld.owner` |
//! | `deleted/NAME/OWNER` | the [`PipeHistory`] of that user's deleted pipes of this name |
//! | `resync/NAME/TOPIC` | the ID of the newest request to read the table of that topic again |
//! | `gap/NAME/TOPIC` | the [`InputGap`] of the pipe in that topic |
//! | `checkpoints/NAME` | the pipe's [`InputStarts`] |
//! | `progress/NAME` | the [`PipeProgress`] of the pipes of this name |
//! | `redrive/NAME` | the pipe's newest [`RedriveRequest`] |
//! | `replay/NAME` | the [`ReplayPlan`] of the unfinished replay of that pipe or stream |
//! | `letter-key/NAME` | the key that encrypts the originals in the pipe's dead letters |
//! | `former-owner/NAME` | the principal that owned the deleted pipe |
//! | `origin/TOPIC` | the [`TopicOrigin`] of a former mirror |
//! | `term` | the cluster's [`Term`] |
//! | `deposed` | why all pipes were paused, until the cluster gets a new term |
//! | `classes` | the `settings` of the event classes |
//! | `class-topic/TOPIC` | the configs that the topic last got from its event class, unless they are the built-in ones |
//! | `status/NAME/NODE` | the pipe's status on a node: `state`, `reason`, `since`, `restarts`, `at`, `counts`, `activity`, `tables` |
//!
//! A tombstone deletes an entry. Unknown records leave the state unchanged.

mod access;
mod histories;
mod placement;
mod progress;
mod redaction;

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use self::access::PipeUser;
use crate::chosen_settings::Settings;
use crate::class_topics::Configs;
use crate::error::{ChangeError, ConfigError, UnreadableRecord};
use crate::event_priority_class::Classes;
use crate::input_gap::{InputGap, InputStarts};
use crate::pipe::{ConnectorTypes, Pipe};
use crate::pipe_activity::Activity;
use crate::pipe_definition::PipeDefinition;
use crate::pipe_history::PipeHistory;
use crate::pipe_owner::{OWNER_SETTING, Owner, Ownership, Requester};
use crate::pipe_progress::{PendingRename, PipeProgress, Truncation};
use crate::redrive_request::RedriveRequest;
use crate::replay::ReplayPlan;
use crate::table_status::TableStatuses;
use crate::term::Term;

/// The compacted single-partition topic that stores pipe configurations and statuses.
pub const TOPIC: &str = keld_definitions::PIPES_TOPIC;

/// The key and value of a record in [`TOPIC`]. A value of `None` is a tombstone.
pub type Record = (Vec<u8>, Option<Vec<u8>>);

/// The pipe configurations, event classes and pipe statuses of a cluster, replayed from [`TOPIC`].
#[derive(Clone, PartialEq, Debug, Default)]
pub struct State {
    /// Pipes by name.
    pub pipes: BTreeMap<String, PipeDefinition>,
    /// The histories of deleted pipes, by `NAME/OWNER`. The owner is a principal, or empty.
    pub deleted: BTreeMap<String, PipeHistory>,
    /// The names of the paused pipes that the Connect REST API reports as `STOPPED`.
    pub stopped: BTreeSet<String>,
    /// The owners of pipes, by pipe name. A pipe without an entry runs with the node's permissions.
    pub owners: BTreeMap<String, Ownership>,
    /// The principal that owned each deleted pipe, whose offsets and positions outlast it. It is empty
    /// for a deleted user.
    pub former_owners: BTreeMap<String, String>,
    /// The names of the pipes whose secrets and errors are hidden, because they belong to others.
    pub redacted: BTreeSet<String>,
    /// The ID of the newest request to read a captured table again, by pipe name and topic.
    pub resyncs: BTreeMap<(String, String), i64>,
    /// The records that pipes have missed, by pipe name and then by topic.
    pub gaps: BTreeMap<String, BTreeMap<String, InputGap>>,
    /// The offsets at which pipes began to read their topics, by pipe name.
    pub starts: BTreeMap<String, InputStarts>,
    /// The target and input logs for which each pipe's positions are valid, by pipe name.
    pub progress: BTreeMap<String, PipeProgress>,
    /// The newest redrive of each pipe, by name. Like its dead letters, it outlasts the pipe.
    pub redrives: BTreeMap<String, RedriveRequest>,
    /// The unfinished replays, by the name of their pipe or stream.
    pub replays: BTreeMap<String, ReplayPlan>,
    /// The key of each pipe's dead letters, by name. It outlasts the pipe too.
    pub letter_keys: BTreeMap<String, String>,
    /// The origins of former mirror topics, by topic.
    pub origins: BTreeMap<String, TopicOrigin>,
    /// The cluster's term.
    pub term: Term,
    /// How the cluster has learnt that another one has taken over its pipes.
    pub deposed: Option<String>,
    /// The event classes.
    pub classes: Classes,
    /// The configs that each topic last got from its event class.
    pub class_topics: BTreeMap<String, Configs>,
    /// The reported statuses, by pipe name and node.
    pub statuses: BTreeMap<(String, String), Status>,
    /// Why pipes have no node, by pipe name. [`Self::keep_live`] derives it.
    pub stranded: BTreeMap<String, String>,
}

/// The topics of other clusters whose offsets a former mirror shares.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TopicOrigin {
    /// The ID of the topic in this cluster.
    pub id: String,
    /// For the ID of each such topic, the offset in each partition up to which both are equal.
    pub shared: BTreeMap<String, Vec<i64>>,
    /// Whether the topic, the other mirrors and the groups' offsets were one moment of their source.
    #[serde(default)]
    pub is_consistent: bool,
    /// The first offset of a transaction that was open in the mirror, by partition. The source may
    /// have committed it, and this cluster has aborted it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub aborted_from: BTreeMap<i32, i64>,
}

impl TopicOrigin {
    /// Follows the topic's own ID in [`Self::shared`], for the log that it had before a failback.
    pub const FORMER: char = '~';

    /// The origin of the topic `id`, which has mirrored the topic `source_id` up to `ends`. `earlier`
    /// is the origin of that source, if it was a mirror itself.
    pub fn new(id: String, source_id: String, ends: Vec<i64>, earlier: Option<&Self>) -> Self {
        let earlier = earlier.filter(|origin| origin.id == source_id);
        let mut shared = earlier.map(|origin| origin.shared.clone()).unwrap_or_default();
        // Otherwise it would be forgotten that the earlier failover has aborted those records.
        for (index, first) in earlier.iter().flat_map(|origin| &origin.aborted_from) {
            let index = usize::try_from(*index).unwrap_or(usize::MAX);
            shared.values_mut().filter_map(|ends| ends.get_mut(index)).for_each(|end| {
                *end = (*end).min(*first);
            });
        }
        if let Some(former) = shared.remove(&id) {
            shared.insert(format!("{id}{}", Self::FORMER), former);
        }
        for (offset, end) in shared.values_mut().flat_map(|offsets| offsets.iter_mut().zip(&ends)) {
            *offset = (*offset).min(*end);
        }
        shared.insert(source_id, ends);
        Self { id, shared, ..Self::default() }
    }
}

/// The status of a pipe on one node.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The pipe's state on this node: `running`, `waiting` (another node runs the pipe) or
    /// `failed`.
    pub state: String,
    /// The error of a failed pipe, or the warning of a running one.
    pub reason: String,
    /// The time of the last state change in milliseconds since the epoch.
    #[serde(rename = "since")]
    pub since_ms: i64,
    /// How many times the pipe has been restarted on this node.
    pub restarts: u32,
    /// The addresses on which the source listens.
    pub at: Vec<String>,
    /// The pipe's event counts, keyed by event class for a source and by topic for a sink.
    pub counts: BTreeMap<String, Counts>,
    /// The pipe's input, transforms and rate. Absent if its node stored none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub activity: Option<Activity>,
    /// The tables that the pipe captures or copies.
    #[serde(skip_serializing_if = "TableStatuses::is_empty")]
    pub tables: TableStatuses,
    /// Whether the last restart was caused by the pipe's database, and not by its settings or ACLs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_database_error: bool,
}

/// Event counts by outcome, since the node started the pipe.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Counts {
    /// Events written to a topic or to the sink.
    pub written: u64,
    /// Events dropped by a `filter` transform.
    pub filtered: u64,
    /// Events dropped by sampling.
    pub sampled: u64,
    /// Events dropped by load shedding.
    pub shed: u64,
    /// Events sent to the dead-letter topic.
    pub errors: u64,
}

/// A requested change of a cluster's pipes or event classes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// Creates or replaces a pipe.
    Declare {
        /// The pipe's name.
        name: String,
        /// The pipe's raw settings.
        settings: BTreeMap<String, String>,
        /// Whether an existing pipe with different settings may be replaced.
        is_replaced: bool,
    },
    /// Pauses the named pipe.
    Pause(String),
    /// Pauses the named pipe, and marks it as stopped for the Connect API.
    Stop(String),
    /// Resumes the named pipe from its last position.
    Resume(String),
    /// Deletes the named pipe.
    Delete(String),
    /// Gives a pipe another owner.
    Transfer {
        /// The pipe's name.
        name: String,
        /// The new owner's principal.
        principal: String,
    },
    /// Stores what a broker has learnt about a pipe's owner.
    UpdateOwner {
        /// The pipe's name.
        name: String,
        /// The stored owner. The change is dropped if the pipe has another by now.
        former: Box<Owner>,
        /// The same user with other groups, or as deleted.
        current: Box<Owner>,
    },
    /// Asks a `postgres` source to read one table again.
    Resync {
        /// The source's name.
        pipe: String,
        /// The topic of the table's changes.
        topic: String,
        /// The request's ID, which must exceed those of the table's earlier requests.
        id: i64,
    },
    /// Stores a request to process a pipe's dead letters again, or its result.
    Redrive {
        /// The pipe's name.
        pipe: String,
        /// The change is dropped unless this follows the stored one.
        request: Box<RedriveRequest>,
    },
    /// Stores the plan of a replay, or removes it.
    Replay {
        /// The name of its pipe or stream.
        name: String,
        /// The ID and the revision of the stored plan, if there is one. The change is dropped otherwise.
        former: Option<(String, u64)>,
        /// The next plan.
        plan: Option<Box<ReplayPlan>>,
    },
    /// Stores the key of a pipe's dead letters, unless it has one.
    LetterKey {
        /// The pipe's name.
        pipe: String,
        /// The key in Base64.
        key: String,
    },
    /// Stores that a pipe has missed records.
    Gap {
        /// The pipe's name.
        pipe: String,
        /// The input topic.
        topic: String,
        /// The missed records.
        gap: InputGap,
    },
    /// Forgets the gaps of the named pipe, and lets it continue at these log start offsets.
    AcceptGaps(String, InputStarts),
    /// Stores where the named pipe begins to read topics that it has not read yet.
    Starts(String, InputStarts),
    /// Stores that inputs of the named pipe were truncated.
    Truncated(String, Vec<Truncation>),
    /// Ties the named pipe's progress to its target. The offsets of another target are deleted first.
    AdoptTarget(String),
    /// The same for a pipe of `keld pipe run` with these settings.
    AdoptStandaloneTarget(String, Settings),
    /// Like [`Self::Starts`], for a pipe of `keld pipe run`.
    StandaloneStarts(String, InputStarts),
    /// Ends the positions that the destination of the named pipe stores. The pipe need not exist.
    Reset(String),
    /// Stores the generation that the named pipe had in another cluster.
    ImportGeneration(String, u32),
    /// Pauses the named pipe for the rename of a topic.
    BeginRename(String, PendingRename),
    /// Ends that pause.
    EndRename {
        /// The pipe's name.
        pipe: String,
        /// Whether the topic has its new name, which the pipe then gets too.
        has_moved: bool,
    },
    /// Stores a pipe of another cluster, paused and with its owner.
    Import {
        /// The pipe's name.
        name: String,
        /// The pipe's settings and kept values.
        definition: PipeDefinition,
        /// The pipe's owner in the other cluster.
        ownership: Option<Box<Ownership>>,
    },
    /// Stores a value that a running pipe must keep from now on.
    Keep {
        /// The pipe's name.
        pipe: String,
        /// The settings with which it runs. The change is dropped if the user has replaced them.
        settings: Settings,
        /// The name of the kept value.
        name: String,
        /// The value.
        value: String,
    },
    /// Notes in a pipe's history that one of its topics gets another name.
    Renamed {
        /// The pipe's name, or the key of a [deleted one](State::deleted).
        pipe: String,
        /// The topic's old name.
        from: String,
        /// Its new name.
        to: String,
    },
    /// Removes a target from the former routes of a pipe.
    ForgetTarget {
        /// The pipe's name, or the key of a [deleted one](State::deleted).
        pipe: String,
        /// The target. `None` stands for those outside the cluster.
        topic: Option<String>,
    },
    /// Stores the origins of the named topics.
    Origins(Vec<(String, TopicOrigin)>),
    /// Stores the term with which the cluster takes over another's pipes.
    Term(Term),
    /// Pauses all pipes for this reason, because another cluster has taken them over.
    Depose(String),
    /// Stores the configs that the named topic has got from its event class.
    ClassTopic(String, Configs),
    /// Replaces the settings of the event classes.
    Classes(BTreeMap<String, String>),
}

impl Counts {
    /// Returns each event count with its name, such as `written` or `filtered`.
    pub fn named(self) -> [(&'static str, u64); 5] {
        [
            ("written", self.written),
            ("filtered", self.filtered),
            ("sampled", self.sampled),
            ("shed", self.shed),
            ("errors", self.errors),
        ]
    }

    /// The number of events with any outcome.
    pub fn total(self) -> u64 {
        self.named().iter().map(|(_, count)| count).sum()
    }

    /// Adds `more` to these counts.
    pub fn add(&mut self, more: Self) {
        self.written += more.written;
        self.filtered += more.filtered;
        self.sampled += more.sampled;
        self.shed += more.shed;
        self.errors += more.errors;
    }
}

impl Status {
    /// Builds the `__keld_pipes` record that stores this status of `pipe` on `node`.
    pub fn record(&self, pipe: &str, node: &str) -> Record {
        (status_key(pipe, node), encode(self))
    }
}

/// The stored definition of a pipe: the value of the record with key `pipe/NAME` in `__keld_pipes`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct PipeRecord {
    settings: BTreeMap<String, String>,
    /// Absent if the writer stored no kept values.
    kept: Option<Settings>,
    /// The names in `settings` that the user did not give.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    defaults: Vec<String>,
    #[serde(skip_serializing_if = "PipeHistory::is_empty")]
    history: PipeHistory,
    paused: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    stopped: bool,
    /// The pipe's owner.
    #[serde(rename = "keld.owner", skip_serializing_if = "Option::is_none")]
    owner: Option<Owner>,
    #[serde(rename = "keld.editors", skip_serializing_if = "Vec::is_empty")]
    editors: Vec<Owner>,
    /// Marks that the pipe has no owner. It is set when an ownerless pipe is paused or resumed, so
    /// that the user who does so does not become its owner.
    #[serde(rename = "keld.unowned", skip_serializing_if = "std::ops::Not::not")]
    is_unowned: bool,
    /// See [`Ownership::keeps_access`].
    #[serde(rename = "keld.keeps.access", skip_serializing_if = "std::ops::Not::not")]
    keeps_access: bool,
    /// Marks the copy that a broker serves to a user who does not own the pipe. It is never stored.
    #[serde(rename = "keld.redacted", skip_serializing_if = "std::ops::Not::not")]
    is_redacted: bool,
}

impl PipeRecord {
    fn new(definition: &PipeDefinition, stopped: bool, ownership: Option<Ownership>) -> Self {
        let keeps_access = ownership.as_ref().is_some_and(|it| it.keeps_access);
        let (owner, editors) = ownership.map(|it| (it.owner, it.editors)).unzip();
        Self {
            settings: definition.stored_settings(),
            kept: Some(definition.kept.clone()),
            defaults: definition.explicit_defaults().into_keys().collect(),
            history: definition.history.clone(),
            paused: definition.is_paused,
            stopped,
            owner,
            editors: editors.unwrap_or_default(),
            is_unowned: false,
            keeps_access,
            is_redacted: false,
        }
    }

    fn keyed(&self, name: &str) -> Record {
        (format!("pipe/{name}").into_bytes(), encode(self))
    }
}

/// The stored event class settings: the value of the record with key `classes` in `__keld_pipes`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct ClassesRecord {
    settings: BTreeMap<String, String>,
}

fn encode(value: &impl Serialize) -> Option<Vec<u8>> {
    Some(serde_json::to_vec(value).expect("all map keys are strings"))
}

fn decode<T: DeserializeOwned>(key: &str, value: &[u8]) -> Result<T, UnreadableRecord> {
    serde_json::from_slice(value).map_err(|error| UnreadableRecord::Malformed {
        key: key.to_owned(),
        reason: error.to_string(),
    })
}

fn status_key(pipe: &str, node: &str) -> Vec<u8> {
    format!("status/{pipe}/{node}").into_bytes()
}

fn resync_key(pipe: &str, topic: &str) -> Vec<u8> {
    format!("resync/{pipe}/{topic}").into_bytes()
}

impl State {
    /// Applies a record of [`TOPIC`]. Fails if the record is unknown or malformed.
    pub fn apply(
        &mut self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> Result<(), UnreadableRecord> {
        self.apply_written_by(key, value, None)
    }

    /// Like [`Self::apply`], for a record whose headers name its `writer`.
    pub fn apply_written_by(
        &mut self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        writer: Option<&Requester>,
    ) -> Result<(), UnreadableRecord> {
        let key = key.and_then(|key| std::str::from_utf8(key).ok()).unwrap_or_default();
        let (kind, name) = key.split_once('/').unwrap_or((key, ""));
        match (kind, value) {
            ("pipe", Some(value)) => {
                let PipeRecord {
                    mut settings,
                    kept,
                    defaults,
                    history,
                    paused,
                    stopped,
                    owner,
                    editors,
                    is_unowned,
                    keeps_access,
                    is_redacted,
                } = decode(key, value)?;
                let claimed = owner.map(|owner| Ownership { owner, editors, keeps_access });
                match Ownership::of_record(claimed, is_unowned, writer) {
                    Some(ownership) => self.owners.insert(name.to_owned(), ownership),
                    None => self.owners.remove(name),
                };
                self.stopped.remove(name);
                self.stopped.extend(stopped.then(|| name.to_owned()));
                self.redacted.remove(name);
                self.redacted.extend(is_redacted.then(|| name.to_owned()));
                settings.retain(|name, _| !defaults.contains(name));
                let declared = PipeDefinition::stored(settings, kept, paused);
                self.pipes.insert(name.to_owned(), PipeDefinition { history, ..declared });
            }
            ("pipe", None) => {
                self.pipes.remove(name);
                self.owners.remove(name);
                self.stopped.remove(name);
                self.redacted.remove(name);
            }
            ("deleted", Some(value)) => {
                self.deleted.insert(name.to_owned(), decode(key, value)?);
            }
            ("deleted", None) => {
                self.deleted.remove(name);
            }
            ("former-owner", Some(value)) => {
                self.former_owners.insert(name.to_owned(), decode(key, value)?);
            }
            ("former-owner", None) => {
                self.former_owners.remove(name);
            }
            ("classes", Some(value)) => {
                self.classes = Classes::parse(&decode::<ClassesRecord>(key, value)?.settings)?;
            }
            ("term", value) => {
                self.term = value.map(|it| decode(key, it)).transpose()?.unwrap_or_default()
            }
            ("deposed", value) => self.deposed = value.map(|it| decode(key, it)).transpose()?,
            ("classes", None) => self.classes = Classes::default(),
            ("class-topic", Some(value)) => {
                self.class_topics.insert(name.to_owned(), decode(key, value)?);
            }
            ("class-topic", None) => {
                self.class_topics.remove(name);
            }
            ("checkpoints", Some(value)) => {
                self.starts.insert(name.to_owned(), decode(key, value)?);
            }
            ("checkpoints", None) => {
                self.starts.remove(name);
            }
            ("progress", Some(value)) => {
                self.progress.insert(name.to_owned(), decode(key, value)?);
            }
            ("progress", None) => {
                self.progress.remove(name);
            }
            ("redrive", Some(value)) => {
                self.redrives.insert(name.to_owned(), decode(key, value)?);
            }
            ("redrive", None) => {
                self.redrives.remove(name);
            }
            ("replay", Some(value)) => {
                self.replays.insert(name.to_owned(), decode(key, value)?);
            }
            ("replay", None) => {
                self.replays.remove(name);
            }
            ("letter-key", Some(value)) => {
                self.letter_keys.insert(name.to_owned(), decode(key, value)?);
            }
            ("letter-key", None) => {
                self.letter_keys.remove(name);
            }
            ("origin", Some(value)) => {
                self.origins.insert(name.to_owned(), decode(key, value)?);
            }
            ("origin", None) => {
                self.origins.remove(name);
            }
            ("gap", value) => {
                let (pipe, topic) = name
                    .split_once('/')
                    .ok_or_else(|| UnreadableRecord::UnknownKey(key.to_owned()))?;
                let gaps = self.gaps.entry(pipe.to_owned()).or_default();
                match value {
                    Some(value) => gaps.insert(topic.to_owned(), decode(key, value)?),
                    None => gaps.remove(topic),
                };
            }
            ("resync", value) => {
                let (pipe, topic) = name
                    .split_once('/')
                    .ok_or_else(|| UnreadableRecord::UnknownKey(key.to_owned()))?;
                let at = (pipe.to_owned(), topic.to_owned());
                match value {
                    Some(value) => self.resyncs.insert(at, decode(key, value)?),
                    None => self.resyncs.remove(&at),
                };
            }
            ("status", value) => {
                let (pipe, node) = name
                    .split_once('/')
                    .ok_or_else(|| UnreadableRecord::UnknownKey(key.to_owned()))?;
                let at = (pipe.to_owned(), node.to_owned());
                match value {
                    Some(value) => self.statuses.insert(at, decode(key, value)?),
                    None => self.statuses.remove(&at),
                };
            }
            _ => return Err(UnreadableRecord::UnknownKey(key.to_owned())),
        }
        Ok(())
    }

    /// Whether another cluster's `definition` may become the pipe `name`. The pipes of a deposed
    /// cluster give way, also if the other has changed them since.
    pub fn may_import(&self, name: &str, definition: &PipeDefinition) -> bool {
        self.pipes.get(name).is_none_or(|there| {
            there.is_paused && (self.deposed.is_some() || there.settings == definition.settings)
        })
    }

    /// The term with which this `cluster` takes over from `source`, whose state is `theirs`.
    pub fn next_term(&self, cluster: &str, (source, theirs): (&str, &Self)) -> Term {
        let term = self.term.after(cluster, (source, &theirs.term));
        // A cluster that was deposed meanwhile does not repeat its last takeover.
        let is_spent = self.deposed.is_some() && term == self.term;
        Term { number: term.number + u64::from(is_spent), ..term }
    }

    /// The definition that the pipe `name` gets if it is declared with `settings`.
    pub fn redefined(&self, name: &str, settings: &Settings) -> PipeDefinition {
        let stored = self.pipes.get(name);
        stored.map_or_else(|| PipeDefinition::new(settings), |it| it.replaced(settings))
    }

    /// Validates a change of the pipes or event classes, and returns the `__keld_pipes` records
    /// that apply it. Returns no records if nothing would change.
    pub fn decide(
        &self,
        change: &Change,
        kinds: ConnectorTypes,
    ) -> Result<Vec<Record>, ChangeError> {
        self.decide_for(change, kinds, None)
    }

    /// Like [`Self::decide`], for a service that writes the records on behalf of `requester`. That
    /// user becomes the owner of a pipe that the change declares. If `requester` is `None`, the
    /// user who writes the records becomes the owner.
    pub fn decide_for(
        &self,
        change: &Change,
        kinds: ConnectorTypes,
        requester: Option<&Requester>,
    ) -> Result<Vec<Record>, ChangeError> {
        self.authorize(change, requester)?;

        let declared = |name: &String| {
            self.pipes.get(name).ok_or_else(|| {
                let near = keld_config::nearest(name, self.pipes.keys().map(String::as_str));
                ChangeError::NotFound { name: name.clone(), similar: near.map(str::to_owned) }
            })
        };
        // The writer of such a record does not become the pipe's owner.
        let rewritten = |name: &String, changed: &PipeDefinition, is_stopped: bool| {
            let mut record = PipeRecord::new(changed, is_stopped, self.owners.get(name).cloned());
            record.is_unowned = record.owner.is_none();
            vec![record.keyed(name)]
        };
        let paused = |name: &String, is_paused: bool, is_stopped: bool| {
            let pipe = declared(name)?;
            let changed = PipeDefinition { is_paused, ..pipe.clone() };
            let is_same = pipe.is_paused == is_paused && self.stopped.contains(name) == is_stopped;
            Ok(if is_same { Vec::new() } else { rewritten(name, &changed, is_stopped) })
        };
        match change {
            Change::Declare { name, settings, is_replaced } => {
                let pipe = Pipe::parse(name, settings, kinds)?;
                pipe.check_classes(&self.classes)?;
                if pipe.target_topic().is_some() {
                    self.check_loops(&pipe, kinds)?;
                }
                let there = self.pipes.get(name);
                let mut definition = self.redefined(name, settings);
                if let Some(Ok(old)) = there.map(|it| it.parse(name, kinds)) {
                    definition.history.retire(&old, Some(&pipe), &self.classes);
                }
                let has_editors = self.owners.get(name).is_some_and(|it| !it.editors.is_empty());
                let drops_editors = has_editors && *is_replaced;
                if there.is_some_and(|pipe| pipe.settings == definition.settings) && !drops_editors
                {
                    return Ok(Vec::new());
                }
                if there.is_some() && !is_replaced {
                    return Err(ChangeError::AlreadyExists(name.clone()));
                }
                if let Some(Requester { user, is_admin: false }) = requester {
                    self.check_ports(&definition, &user.principal, kinds)?;
                }
                let ownership = access::new_owner(settings, requester)?.map(Ownership::of);
                let is_stopped = self.stopped.contains(name);
                Ok(vec![PipeRecord::new(&definition, is_stopped, ownership).keyed(name)])
            }
            Change::Keep { pipe, settings, name, value } => {
                let mut changed = declared(pipe)?.clone();
                let former = changed.kept.insert(name.clone(), value.clone());
                if changed.settings != *settings || former.as_ref() == Some(value) {
                    return Ok(Vec::new());
                }
                Ok(rewritten(pipe, &changed, self.stopped.contains(pipe)))
            }
            Change::Renamed { pipe, from, to } => {
                Ok(self.edit_history(pipe, |history| history.rename(from, to)))
            }
            Change::ForgetTarget { pipe, topic } => {
                Ok(self.edit_history(pipe, |history| history.forget(topic.as_deref())))
            }
            Change::Import { name, definition, ownership } => {
                let definition = PipeDefinition { is_paused: true, ..definition.clone() };
                if !self.may_import(name, &definition) {
                    return Err(ChangeError::AlreadyExists(name.clone()));
                }
                let mut record = PipeRecord::new(&definition, false, ownership.as_deref().cloned());
                record.is_unowned = record.owner.is_none();
                Ok(vec![record.keyed(name)])
            }
            Change::Transfer { name, principal } => {
                let mut definition = declared(name)?.clone();
                if let Some(setting) = definition.settings.get_mut(OWNER_SETTING) {
                    setting.clone_from(principal);
                }
                let ownership = Some(Ownership::of(Owner::named(principal)));
                let is_stopped = self.stopped.contains(name);
                Ok(vec![PipeRecord::new(&definition, is_stopped, ownership).keyed(name)])
            }
            Change::UpdateOwner { name, former, current } => {
                let stored = self.owners.get(name).filter(|it| it.owner == **former);
                let Some(stored) = stored else { return Ok(Vec::new()) };
                let ownership = Some(Ownership { owner: (**current).clone(), ..stored.clone() });
                let is_stopped = self.stopped.contains(name);
                Ok(vec![PipeRecord::new(declared(name)?, is_stopped, ownership).keyed(name)])
            }
            Change::Origins(origins) => {
                let new = origins.iter().filter(|(topic, it)| self.origins.get(topic) != Some(it));
                Ok(new
                    .map(|(topic, it)| (format!("origin/{topic}").into_bytes(), encode(it)))
                    .collect())
            }
            Change::Term(term) if *term == self.term && self.deposed.is_none() => Ok(Vec::new()),
            Change::Term(term) => {
                Ok(vec![(b"term".to_vec(), encode(term)), (b"deposed".to_vec(), None)])
            }
            Change::Depose(reason) => {
                let mut records = Vec::new();
                for (name, _) in self.pipes.iter().filter(|(_, it)| !it.is_paused) {
                    records.extend(paused(name, true, false)?);
                }
                records
                    .extend((!records.is_empty()).then(|| (b"deposed".to_vec(), encode(reason))));
                Ok(records)
            }
            Change::ClassTopic(topic, configs) => {
                let is_new = self.class_topics.get(topic) != Some(configs);
                let record = || (format!("class-topic/{topic}").into_bytes(), encode(configs));
                Ok(Vec::from_iter(is_new.then(record)))
            }
            Change::Redrive { pipe, request } => {
                declared(pipe)?;
                let record = || (format!("redrive/{pipe}").into_bytes(), encode(request));
                Ok(Vec::from_iter(request.follows(self.redrives.get(pipe)).then(record)))
            }
            Change::Replay { name, former, plan } => {
                let stored = self.replays.get(name).map(|it| (it.scope.id.clone(), it.revision));
                let record =
                    || (format!("replay/{name}").into_bytes(), plan.as_ref().and_then(encode));
                Ok(Vec::from_iter((stored == *former).then(record)))
            }
            Change::LetterKey { pipe, key } => {
                let record = || (format!("letter-key/{pipe}").into_bytes(), encode(key));
                Ok(Vec::from_iter((!self.letter_keys.contains_key(pipe)).then(record)))
            }
            Change::Pause(name) => paused(name, true, false),
            Change::Stop(name) => paused(name, true, true),
            Change::Resume(name) => paused(name, false, false),
            Change::Resync { pipe, topic, id } => {
                declared(pipe)?;
                let known = self.resyncs.get(&(pipe.clone(), topic.clone()));
                let is_new = known.is_none_or(|known| known < id);
                Ok(Vec::from_iter(is_new.then(|| (resync_key(pipe, topic), encode(id)))))
            }
            Change::Gap { pipe, topic, gap } => {
                declared(pipe).map(|_| self.add_gap(pipe, topic, gap))
            }
            Change::AcceptGaps(name, starts) => {
                declared(name).map(|_| self.accept_gaps(name, starts))
            }
            Change::Starts(name, starts) => declared(name).map(|_| self.add_starts(name, starts)),
            Change::Truncated(name, found) => Ok(self.add_truncations(name, found)),
            Change::AdoptTarget(name) => Ok(self.adopt_target(name, &declared(name)?.settings)),
            Change::AdoptStandaloneTarget(name, _) | Change::StandaloneStarts(name, _)
                if self.pipes.contains_key(name) =>
            {
                Ok(Vec::new())
            }
            Change::AdoptStandaloneTarget(name, settings) => Ok(self.adopt_target(name, settings)),
            Change::StandaloneStarts(name, starts) => Ok(self.add_starts(name, starts)),
            Change::BeginRename(name, rename) => {
                let mut progress = self.progress_of(name);
                progress.pending_rename = Some(rename.clone());
                let pause = paused(name, true, self.stopped.contains(name))?;
                Ok([pause, self.set_progress(name, &progress)].concat())
            }
            Change::EndRename { pipe, has_moved } => {
                let (changed, progress) =
                    self.after_rename(pipe, declared(pipe)?, *has_moved, kinds);
                let definition = rewritten(pipe, &changed, self.stopped.contains(pipe));
                Ok([definition, self.set_progress(pipe, &progress)].concat())
            }
            Change::Reset(name) => Ok(self.start_over(name, &self.progress_of(name).reset())),
            Change::ImportGeneration(name, generation) => {
                let progress = PipeProgress { generation: *generation, ..self.progress_of(name) };
                Ok(self.set_progress(name, &progress))
            }
            Change::Delete(name) => declared(name).map(|_| self.delete_pipe(name, kinds)),
            Change::Classes(settings) => {
                let classes = Classes::parse(settings)?;
                for (name, declared) in &self.pipes {
                    // Skip pipes that only a newer release can parse.
                    let Ok(pipe) = declared.parse(name, kinds) else { continue };
                    pipe.check_classes(&classes)
                        .map_err(|error| ChangeError::ClassInUse { pipe: name.clone(), error })?;
                }
                if classes == self.classes {
                    return Ok(Vec::new());
                }
                let value = encode(&ClassesRecord { settings: settings.clone() });
                Ok(vec![(b"classes".to_vec(), value)])
            }
        }
    }

    /// Fails if `pipe` would close a loop. Parses only the stored pipes that its records can reach.
    fn check_loops(&self, pipe: &Pipe, kinds: ConnectorTypes) -> Result<(), ConfigError> {
        let mut inputs = Vec::new();
        for (name, definition) in self.pipes.iter().filter(|(name, _)| **name != pipe.name) {
            let from = definition.chosen().get("from").unwrap_or_default();
            inputs.extend(from.split(',').map(|input| (input.trim(), name, definition)));
        }

        pipe.check_loops(|topic| {
            let readers = inputs.iter().filter(|(input, ..)| *input == topic);
            readers.filter_map(|(_, name, it)| it.parse(name, kinds).ok()).collect()
        })
    }

    fn delete_pipe(&self, name: &str, kinds: ConnectorTypes) -> Vec<Record> {
        let statuses = self.statuses.keys().filter(|(pipe, _)| pipe == name);
        let statuses = statuses.map(|(pipe, node)| (status_key(pipe, node), None));
        let resyncs = self.resyncs.keys().filter(|(pipe, _)| pipe == name);
        let resyncs = resyncs.map(|(pipe, topic)| (resync_key(pipe, topic), None));
        let former_owner = self.owners.contains_key(name).then(|| {
            let principal = self.owner_of(name).unwrap_or_default().to_owned();
            (format!("former-owner/{name}").into_bytes(), encode(&principal))
        });
        let known = self.progress_of(name);
        let progress = PipeProgress { is_deleted: known.target.is_some(), ..known };
        [(format!("pipe/{name}").into_bytes(), None)]
            .into_iter()
            .chain(self.keep_history(name, kinds))
            .chain(former_owner)
            .chain(statuses)
            .chain(resyncs)
            .chain(self.start_over(name, &progress))
            .collect()
    }
}

#[cfg(test)]
mod tests;
