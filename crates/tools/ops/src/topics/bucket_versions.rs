//! Reports the objects and versions that a store keeps after a purge.

use keld_catalog::{DirectoryVersions, Id};
use keld_client::Admin;
use keld_diagnostics::FaultKind;
use keld_types::{BrokerId, TopicName};

use super::deleted;
use crate::command_error::Failure;
use crate::progress_reporter::Monitor;
use crate::restore;
use crate::text_formatting::{grouped_plural, human_bytes};

/// A query is a config name of at most 32,767 bytes, and a topic takes up to 280 of them.
const TOPICS_PER_QUERY: usize = 100;

/// Describes what a purge of `names` leaves in the brokers' store. `None` if they have none, or
/// own a directory.
///
/// Call it before the purge, because the brokers then forget where the topics' objects are.
pub async fn describe(
    admin: &Admin,
    names: &[TopicName],
    monitor: &mut dyn Monitor,
) -> Option<String> {
    let metadata = admin.client().refresh_topics(std::iter::empty(), false).await.ok()?;
    let brokers: Vec<BrokerId> = metadata.brokers.keys().copied().collect();
    let statuses = crate::tiering_status::query(admin, &brokers).await;
    let mut statuses = statuses.into_iter().filter_map(|(id, status)| Some((id, status.ok()??)));
    let (broker, status) = statuses.find(|(_, status)| status.store.is_some())?;
    let store = status.store?;
    let location = store.location;

    // The query would claim a store that is not in use, and wait for one that is down.
    let is_used = store.restore_point.is_some() || !status.partitions.is_empty();
    let obstacle = match store.fault {
        Some(fault) => matches!(fault.kind, FaultKind::ForeignPrefix | FaultKind::WrongStore)
            .then_some(fault.message),
        None if is_used => {
            let failure = restore::check_owner(admin, broker, monitor).await.err();
            failure.map(|failure| failure.message().to_owned())
        }
        None => None,
    };
    let warning = obstacle
        .map(|cause| format!("warning: the topic's records may stay in the object store: {cause}"));
    if !location.contains("://") {
        return warning;
    }

    let mut text = format!(
        "note: the brokers delete the topic's objects in {location}, if it has any, in the \
         background"
    );
    match count(admin, names, monitor).await {
        Ok(directories) if directories.is_empty() => {
            text.push_str("; the bucket keeps no old versions of them");
        }
        Ok(directories) => {
            for DirectoryVersions { location, versions, bytes } in directories {
                let versions = grouped_plural(versions, "object version");
                let size = human_bytes(bytes);
                text.push_str(&format!(
                    "\nwarning: the bucket has versioning, and keeps {versions} ({size}) in {location}"
                ));
            }
            text.push_str("\nhint: to erase the records, expire the noncurrent versions there");
        }
        Err(failure) => text.push_str(&format!(
            "\nwarning: if the bucket has versioning, soft delete or Object Lock, the records stay \
             there as old versions until you remove them; cannot count them: {}",
            failure.message()
        )),
    }
    text.extend(warning.map(|warning| format!("\n{warning}")));
    Some(text)
}

/// Counts the versions of the live and the deleted topics that have one of the `names`.
async fn count(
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
    let mut directories: Vec<DirectoryVersions> = Vec::new();
    for some in topics.chunks(TOPICS_PER_QUERY) {
        directories.extend(restore::versions(admin, some.to_vec(), monitor).await?);
    }
    Ok(directories)
}
