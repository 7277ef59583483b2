//! Makes the SQL views that read a topic follow its rename. They are paused meanwhile, so that their
//! offsets can move. The pause is in their definitions, so a second run can end it.

use std::collections::BTreeSet;
use std::time::Duration;

use keld_client::Admin;
use keld_definitions::sql::APPLICATION_PREFIX;
use keld_types::TopicName;
use serde_json::{Value, json};

use crate::command_error::{Failure, Outcome};
use crate::polling::Polling;
use crate::progress_reporter::Monitor;
use crate::sql_definitions::{change_view, former_inputs, inputs, read_views};
use crate::start_positions::bounds;
use crate::topics::fence_reason::lasting_fence;
use crate::topics::topic_id_agreement::agreed_id;
use crate::topics::{consumer_groups, write_fence};

/// Longer than the session of a killed SQL server.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(45);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Added to the offsets in a view's row IDs if a copy may have renumbered the records.
const OFFSET_SHIFT: i64 = 1 << 48;

fn command(from: &TopicName, to: &TopicName) -> String {
    format!("keld topic rename {from} {to}")
}

fn is_rebuilding(view: &Value) -> bool {
    !view["replacement"].is_null() || !view["rebuild"].is_null()
}

async fn start_sum(admin: &Admin, topic: &TopicName) -> Result<i64, Failure> {
    Ok(bounds(admin, topic).await?.values().map(|(start, _)| start).sum())
}

/// Stops the views that read `from`. The check of references has named unreadable definitions.
pub(super) async fn pause(admin: &Admin, from: &TopicName, to: &TopicName) -> Outcome {
    let mut views = read_views(admin).await.unwrap_or_default();
    views.retain(|_, view| inputs(view).iter().any(|input| input["topic"] == from.as_str()));
    if views.is_empty() {
        return Ok(());
    }
    let id = agreed_id(admin, from, true).await?.map(|id| id.to_string());
    let starts = start_sum(admin, from).await?;

    for (name, view) in views {
        // Such a view has failed, because it has read an earlier topic of that name.
        if view["topic_ids"][from.as_str()]
            .as_str()
            .is_some_and(|known| Some(known) != id.as_deref())
        {
            continue;
        }
        if is_rebuilding(&view) {
            return Err(Failure::failed(format!(
                "SQL view {name} reads {from}, and is being rebuilt"
            ))
            .with_hint("try again when it runs"));
        }
        let paused = change_view(admin, &name, |view| {
            view["paused_by"] = command(from, to).into();
            if starts > view["input_starts"][from.as_str()].as_i64().unwrap_or(0) {
                view["input_starts"][from.as_str()] = json!(-1);
            }
        });
        paused.await.map_err(|error| {
            Failure::failed(format!("cannot pause SQL view {name}, which reads {from}: {error}"))
                .with_hint("that needs the permissions to create the view; otherwise drop it first")
        })?;
    }

    // The rename itself refuses a view that is still running afterwards.
    let polling = Polling::growing(admin, POLL_INTERVAL).within(PAUSE_TIMEOUT);
    while has_running_view(admin, from).await? && polling.wait().await {}
    Ok(())
}

async fn has_running_view(admin: &Admin, topic: &TopicName) -> Result<bool, Failure> {
    let readers = consumer_groups::find(admin, topic).await?;
    let mut views =
        readers.iter().filter(|it| it.group.group.as_str().starts_with(APPLICATION_PREFIX));
    Ok(views.any(|it| it.members > 0 || it.is_running))
}

/// Lets the paused views continue, with whichever name the topic has now.
pub(super) async fn resume(
    admin: &Admin,
    from: &TopicName,
    to: &TopicName,
    monitor: &mut dyn Monitor,
) -> Outcome {
    let mut views = match read_views(admin).await {
        Err(error) if error.is_topic_denied() => return Ok(()),
        views => views?,
    };
    views.retain(|_, view| view["paused_by"] == command(from, to));
    if views.is_empty() {
        return Ok(());
    }

    let old_id = agreed_id(admin, from, false).await?.map(|id| id.to_string());
    let new_id = agreed_id(admin, to, false).await?;
    let fence = write_fence::reason(admin, to).await?;
    if lasting_fence(fence.clone()) != fence {
        // The offsets may not have moved yet. The next run finishes that.
        return Ok(());
    }

    for (name, view) in views {
        // A producer may have created the old name again.
        let known = view["topic_ids"][from.as_str()].as_str();
        let has_moved = old_id.is_none() || known.is_some_and(|it| Some(it) != old_id.as_deref());
        let Some(id) = new_id.filter(|_| has_moved) else {
            change_view(admin, &name, |view| view["paused_by"] = Value::Null).await?;
            continue;
        };

        let earlier = known.and_then(|it| it.parse().ok()).map(keld_types::TopicId::new);
        let renamed = RenamedInput {
            from: from.as_str(),
            to: to.as_str(),
            id: id.to_string(),
            starts: start_sum(admin, to).await?,
            is_copy: !earlier.is_some_and(|it| id.continues(it)),
        };
        change_view(admin, &name, |view| renamed.apply(view)).await?;
        monitor.note(&format!("note: SQL view {name} now reads {to}"));
    }
    Ok(())
}

/// Records the new name in the views whose earlier queries have read the topic, so that an erasure
/// finds them. The old name stays, because the original of a copy can be undeleted.
pub(super) async fn follow_former_input(
    admin: &Admin,
    from: &TopicName,
    to: &TopicName,
    monitor: &mut dyn Monitor,
) {
    // The check of references has named unreadable definitions.
    for (name, view) in read_views(admin).await.unwrap_or_default() {
        let mut topics: BTreeSet<&str> = former_inputs(&view).collect();
        if !topics.contains(from.as_str()) || !topics.insert(to.as_str()) {
            continue;
        }

        // A rebuild writes the definition too, and one write would undo the other.
        let obstacle = if is_rebuilding(&view) {
            Some("it is being rebuilt".to_owned())
        } else {
            let changed = change_view(admin, &name, |view| view["former_inputs"] = json!(topics));
            changed.await.err().map(|error| error.to_string())
        };
        if let Some(cause) = obstacle {
            monitor.note(&format!(
                "warning: SQL view {name} can have data of {from}, but an erasure in {to} will not \
                 name it: {cause}"
            ));
        }
    }
}

struct RenamedInput<'a> {
    from: &'a str,
    to: &'a str,
    id: String,
    /// The sum of its start offsets.
    starts: i64,
    is_copy: bool,
}

impl RenamedInput<'_> {
    fn apply(&self, view: &mut Value) {
        view["paused_by"] = Value::Null;
        let tables = view["tables"].as_object_mut().into_iter().flat_map(|it| it.values_mut());
        for table in tables.filter(|table| table["topic"] == self.from) {
            table["topic"] = self.to.into();
            if table["renamed_from"].is_null() && self.to != self.from {
                table["renamed_from"] = self.from.into();
            }
            if self.is_copy {
                table["offset_shift"] =
                    json!(table["offset_shift"].as_i64().unwrap_or(0) + OFFSET_SHIFT);
            }
        }

        let mut take = |field: &str| view.get_mut(field)?.as_object_mut()?.remove(self.from);
        let has_id = take("topic_ids").is_some();
        let has_gap = take("input_starts") == Some(json!(-1));
        if has_id {
            view["topic_ids"][self.to] = json!(self.id);
            view["input_starts"][self.to] = json!(if has_gap { -1 } else { self.starts });
        }
    }
}
