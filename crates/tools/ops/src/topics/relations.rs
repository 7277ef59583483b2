//! Finds the other topics that have a topic's records after a copy, a cutover, a rename by copying
//! or a restore, for erasures and purges (`docs/design/topic-history.md`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use keld_client::{Admin, ConfigOperation, ConfigResource};
use keld_config::{DURABILITY, WRITE_FENCE, is_object_topic};
use keld_links::{
    Lineage, MIRROR_SOURCE_ID, MirrorOptions, Origins, REMOTE_ORIGIN, TopicFamily, TopicHistory,
};
use keld_types::{TopicId, TopicName};

use super::copy::{self, resource};
use super::deleted::{self, RenamedSource};
use super::fence_reason::{FenceReason, replacement};
use super::remaining_copies::RemainingCopies;
use super::{stored_topics, write_fence};
use crate::command_error::{Failure, Outcome};
use crate::progress_reporter::Monitor;

/// The most deleted topics whose options are read, besides the sources of renames. Each takes a
/// request per broker.
const DELETED_TOPICS_MAX: usize = 100;

/// The option with which a topic takes the dead letters of share groups.
const TAKES_DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";

/// The topics that a purge covers, and those that keep the same records.
#[derive(Debug)]
pub(super) struct PurgeScope {
    /// The deleted topics that are purged with the named ones.
    pub(super) sources: Vec<RenamedSource>,
    /// The topics that are not purged.
    pub(super) copies: RemainingCopies,
    /// The names and IDs of all purged topics.
    pub(super) topics: Vec<(String, TopicId)>,
    /// The names and IDs of the purged topics that only the object store still has.
    pub(super) stored: Vec<(String, TopicId)>,
    /// The live topics from which purged ones were copied. They keep their records.
    pub(super) originals: BTreeSet<String>,
    /// The IDs of those topics and of their other copies, which are no copies of a purged topic.
    pub(super) unrelated: BTreeSet<TopicId>,
    /// Whether a purged topic has had rounds.
    pub(super) has_object_topic: bool,
}

/// The live and the deleted topics of a cluster, as far as the user may see them.
#[derive(Default)]
pub(super) struct Relations {
    topics: Vec<KnownTopic>,
    history: TopicHistory,
    /// The lineages of `topics`, also from before an undelete.
    lineages: BTreeSet<Lineage>,
    /// The positions in `topics` by key. Built on first use, because a topic's families depend on
    /// the whole history.
    index: OnceLock<BTreeMap<TopicKey, Vec<usize>>>,
    /// The reason why the deleted topics are missing.
    pub(super) unlisted: Option<String>,
}

struct KnownTopic {
    name: String,
    id: TopicId,
    is_live: bool,
    configs: BTreeMap<String, String>,
}

/// A value by which related topics find each other.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum TopicKey {
    Family(TopicFamily),
    Name(String),
    /// The name of the topic that has replaced this one.
    Target(String),
}

impl PurgeScope {
    /// Call it before the purge of `names`.
    pub(super) async fn read(
        admin: &Admin,
        names: &[TopicName],
        monitor: &mut dyn Monitor,
    ) -> Result<Self, Failure> {
        let relations = Box::pin(Relations::read(admin)).await?;
        if let Some(cause) = &relations.unlisted {
            return Err(Failure::failed(format!("nothing was purged: {cause}"))
                .with_hint("--purge needs the ALTER_CONFIGS permission on the cluster, and Keld brokers of this release that respond"));
        }

        let mut scope = relations.purge_scope(names);
        match Box::pin(stored_topics::list(admin, names, monitor)).await {
            Ok(stored) => scope.stored = stored,
            Err(failure) => scope.copies.unsearched(
                "bucket",
                format!(
                    "cannot search the object store for deleted topics of the same name: {}",
                    failure.message()
                ),
                "run the command again with --if-exists",
            ),
        }
        scope.topics.extend_from_slice(&scope.stored);
        Ok(scope)
    }
}

/// Makes the fences of the topics that `from` has replaced name `to`, its new name.
pub(super) async fn follow_rename(admin: &Admin, from: &TopicName, to: &TopicName) -> Outcome {
    for source in live_topics(admin, &[WRITE_FENCE]).await? {
        if source.target().as_deref() == Some(from.as_str()) {
            let fence = FenceReason::cutover(to, None).to_value();
            let change = (WRITE_FENCE.to_owned(), ConfigOperation::Set(fence));
            copy::alter(admin, &TopicName::new(source.name.as_str()), vec![change]).await?;
        }
    }
    Ok(())
}

/// Lists the live topics with the values of their `options`.
async fn live_topics(admin: &Admin, options: &[&str]) -> Result<Vec<KnownTopic>, Failure> {
    let mut topics = BTreeMap::new();
    for listing in admin.list_topics(false).await? {
        let name = listing.name.to_string();
        let topic = KnownTopic { name, id: listing.id, is_live: true, configs: BTreeMap::new() };
        topics.insert(resource(&listing.name), topic);
    }

    let resources: Vec<ConfigResource> = topics.keys().cloned().collect();
    for (resource, entries) in admin.describe_named_configs(&resources, options).await? {
        if let Some(topic) = topics.get_mut(&resource) {
            topic.configs =
                entries.into_iter().filter_map(|it| Some((it.name, it.value?))).collect();
        }
    }
    Ok(topics.into_values().collect())
}

impl Relations {
    /// Leaves out the deleted topics if they cannot be listed, and notes why.
    pub(super) async fn read(admin: &Admin) -> Result<Self, Failure> {
        let mut relations = Self::default();
        let options =
            [WRITE_FENCE, REMOTE_ORIGIN, MIRROR_SOURCE_ID, DURABILITY, TAKES_DEAD_LETTERS];
        for topic in live_topics(admin, &options).await? {
            relations.add(topic);
        }

        // The newest comes first, so a topic's successor is known before it.
        let listed = deleted::query(admin, None).await;
        relations.unlisted = listed.as_ref().err().map(|failure| failure.message().to_owned());
        let listed = listed.unwrap_or_default().topics();
        for (index, kept) in listed.into_iter().enumerate() {
            let Ok(id) = kept.id.parse().map(TopicId::new) else { continue };
            if kept.is_undeleted {
                relations.history.add_id(id);
                relations.lineages.insert(Lineage::of(id));
                continue;
            }

            let mut configs = BTreeMap::new();
            if index < DELETED_TOPICS_MAX || relations.lineages.contains(&Lineage::of_successor(id))
            {
                let responses = deleted::query(admin, Some(&kept.id)).await?;
                let record = responses.by_broker.values().find_map(|it| it.topics.first());
                configs = record.map(|it| it.configs.clone()).unwrap_or_default();
            }
            relations.add(KnownTopic { name: kept.topic, id, is_live: false, configs });
        }
        Ok(relations)
    }

    fn add(&mut self, topic: KnownTopic) {
        // Brokers that report no IDs would make all topics one family.
        if topic.id != TopicId::ZERO {
            self.history.add_topic(topic.id, Origins::of(Some(&topic.configs)));
            self.lineages.insert(Lineage::of(topic.id));
            self.topics.push(topic);
            self.index = OnceLock::new();
        }
    }

    /// The names of the other live topics that may have the records of `name`.
    pub(super) fn live_partners(&self, name: &str) -> BTreeSet<String> {
        let holders = self.holders(&[name]).into_iter();
        holders.filter(|it| it.is_live).map(|it| it.name.clone()).collect()
    }

    /// The other names of the deleted topics that may have the records of `name`.
    pub(super) fn deleted_partners(&self, name: &str) -> BTreeSet<String> {
        let holders = self.holders(&[name]).into_iter();
        holders.filter(|it| !it.is_live).map(|it| it.name.clone()).collect()
    }

    /// The names of the live topics that take the dead letters of share groups.
    pub(super) fn dead_letter_topics(&self) -> impl Iterator<Item = &str> {
        let topics = self.topics.iter().filter(|it| {
            it.is_live && it.configs.get(TAKES_DEAD_LETTERS).is_some_and(|value| value == "true")
        });
        topics.map(|it| it.name.as_str())
    }

    /// Whether a topic called `name` can have got its records from the topic `id`.
    pub(super) fn is_of_family(&self, name: &str, id: TopicId) -> bool {
        let mut topics = self.topics.iter().filter(|it| it.name == name);
        topics.any(|it| self.families(it).contains(&TopicFamily::of(id)))
    }

    pub(super) fn deleted_names(&self) -> Vec<&str> {
        self.topics.iter().filter(|it| !it.is_live).map(|it| it.name.as_str()).collect()
    }

    /// The number of other topics that a purge or an erasure of `name` covers or reports.
    pub(super) fn count(&self, name: &str, is_purge: bool) -> usize {
        match is_purge {
            true => self.purge_scope(&[TopicName::new(name)]).copies.iter().count(),
            false => self.holders(&[name]).len(),
        }
    }

    /// The deleted topics that renames by copying have turned into the live topic `name`.
    pub(super) fn live_renamed_sources(&self, name: &str) -> Vec<RenamedSource> {
        let topics = self.topics.iter().filter(|it| it.is_live && it.name == name);
        let sources = topics.flat_map(|topic| self.renamed_sources(topic));
        sources.map(|source| source.renamed_to(name)).collect()
    }

    fn purge_scope(&self, names: &[TopicName]) -> PurgeScope {
        let names: Vec<&str> = names.iter().map(TopicName::as_str).collect();
        let mut sources = Vec::new();
        let mut topics = Vec::new();
        let mut holders = BTreeSet::new();
        let mut originals = BTreeSet::new();
        let mut unrelated = BTreeSet::new();
        let mut has_object_topic = false;
        // The purged topics that are no copy of a topic in use, and the copies of the others.
        let mut primaries = BTreeSet::new();
        let mut candidates = Vec::new();
        for topic in self.topics.iter().filter(|it| names.contains(&it.name.as_str())) {
            has_object_topic |= is_object_topic(&topic.configs);
            if let Some((original, others)) = self.original(topic, &names) {
                let related = self.holders_of(|it| it.id == topic.id).into_iter();
                candidates.extend(related.filter(|it| !others.contains(&it.id)));
                originals.insert(original.name.clone());
                unrelated.extend(others);
            } else {
                primaries.insert(topic.id);
            }

            topics.push((topic.name.clone(), topic.id));
            for source in self.renamed_sources(topic) {
                topics.push((source.name.clone(), source.id));
                sources.push(source.renamed_to(&topic.name));
            }

            // The source of a restore can be known only to the store.
            if let Some(source) = Origins::of(Some(&topic.configs)).separate_source(&topic.name)
                && self.topics.iter().all(|it| TopicFamily::of(it.id) != TopicFamily::of(source.id))
            {
                holders.insert((false, source.topic.to_string()));
            }
        }

        candidates.extend(self.holders_of(|it| primaries.contains(&it.id)));
        for holder in candidates {
            unrelated.remove(&holder.id);
            if topics.iter().all(|(_, id)| *id != holder.id) {
                holders.insert((holder.is_live, holder.name.clone()));
            }
        }
        let mut copies = RemainingCopies::default();
        for (is_live, name) in holders {
            let (kind, state) =
                if is_live { ("topic", "topic") } else { ("deleted", "the deleted topic") };
            copies.found(
                format!("{kind}:{name}"),
                format!(
                    "{state} {name} or its backup may have the same records after a copy or a \
                     restore, and was not purged"
                ),
                format!("run `keld topic delete {name} --purge` if they must go too"),
            );
        }
        let stored = Vec::new();
        PurgeScope { sources, copies, topics, stored, originals, unrelated, has_object_topic }
    }

    /// The topic in use from which `copy` was copied or restored, with the IDs of all topics that
    /// have their records from there, and not through `copy`. A topic that a cutover has replaced is
    /// not in use, and neither is one of the purged `names`.
    fn original(
        &self,
        copy: &KnownTopic,
        names: &[&str],
    ) -> Option<(&KnownTopic, BTreeSet<TopicId>)> {
        let families = self.history.families(copy.id);
        let is_near =
            |it: &&KnownTopic| it.id != copy.id && families.contains(&TopicFamily::of(it.id));
        let is_purged = |it: &KnownTopic| names.contains(&it.name.as_str());

        let mut near: Vec<&KnownTopic> = self.topics.iter().filter(is_near).collect();
        let mut passed = BTreeSet::from([copy.id]);
        let mut child = copy;
        let original = loop {
            let parent = near.swap_remove(near.iter().position(|it| self.feeds(it, child))?);
            if parent.is_live && parent.target().is_none() && !is_purged(parent) {
                break parent;
            }
            passed.insert(parent.id);
            child = parent;
        };

        let mut rest = self.holders_of(|it| it.id == original.id);
        rest.retain(|it| !passed.contains(&it.id) && !is_purged(it) && !self.feeds(copy, it));
        let mut others = BTreeSet::new();
        let mut pending = vec![original];
        while let Some(topic) = pending.pop() {
            others.insert(topic.id);
            pending
                .extend(rest.extract_if(.., |it| self.feeds(topic, it) || self.feeds(it, topic)));
        }
        Some((original, others))
    }

    /// Whether `target` is known to be a copy or a restore of `source`.
    fn feeds(&self, source: &KnownTopic, target: &KnownTopic) -> bool {
        let ids =
            |topic: &KnownTopic| [self.history.earlier_ids(topic.id), vec![topic.id]].concat();
        let lineages: Vec<Lineage> = ids(target).into_iter().map(Lineage::of).collect();
        let restored = self.history.ancestors(target.id);
        ids(source).into_iter().any(|id| {
            lineages.contains(&Lineage::of_copy(id))
                || lineages.contains(&Lineage::of_successor(id))
                || restored.iter().any(|it| it.id == id)
        })
    }

    /// The deleted topics that renames by copying have turned into `topic`, newest first.
    fn renamed_sources(&self, topic: &KnownTopic) -> Vec<&KnownTopic> {
        // An interrupted rename and a later, complete one give their targets the same lineage.
        let has_other_successor = |source: &KnownTopic| {
            let mut others = self.topics.iter().filter(|it| it.is_live && it.id != topic.id);
            others.any(|it| self.history.succeeds(it.id, source.id))
        };
        let mut candidates: Vec<&KnownTopic> =
            self.topics.iter().filter(|it| it.is_renamed()).collect();
        let mut sources = Vec::new();
        let mut id = topic.id;
        while let Some(index) = candidates
            .iter()
            .position(|it| self.history.succeeds(id, it.id) && !has_other_successor(it))
        {
            let source = candidates.swap_remove(index);
            id = source.id;
            sources.push(source);
        }
        sources
    }

    /// The topics of other names that any chain of copies and restores connects with `names`.
    fn holders(&self, names: &[&str]) -> Vec<&KnownTopic> {
        self.holders_of(|it| names.contains(&it.name.as_str()))
    }

    fn holders_of(&self, is_start: impl Fn(&KnownTopic) -> bool) -> Vec<&KnownTopic> {
        let index = self.index.get_or_init(|| {
            let mut index: BTreeMap<TopicKey, Vec<usize>> = BTreeMap::new();
            for (position, topic) in self.topics.iter().enumerate() {
                for key in self.keys(topic) {
                    index.entry(key).or_default().push(position);
                }
            }
            index
        });

        let mut reached = BTreeSet::new();
        let mut pending: Vec<&KnownTopic> = self.topics.iter().filter(|it| is_start(it)).collect();
        while let Some(topic) = pending.pop() {
            for key in self.keys(topic) {
                let counterpart = match key {
                    TopicKey::Family(family) => TopicKey::Family(family),
                    TopicKey::Name(name) => TopicKey::Target(name),
                    TopicKey::Target(name) => TopicKey::Name(name),
                };
                let positions = index.get(&counterpart).into_iter().flatten().copied();
                let positions = positions.filter(|it| reached.insert(*it));
                pending.extend(positions.filter_map(|it| self.topics.get(it)));
            }
        }

        let holders = self.topics.iter().enumerate().filter(|(position, topic)| {
            !is_start(topic) && (reached.contains(position) || self.has_unknown_target(topic))
        });
        holders.map(|(_, topic)| topic).collect()
    }

    fn keys(&self, topic: &KnownTopic) -> Vec<TopicKey> {
        let families = self.families(topic).into_iter().map(TopicKey::Family);
        let name = TopicKey::Name(topic.name.clone());
        families.chain([name]).chain(topic.target().map(TopicKey::Target)).collect()
    }

    /// A link keeps the old mirror when its source is renamed, so the source's family counts too.
    fn families(&self, topic: &KnownTopic) -> BTreeSet<TopicFamily> {
        let source = MirrorOptions::of(Some(&topic.configs)).source_id;
        let mut families = self.history.families(topic.id);
        families.extend(source.filter(|id| *id != TopicId::ZERO).map(TopicFamily::of));
        families
    }

    /// Whether the deleted `topic` was copied to a topic without a lineage, which can be any.
    fn has_unknown_target(&self, topic: &KnownTopic) -> bool {
        if topic.is_renamed() {
            return !self.lineages.contains(&Lineage::of_successor(topic.id));
        }

        // The fence of a deleted topic cannot follow a rename.
        let is_gone = |name: String| !self.topics.iter().any(|it| it.is_live && it.name == name);
        !topic.is_live
            && topic.target().is_some_and(is_gone)
            && !self.lineages.contains(&Lineage::of_copy(topic.id))
    }
}

impl KnownTopic {
    fn renamed_to(&self, name: &str) -> RenamedSource {
        RenamedSource {
            topic: self.name.clone(),
            id: self.id.to_string(),
            renamed_to: name.to_owned(),
        }
    }

    /// The topic that has replaced this one in a cutover. Earlier releases gave it no lineage.
    fn target(&self) -> Option<String> {
        replacement(self.configs.get(WRITE_FENCE)?)
    }

    /// Whether a rename by copying has deleted this topic. It fences only after the last record.
    fn is_renamed(&self) -> bool {
        !self.is_live && write_fence::is_set(&self.configs)
    }
}

#[cfg(test)]
mod tests {
    use keld_types::Uuid;

    use super::*;

    const RENAMED: (&str, &str) = (write_fence::CONFIG, write_fence::FENCED);

    impl Relations {
        /// Adds a topic, which is deleted if its name starts with `old`.
        fn create(
            &mut self,
            name: &str,
            lineage: Option<Lineage>,
            configs: &[(&str, &str)],
        ) -> TopicId {
            let number = u64::try_from(self.topics.len() + 1).expect("few topics");
            let random = Uuid::from_parts(number, number << 48);
            let id = lineage.map_or(TopicId::new(random), |it| it.new_id(random));
            let configs = configs.iter().map(|it| (it.0.to_owned(), it.1.to_owned())).collect();
            self.add(KnownTopic {
                name: name.to_owned(),
                id,
                is_live: !name.starts_with("old"),
                configs,
            });
            id
        }
    }

    #[test]
    fn copies_restores_and_the_fences_of_earlier_releases_are_followed_in_both_directions() {
        let mut relations = Relations::default();
        relations.create("a", None, &[(WRITE_FENCE, "replaced by topic old")]);
        let old = relations.create("old", None, &[]);
        let copy = relations.create("copy", Some(Lineage::of_copy(old)), &[]);
        relations.create("restored", None, &[(REMOTE_ORIGIN, &format!("copy:{copy}:0-1"))]);
        relations.create("unrelated", None, &[]);

        assert_eq!(Vec::from_iter(relations.live_partners("a")), ["copy", "restored"]);
        assert_eq!(Vec::from_iter(relations.live_partners("restored")), ["a", "copy"]);
        assert!(relations.deleted_partners("unrelated").is_empty());
        relations.create("old-release", None, &[RENAMED]);
        assert_eq!(Vec::from_iter(relations.deleted_partners("unrelated")), ["old-release"]);
    }

    #[test]
    fn the_mirrors_of_a_renamed_source_are_partners() {
        let source = TopicId::new(Uuid::from_parts(99, 99 << 48));
        let mut relations = Relations::default();
        for (name, id) in [
            ("a", source),
            ("b", source.after_rename()),
            ("c", TopicId::ZERO),
            ("d", TopicId::ZERO),
        ] {
            relations.create(name, None, &[(MIRROR_SOURCE_ID, &id.to_string())]);
        }

        assert_eq!(Vec::from_iter(relations.live_partners("b")), ["a"]);
        assert!(relations.live_partners("c").is_empty());
    }

    #[test]
    fn a_purge_of_a_copy_reports_its_own_copies_and_not_those_of_its_original() {
        let mut relations = Relations::default();
        let original = relations.create("orders", None, &[]);
        let scratch = relations.create("scratch", Some(Lineage::of_copy(original)), &[]);
        relations.create("old-sibling", Some(Lineage::of_copy(original)), &[]);
        relations.create("second", Some(Lineage::of_copy(scratch)), &[]);
        relations.create("twin", None, &[(REMOTE_ORIGIN, &format!("orders:{original}:0-1"))]);
        let retired = relations.create("v1", None, &[(WRITE_FENCE, "replaced by topic v2")]);
        relations.create("v2", Some(Lineage::of_copy(retired)), &[]);

        for (names, expected) in [
            (&["scratch"][..], "topic:second"),
            (&["second"], ""),
            (&["twin"], ""),
            (&["scratch", "second"], ""),
            (&["orders", "second"], "deleted:old-sibling topic:scratch topic:twin"),
            (&["v2"], "topic:v1"),
        ] {
            let names: Vec<TopicName> = names.iter().map(|it| TopicName::new(*it)).collect();
            let copies = relations.purge_scope(&names).copies;
            let ids: Vec<&str> = copies.iter().map(|it| it.id.as_str()).collect();
            assert_eq!(ids.join(" "), expected, "{names:?}");
        }
    }

    #[test]
    fn a_purge_keeps_a_source_that_another_rename_may_have_deleted() {
        let mut relations = Relations::default();
        let source = relations.create("old", None, &[RENAMED]);
        relations.create("interrupted", Some(Lineage::of_successor(source)), &[]);
        relations.create("complete", Some(Lineage::of_successor(source)), &[]);

        let scope = relations.purge_scope(&[TopicName::new("interrupted")]);
        assert!(scope.sources.is_empty(), "{scope:?}");
    }

    #[test]
    fn a_purge_covers_only_the_sources_of_complete_renames() {
        let mut relations = Relations::default();
        let first = relations.create("old-1", None, &[RENAMED]);
        let second = relations.create("old-2", Some(Lineage::of_successor(first)), &[RENAMED]);
        relations.create("last", Some(Lineage::of_successor(second)), &[]);
        relations.create("copy", Some(Lineage::of_copy(second)), &[]);
        let mistake = relations.create("old-mistake", None, &[]);
        relations.create("interrupted", Some(Lineage::of_successor(mistake)), &[]);

        for (name, sources, warnings) in [("last", 2, 1), ("copy", 0, 3), ("interrupted", 0, 1)] {
            let scope = relations.purge_scope(&[TopicName::new(name)]);
            assert_eq!(
                (scope.sources.len(), scope.copies.iter().count()),
                (sources, warnings),
                "{scope:?}"
            );
        }
    }

    #[test]
    fn only_live_topics_with_the_option_take_dead_letters() {
        let mut relations = Relations::default();
        for (name, value) in [("letters", "true"), ("orders", "false"), ("old-letters", "true")] {
            relations.create(name, None, &[(TAKES_DEAD_LETTERS, value)]);
        }
        assert_eq!(Vec::from_iter(relations.dead_letter_topics()), ["letters"]);
    }
}
