//! Applies the erasure lists of topics to this broker's copies, and reports what is left
//! (`docs/design/erasure.md`).
//!
//! A topic has a task for as long as it has a list that is not confirmed. Progress is kept only in
//! memory, so a restarted broker verifies its copies again.

mod pass;

pub(crate) use pass::EraserParts;

use crate::data_plane::replicas::cleaner::erasure::pending_records;
use keld_config::TopicConfig;
use keld_diagnostics::{ErasureQuery, ErasureStatus};
use keld_links::{MirrorOptions, Origins};
use keld_metadata::{ConfigMap, ConfigResource, ConfigResourceType, LoadedDelta, TopicImage};
use keld_types::{Backoff, ErasedOffsets, ErasureList, ErasureOption, TopicId, TopicName};
use pass::{Job, PassResult, Progress};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;

/// The range of the interval between two passes over a topic's copies. A pass repeats no work.
const PASS_INTERVAL_MIN: Duration = Duration::from_millis(100);
const PASS_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// How long a new list waits for its command's first query, so that one pass does all the work.
const WATCH_DELAY: Duration = Duration::from_millis(250);

/// The most copies that a status describes in each list, so that it fits one config value.
const MESSAGES_MAX: usize = 10;

/// This broker's erasure tasks.
#[derive(Debug)]
pub(crate) struct Eraser {
    parts: EraserParts,
    tasks: Mutex<BTreeMap<TopicId, Arc<TopicTask>>>,
}

/// The state that a topic's task shares with queries.
#[derive(Debug, Default)]
struct TopicTask {
    wakeup: Notify,
    /// The pending lists for which a command last asked for a confirmation.
    watched: Mutex<Vec<String>>,
    latest: Mutex<Option<(Job, PassResult)>>,
    processed_bytes: AtomicU64,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The IDs of the lists in `options` that are confirmed, or of those that are not.
fn list_ids(options: &ConfigMap, are_confirmed: bool) -> Vec<String> {
    let lists = ErasureOption::lists(options.keys().map(String::as_str)).into_iter();
    lists.filter(|(_, is_confirmed)| *is_confirmed == are_confirmed).map(|it| it.0.into()).collect()
}

fn shortened(mut messages: Vec<String>) -> Vec<String> {
    if messages.len() > MESSAGES_MAX {
        let omitted = messages.split_off(MESSAGES_MAX).len();
        messages.push(format!("{omitted} more"));
    }
    messages
}

impl Eraser {
    pub(crate) fn new(parts: EraserParts) -> Arc<Self> {
        Arc::new(Self { parts, tasks: Mutex::default() })
    }

    /// Starts the tasks of the topics that a metadata update gives a pending list.
    ///
    /// A broker that is starting or fenced may get a list long after the other replicas have
    /// applied it, so it withholds the records from consumers until it has done so too.
    pub(crate) fn follow(self: &Arc<Self>, loaded: &LoadedDelta, has_just_registered: bool) {
        let config = self.parts.node_context.config();
        if !config.roles.broker {
            return;
        }

        let own = loaded.before.broker(config.node_id);
        let is_returning = has_just_registered || own.is_none_or(|broker| broker.fenced);
        let resources: Vec<ConfigResource> = if has_just_registered {
            loaded.after.topic_ids.keys().map(|name| ConfigResource::topic(name.as_str())).collect()
        } else {
            loaded.delta.changed_configs.iter().cloned().collect()
        };
        for resource in resources.iter().filter(|it| it.resource_type == ConfigResourceType::Topic)
        {
            if let Some(options) = loaded.after.config(resource)
                && !list_ids(options, false).is_empty()
                && let Some(topic) = loaded.after.topic(&TopicName::new(resource.name.as_str()))
            {
                if is_returning {
                    self.withhold(topic.id, &pending_records(options));
                }
                self.task(topic.id).wakeup.notify_one();
            }
        }
    }

    /// Makes the topic's replicas refuse consumers up to the last of `records`, and nowhere else.
    fn withhold(&self, id: TopicId, records: &ErasureList) {
        let Some(local) = self.parts.partitions.topic_by_id(id) else { return };
        for replica in local.partitions.values() {
            replica.withhold_below(records.0.get(&replica.id().partition).map(ErasedOffsets::end));
        }
    }

    /// Answers a query. Returns `None` if the topic does not exist.
    pub(crate) fn query(
        self: &Arc<Self>,
        name: &TopicName,
        query: ErasureQuery,
    ) -> Option<ErasureStatus> {
        let node_context = &self.parts.node_context;
        let id = node_context.image().topic(name)?.id;
        let (topic, options) = self.topic(id)?;
        let origins = Origins::of(Some(&options)).0.into_iter();
        let restored = origins.filter(|origin| origin.ranges.is_some());
        let mut status = ErasureStatus {
            pending: list_ids(&options, false),
            confirmed: list_ids(&options, true),
            is_compacted: TopicConfig::resolve(&node_context.config(), &options)
                .cleanup_policy
                .compact,
            is_mirror: MirrorOptions::of(Some(&options)).link.is_some(),
            restored_from: restored.map(|origin| origin.topic.to_string()).collect(),
            ..ErasureStatus::default()
        };
        if query == ErasureQuery::Lists {
            let local = self.parts.partitions.topic_by_id(id);
            let mut replicas = local.iter().flat_map(|local| local.partitions.values());
            status.has_compacted_replica =
                replicas.any(|it| it.with_log(|log| log.has_been_compacted()) == Some(true));
            return Some(status);
        }
        if status.pending.is_empty() {
            return Some(status);
        }

        let task = self.task(id);
        locked(&task.watched).clone_from(&status.pending);
        status.processed_bytes = task.processed_bytes.load(Ordering::Relaxed);
        let wanted = Job { lists: status.pending.clone(), is_watched: true };
        let latest = locked(&task.latest).clone();
        let current = latest
            .filter(|(job, result)| *job == wanted && result.epochs == self.parts.epochs(&topic));
        match current {
            Some((_, result)) => {
                status.waiting = shortened(result.waiting);
                status.blocked = shortened(result.blocked);
                status.unsearched = shortened(result.unsearched);
                self.parts.evict_replaced_chunks();
            }
            None => {
                status.waiting = vec!["its copies are being rewritten".to_owned()];
                task.wakeup.notify_one();
            }
        }
        Some(status)
    }

    fn topic(&self, id: TopicId) -> Option<(Arc<TopicImage>, ConfigMap)> {
        let image = self.parts.node_context.image();
        let name = &image.topic_by_id(id)?.name;
        let options = image.config(&ConfigResource::topic(name.as_str()));
        let options = options.map(|options| ConfigMap::clone(options)).unwrap_or_default();
        Some((Arc::clone(image.topic(name)?), options))
    }

    /// Returns the topic's task, and starts it if there is none.
    fn task(self: &Arc<Self>, id: TopicId) -> Arc<TopicTask> {
        let mut tasks = locked(&self.tasks);
        if let Some(task) = tasks.get(&id) {
            return Arc::clone(task);
        }
        let task = Arc::new(TopicTask::default());
        tasks.insert(id, Arc::clone(&task));
        drop(tasks);

        let work = Arc::clone(self).run(id, Arc::clone(&task));
        self.parts.node_context.env.spawn.spawn("erase", Box::pin(work));
        task
    }

    /// Returns the topic and its options, or ends its task if it has no pending list.
    fn pending_or_end(&self, id: TopicId) -> Option<(Arc<TopicImage>, ConfigMap)> {
        // Held while the image is read, so that `follow` never wakes a task that has decided to end.
        let mut tasks = locked(&self.tasks);
        let found = self.topic(id).filter(|(_, options)| !list_ids(options, false).is_empty());
        if found.is_none() {
            tasks.remove(&id);
        }
        found
    }

    async fn run(self: Arc<Self>, id: TopicId, task: Arc<TopicTask>) {
        let node_context = &self.parts.node_context;
        let on_bytes = |bytes: u64| {
            task.processed_bytes.fetch_add(bytes, Ordering::Relaxed);
        };
        let mut progress = Progress::default();
        let mut backoff = Backoff::new(PASS_INTERVAL_MIN, PASS_INTERVAL_MAX);
        while let Some((topic, options)) = self.pending_or_end(id) {
            let lists = list_ids(&options, false);
            let is_watched = *locked(&task.watched) == lists;
            let job = Job { lists, is_watched };
            if job != progress.job {
                progress = Progress::new(job.clone(), pending_records(&options));
                backoff = Backoff::new(PASS_INTERVAL_MIN, PASS_INTERVAL_MAX);
                if !is_watched {
                    node_context.sleep_unless_stopped(WATCH_DELAY).await;
                    continue;
                }
            }

            let result = self.parts.pass(&topic, &mut progress, &on_bytes).await;
            *locked(&task.latest) = Some((job, result));
            let clock = &node_context.env.clock;
            tokio::select! {
                biased;
                () = node_context.stopped() => return,
                () = task.wakeup.notified() => {}
                () = clock.sleep_until(clock.monotonic() + backoff.next_delay()) => {}
            }
        }
        self.withhold(id, &ErasureList::default());
    }
}
