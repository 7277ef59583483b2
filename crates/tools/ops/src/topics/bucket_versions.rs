//! Waits for the bucket after a purge, and reports the objects and versions that it keeps.

use std::time::Duration;

use keld_catalog::{CatalogResponse, DirectoryVersions, Id, ROUNDS};
use keld_client::Admin;
use keld_node_requests::CountVersions;
use keld_types::{BrokerId, TopicId, TopicName};

use super::deleted;
use super::relations::PurgeScope;
use super::remaining_copies::RemainingCopies;
use super::stored_topics::store_statuses;
use crate::command_error::Failure;
use crate::node_requests;
use crate::polling::Polling;
use crate::progress_reporter::Monitor;
use crate::restore;
use crate::text_formatting::{grouped_plural, human_bytes};

/// A node request has at most 1 MiB, and a topic takes up to 280 bytes.
const TOPICS_PER_QUERY: usize = 1_000;

/// How long a purge waits for the deletion of the objects. The brokers look for them every
/// `remote.log.manager.task.interval.ms`.
const DELETION_TIMEOUT: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long a broker may take to list the versions of a topic.
const COUNT_TIMEOUT: Duration = Duration::from_mins(10);
const COUNT_INTERVAL: Duration = Duration::from_millis(100);

/// The brokers' store before a purge.
pub(super) struct Survey {
    /// A broker to ask for the progress, unless something keeps the brokers from deleting the objects.
    broker: Option<BrokerId>,
    /// The directories in which only the deletion shows whether the bucket keeps the objects.
    directories: Vec<String>,
}

fn note_unknown_store(failure: &Failure, copies: &mut RemainingCopies) {
    let description = format!("the brokers' object store is unknown: {}", failure.message());
    copies.unsearched("bucket", description, "check `keld cluster health` and the bucket");
}

/// Waits until the rounds of object topics are swept after a purge, because all those topics share
/// them.
async fn sweep_rounds(
    admin: &Admin,
    scope: &PurgeScope,
    copies: &mut RemainingCopies,
    monitor: &mut dyn Monitor,
) {
    let statuses = match store_statuses(admin).await {
        Ok(statuses) => statuses,
        Err(failure) => return note_unknown_store(&failure, copies),
    };
    let has_rounds = statuses.iter().flat_map(|it| &it.1.store).any(|it| it.rounds.is_some());
    if (has_rounds || scope.has_object_topic)
        && let Err(failure) = restore::sweep_rounds(admin, monitor).await
    {
        let description = format!(
            "the topic's newest records stay in the rounds of object topics until the brokers can \
             sweep them: {}",
            failure.message()
        );
        copies.found("bucket", description, "check `keld cluster health`");
    }
}

/// Waits until the store has no objects of the purged topics `ids`, if there is a store.
pub(super) async fn await_purged(
    admin: &Admin,
    ids: &[TopicId],
    monitor: &mut dyn Monitor,
) -> RemainingCopies {
    let mut copies = RemainingCopies::default();
    if ids.is_empty() {
        return copies;
    }
    match store_statuses(admin).await.map(|statuses| statuses.first().map(|it| it.0)) {
        Ok(Some(broker)) => await_deletion(admin, broker, ids, &mut copies, monitor).await,
        Ok(None) => {}
        Err(failure) => note_unknown_store(&failure, &mut copies),
    }
    copies
}

/// Waits until `broker` finds no objects of the purged topics `ids`.
async fn await_deletion(
    admin: &Admin,
    broker: BrokerId,
    ids: &[TopicId],
    copies: &mut RemainingCopies,
    monitor: &mut dyn Monitor,
) {
    let ids: Vec<Id> = ids.iter().copied().map(Id::from).collect();
    let polling = Polling::growing(admin, POLL_INTERVAL).within(DELETION_TIMEOUT);
    let cause = loop {
        match restore::purged_objects(admin, broker, ids.clone(), monitor).await {
            Ok(locations) if locations.is_empty() => return,
            Ok(locations) if !polling.wait().await => break locations.join(", "),
            Ok(_) => {}
            Err(failure) => break failure.message().to_owned(),
        }
    };
    copies.found(
        "bucket",
        format!("the brokers have not deleted the purged objects yet: {cause}"),
        "they continue; check `keld cluster health` and the bucket",
    );
}

impl Survey {
    /// Notes what a purge of `scope` leaves in the brokers' store. Returns `None` without a store.
    ///
    /// Call it before the purge, because the brokers then forget where the topics' objects are.
    pub(super) async fn read(
        admin: &Admin,
        scope: &PurgeScope,
        copies: &mut RemainingCopies,
        monitor: &mut dyn Monitor,
    ) -> Option<Self> {
        let statuses = store_statuses(admin).await;
        let statuses = statuses.inspect_err(|failure| note_unknown_store(failure, copies)).ok()?;
        let (broker, status) = statuses.into_iter().next()?;
        let store = status.store?;

        // `check_owner` would claim a store that is not in use, and wait for one that is down.
        let is_used = store.restore_point.is_some() || !status.partitions.is_empty();
        let obstacle = match store.fault {
            Some(fault) => Some(fault.message),
            None if is_used => {
                let failure = restore::check_owner(admin, broker, monitor).await.err();
                failure.map(|failure| failure.message().to_owned())
            }
            None => None,
        };
        let obstacle = match obstacle {
            None => related_backups(admin, broker, scope, monitor).await,
            other => other,
        };

        let mut directories = Vec::new();
        if store.location.contains("://") {
            let topics: Vec<(String, Id)> =
                scope.topics.iter().map(|(name, id)| (name.clone(), Id::from(*id))).collect();
            let counted = count_by_id(admin, &topics, monitor).await;
            if let Ok(counted) = &counted {
                let open = counted.iter().filter(|it| !it.has_any());
                directories.extend(open.map(|it| it.directory.clone()));
                directories.extend(scope.has_object_topic.then(|| ROUNDS.to_owned()));
            }
            note(counted, copies);
        }

        if let Some(cause) = &obstacle {
            let description = format!("the topic's records may stay in the object store: {cause}");
            copies.found("bucket", description, "delete those objects if no restore needs them");
        }
        Some(Self { broker: obstacle.is_none().then_some(broker), directories })
    }

    /// Waits for the deletion of the objects after the purge, and notes those that the bucket keeps.
    pub(super) async fn finish(
        self,
        admin: &Admin,
        scope: &PurgeScope,
        copies: &mut RemainingCopies,
        monitor: &mut dyn Monitor,
    ) {
        sweep_rounds(admin, scope, copies, monitor).await;
        let Some(broker) = self.broker else { return };
        let ids: Vec<TopicId> = scope.topics.iter().map(|(_, id)| *id).collect();
        await_deletion(admin, broker, &ids, copies, monitor).await;

        for some in self.directories.chunks(TOPICS_PER_QUERY) {
            let mut counted = restore::versions_in(admin, some.to_vec(), monitor).await;
            if let Ok(directories) = &mut counted {
                directories.retain(|it| it.noncurrent != 0);
            }
            note(counted, copies);
        }
    }
}

/// Notes the `counted` directories, in which the bucket keeps old versions.
pub(super) fn note(counted: Result<Vec<DirectoryVersions>, Failure>, copies: &mut RemainingCopies) {
    match counted {
        Ok(directories) => {
            for found in directories.into_iter().filter(DirectoryVersions::has_any) {
                let DirectoryVersions { location, versions, bytes, noncurrent, .. } = found;
                let versions = grouped_plural(versions.max(noncurrent), "object version");
                let size = human_bytes(bytes);
                copies.found(
                    "versions",
                    format!(
                        "old object versions in {location}: the bucket keeps {versions} ({size})"
                    ),
                    "expire the noncurrent versions there",
                );
            }
        }
        Err(failure) => copies.unsearched(
            "versions",
            format!("old object versions cannot be counted: {}", failure.message()),
            "remove them if the bucket has versioning, soft delete or Object Lock",
        ),
    }
}

/// Names the directories of the deleted copies and sources of `topics`, if there are any.
async fn related_backups(
    admin: &Admin,
    broker: BrokerId,
    scope: &PurgeScope,
    monitor: &mut dyn Monitor,
) -> Option<String> {
    // The purge refuses more, and so many fit in one query.
    let ids = scope.topics.iter().take(deleted::PURGE_TOPICS_MAX).map(|it| it.1.into()).collect();
    let mut found = restore::related_backups(admin, broker, ids, monitor).await;
    if let Ok(locations) = &mut found {
        // The name of a topic's directory ends with its ID.
        locations.retain(|it| !scope.unrelated.iter().any(|id| it.ends_with(&id.to_string())));
    }
    match found {
        Ok(locations) if locations.is_empty() => None,
        Ok(locations) => {
            Some(format!("a deleted copy or source has objects in {}", locations.join(", ")))
        }
        Err(failure) => Some(failure.message().to_owned()),
    }
}

/// Counts the versions of the live and the deleted topics that have one of the `names`.
pub(super) async fn count(
    admin: &Admin,
    names: &[TopicName],
    monitor: &mut dyn Monitor,
) -> Result<Vec<DirectoryVersions>, Failure> {
    let mut topics: Vec<(String, Id)> = Vec::new();
    for topic in admin.list_topics(true).await? {
        topics.push((topic.name.to_string(), topic.id.into()));
    }
    for kept in deleted::query(admin, None).await?.topics() {
        if let Ok(id) = kept.id.parse() {
            topics.push((kept.topic, id));
        }
    }

    topics.retain(|(name, _)| names.iter().any(|named| named.as_str() == name));
    count_by_id(admin, &topics, monitor).await
}

/// Counts the versions of the live `topic`, with the permissions of an erasure.
pub(super) async fn count_own(
    admin: &Admin,
    topic: &TopicName,
) -> Result<Vec<DirectoryVersions>, Failure> {
    let metadata = admin.client().refresh_topics(std::iter::empty(), false).await?;
    let broker = metadata.brokers.keys().next().copied();
    let broker = broker.ok_or_else(|| Failure::failed("the cluster has no live broker"))?;

    let request = CountVersions { topic: topic.to_string() };
    let polling = Polling::every(admin, COUNT_INTERVAL).within(COUNT_TIMEOUT);
    loop {
        match node_requests::ask(admin, broker, &request).await? {
            Some(CatalogResponse::Versions(directories)) => return Ok(directories),
            Some(CatalogResponse::Failed(problem)) => return Err(Failure::failed(problem.message)),
            Some(CatalogResponse::Working { .. }) if polling.wait().await => {}
            _ => return Err(Failure::failed(format!("broker {broker} has not counted them"))),
        }
    }
}

async fn count_by_id(
    admin: &Admin,
    topics: &[(String, Id)],
    monitor: &mut dyn Monitor,
) -> Result<Vec<DirectoryVersions>, Failure> {
    let mut directories: Vec<DirectoryVersions> = Vec::new();
    for some in topics.chunks(TOPICS_PER_QUERY) {
        directories.extend(restore::versions(admin, some.to_vec(), monitor).await?);
    }
    Ok(directories)
}
