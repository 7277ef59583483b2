//! Compares the source brokers' retention defaults, so that one broker's file cannot empty a mirror.

use futures_util::future::join_all;
use keld_client::{Client, ClientError, ConfigEntry, ConfigResourceType};
use keld_metadata::ConfigMap;
use keld_types::BrokerId;
use keld_wire::Str;
use keld_wire::messages::DescribeConfigsRequest;
use keld_wire::messages::describe_configs_request::DescribeConfigsResource;
use std::collections::BTreeMap;
use std::time::Duration;

use super::mirror_topic_configs::RETENTION;

const TIMEOUT: Duration = Duration::from_secs(3);

/// Each source broker's value of the inherited settings that one round has asked for. `None` stands
/// for a broker that did not answer.
#[derive(Default)]
pub(super) struct SourceDefaults(BTreeMap<String, Vec<Option<String>>>);

impl SourceDefaults {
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

        for entry in entries.iter_mut().filter(|it| is_inherited(it)) {
            let own = own.and_then(|own| own.get(&entry.name)).map(String::as_str);
            let Some(value) = entry.value.as_deref().filter(|it| Some(*it) != own) else {
                continue;
            };
            if !self.0.contains_key(&entry.name) {
                self.ask(source, topic, &inherited).await?;
            }
            let answers = self.0.get(&entry.name).map_or(&[][..], Vec::as_slice);
            entry.value = Some(safest(value, own, answers).to_owned());
        }
        Ok(())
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
            self.0.insert(name.clone(), answers.iter().map(|it| it.get(name).cloned()).collect());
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

/// Returns `value` if all brokers agree. Otherwise returns the largest limit, or the mirror's `own`
/// policy. A silent broker counts as one with the mirror's value.
fn safest<'a>(value: &'a str, own: Option<&'a str>, answers: &'a [Option<String>]) -> &'a str {
    let mut values = answers.iter().filter_map(|it| it.as_deref().or(own)).chain([value]);
    if value.parse::<i64>().is_ok() {
        // A negative value means no limit.
        return values.max_by_key(|it| it.parse().unwrap_or(u64::MAX)).unwrap_or(value);
    }
    if values.all(|it| it == value) { value } else { own.unwrap_or(value) }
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
        ] {
            let answers = [Some(value), other].map(|it| it.map(str::to_owned));
            assert_eq!(safest(value, own, &answers), expected, "{value} {own:?} {other:?}");
        }
    }
}
