//! Manages pipes, the built-in source and sink connectors.

mod activity;
mod config_store;
mod connector_setting_descriptions;
pub mod iceberg_tables;
mod layout_report;
mod node_states;
mod ownerless;
mod progress;
mod redrive;
mod status;
mod tables;
mod test_with_sample;
mod transform_preview;
mod transform_warnings;
mod validation;

use std::collections::BTreeMap;
use std::time::Duration;

use keld_client::Admin;
pub use keld_connect::database_copy;
pub use keld_connect::postgres_admin::{PipeSlot, PostgresPipe};
pub use keld_pipes::TOPIC;
use keld_pipes::{Change, HIDDEN, Pipe, Status, Transform};
use serde::Serialize;

pub use self::activity::{PipeActivity, StepActivity};
pub use self::config_store::Pipes;
pub use self::connector_setting_descriptions::{ConnectorForm, connector_forms};
pub use self::layout_report::{layout_note, parse_notes};
pub(crate) use self::node_states::{overall_state, statuses};
pub(crate) use self::ownerless::{owner_command, ownerless};
pub use self::progress::{InputPosition, PipeReset, resume_notes};
pub(crate) use self::progress::{in_time, lag};
pub(crate) use self::redrive::redrive_pipes;
pub use self::redrive::{RedriveOptions, RedrivenPipe};
pub use self::status::{
    ClassCounts, ConnectorDoc, Explanation, NOT_RUNNING_HINT, NodeStatus, PipeDetails, PipeSummary,
    SettingDoc, counts, explain, list,
};
pub(crate) use self::status::{activity, live_state};
pub use self::tables::PipeTable;
pub use self::test_with_sample::{SampleTest, test_sample};
pub use self::transform_preview::{Trace, TraceOutcome, TraceStep, trace};
pub use self::transform_warnings::{new_pipe_warnings, transform_warnings};
pub use self::validation::{FieldError, NewPipe, keep_secrets, redact_pair, validate};
use crate::command_error::Failure;
use crate::shared_reports::Done;
use crate::text_formatting::shell_quote;

/// How long `create` waits for a new pipe (built-in connector) to start or fail.
const START_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

const OPENING_HINT: &str = "note: the pipe is still connecting; `keld pipe list` shows the result";

/// Parses `KEY=VALUE` pairs. A later pair overrides an earlier one.
pub fn parse_settings(pairs: &[String]) -> Result<BTreeMap<String, String>, Failure> {
    let settings = pairs.iter().map(|pair| {
        let invalid = || Failure::usage(format!("-c {pair}: expected KEY=VALUE"));
        let (key, value) = pair.split_once('=').ok_or_else(invalid)?;
        Ok((key.trim().to_owned(), value.trim().to_owned()))
    });
    settings.collect()
}

/// The result of creating a pipe (built-in connector).
#[derive(Clone, Debug, Serialize)]
pub struct Created {
    /// One sentence for the user about the state of the newly created pipe (built-in connector).
    pub done: String,
    /// A hint for the user, [`NOT_RUNNING_HINT`], if no node started the new pipe (built-in
    /// connector) in time.
    #[serde(skip)]
    pub hint: Option<&'static str>,
    /// Where the pipe resumes, and the warning in its first status.
    #[serde(skip)]
    pub notes: Vec<String>,
    /// Why the pipe cannot use its database yet. Scripts may start that database later.
    #[serde(skip)]
    pub database_error: Option<String>,
}

/// Creates a pipe (built-in connector) and waits for it to start, because most errors appear right
/// after the start.
pub async fn create(admin: &Admin, pipe: NewPipe) -> Result<Created, Failure> {
    let NewPipe { name, settings, replace } = pipe;
    if let Some((key, _)) = settings.iter().find(|(_, value)| value.contains(HIDDEN)) {
        return Err(Failure::failed(format!("{key} contains the placeholder {HIDDEN}"))
            .with_hint("replace it with the real value"));
    }
    for (key, text) in settings.iter().filter(|(key, _)| key.starts_with("step.")) {
        if let Some(mistake) = Transform::parse(text).ok().and_then(|step| step.mistake()) {
            return Err(Failure::failed(format!("{key}: {mistake}")));
        }
    }

    let pipes = Pipes::of(admin);
    let parsed = Pipe::parse(&name, &settings, pipes.kinds()).ok();

    let notes = resume_notes(admin, parsed.as_slice()).await;
    let created = |state: &str| Created {
        done: format!("pipe {name} {state}"),
        hint: None,
        notes: notes.clone(),
        database_error: None,
    };
    // The former settings' status stays on record until the node has restarted the pipe.
    let before = if replace { pipes.state().await? } else { keld_pipes::State::default() };
    let is_former = |node: &str, status: &Status| {
        let former = before.statuses.get(&(name.clone(), node.to_owned()));
        former.is_some_and(|it| {
            it.state == status.state
                && (it.since_ms == status.since_ms
                    || it.state == "failed" && it.reason == status.reason)
        })
    };
    let change = Change::Declare { name: name.clone(), settings, is_replaced: replace };
    let is_changed = pipes.change(change).await?;
    if !is_changed {
        return Ok(Created { notes: Vec::new(), ..created("is unchanged") });
    }
    let clock = &admin.client().env().clock;
    let deadline = clock.monotonic() + START_TIMEOUT;
    loop {
        let is_last = clock.monotonic() >= deadline;
        let state = pipes.state().await?;
        if state.pipes.get(&name).is_some_and(|pipe| pipe.is_paused) {
            return Ok(created("was updated and is still paused"));
        }
        let mut statuses = node_states::statuses(&state, &name);
        statuses.retain(|(node, status)| is_last || !is_former(node, status));
        if let Some((node, status)) = statuses.iter().find(|(_, it)| it.state == "failed") {
            let (reason, quoted) = (&status.reason, shell_quote(&name));
            let message = format!("pipe {name} was created, but failed on node {node}: {reason}");
            if status.is_database_error {
                return Ok(Created { database_error: Some(message), ..created("was created") });
            }
            return Err(Failure::failed(message).with_hint(format!(
                "the nodes keep retrying; `keld pipe delete {quoted}` removes it"
            )));
        }
        if let Some((node, status)) = statuses.iter().find(|(_, it)| it.state == "running") {
            let mut created = match &status.at[..] {
                [] => created(&format!("runs on node {node}")),
                at => created(&format!("runs on node {node} at {}", at.join(", "))),
            };
            // The warnings about topics and databases were printed before the change.
            let reads_files = status.activity.as_ref().is_some_and(|it| it.files.is_some());
            if reads_files && !status.reason.is_empty() {
                created.notes.push(format!("warning: {}", status.reason));
            }
            return Ok(created);
        }
        if is_last {
            let Some((node, _)) = statuses.first() else {
                return Ok(Created { hint: Some(NOT_RUNNING_HINT), ..created("was created") });
            };
            return Ok(Created {
                hint: Some(OPENING_HINT),
                ..created(&format!("runs on node {node}"))
            });
        }
        clock.sleep_until(clock.monotonic() + POLL_INTERVAL).await;
    }
}

/// Pauses the pipe (built-in connector) `name`.
pub async fn pause(admin: &Admin, name: &str) -> Result<Done, Failure> {
    Pipes::of(admin).change(Change::Pause(name.to_owned())).await?;
    Ok(Done::new(format!("pipe {name} is paused")))
}

/// Resumes the paused pipe (built-in connector) `name`.
pub async fn resume(admin: &Admin, name: &str) -> Result<Done, Failure> {
    let pipes = Pipes::of(admin);
    pipes.change(Change::Resume(name.to_owned())).await?;
    if pipes.state().await?.owners.get(name).is_some_and(|it| it.owner.is_deleted) {
        let message = format!("pipe {name} is resumed, but fails because its owner was deleted");
        return Err(Failure::failed(message).with_hint(format!("run `{}`", owner_command(name))));
    }
    Ok(Done::new(format!("pipe {name} is resumed")))
}

/// Resumes the pipe `name` after the records that it has missed so far.
pub async fn accept_gaps(admin: &Admin, name: &str) -> Result<Done, Failure> {
    let pipes = Pipes::of(admin);
    let state = pipes.state().await?;
    let had_gaps = state.gaps.get(name).is_some_and(|gaps| !gaps.is_empty());
    let starts = Box::pin(progress::log_starts(admin, &state, name)).await?;
    pipes.change(Change::AcceptGaps(name.to_owned(), starts)).await?;
    let gaps = if had_gaps { "its gaps are accepted" } else { "had reported no gaps" };
    Ok(Done::new(format!("{}, and {gaps}", resume(admin, name).await?.done)))
}

/// Deletes the pipe (built-in connector) `name`, and keeps its topics.
pub async fn delete(admin: &Admin, name: &str) -> Result<Done, Failure> {
    Pipes::of(admin).change(Change::Delete(name.to_owned())).await?;
    Ok(Done::new(format!("pipe {name} is deleted; its topics are kept")))
}

/// Makes `user` the owner of the pipe `name`. A name without a type is that of a `User`.
pub async fn set_owner(admin: &Admin, name: &str, user: &str) -> Result<Done, Failure> {
    let principal = if user.contains(':') { user.to_owned() } else { format!("User:{user}") };
    let done = Done::new(format!("pipe {name} belongs to {principal}"));
    Pipes::of(admin).change(Change::Transfer { name: name.to_owned(), principal }).await?;
    Ok(done)
}

/// Replaces the definitions of the event classes. Pipes (built-in connectors) assign each event to
/// a class by its log level, and the class sets its durability, retention and priority.
pub async fn set_classes(
    admin: &Admin,
    settings: BTreeMap<String, String>,
) -> Result<Done, Failure> {
    Pipes::of(admin).change(Change::Classes(settings)).await?;
    Ok(Done::new("the classes are updated"))
}

/// The name and settings of an event class. Pipes (built-in connectors) assign each event to a
/// class by its log level, and the class sets its durability, retention and priority.
#[derive(Clone, Debug, Serialize)]
pub struct ClassSummary {
    class: String,
    levels: Vec<String>,
    acks: Option<String>,
    durability: ClassSetting,
    replicas: ClassSetting,
    retention_ms: ClassSetting,
    priority: ClassSetting,
    overload: ClassSetting,
}

#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
enum ClassSetting {
    Number(i64),
    Text(String),
}

/// Lists the event classes. Pipes (built-in connectors) assign each event to a class by its log
/// level, and the class sets its durability, retention and priority.
pub async fn classes(admin: &Admin) -> Result<Vec<ClassSummary>, Failure> {
    let classes = Pipes::of(admin).state().await?.classes;
    let settings = classes.settings();
    let summaries = classes.iter().map(|class| {
        let text = |name: &str| settings.get(&format!("{class}.{name}")).cloned();
        let setting = |name: &str| {
            let text = text(name).unwrap_or_default();
            text.parse().map_or(ClassSetting::Text(text), ClassSetting::Number)
        };
        ClassSummary {
            class: class.name.clone(),
            levels: class.levels.clone(),
            acks: text("acks"),
            durability: setting("durability"),
            replicas: setting("min.insync.replicas"),
            retention_ms: setting("retention.ms"),
            priority: setting("priority"),
            overload: setting("overload"),
        }
    });
    Ok(summaries.collect())
}
