//! Options that Kafka removed in or before 4.0, and their replacements.

use crate::error::ConfigError;
use crate::properties::Properties;

/// Returns migration advice for a removed broker or topic option, or `None` for any other name.
pub fn removed(name: &str) -> Option<&'static str> {
    Some(match name {
        "host.name" | "port" => {
            "Kafka 3.0 dropped it: write listeners, such as PLAINTEXT://localhost:9092"
        }
        "advertised.host.name" | "advertised.port" => {
            "Kafka 3.0 dropped it: write advertised.listeners, such as PLAINTEXT://example.com:9092"
        }
        "broker.id.generation.enable" | "reserved.broker.max.id" => {
            "ids are not drawn any more: write node.id"
        }
        "control.plane.listener.name" => {
            "controllers have listeners of their own: write controller.listener.names"
        }
        "inter.broker.protocol.version" => {
            "nodes agree on the cluster's metadata.version, which `kafka-features` shows and raises"
        }
        "log.message.format.version" | "message.format.version" => {
            "there is one format for all records since Kafka 4.0"
        }
        "log.message.timestamp.difference.max.ms" => {
            "write log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms"
        }
        "message.timestamp.difference.max.ms" => {
            "write message.timestamp.before.max.ms and message.timestamp.after.max.ms"
        }
        "log.message.downconversion.enable" | "message.downconversion.enable" => {
            "records are not converted for clients older than Kafka 2.1 any more"
        }
        "delegation.token.master.key" => "write delegation.token.secret.key",
        "offsets.commit.required.acks" => "all replicas in sync acknowledge a commit of offsets",
        "quota.producer.default" | "quota.consumer.default" => {
            "quotas are set while the cluster runs"
        }
        "leader.imbalance.per.broker.percentage" => {
            "any partition away from its preferred leader counts"
        }
        "auto.include.jmx.reporter" => "metrics are served at keld.http.listeners",
        _ if name.starts_with("zookeeper.") => "nodes keep the metadata themselves: remove it",
        _ if name.starts_with("password.encoder.") || name.starts_with("controlled.shutdown.") => {
            "Kafka needed it with ZooKeeper only: remove it"
        }
        _ => return None,
    })
}

/// Rejects a ZooKeeper-mode configuration and lists the KRaft options to set instead.
pub(crate) fn check_zookeeper(given: &Properties) -> Result<(), ConfigError> {
    let mut of_zookeeper = given.iter().filter(|(name, _)| name.starts_with("zookeeper."));
    let found = given.get("zookeeper.connect").map(|value| ("zookeeper.connect", value));
    let Some((name, value)) = found.or_else(|| of_zookeeper.next()) else { return Ok(()) };
    if given.contains("process.roles") {
        return Ok(());
    }
    let id =
        given.get("node.id").map(str::trim).filter(|id| id.parse().is_ok_and(|id: i32| id >= 0));
    let id = id.unwrap_or("1");
    Err(ConfigError::Refused {
        name: name.to_owned(),
        value: value.to_owned(),
        reason: format!(
            "nodes keep the metadata themselves, as in Kafka since 4.0; write in its place \
             process.roles=broker,controller, node.id={id}, \
             controller.quorum.voters={id}@localhost:9093, controller.listener.names=CONTROLLER and \
             listeners=PLAINTEXT://:9092,CONTROLLER://:9093"
        ),
    })
}
