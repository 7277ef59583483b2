//! Suspends idle views, with `--suspend-after`. An idle application keeps its threads and its state
//! in memory. A suspended one is stopped, and one request watches the inputs of all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_client::{
    GroupId, GroupOffset, IsolationLevel, LeaderEpoch, ListedOffset, Offset, OffsetSpec, TopicId,
    TopicName, TopicPartition,
};
use keld_sql_engine::definitions::View;
use keld_sql_engine::{ErrorKind, RangeReader, Result, StatementContext};
use keld_streams::Application;
use keld_transport::timer;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::statements::{consumed_inputs, has_members, unprocessed, wait_until_caught_up};

/// How often the inputs of suspended views are checked.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);

/// A suspended view rejoins its group this often, because the offsets of an empty group expire.
pub(super) const SUSPENSION_MAX: Duration = Duration::from_secs(30 * 60);

/// Covers the millisecond that each operator adds to the time for which it holds a row.
const MARGIN_MS: i64 = 1000;

/// The ID of each topic, and one offset of each of its partitions. A topic for which any is unknown
/// is left out.
type TopicOffsets = BTreeMap<String, (TopicId, Vec<ListedOffset>)>;

/// The ID of each input topic, and the end offsets of its partitions.
pub(super) type InputEnds = BTreeMap<String, (TopicId, Vec<Offset>)>;

/// Resumes suspended views when their inputs change.
#[derive(Debug, Default)]
pub(super) struct InputWatcher(Mutex<Vec<(InputEnds, oneshot::Sender<()>)>>);

/// Decides when a running view has nothing to do until its inputs change.
pub(super) struct IdleCheck<'v> {
    pub(super) context: &'v StatementContext,
    pub(super) name: &'v str,
    pub(super) view: &'v View,
    pub(super) quiet_min: Duration,
    /// How long windows and joins hold a row, in event time, if the view has any.
    pub(super) hold_ms: Option<i64>,
    /// How far the time in a field can be ahead of the clock.
    pub(super) field_ahead_max: Duration,
}

/// The last known inputs of a view, and when it last had work. It outlives a suspension.
#[derive(Default)]
pub(super) struct Activity {
    ends: InputEnds,
    busy_ms: i64,
}

impl InputWatcher {
    /// Completes once a topic differs from `ends`. Dropping the receiver cancels that.
    pub(super) fn changed(&self, ends: InputEnds) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        self.0.lock().push((ends, sender));
        receiver
    }

    /// Never returns.
    pub(super) async fn run(&self, context: &StatementContext) {
        loop {
            timer::sleep(&*context.client().env().clock, WATCH_INTERVAL).await;
            let watched = std::mem::take(&mut *self.0.lock());
            if watched.is_empty() {
                continue;
            }

            let mut topics = BTreeSet::new();
            for (ends, _) in &watched {
                topics.extend(ends.keys().map(String::as_str));
            }
            // After an error every view resumes, and reports it if it lasts.
            let now = input_ends(context, &topics).await.unwrap_or_default();

            // Dropping a sender completes its receiver.
            let unchanged = watched.into_iter().filter(|(ends, sender)| {
                !sender.is_closed() && ends.iter().all(|(topic, end)| now.get(topic) == Some(end))
            });
            self.0.lock().extend(unchanged);
        }
    }
}

impl IdleCheck<'_> {
    /// Returns the ends of the inputs, once the view has processed them and holds no row.
    pub(super) async fn wait(
        &self,
        application: &Application,
        activity: &mut Activity,
    ) -> InputEnds {
        let clock = &*self.context.client().env().clock;
        let topics = consumed_inputs(self.view);
        let mut read = 0;
        let mut quiet_since = clock.monotonic();
        loop {
            timer::sleep(clock, self.quiet_min / 4).await;
            let ends = input_ends(self.context, &topics).await.unwrap_or_default();
            let read_before = std::mem::replace(&mut read, application.counts().read);
            if ends.len() < topics.len() || ends != activity.ends || read != read_before {
                *activity = Activity { ends, busy_ms: clock.wall_ms() };
                quiet_since = clock.monotonic();
            } else if clock.monotonic() >= quiet_since + self.quiet_min
                && self.is_done(application, activity.busy_ms).await.unwrap_or(false)
            {
                return ends;
            }
        }
    }

    async fn is_done(&self, application: &Application, busy_ms: i64) -> Result<bool> {
        if let Some(hold_ms) = self.hold_ms {
            let Some(newest_ms) = self.newest_event_ms(busy_ms).await? else { return Ok(false) };
            let closed_ms = newest_ms.saturating_add(hold_ms + self.view.grace_ms + MARGIN_MS);
            // The watermark of an idle application stands still, and would otherwise be here.
            let by_clock = self.context.client().env().clock.wall_ms() - self.view.idle_timeout_ms;
            let watermark = application.is_idle().then_some(by_clock).max(application.watermark());
            if watermark.is_none_or(|watermark| watermark <= closed_ms) {
                return Ok(false);
            }
        }
        wait_until_caught_up(self.context, self.name, self.view).await?;
        Ok(true)
    }

    /// A time that no event in the inputs exceeds, if one is known.
    async fn newest_event_ms(&self, busy_ms: i64) -> Result<Option<i64>> {
        if self.view.time_field.is_some() {
            return Ok(i64::try_from(self.field_ahead_max.as_millis()).ok().map(|it| busy_ms + it));
        }
        let topics = consumed_inputs(self.view);
        let listed = offsets(self.context, &topics, OffsetSpec::MaxTimestamp).await?;
        let newest = listed.values().flat_map(|(_, offsets)| offsets).map(|it| it.timestamp).max();
        Ok(newest.filter(|_| listed.len() == topics.len()))
    }
}

/// Commits the offsets of the watermarks that a stopped view has left in its repartition topics,
/// which would look like lag. Fails if a row is among them, so that the view must run again.
pub(super) async fn skip_watermarks(context: &StatementContext, view: &View) -> Result<()> {
    // The last server to leave does this.
    if view.repartition_topics.is_empty() || has_members(context, view).await? {
        return Ok(());
    }

    let group = GroupId::new(view.application.as_str());
    let mut before = context.admin().list_group_offsets(&group, None).await?;
    let mut ends = BTreeMap::new();
    for topic in &view.repartition_topics {
        context.await_transactions(topic).await?;
        let ranges = context.offsets_now(topic).await?.ranges;
        for range in unprocessed(context, view, &ranges).await? {
            let offset = Offset::new(range.end);
            // The metadata has the view's counts.
            let before = before.remove(&range.partition).and_then(std::result::Result::ok);
            let metadata = before.map(|it| it.metadata).unwrap_or_default();
            let end = GroupOffset { offset, leader_epoch: LeaderEpoch::NONE, metadata };
            ends.insert(range.partition.clone(), end);

            let mut reader = RangeReader::new(context.client(), range);
            while let Some(records) = reader.next().await? {
                if records.iter().any(|record| record.key.is_some() || record.value.is_some()) {
                    return Err(ErrorKind::Cluster.error(format!("topic {topic} has new rows")));
                }
            }
        }
    }
    if ends.is_empty() {
        return Ok(());
    }

    // The coordinator refuses this if a server has joined in the meantime.
    let committed = context.admin().alter_group_offsets(&group, &ends).await?;
    match committed.into_values().find_map(std::result::Result::err) {
        Some(error) => Err(ErrorKind::Cluster.error(format!("group {group}: {error}"))),
        None => Ok(()),
    }
}

async fn input_ends(context: &StatementContext, topics: &BTreeSet<&str>) -> Result<InputEnds> {
    let mut ends = InputEnds::new();
    for (topic, (id, listed)) in offsets(context, topics, OffsetSpec::Latest).await? {
        ends.insert(topic, (id, listed.iter().map(|it| it.offset).collect()));
    }
    Ok(ends)
}

async fn offsets(
    context: &StatementContext,
    topics: &BTreeSet<&str>,
    spec: OffsetSpec,
) -> Result<TopicOffsets> {
    let admin = context.admin();
    let names: Vec<TopicName> = topics.iter().map(|topic| TopicName::new(*topic)).collect();
    let described: Vec<_> = admin.describe_topics(&names).await?.into_values().flatten().collect();
    let mut wanted = BTreeMap::new();
    for topic in &described {
        for partition in &topic.partitions {
            wanted.insert(TopicPartition::new(topic.name.clone(), partition.index), spec);
        }
    }
    if wanted.is_empty() {
        return Ok(TopicOffsets::new());
    }

    let mut listed = admin.list_offsets(&wanted, IsolationLevel::ReadCommitted).await?;
    let mut found = TopicOffsets::new();
    for topic in described {
        let partitions =
            topic.partitions.iter().map(|it| TopicPartition::new(topic.name.clone(), it.index));
        let offsets: Option<Vec<ListedOffset>> =
            partitions.map(|it| listed.remove(&it)?.ok()).collect();
        found.extend(offsets.map(|offsets| (topic.name.to_string(), (topic.id, offsets))));
    }
    Ok(found)
}
