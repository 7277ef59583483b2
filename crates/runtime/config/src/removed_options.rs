//! Options that Kafka removed in or before 4.0, and their replacements.

use crate::error::ConfigError;
use crate::properties::Properties;

/// Returns migration advice for a removed broker or topic option, or `None` for any other name.
pub fn removed(name: &str) -> Option<&'static str> {
    Some(match name {
        "host.name" | "port" => {
            "it was removed in Kafka 3.0; set listeners, such as PLAINTEXT://localhost:9092"
        }
        "advertised.host.name" | "advertised.port" => {
            "it was removed in Kafka 3.0; set \
             advertised.listeners, such as PLAINTEXT://example.com:9092"
        }
        "broker.id.generation.enable" | "reserved.broker.max.id" => {
            "broker IDs are no longer generated; set node.id"
        }
        "control.plane.listener.name" => {
            "KRaft controllers have their own listeners; set controller.listener.names"
        }
        "inter.broker.protocol.version" => {
            "metadata.version replaced it; use `kafka-features` to show or upgrade that"
        }
        "log.message.format.version" | "message.format.version" => {
            "Kafka 4.0 and later write only record format v2"
        }
        "log.message.timestamp.difference.max.ms" => {
            "set log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms"
        }
        "message.timestamp.difference.max.ms" => {
            "set message.timestamp.before.max.ms and message.timestamp.after.max.ms"
        }
        "log.message.downconversion.enable" | "message.downconversion.enable" => {
            "down-conversion was removed in Kafka 4.0"
        }
        "delegation.token.master.key" => "set delegation.token.secret.key",
        "offsets.commit.required.acks" => "offset commits always use acks=all",
        "quota.producer.default" | "quota.consumer.default" => {
            "quotas are dynamic; set them with `kafka-configs`"
        }
        "leader.imbalance.per.broker.percentage" => {
            "KRaft restores preferred leaders without a threshold"
        }
        "auto.include.jmx.reporter" => "metrics are served at keld.http.listeners",
        _ if name.starts_with("zookeeper.") => "KRaft does not use ZooKeeper; remove it",
        _ if name.starts_with("password.encoder.") || name.starts_with("controlled.shutdown.") => {
            "it applies only to ZooKeeper mode; remove it"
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
            "Keld uses KRaft instead of ZooKeeper, like Kafka 4.0; replace it with \
             process.roles=broker,controller, node.id={id}, \
             controller.quorum.voters={id}@localhost:9093, controller.listener.names=CONTROLLER and \
             listeners=PLAINTEXT://:9092,CONTROLLER://:9093"
        ),
    })
}
