//! Collects marks from a link's source, and stores each new cut. The broker that manages the link's
//! topics does this.

use super::broker_handles::Shared;
use super::link::Link;
use super::mirror_ends::mirror_ends;
use super::stored_cut::{CutLog, MirrorIdentity, StoredCut};
use futures_util::future::join_all;
use keld_catalog::{CutFinder, Holdup, Id, LinkCut, PartitionKey, Round};
use keld_client::{Admin, ClientError};
use keld_links::{NameFilter, is_cluster_internal, pipe_mirror_name};
use keld_node_requests::{ReadSourceCommits, ReadSourceOffsets};
use keld_transport::timer;
use keld_types::{BrokerId, ErrorCode, PartitionIndex, TopicName, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(400);

/// The mirrors that must be as new as a cut, or a record could lack its schema and a topic its pipe.
const DEFINITIONS: [&str; 3] =
    [keld_links::MIRRORED_PIPES, keld_definitions::sql::TOPIC, "_schemas"];

/// A mark's cost grows with its partitions, so the interval grows by [`INTERVAL`] for so many.
const PARTITIONS_PER_INTERVAL: usize = 2_000;

/// The interval while the source gives no marks. Each denied request is in its audit log.
const REFUSED_INTERVAL: Duration = Duration::from_secs(30);

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// How old the stored time of an unchanged cut may get.
const REWRITE_MS: i64 = 1_000;

struct Search<'a> {
    shared: &'a Shared,
    link: &'a Link,
    source: Admin,
    log: CutLog,
    finder: CutFinder,
    /// The source topics that the link's user may not describe.
    hidden: BTreeSet<Id>,
    /// The last known end of each source partition's compacted offsets.
    compacted: BTreeMap<PartitionKey, i64>,
    interval: Duration,
}

/// The topics that a cut must cover, by source ID: the mirror's name and the partition count.
type Topics = BTreeMap<Id, (TopicName, i32)>;

pub(super) async fn run(shared: Arc<Shared>, link: Arc<Link>) {
    let clock = &*shared.node_context.env.clock;
    let searching = async {
        let mut search = None;
        loop {
            let began = clock.monotonic();
            let mut interval = INTERVAL;
            if shared.manages_topics() && !shared.mirrors(&link.name).is_empty() {
                let search = search.get_or_insert_with(|| Search::new(&shared, &link));
                let problem = Box::pin(search.advance()).await.unwrap_or_else(|it| it.to_string());
                link.set_cut_problem(problem);
                interval = search.interval;
            } else {
                search = None;
            }
            timer::sleep(clock, (began + interval).saturating_sub(clock.monotonic())).await;
        }
    };
    link.stop.run_until_cancelled(searching).await;
}

/// Whether a source has answered that it gives no marks. A source that is lost must keep its cut.
fn is_refusal(error: &ClientError) -> bool {
    match error {
        ClientError::Unsupported { .. } => true,
        ClientError::Api { error, .. } => {
            matches!(
                error.code,
                ErrorCode::TOPIC_AUTHORIZATION_FAILED | ErrorCode::UNSUPPORTED_VERSION
            )
        }
        _ => false,
    }
}

impl<'a> Search<'a> {
    fn new(shared: &'a Shared, link: &'a Link) -> Self {
        Self {
            shared,
            link,
            source: Admin::new(link.source.client().separate()),
            log: CutLog::new(shared),
            finder: CutFinder::default(),
            hidden: BTreeSet::new(),
            compacted: BTreeMap::new(),
            interval: INTERVAL,
        }
    }

    /// Collects one mark. Returns why there is no newer cut, or nothing.
    async fn advance(&mut self) -> Result<String, ClientError> {
        let Self { shared, link, .. } = *self;
        if let Some(reason) = link.inactive_reason() {
            return Ok(reason);
        }
        if link.cut().is_some_and(|it| it.is_final) {
            return Ok(String::new());
        }

        // The ends come first, so that the mark knows of every compaction that has affected them.
        let (mirrors, mut ends) = self.mirror_ends().await;
        let topics = match self.collect_mark(&mirrors).await {
            Ok(Some(topics)) => topics,
            Ok(None) => return Ok("the source does not respond".to_owned()),
            Err(error) => {
                self.interval = REFUSED_INTERVAL;
                // A cut that can no longer advance would only hold the mirrors back.
                self.store(None).await?;
                return Ok(format!("the source gives no marks: {error}"));
            }
        };

        ends.retain(|(id, _), _| topics.contains_key(id));
        for (id, (name, count)) in &topics {
            let is_silent = |index| {
                let image = shared.node_context.image();
                let exists = image.partition_of(name, PartitionIndex::new(index)).is_some();
                exists && mirrors.contains_key(name.as_str())
            };
            for index in 0..*count {
                if !ends.contains_key(&(*id, index)) && is_silent(index) {
                    return Ok(format!("the leader of {name}-{index} does not respond"));
                }
                ends.entry((*id, index)).or_insert(0);
            }
        }
        let intervals = u32::try_from(1 + ends.len() / PARTITIONS_PER_INTERVAL);
        self.interval = INTERVAL.saturating_mul(intervals.unwrap_or(u32::MAX));

        let definitions =
            topics.iter().filter(|(_, (name, _))| DEFINITIONS.contains(&name.as_str()));
        self.finder.definitions = definitions.map(|(id, _)| *id).collect();
        let name = |(id, index): PartitionKey| match topics.get(&id) {
            Some((topic, _)) => format!("{topic}-{index}"),
            None => format!("partition {index} of topic {id}"),
        };
        Ok(match self.finder.find(&ends, &self.compacted) {
            Ok(cut) => return self.store(Some((cut, mirrors))).await.map(|()| String::new()),
            Err(Holdup::NoCompleteMark) => "the source has not reported all its commits".to_owned(),
            Err(Holdup::Behind(key)) => format!("{} is behind its source", name(key)),
            Err(Holdup::Unreported(key)) => format!("the source has not reported {}", name(key)),
            Err(Holdup::Compacted(key)) => {
                format!("{} is behind the compaction of its source", name(key))
            }
        })
    }

    /// The mirrors, and the high watermarks of those partitions whose leaders respond.
    async fn mirror_ends(&self) -> (BTreeMap<String, MirrorIdentity>, BTreeMap<PartitionKey, i64>) {
        let image = self.shared.node_context.image();
        let mut mirrors = BTreeMap::new();
        let mut partitions = Vec::new();
        for name in self.shared.mirrors(&self.link.name).into_keys() {
            let identity = MirrorIdentity::of(self.shared, &self.link.name, &name);
            let Some((identity, topic)) = identity.zip(image.topic(&name)) else { continue };
            partitions
                .extend(topic.partitions.keys().map(|it| TopicPartition::new(name.clone(), *it)));
            mirrors.insert(name.to_string(), identity);
        }

        let ends =
            mirror_ends(self.shared, partitions).await.into_iter().filter_map(|(at, end)| {
                Some(((mirrors.get(at.topic.as_str())?.source_id, at.partition.get()), end.get()))
            });
        let ends = ends.collect();
        (mirrors, ends)
    }

    /// Returns the topics of the mark, if a broker has responded. Fails if the source refuses.
    async fn collect_mark(
        &mut self,
        mirrors: &BTreeMap<String, MirrorIdentity>,
    ) -> Result<Option<Topics>, ClientError> {
        let clock = &*self.shared.node_context.env.clock;
        let time_ms = clock.wall_ms();
        let brokers: Vec<BrokerId> =
            self.source.client().metadata().brokers.keys().copied().collect();

        let deadline = clock.monotonic() + REQUEST_TIMEOUT;
        let request = ReadSourceOffsets {};
        let asked = brokers.iter().map(|id| self.source.node_request(*id, &request, deadline));
        let mut round = Round::default();
        let mut all_topics = BTreeMap::new();
        for response in join_all(asked).await {
            match response {
                Ok(mut offsets) => {
                    all_topics.append(&mut offsets.topics);
                    self.compacted.extend(offsets.compacted);
                    round.offsets.push(offsets.report);
                }
                Err(error) if is_refusal(&error) => return Err(error),
                Err(_) => {}
            }
        }

        let reader = format!("{}/{}", self.shared.node_context.cluster_id, self.link.name);
        let deadline = clock.monotonic() + REQUEST_TIMEOUT;
        let (source, finder) = (&self.source, &self.finder);
        let asked = brokers.iter().map(|id| {
            let request =
                ReadSourceCommits { reader: reader.clone(), after: finder.position(id.get()) };
            async move { source.node_request(*id, &request, deadline).await }
        });
        for (id, response) in brokers.iter().zip(join_all(asked).await) {
            let Ok((report, group_shards, transaction_shards)) = response else { continue };
            round.commits.insert(id.get(), report);
            round.group_shards = group_shards.max(round.group_shards);
            round.transaction_shards = transaction_shards.max(round.transaction_shards);
        }

        if round.offsets.is_empty() || round.commits.is_empty() {
            return Ok(None);
        }
        self.compacted.retain(|(id, _), _| all_topics.contains_key(id));
        let topics = self.covered(all_topics, mirrors).await;
        let keys = topics.iter().flat_map(|(id, (_, count))| (0..*count).map(|it| (*id, it)));
        round.partitions = keys.collect();
        self.finder.observe(round, time_ms);
        Ok(Some(topics))
    }

    /// Those of the source's topics that have a mirror, or are about to get one.
    async fn covered(
        &mut self,
        all: BTreeMap<Id, (String, i32)>,
        mirrors: &BTreeMap<String, MirrorIdentity>,
    ) -> Topics {
        let config = &self.link.config;
        let chosen = NameFilter::new(&config.topics, &config.topics_exclude);
        let client = self.source.client();
        let mut topics = Topics::new();
        for (id, (name, count)) in all {
            let name = TopicName::new(name);
            let renamed = pipe_mirror_name(&name);
            let is_chosen =
                renamed.is_some() || !is_cluster_internal(&name) && chosen.has(name.as_str());
            let mirror = renamed.unwrap_or_else(|| name.clone());

            let is_covered = match mirrors.get(mirror.as_str()) {
                Some(identity) => identity.source_id == id,
                None if !is_chosen || self.link.has_topic_problem(&mirror) => false,
                None if client.metadata().topics.contains_key(&name) => true,
                None if self.hidden.contains(&id) => false,
                None => {
                    let known = client.refresh_topics([name.clone()], false).await;
                    let is_hidden = known.is_ok_and(|it| !it.topics.contains_key(&name));
                    self.hidden.extend(is_hidden.then_some(id));
                    !is_hidden
                }
            };
            if is_covered && !mirrors.contains_key(mirror.as_str()) {
                // The cut may have to wait for this mirror.
                self.link.changed.notify_one();
            }
            topics.extend(is_covered.then_some((id, (mirror, count))));
        }
        topics
    }

    /// Replaces the stored cut, unless a failover has chosen that.
    async fn store(
        &mut self,
        found: Option<(LinkCut, BTreeMap<String, MirrorIdentity>)>,
    ) -> Result<(), ClientError> {
        if !CutLog::exists(self.shared) {
            return if found.is_some() { self.log.create().await } else { Ok(()) };
        }
        let link = self.link.name.to_string();
        let last =
            self.log.read(Duration::ZERO).await?.filter(|it| it.is_valid(self.shared, &link));
        let next = found.map(|(cut, mirrors)| StoredCut { link, cut, mirrors, is_final: false });

        let is_news = match (last.as_deref(), &next) {
            (Some(last), _) if last.is_final => false,
            (Some(StoredCut { cut: old, .. }), Some(StoredCut { cut: new, .. })) => {
                (&old.partitions, &old.groups) != (&new.partitions, &new.groups)
                    || new.time_ms >= old.time_ms + REWRITE_MS
            }
            (last, next) => last.is_some() || next.is_some(),
        };
        if is_news {
            self.log.replace(next).await?;
        }
        Ok(())
    }
}
