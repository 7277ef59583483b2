//! Notices in the change events of another connector that a hidden column may have a new name.
//!
//! Keld's own sources describe their renames. Other events only show that one column has gone while
//! another has come.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use keld_schemas::change_event::is_keld_version;
use memchr::memmem::Finder;
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::change_event::ORDER;
use crate::pipe_record::Item;
use crate::transform::Transform;

/// Only a value with this text can be a connector's change event.
static CONNECTOR: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(b"\"connector\""));

/// The reason why a pipe stops before an event whose new column may have a hidden value.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "`{step}` names column {old}, but the events of {topic} now have {new} instead: name that column \
     too, or if {old} was dropped, no longer name it, with `keld pipe create --replace`"
)]
pub struct RenamedColumn {
    step: String,
    topic: String,
    old: String,
    new: String,
}

/// The columns of one change event.
#[derive(Clone, Debug)]
pub struct EventColumns {
    /// The topic, the schema and the table.
    table: [String; 3],
    names: Vec<String>,
}

/// For each table and hidden column, the columns of the last event that had it.
#[derive(Debug, Default)]
pub struct HiddenColumns(BTreeMap<[String; 3], BTreeMap<String, Vec<String>>>);

#[derive(Deserialize)]
struct Outline {
    after: Option<BTreeMap<String, IgnoredAny>>,
    source: Option<Source>,
    payload: Option<Box<Self>>,
}

#[derive(Deserialize)]
struct Source {
    version: Option<String>,
    schema: Option<String>,
    table: Option<String>,
}

impl EventColumns {
    /// Reads a decoded record. `None` unless it is a row from another connector than Keld's.
    pub fn of(item: &Item) -> Option<Self> {
        if item.header(ORDER.as_bytes()).is_some() {
            return None;
        }
        let text = item.bytes().filter(|text| CONNECTOR.find(text).is_some())?;
        let mut event: Outline = serde_json::from_slice(&text).ok()?;
        if let Some(payload) = event.payload.take() {
            event = *payload;
        }

        let source =
            event.source.filter(|it| !it.version.as_deref().is_some_and(is_keld_version))?;
        let table = [Some(item.topic.clone()), source.schema, source.table];
        Some(Self {
            table: table.map(Option::unwrap_or_default),
            names: event.after?.into_keys().collect(),
        })
    }
}

fn hiding_step<'a>(steps: &'a [Transform], column: &str) -> Option<&'a Transform> {
    steps.iter().find(|step| step.is_protective() && step.has_path_to(column))
}

impl HiddenColumns {
    /// Notes the next event that the pipe has passed.
    pub fn note(&mut self, steps: &[Transform], event: EventColumns) {
        if let Some(hidden) = self.0.get_mut(&event.table) {
            hidden.retain(|name, _| event.names.contains(name));
        }
        self.foresee(steps, event);
    }

    /// Notes the hidden columns of an event that the pipe has yet to read.
    pub fn foresee(&mut self, steps: &[Transform], event: EventColumns) {
        let hidden = self.0.entry(event.table).or_default();
        for name in event.names.iter().filter(|name| hiding_step(steps, name).is_some()) {
            if hidden.get(name) != Some(&event.names) {
                hidden.insert(name.clone(), event.names.clone());
            }
        }
    }

    /// Notes `event`, unless it has lost a hidden column and gained only columns that are not hidden.
    pub fn check(&mut self, steps: &[Transform], event: EventColumns) -> Result<(), RenamedColumn> {
        if let Some(hidden) = self.0.get(&event.table) {
            for (old, earlier) in hidden.iter().filter(|(old, _)| !event.names.contains(old)) {
                let mut added = event.names.iter().filter(|name| !earlier.contains(name));
                if let (Some(step), Some(new)) = (hiding_step(steps, old), added.clone().next())
                    && added.all(|name| hiding_step(steps, name).is_none())
                {
                    let [topic, ..] = event.table;
                    let (step, old, new) = (step.text.clone(), old.clone(), new.clone());
                    return Err(RenamedColumn { step, topic, old, new });
                }
            }
        }
        self.note(steps, event);
        Ok(())
    }
}
