//! Finds the restore catalogs in the object store, and chooses the version that a restore uses.

use super::broker_handles::{CatalogParts, overrides};
use super::object_io::{read_version, store_problem, versions};
use keld_catalog::{Id, Metadata, PlanRequest, Problem, Source, Storage, TopicEntry, object_keys};
use keld_links::Origins;
use keld_types::TopicName;
use std::cmp::Reverse;

/// How many versions of a catalog's metadata are searched for a deleted topic.
const VERSIONS_SEARCHED_MAX: usize = 1_000;

/// The restore catalog, and the version of it, that was chosen for a restore.
#[derive(Debug)]
pub(super) struct Selection {
    pub(super) source: Source,
    /// The cluster metadata from the restore catalog, reduced to the topics to restore.
    pub(super) metadata: Metadata,
    /// The write times of the catalog's marks (offset snapshots), ascending and ending with the
    /// mark to restore. Never empty.
    pub(super) mark_times: Vec<i64>,
    /// The number of restore catalogs from other clusters in the object store, not counting the
    /// selected catalog.
    pub(super) alternatives: usize,
}

/// The write times of one restore catalog's metadata versions and marks (offset snapshots),
/// ascending. Neither list is empty.
struct CatalogVersions {
    id: Id,
    metadata: Vec<i64>,
    marks: Vec<i64>,
}

/// Builds the error for a restore catalog version, written at `time_ms`, that cannot be read.
pub(super) fn unreadable(reason: String, time_ms: i64) -> Problem {
    Problem::new(
        reason,
        format!("put the object back, or use the version before it with --at {}", time_ms - 1),
    )
}

/// Lists the restore catalogs that any cluster has written to the object store, newest first.
pub(super) async fn list(parts: &CatalogParts) -> Result<Vec<Source>, Problem> {
    let mut sources = Vec::new();
    for catalog in catalogs(parts, None).await? {
        let metadata = catalog.read(parts, catalog.metadata.len() - 1).await?;
        sources.push(catalog.source(parts, &metadata));
    }
    Ok(sources)
}

/// Chooses the newest restore catalog that has the topics that `request` asks for. A catalog in
/// which they have records is preferred, because clients of a wiped cluster often recreate them
/// empty.
pub(super) async fn select(
    parts: &CatalogParts,
    request: &PlanRequest,
) -> Result<Selection, Problem> {
    let (all, own) = (catalogs(parts, request.source).await?, parts.catalog_id());
    let may_be_own =
        !request.topics.is_empty() || request.source.is_some() || request.at_ms.is_some();
    let mut best: Option<(u8, Selection)> = None;
    for catalog in all.iter().filter(|catalog| may_be_own || Some(catalog.id) != own) {
        let Some(mut selection) = catalog.select(parts, request).await? else { continue };
        let others = all.iter().filter(|it| it.id != catalog.id && Some(it.id) != own);
        selection.alternatives = others.count();
        let worth = |topic: &TopicEntry| match topic.storage {
            Storage::Tiered => 2,
            Storage::Copied if !request.topics.is_empty() => 2,
            Storage::Copied | Storage::Local => u8::from(!topic.name.starts_with('_')),
        };
        match selection.metadata.topics.iter().map(worth).max().unwrap_or(0) {
            2 => return Ok(selection),
            worth if best.as_ref().is_none_or(|best| worth > best.0) => {
                best = Some((worth, selection))
            }
            _less => {}
        }
    }
    best.map(|(_, selection)| selection).ok_or_else(|| not_found(parts, request, &all))
}

fn not_found(parts: &CatalogParts, request: &PlanRequest, all: &[CatalogVersions]) -> Problem {
    let (location, list) =
        (parts.location(), "`keld restore --list` shows the catalogs and their times");
    let is_own = |catalog: &CatalogVersions| Some(catalog.id) == parts.catalog_id();
    let prefix =
        "check that keld.remote.location has the bucket and prefix that the lost cluster used";
    match (request.source, request.at_ms) {
        (Some(id), _) if all.is_empty() => {
            Problem::new(format!("{location} has no catalog {id}"), list)
        }
        (_, Some(at_ms)) if !all.is_empty() && all.iter().all(|it| it.marks[0] > at_ms) => {
            Problem::new(format!("no catalog in {location} goes back to that time"), list)
        }
        _ if request.topics.is_empty() || all.is_empty() => {
            Problem::new(format!("{location} has no catalog of an earlier cluster"), prefix)
        }
        (_, at_ms) => {
            let then = if at_ms.is_some() { " at that time" } else { "" };
            let hint = match all.iter().all(is_own) {
                true => prefix,
                false => "`keld restore --dry-run --skip-existing` shows the topics",
            };
            let topics = request.topics.join(" and ");
            Problem::new(format!("no catalog in {location} has topic {topics}{then}"), hint)
        }
    }
}

async fn catalogs(parts: &CatalogParts, only: Option<Id>) -> Result<Vec<CatalogVersions>, Problem> {
    let (store, mut all) = (parts.store(), Vec::new());
    for name in store.list_directories(object_keys::CATALOGS).await.map_err(store_problem)? {
        let Some(id) = name.parse().ok().filter(|id| only.is_none_or(|only| only == *id)) else {
            continue;
        };
        let metadata = versions(store, &object_keys::metadata(id)).await?;
        let marks = versions(store, &object_keys::marks(id)).await?;
        if !metadata.is_empty() && !marks.is_empty() {
            all.push(CatalogVersions { id, metadata, marks });
        } else if marks.len() + metadata.len() > 1 {
            // A catalog that is just beginning has one version. More mean that objects are gone.
            let directory =
                if marks.is_empty() { object_keys::marks(id) } else { object_keys::metadata(id) };
            let message = format!("the objects in {} are missing", store.location(&directory));
            return Err(Problem::new(
                message,
                "put them back, or name another catalog with --source",
            ));
        }
    }
    all.sort_by_key(|catalog| Reverse(catalog.marks.last().copied()));
    Ok(all)
}

impl CatalogVersions {
    async fn read(&self, parts: &CatalogParts, version: usize) -> Result<Metadata, Problem> {
        let time_ms = self.metadata[version];
        let metadata =
            read_version(parts.store(), &object_keys::metadata(self.id), time_ms).await?;
        metadata.map_err(|reason| unreadable(reason, time_ms))
    }

    fn source(&self, parts: &CatalogParts, metadata: &Metadata) -> Source {
        Source {
            id: self.id,
            cluster_id: metadata.cluster_id.clone(),
            is_current: Some(self.id) == parts.catalog_id(),
            oldest_ms: self.marks[0],
            newest_ms: self.marks[self.marks.len() - 1],
            topics: metadata.topics.len(),
        }
    }

    /// Selects the version of this restore catalog that was current at the requested time. If no
    /// time is given, selects the newest version that contains the requested topics.
    async fn select(
        &self,
        parts: &CatalogParts,
        request: &PlanRequest,
    ) -> Result<Option<Selection>, Problem> {
        let at_ms = request.at_ms.unwrap_or(i64::MAX);
        let searched = match request.at_ms.is_none() && !request.topics.is_empty() {
            true => VERSIONS_SEARCHED_MAX,
            false => 1,
        };
        for version in (0..self.metadata.partition_point(|it| *it <= at_ms)).rev().take(searched) {
            let mut metadata = self.read(parts, version).await?;
            let source = self.source(parts, &metadata);
            if !request.topics.is_empty() {
                metadata.topics.retain(|topic| is_requested(parts, request, topic));
            }
            let until_ms = self.metadata.get(version + 1).map_or(at_ms, |next| at_ms.min(next - 1));
            let mark_times =
                self.marks[..self.marks.partition_point(|it| *it <= until_ms)].to_vec();
            if metadata.topics.len() >= request.topics.len() && !mark_times.is_empty() {
                return Ok(Some(Selection { source, metadata, mark_times, alternatives: 0 }));
            }
        }
        Ok(None)
    }
}

/// Whether the restore `request` selects `topic`. If several topics had that name, a repeated
/// restore selects only the topic id that its first run chose.
fn is_requested(parts: &CatalogParts, request: &PlanRequest, topic: &TopicEntry) -> bool {
    let target = TopicName::new(request.rename.as_ref().unwrap_or(&topic.name).as_str());
    let chosen = Origins::of(overrides(&parts.node_context.image(), &target)).0.pop();
    let chosen = chosen.filter(|it| it.ranges.is_some() && it.topic.as_str() == topic.name);
    request.topics.contains(&topic.name) && chosen.is_none_or(|it| it.id == topic.id.topic_id())
}
