//! Compares the source brokers' retention defaults, so that one broker's file cannot empty a mirror.

use futures_util::future::join_all;
use keld_client::{Client, ClientError, ClusterMetadata, ConfigEntry, ConfigResourceType};
use keld_metadata::ConfigMap;
use keld_types::{BrokerId, TopicName};
use keld_wire::Str;
use keld_wire::messages::DescribeConfigsRequest;
use keld_wire::messages::describe_configs_request::DescribeConfigsResource;
use std::collections::BTreeMap;
use std::time::Duration;

use super::mirror_topic_configs::RETENTION;

const TIMEOUT: Duration = Duration::from_secs(3);

/// The `ConfigEntry::source` of a value that is stored for all brokers.
const CLUSTER_DEFAULT: i8 = 3;

const POLICY: &str = "cleanup.policy";
/// The settings that keep compaction from removing a record.
const COMPACTION_DELAYS: [&str; 2] = ["delete.retention.ms", "min.compaction.lag.ms"];

/// The inherited settings that one round has asked the source brokers for.
pub(super) struct SourceDefaults<'a> {
    metadata: &'a ClusterMetadata,
    /// Each running broker's value, by setting. `None` stands for a broker that did not answer.
    values: BTreeMap<String, BTreeMap<BrokerId, Option<String>>>,
}

impl<'a> SourceDefaults<'a> {
    pub(super) fn new(metadata: &'a ClusterMetadata) -> Self {
        Self { metadata, values: BTreeMap::new() }
    }

    /// Replaces each inherited value in `entries` that would change the mirror's settings, `own`,
    /// with the value that deletes least.
    pub(super) async fn reconcile(
        &mut self,
        source: &Client,
        topic: &str,
        own: Option<&ConfigMap>,
        entries: &mut [ConfigEntry],
    ) -> Result<(), ClientError> {
        let is_inherited =
            |it: &ConfigEntry| RETENTION.contains(&it.name.as_str()) && !it.is_topic_override();
        let inherited: Vec<String> =
            entries.iter().filter(|it| is_inherited(it)).map(|it| it.name.clone()).collect();

        let is_new = own.is_none();
        for entry in entries.iter_mut().filter(|it| is_inherited(it)) {
            let own = own.and_then(|own| own.get(&entry.name)).map(String::as_str);
            let Some(value) = entry.value.as_deref().filter(|it| Some(*it) != own) else {
                continue;
            };
            if !self.values.contains_key(&entry.name) {
                self.ask(source, topic, &inherited).await?;
            }
            let answers = self.answers(topic, entry);
            let chosen = safest(value, own.or_else(|| initial(&entry.name, &answers)), &answers);
            if is_new && chosen != value {
                tracing::warn!(
                    topic, setting = %entry.name, reported = value, chosen,
                    "the source's brokers differ or are down, so a new mirror keeps more records"
                );
            }
            entry.value = Some(chosen.to_owned());
        }
        self.delay_compaction(source, topic, own, entries).await
    }

    /// Keeps a mirror from starting to compact with inherited delays that only one of several
    /// brokers has reported.
    async fn delay_compaction(
        &mut self,
        source: &Client,
        topic: &str,
        own: Option<&ConfigMap>,
        entries: &mut [ConfigEntry],
    ) -> Result<(), ClientError> {
        let compacts = |policy: Option<&String>| policy.is_some_and(|it| it.contains("compact"));
        let Some(index) = entries.iter().position(|it| it.name == POLICY) else { return Ok(()) };
        if !compacts(entries[index].value.as_ref()) || compacts(own.and_then(|it| it.get(POLICY))) {
            return Ok(());
        }

        let mut is_unconfirmed = false;
        for delay in entries.iter().filter(|it| COMPACTION_DELAYS.contains(&it.name.as_str())) {
            if delay.is_topic_override() || delay.source == CLUSTER_DEFAULT {
                continue;
            }
            if !self.values.contains_key(&delay.name) {
                self.ask(source, topic, std::slice::from_ref(&delay.name)).await?;
            }
            is_unconfirmed |= lacks_second_answer(&self.answers(topic, delay));
        }
        if is_unconfirmed {
            entries[index].value = Some(String::new());
        }
        Ok(())
    }

    /// The brokers' values of `entry`. A replica of `topic` whose broker is down or fenced counts as
    /// silent, unless a stored value overrides that broker's file.
    fn answers(&self, topic: &str, entry: &ConfigEntry) -> Vec<Option<String>> {
        let mut answers = self.values.get(&entry.name).cloned().unwrap_or_default();
        if entry.source != CLUSTER_DEFAULT
            && let Some(topic) = self.metadata.topics.get(&TopicName::new(topic))
        {
            for replica in topic.partitions.iter().flat_map(|it| &it.replicas) {
                answers.entry(*replica).or_default();
            }
        }
        answers.into_values().collect()
    }

    async fn ask(
        &mut self,
        source: &Client,
        topic: &str,
        names: &[String],
    ) -> Result<(), ClientError> {
        let metadata = source.refresh_topics(std::iter::empty(), false).await?;
        let requests: Vec<_> =
            metadata.brokers.keys().map(|id| describe(source, *id, topic)).collect();
        let answers = join_all(requests).await;
        for name in names {
            let values = answers.iter().map(|it| it.get(name).cloned());
            self.values
                .insert(name.clone(), metadata.brokers.keys().copied().zip(values).collect());
        }
        Ok(())
    }
}

/// The retention of `topic` on one broker. Empty if that does not answer.
async fn describe(source: &Client, broker: BrokerId, topic: &str) -> BTreeMap<String, String> {
    let resource = DescribeConfigsResource {
        resource_type: ConfigResourceType::Topic.id(),
        resource_name: Str::from(topic),
        configuration_keys: Some(RETENTION.into_iter().map(Str::from).collect()),
        ..DescribeConfigsResource::default()
    };
    let request =
        DescribeConfigsRequest { resources: vec![resource], ..DescribeConfigsRequest::default() };
    let response = source.call_broker(broker, request, i16::MAX, TIMEOUT).await;
    let configs = response.into_iter().flat_map(|it| it.results).flat_map(|it| it.configs);
    configs
        .filter_map(|it| Some((it.name.as_str().to_owned(), it.value?.as_str().to_owned())))
        .collect()
}

/// The value that stands in for a new mirror's own setting `name`: one that deletes nothing, if the
/// brokers' policies differ or no second broker confirms a value.
///
/// The compaction delays have none. A tombstone would keep an unlimited horizon for ever, and an
/// unlimited minimum lag can exceed the topic's maximum.
fn initial(name: &str, answers: &[Option<String>]) -> Option<&'static str> {
    let values: Vec<&String> = answers.iter().flatten().collect();
    let is_unconfirmed = lacks_second_answer(answers);
    let is_disputed = values.iter().any(|it| Some(it) != values.first());
    match name {
        POLICY if is_unconfirmed || is_disputed => Some(""),
        "retention.ms" | "retention.bytes" if is_unconfirmed => Some("-1"),
        _ => None,
    }
}

fn lacks_second_answer(answers: &[Option<String>]) -> bool {
    answers.len() > 1 && answers.iter().flatten().count() < 2
}

/// Returns `value` if all brokers agree. Otherwise returns the largest limit, or the mirror's `own`
/// policy. A silent broker counts as one with the mirror's value.
fn safest<'a>(value: &'a str, own: Option<&'a str>, answers: &'a [Option<String>]) -> &'a str {
    let mut values = answers.iter().filter_map(|it| it.as_deref().or(own)).chain([value]);
    if value.parse::<i64>().is_ok() {
        // A negative value means no limit.
        return values.max_by_key(|it| it.parse().unwrap_or(u64::MAX)).unwrap_or(value);
    }
    if values.all(|it| is_same_policy(it, value)) { value } else { own.unwrap_or(value) }
}

fn is_same_policy(one: &str, other: &str) -> bool {
    ["compact", "delete"].into_iter().all(|it| one.contains(it) == other.contains(it))
}

#[cfg(test)]
mod tests {
    use super::safest;

    #[test]
    fn a_mirror_deletes_more_only_if_all_source_brokers_agree() {
        for (value, own, other, expected) in [
            ("1", Some("900"), Some("1"), "1"),
            ("1", Some("900"), Some("50"), "50"),
            ("1", Some("900"), None, "900"),
            ("1", None, Some("-1"), "-1"),
            ("1000", Some("900"), None, "1000"),
            ("compact", Some("delete"), Some("delete"), "delete"),
            ("compact", Some("delete"), Some("compact"), "compact"),
            ("compact,delete", Some(""), Some("delete,compact"), "compact,delete"),
        ] {
            let answers = [Some(value), other].map(|it| it.map(str::to_owned));
            assert_eq!(safest(value, own, &answers), expected, "{value} {own:?} {other:?}");
        }
    }
}
