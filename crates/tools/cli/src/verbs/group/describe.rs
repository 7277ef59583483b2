//! `keld group describe` and `keld group list --lag`: consumer lag and its trend.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use keld_client::Admin;
use keld_types::{GroupId, IsolationLevel, TopicPartition};
use serde_json::{Value, json};

use super::progress::{Pace, Progress, Unread, look_again, paces};
use keld_ops::failure::{Failure, Outcome};
use keld_ops::shared::words;
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};

/// Maximum number of groups queried concurrently.
const ASKED_MAX: usize = 8;

/// How lag is measured.
#[derive(Debug, Args)]
pub(in crate::verbs) struct Measure {
    /// Measure lag up to the last stable offset, for groups that use read_committed.
    #[arg(long)]
    read_committed: bool,
    /// Maximum seconds to wait for commits when measuring the lag trend [default: 6].
    #[arg(long, value_name = "SECONDS", default_value_t = 6, hide_default_value = true)]
    watch: u32,
}

impl Measure {
    /// Samples for at most `watch` seconds.
    pub(in crate::verbs) fn over(watch: u32) -> Self {
        Self { read_committed: false, watch }
    }

    pub(super) fn isolation(&self) -> IsolationLevel {
        if self.read_committed {
            IsolationLevel::ReadCommitted
        } else {
            IsolationLevel::ReadUncommitted
        }
    }

    pub(super) fn watch(&self) -> Duration {
        Duration::from_secs(self.watch.into())
    }
}

/// A group's lag and rates, computed from two samples.
pub(super) struct Measured {
    pub(super) now: Progress,
    pub(super) paces: BTreeMap<TopicPartition, Pace>,
    pub(super) unread: BTreeMap<TopicPartition, Unread>,
    pub(super) wall_ms: i64,
}

impl Measured {
    /// Samples the groups, waits for commits and samples them again.
    pub(super) async fn take(
        admin: &Admin,
        groups: &[GroupId],
        measure: &Measure,
    ) -> Result<BTreeMap<GroupId, Self>, Failure> {
        let isolation = measure.isolation();
        let looks = stream::iter(groups.iter().cloned()).map(|group| async move {
            let progress = Progress::take(admin, &group).await?;
            Ok::<_, Failure>((group, progress))
        });
        let first: BTreeMap<GroupId, Progress> = looks.buffered(ASKED_MAX).try_collect().await?;
        let later = look_again(admin, &first, isolation, measure.watch()).await?;
        let looks = stream::iter(later).map(|(group, now)| {
            let paces = first.get(&group).map(|before| paces(before, &now, isolation));
            async move {
                let unread = now.unread(admin, isolation).await?;
                let wall_ms = admin.client().env().clock.wall_ms();
                let paces = paces.unwrap_or_default();
                Ok::<_, Failure>((group, Self { now, paces, unread, wall_ms }))
            }
        });
        looks.buffered(ASKED_MAX).try_collect().await
    }

    /// Seconds since the first unread record of a partition was written.
    fn behind_s(&self, partition: &TopicPartition) -> Option<i64> {
        Some(match self.unread.get(partition)? {
            Unread::Since(written_ms) => self.wall_ms.saturating_sub(*written_ms).max(0) / 1000,
            Unread::Nothing => 0,
        })
    }

    /// The maximum time lag over all partitions.
    pub(super) fn longest_behind_s(&self) -> Option<i64> {
        self.now.places.keys().filter_map(|partition| self.behind_s(partition)).max()
    }

    /// The sum over all partitions.
    pub(super) fn pace(&self) -> Pace {
        self.paces.values().copied().fold(Pace::default(), Pace::and)
    }
}

pub(super) async fn run(
    console: &mut Terminal,
    admin: &Admin,
    group: GroupId,
    measure: &Measure,
    form: Form,
) -> Outcome {
    let measured = Measured::take(admin, std::slice::from_ref(&group), measure).await?;
    let measured = measured.into_values().next().ok_or(Failure::Silent)?;
    let description = match &measured.now.description {
        Err(error) if measured.now.places.is_empty() => {
            return Err(Failure::failed(format!("group {group}: {}", words(error)))
                .with_hint("see `keld group list`"));
        }
        description => description.as_ref().ok(),
    };
    let isolation = measure.isolation();
    let mut rows = Rows::new(&[
        "topic",
        "partition",
        "member",
        "committed",
        "end",
        "lag",
        "behind_s",
        "trend",
    ]);
    for (partition, place) in &measured.now.places {
        rows.push(vec![
            json!(partition.topic.as_str()),
            json!(partition.partition.get()),
            json!(place.member),
            json!(place.committed),
            json!(place.end(isolation)),
            json!(place.lag(isolation)),
            json!(measured.behind_s(partition)),
            json!(measured.paces.get(partition).and_then(|pace| pace.trend())),
        ]);
    }
    let (lag, behind_s) = (measured.now.lag(isolation), measured.longest_behind_s());
    let trend = measured.pace().trend();
    let state = description.map_or("Dead", |found| found.state.as_str());
    let members = description.map_or(0, |found| found.members.len());
    if form == Form::Json {
        let shown: Value = json!({
            "group": group.as_str(),
            "state": state,
            "protocol": description.map(|found| &found.protocol),
            "coordinator": description.map(|found| found.coordinator.get()),
            "members": members,
            "lag": lag,
            "behind_s": behind_s,
            "trend": trend,
            "partitions": rows.json(),
        });
        console.json(shown);
        return Ok(());
    }
    let behind = behind_s.filter(|_| lag > 0).map(|behind| format!(", {behind} s"));
    let trend = trend.map(|trend| format!("; it {trend}"));
    let (behind, trend) = (behind.unwrap_or_default(), trend.unwrap_or_default());
    console.line(format!("{group}: {state}, members: {members}, lag: {lag}{behind}{trend}"));
    if !measured.now.places.is_empty() {
        rows.print(console, form);
    }
    Ok(())
}
