//! What is known of links: their options, their mirrors, and how those do.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::{Admin, ConfigResource, ConfigResourceType};
use keld_config::{LinkConfig, links_of};
use keld_links::{LinkState, MIRROR_LINK, PartitionReport, Report, status_option};
use keld_types::TopicName;
use serde_json::{Value, json};

use super::super::Shown;
use crate::console::Console;
use crate::failure::{Failure, Outcome};
use crate::output::{Form, Rows};

/// Topics that were taken within this time are of one failover.
const SAME_FAILOVER_MS: i64 = 60_000;

/// The options of all brokers, among which links are.
pub(super) fn all_brokers() -> ConfigResource {
    ConfigResource::new(ConfigResourceType::Broker, "")
}

/// The links with their options; secrets are empty.
pub(super) async fn links(
    admin: &Admin,
) -> Result<BTreeMap<String, BTreeMap<String, String>>, Failure> {
    let mut described = admin.describe_configs(&[all_brokers()], false, false).await?;
    let entries = described.remove(&all_brokers()).unwrap_or_else(|| Ok(Vec::new()))?;
    let options = entries.into_iter().map(|entry| (entry.name, entry.value.unwrap_or_default()));
    Ok(links_of(&options.collect()))
}

/// One link's options.
pub(super) async fn link(admin: &Admin, name: &str) -> Result<BTreeMap<String, String>, Failure> {
    let mut links = links(admin).await?;
    links.remove(name).ok_or_else(|| {
        Failure::failed(format!("there is no link {name}")).with_hint("see `keld link list`")
    })
}

/// The topics here that are mirrors, with their links.
pub(super) async fn mirrors(admin: &Admin) -> Result<BTreeMap<TopicName, String>, Failure> {
    let topics = admin.list_topics(false).await?;
    let resource = |name: &TopicName| ConfigResource::new(ConfigResourceType::Topic, name.as_str());
    let resources: Vec<_> = topics.iter().map(|topic| resource(&topic.name)).collect();
    let marked = admin.describe_config(&resources, MIRROR_LINK).await?.into_iter();
    let marked = marked.filter_map(|(topic, entry)| {
        let link = entry.value.filter(|link| !link.is_empty())?;
        Some((TopicName::new(topic.name), link))
    });
    Ok(marked.collect())
}

/// What all brokers say of a link.
#[derive(Debug)]
pub(super) struct Survey {
    /// The worst state, and why.
    pub(super) state: LinkState,
    pub(super) words: String,
    pub(super) cluster_id: String,
    /// How long ago committed offsets were carried by the broker that is latest with them; −1: never.
    pub(super) groups_ms: i64,
    /// Topics that are not followed, and why.
    pub(super) troubles: BTreeMap<String, String>,
    pub(super) partitions: Vec<PartitionReport>,
    /// Topics that were taken from the source: how long ago, and how long it had not been heard of by
    /// then, in milliseconds.
    failovers: BTreeMap<String, (i64, i64)>,
}

impl Survey {
    pub(super) async fn take(admin: &Admin, link: &str) -> Result<Self, Failure> {
        let brokers = admin.client().refresh_topics([], false).await?.brokers.clone();
        let mut survey = Self {
            state: LinkState::Active,
            words: String::new(),
            cluster_id: String::new(),
            groups_ms: 0,
            troubles: BTreeMap::new(),
            partitions: Vec::new(),
            failovers: BTreeMap::new(),
        };
        for id in brokers.into_keys() {
            let lines = admin.describe_lines(id, &status_option(link)).await?;
            lines.iter().filter_map(|line| Report::parse(line)).for_each(|line| survey.add(line));
        }
        survey.partitions.sort_by(|a, b| (&a.topic, a.index).cmp(&(&b.topic, b.index)));
        Ok(survey)
    }

    fn add(&mut self, line: Report) {
        match line {
            Report::Link { state, cluster_id, groups_ms, words } => {
                if state > self.state || (state == self.state && self.words.is_empty()) {
                    (self.state, self.words) = (state, words);
                }
                if !cluster_id.is_empty() {
                    self.cluster_id = cluster_id;
                }
                if groups_ms < 0 || self.groups_ms < 0 {
                    self.groups_ms = -1;
                } else {
                    self.groups_ms = self.groups_ms.max(groups_ms);
                }
            }
            Report::Topic { name, words } => {
                self.troubles.insert(name, words);
            }
            Report::Partition(partition) => self.partitions.push(partition),
            Report::Failover { topic, ago_ms, took_ms } => {
                let known = self.failovers.entry(topic).or_insert((ago_ms, took_ms));
                *known = (known.0.min(ago_ms), known.1.max(took_ms));
            }
        }
    }

    /// The topics of the last failover together: how long ago, and the longest silence before.
    fn last_failover(&self) -> Option<(i64, i64)> {
        let ago = self.failovers.values().map(|(ago, _)| *ago).min()?;
        let of_last = self.failovers.values().filter(|(other, _)| other - ago < SAME_FAILOVER_MS);
        Some((ago, of_last.map(|(_, took)| *took).max()?))
    }

    /// Those of some topics; of all when none is named.
    pub(super) fn of<'a>(
        &'a self,
        topics: &'a BTreeSet<TopicName>,
    ) -> impl Iterator<Item = &'a PartitionReport> {
        self.partitions.iter().filter(|it| topics.is_empty() || topics.contains(it.topic.as_str()))
    }
}

/// Records that are missing, as far as is known, and how old they may be, in seconds.
pub(super) fn missing<'a>(
    partitions: impl Iterator<Item = &'a PartitionReport>,
) -> (i64, Option<f64>) {
    let each = partitions.map(|it| ((it.source_end - it.own_end).max(0), known(it.behind_ms)));
    each.fold((0, Some(0.0)), |(records, age), (more, other)| {
        (records + more, age.zip(other).map(|(one, other)| one.max(other)))
    })
}

/// Milliseconds as seconds; below 0 nobody knows them.
fn known(ms: i64) -> Option<f64> {
    (ms >= 0).then(|| seconds(ms))
}

/// What may be lost, in words.
pub(super) fn told((records, age): (i64, Option<f64>)) -> String {
    match age {
        Some(age) => format!("{records} records, {age} s"),
        None => format!("{records} records at least; since when is not known"),
    }
}

fn seconds(ms: i64) -> f64 {
    // Milliseconds are whole numbers below 2^53.
    ms.max(0) as f64 / 1e3
}

pub(super) async fn list(console: &mut Console, admin: &Admin, shown: &Shown) -> Outcome {
    let mut rows =
        Rows::new(&["link", "source", "state", "topics", "behind_records", "behind_s", "what"]);
    for (name, options) in links(admin).await? {
        let survey = Survey::take(admin, &name).await?;
        let (records, seconds) = missing(survey.partitions.iter());
        let topics: BTreeSet<&str> =
            survey.partitions.iter().map(|partition| partition.topic.as_str()).collect();
        rows.push(vec![
            json!(name),
            json!(options.get("bootstrap.servers")),
            json!(survey.state.to_string()),
            json!(topics.len()),
            json!(records),
            json!(seconds),
            json!(survey.words),
        ]);
    }
    rows.print(console, shown.form());
    Ok(())
}

pub(super) async fn describe(
    console: &mut Console,
    admin: &Admin,
    name: &str,
    form: Form,
) -> Outcome {
    let options = link(admin, name).await?;
    let survey = Survey::take(admin, name).await?;
    let mirrors = mirrors(admin).await?;
    let (records, seconds) = missing(survey.partitions.iter());
    let topics =
        topics(&survey, mirrors.iter().filter(|(_, link)| *link == name).map(|(it, _)| it));
    if form == Form::Json {
        let partitions = survey.partitions.iter().map(|it| {
            json!({
                "topic": it.topic, "partition": it.index, "source_end": it.source_end,
                "end": it.own_end, "behind_ms": (it.behind_ms >= 0).then_some(it.behind_ms),
                "bytes": it.bytes, "what": it.words,
            })
        });
        let described = json!({
            "link": name,
            "state": survey.state.to_string(),
            "what": survey.words,
            "source": options.get("bootstrap.servers"),
            "source_cluster_id": survey.cluster_id,
            "behind_records": records,
            "behind_s": seconds,
            "groups_s": (survey.groups_ms >= 0).then(|| self::seconds(survey.groups_ms)),
            "topics": topics.json(),
            "failovers": survey.failovers.iter().map(|(topic, (ago, took))| {
                json!({ "topic": topic, "ago_s": self::seconds(*ago), "took_s": self::seconds(*took) })
            }).collect::<Vec<Value>>(),
            "partitions": partitions.collect::<Vec<Value>>(),
        });
        console.json(described);
        return Ok(());
    }
    let source = options.get("bootstrap.servers").map_or("", String::as_str);
    console.line(format!("{name} is {}: {source}, cluster {}", survey.state, survey.cluster_id));
    if !survey.words.is_empty() {
        console.line(&survey.words);
    }
    console.line(format!("lost if the source were lost now: {}", told((records, seconds))));
    console.line(match survey.groups_ms {
        ..0 => "committed offsets: not carried along yet".to_owned(),
        ms => format!("committed offsets: as of {} s ago", self::seconds(ms)),
    });
    if let Some((ago, took)) = survey.last_failover() {
        console.line(format!(
            "last failover: {} s ago; clients could write here {} s after the source last answered",
            self::seconds(ago),
            self::seconds(took)
        ));
    }
    if let Ok(config) = LinkConfig::new(&options)
        && topics.is_empty()
    {
        console.line(format!("no mirrors yet of {}", config.topics.join(", ")));
        return Ok(());
    }
    console.line("");
    topics.print(console, form);
    Ok(())
}

/// A row for each topic: mirrors, and what could not become one.
fn topics<'a>(survey: &'a Survey, mirrors: impl Iterator<Item = &'a TopicName>) -> Rows {
    let mut rows =
        Rows::new(&["topic", "state", "partitions", "behind_records", "behind_s", "what"]);
    let mut names: BTreeSet<&str> = mirrors.map(TopicName::as_str).collect();
    let mirrors = names.clone();
    names.extend(survey.troubles.keys().map(String::as_str));
    for name in names {
        let own: Vec<&PartitionReport> =
            survey.partitions.iter().filter(|partition| partition.topic == name).collect();
        let (records, seconds) = missing(own.iter().copied());
        let trouble = survey.troubles.get(name);
        let words = trouble.or_else(|| own.iter().map(|it| &it.words).find(|it| !it.is_empty()));
        let state = match (mirrors.contains(name), own.is_empty(), survey.state) {
            (false, _, _) => "not mirrored",
            (true, _, LinkState::Paused) => "paused",
            (true, true, _) => "waiting",
            (true, false, _) => "mirrored",
        };
        let known = |value: Value| if own.is_empty() { Value::Null } else { value };
        rows.push(vec![
            json!(name),
            json!(state),
            json!(own.len()),
            known(json!(records)),
            known(json!(seconds)),
            json!(words),
        ]);
    }
    rows
}
