//! Marks brokers as drained (to hold no replicas) or demoted (to lead no partitions), so that
//! self-balancing does not move load back to them. They are listed in the cluster-wide options
//! `keld.balancer.drained.brokers` and `keld.balancer.demoted.brokers`.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::{Admin, ConfigEntry, ConfigOperation, ConfigResource, ConfigResourceType};
use keld_config::BalancerConfig;
use keld_types::BrokerId;

use crate::command_error::Failure;
use crate::shared_reports::Done;

/// The brokers that are marked as drained or demoted in the cluster's configuration, so that
/// self-balancing does not move load back to them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BrokerMarks {
    /// Brokers that should hold no replicas.
    pub drained: BTreeSet<BrokerId>,
    /// Brokers that should lead no partitions.
    pub demoted: BTreeSet<BrokerId>,
}

impl BrokerMarks {
    /// Parses the lists of drained and demoted brokers from broker configs. `value` looks up a
    /// config by name.
    pub fn parse<'a>(value: impl Fn(&str) -> Option<&'a str>) -> Self {
        let ids = |name: &str| {
            let items = value(name).into_iter().flat_map(|list| list.split(','));
            items.filter_map(|id| id.trim().parse().ok()).map(BrokerId::new).collect()
        };
        Self { drained: ids(BalancerConfig::DRAINED), demoted: ids(BalancerConfig::DEMOTED) }
    }

    /// Reads which brokers the cluster has marked as drained or demoted.
    pub(super) async fn read(admin: &Admin) -> Result<Self, Failure> {
        let entries = describe(admin, defaults()).await?;
        let value = |name: &str| entries.iter().find(|it| it.name == name)?.value.as_deref();
        Ok(Self::parse(value))
    }

    /// Iterates over all brokers that are marked as drained or demoted.
    pub fn brokers(&self) -> impl Iterator<Item = BrokerId> {
        self.drained.union(&self.demoted).copied()
    }

    /// Removes `brokers` from the cluster-wide lists of drained and demoted brokers. A list that
    /// becomes empty is deleted.
    pub async fn remove(&self, admin: &Admin, brokers: &BTreeSet<BrokerId>) -> Result<(), Failure> {
        let lists =
            [(BalancerConfig::DRAINED, &self.drained), (BalancerConfig::DEMOTED, &self.demoted)];
        let affected = lists.into_iter().filter(|(_, marked)| !marked.is_disjoint(brokers));
        let change = |(name, marked): (&str, &BTreeSet<BrokerId>)| match marked.is_subset(brokers) {
            true => (name.to_owned(), ConfigOperation::Delete),
            false => (name.to_owned(), ConfigOperation::Subtract(list(brokers, ","))),
        };
        alter_defaults(admin, affected.map(change).collect()).await
    }
}

/// Adds `brokers` to the cluster-wide config `option`, which lists the drained or the demoted
/// brokers. Does nothing on a cluster without self-balancing.
pub(super) async fn mark(
    admin: &Admin,
    option: &str,
    brokers: &BTreeSet<BrokerId>,
) -> Result<(), Failure> {
    let cluster = admin.describe_cluster(false).await?;
    let Some(elected) = cluster.brokers.iter().map(|it| it.broker_id).min() else { return Ok(()) };
    let own = ConfigResource::new(ConfigResourceType::Broker, elected.to_string());
    // Only Keld lists the mode without its having been set.
    let is_known = |entry: &ConfigEntry| entry.name == BalancerConfig::MODE;
    if !describe(admin, own).await?.iter().any(is_known) {
        return Ok(());
    }
    let change = (option.to_owned(), ConfigOperation::Append(list(brokers, ",")));
    alter_defaults(admin, vec![change]).await
}

/// Lets drained or demoted brokers take replicas and leaders again.
pub async fn undrain(admin: &Admin, brokers: &BTreeSet<BrokerId>) -> Result<Done, Failure> {
    let marks = BrokerMarks::read(admin).await?;
    let marked: BTreeSet<BrokerId> = marks.brokers().collect();
    if let Some(id) = brokers.difference(&marked).next() {
        return Err(Failure::failed(format!("broker {id} is not drained")).with_hint(match marked
            .is_empty()
        {
            true => "no broker is marked as drained".to_owned(),
            false => format!("the drained brokers are {}", list(&marked, ", ")),
        }));
    }
    marks.remove(admin, brokers).await?;
    let noun = if brokers.len() == 1 { "broker" } else { "brokers" };
    Ok(Done::new(format!("{noun} {} can take replicas and leaders again", list(brokers, ", "))))
}

fn list(brokers: &BTreeSet<BrokerId>, separator: &str) -> String {
    brokers.iter().map(ToString::to_string).collect::<Vec<_>>().join(separator)
}

fn defaults() -> ConfigResource {
    ConfigResource::new(ConfigResourceType::Broker, "")
}

async fn describe(admin: &Admin, resource: ConfigResource) -> Result<Vec<ConfigEntry>, Failure> {
    let described = admin.describe_configs(&[resource], false, false).await?;
    Ok(described.into_values().next().transpose()?.unwrap_or_default())
}

/// Changes cluster-wide broker options.
pub(super) async fn alter_defaults(
    admin: &Admin,
    changes: Vec<(String, ConfigOperation)>,
) -> Result<(), Failure> {
    if !changes.is_empty() {
        let altered = admin.alter_configs(&BTreeMap::from([(defaults(), changes)]), false).await?;
        altered.into_values().collect::<Result<(), _>>()?;
    }
    Ok(())
}
