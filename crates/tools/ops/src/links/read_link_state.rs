//! Reads links from the cluster: their options, their mirrors, and the brokers' reports on them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use keld_client::{Admin, ConfigResource, ConfigResourceType, OutagePolicy};
use keld_config::links_of;
use keld_links::{LinkStatus, MIRROR_LINK, NameFilter, PartitionReport};
use keld_node_requests::DescribeLink;
use keld_types::{BrokerId, TopicName};
use keld_wire::NodeCall;

use crate::command_error::Failure;
use crate::node_requests;
use crate::node_settings;
use crate::text_formatting::shell_quote;

/// Returns the config resource for the cluster-wide broker defaults, in which the options of
/// cluster links are stored.
pub(super) fn all_brokers() -> ConfigResource {
    ConfigResource::new(ConfigResourceType::Broker, "")
}

pub(super) fn topic_resource(name: &str) -> ConfigResource {
    ConfigResource::new(ConfigResourceType::Topic, name)
}

/// Reads all cluster links with their options. The values of secret options are empty.
pub(super) async fn links(
    admin: &Admin,
) -> Result<BTreeMap<String, BTreeMap<String, String>>, Failure> {
    Ok(links_of(&node_settings::of_broker(admin, "").await?))
}

/// Reads the options of the cluster link `name`.
pub(super) async fn link(admin: &Admin, name: &str) -> Result<BTreeMap<String, String>, Failure> {
    let mut links = links(admin).await?;
    links.remove(name).ok_or_else(|| {
        Failure::failed(format!("link {name} does not exist")).with_hint("see `keld link list`")
    })
}

/// Whether the link `name` mirrors its source's pipes.
pub(super) async fn has_pipes(admin: &Admin, name: &str) -> Result<bool, Failure> {
    Ok(mirrors_pipes(&link(admin, name).await?))
}

/// Whether a link with these `options` mirrors its source's pipes.
pub(super) fn mirrors_pipes(options: &BTreeMap<String, String>) -> bool {
    options.get("pipes").is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
}

/// The `topics` or the `groups` that a link with these `options` selects.
pub(super) fn filter(options: &BTreeMap<String, String>, name: &str) -> NameFilter {
    let list = |name: &str, default: &str| -> Vec<String> {
        let text = options.get(name).map_or(default, String::as_str);
        text.split(',').map(|pattern| pattern.trim().to_owned()).collect()
    };
    NameFilter::new(&list(name, "*"), &list(&format!("{name}.exclude"), ""))
}

/// Formats a hint that tells the user how to view the status of the cluster link `link`.
pub(super) fn describe_hint(link: &str) -> String {
    format!("see `keld link describe {}`", shell_quote(link))
}

/// The mirror topics of this cluster, each with the name of its link.
pub(super) type Mirrors = BTreeMap<TopicName, String>;

pub(super) async fn mirrors(admin: &Admin) -> Result<Mirrors, Failure> {
    let topics = admin.list_topics(false).await?;
    let resources: Vec<_> = topics.iter().map(|it| topic_resource(it.name.as_str())).collect();
    let marked = admin.describe_config(&resources, MIRROR_LINK).await?.into_iter();
    let marked = marked.filter_map(|(topic, entry)| {
        let link = entry.value.filter(|link| !link.is_empty())?;
        Some((TopicName::new(topic.name), link))
    });
    Ok(marked.collect())
}

/// The partition count of `topic` in the client's cached metadata.
pub(super) fn partition_count(admin: &Admin, topic: &TopicName) -> Option<i32> {
    i32::try_from(admin.client().metadata().topics.get(topic)?.partitions.len()).ok()
}

/// The reason why a broker sent no response.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
pub(super) struct NoResponse {
    reason: String,
    pub(super) is_outdated: bool,
}

/// A broker's response, or the reason why it sent none.
pub(super) type BrokerResponse<C> = Result<Option<<C as NodeCall>::Response>, NoResponse>;

/// Sends a query about cluster links to every broker.
pub(super) async fn query_brokers<C: NodeCall>(
    admin: &Admin,
    request: &C,
    timeout: Duration,
) -> Result<Vec<(BrokerId, BrokerResponse<C>)>, Failure> {
    let metadata = admin.client().refresh_topics([], false).await?;
    let clock = &*admin.client().env().clock;
    let deadline = clock.monotonic() + timeout;
    let requests = metadata.brokers.keys().map(|id| async move {
        tokio::select! {
            biased;
            response = node_requests::ask(admin, *id, request) => match response {
                Ok(response) => Ok((*id, Ok(response))),
                Err(error) if error.is_retriable() || node_requests::is_outdated(&error) => {
                    let is_outdated = node_requests::is_outdated(&error);
                    Ok((*id, Err(NoResponse { reason: error.to_string(), is_outdated })))
                }
                Err(error) => Err(Failure::from(error)),
            },
            () = clock.sleep_until(deadline) => {
                let reason = format!("no response in {} s", timeout.as_secs());
                Ok((*id, Err(NoResponse { reason, is_outdated: false })))
            }
        }
    });
    join_all(requests).await.into_iter().collect()
}

/// Queries the brokers for the status of the cluster link `link`. The status covers the link's
/// topics in `mirrors`, and any further topics that the brokers report.
pub(super) async fn status(
    admin: &Admin,
    link: &str,
    mirrors: &Mirrors,
) -> Result<LinkStatus, Failure> {
    Ok(report(admin, link, mirrors).await?.status)
}

/// A link's status, and the parts of it that brokers of an earlier release cannot report.
pub(crate) struct LinkReport {
    pub(crate) status: LinkStatus,
    /// The brokers that run an earlier release.
    pub(crate) outdated: BTreeSet<BrokerId>,
    /// Whether there are such brokers, and no other broker has responded.
    pub(crate) is_state_unknown: bool,
    /// The partitions that such brokers lead, by topic and index.
    pub(crate) unknown_partitions: BTreeSet<(String, i32)>,
}

impl LinkReport {
    pub(super) fn state(&self) -> String {
        if self.is_state_unknown { "unknown".to_owned() } else { self.status.state.to_string() }
    }

    pub(super) fn is_unknown(&self, partition: &PartitionReport) -> bool {
        self.unknown_partitions.contains(&(partition.topic.clone(), partition.index))
    }

    /// Returns the status, or fails if a broker runs an earlier release.
    pub(super) fn into_upgraded(self) -> Result<LinkStatus, Failure> {
        match self.outdated.first() {
            Some(broker) => Err(node_requests::outdated(*broker).into()),
            None => Ok(self.status),
        }
    }
}

/// The leader of `partition` in the client's cached metadata.
fn leader(admin: &Admin, partition: &PartitionReport) -> Option<BrokerId> {
    let metadata = admin.client().metadata();
    let topic = metadata.topics.get(&TopicName::new(partition.topic.as_str()))?;
    topic.partitions.get(usize::try_from(partition.index).ok()?)?.leader
}

/// Like [`status`], and also says what is unknown during an upgrade.
pub(super) async fn report(
    admin: &Admin,
    link: &str,
    mirrors: &Mirrors,
) -> Result<LinkReport, Failure> {
    let own = mirrors.iter().filter(|(_, of)| *of == link);
    let counts =
        own.filter_map(|(topic, _)| Some((topic.to_string(), partition_count(admin, topic)?)));
    let counts = counts.collect();
    let query = DescribeLink { link: link.to_owned() };
    let responses = query_brokers(admin, &query, OutagePolicy::REPORT_TIMEOUT).await?;

    let outdated = responses.iter().filter(|(_, it)| it.as_ref().is_err_and(|it| it.is_outdated));
    let outdated: BTreeSet<BrokerId> = outdated.map(|(id, _)| *id).collect();
    let is_state_unknown = !outdated.is_empty() && responses.iter().all(|(_, it)| it.is_err());
    let reports = responses.into_iter().map(|(id, response)| {
        (id, response.map(Option::unwrap_or_default).map_err(|error| error.reason))
    });
    let mut status = LinkStatus::merge(counts, reports);

    let mut unknown_partitions = BTreeSet::new();
    for partition in status.mirrors.values_mut().flat_map(BTreeMap::values_mut) {
        if let Some(broker) = leader(admin, partition).filter(|id| outdated.contains(id)) {
            partition.problem = format!(
                "its state is unknown, because its leader, broker {broker}, runs an earlier \
                 release of Keld"
            );
            unknown_partitions.insert((partition.topic.clone(), partition.index));
        }
    }
    Ok(LinkReport { status, outdated, is_state_unknown, unknown_partitions })
}
