//! Parsers for `controller.quorum.voters` and `controller.quorum.bootstrap.servers`.

use std::collections::BTreeMap;

use keld_types::BrokerId;

use crate::error::ConfigError;
use crate::listener::HostPort;

/// Parses the `id@host:port` entries that list the voters of the KRaft quorum.
pub(crate) fn parse_voters(
    entries: &[String],
    unroutable_allowed: bool,
) -> Result<BTreeMap<BrokerId, HostPort>, ConfigError> {
    const FORM: &str = "Each entry should be in the form `{id}@{host}:{port}`.";
    const NAME: &str = "controller.quorum.voters";
    let mut voters = BTreeMap::new();
    for entry in entries {
        let malformed =
            || ConfigError::Invalid(format!("Invalid configuration value for {NAME}. {FORM}"));
        let (id, address) = entry.split_once('@').ok_or_else(malformed)?;
        if address.is_empty() || address.contains('@') {
            return Err(malformed());
        }
        let id: i32 = id.parse().map_err(|_| {
            ConfigError::Invalid(format!("Failed to parse voter ID as an integer from {id}"))
        })?;
        let address = HostPort::parse(address).ok_or_else(|| {
            ConfigError::Invalid(format!(
                "Failed to parse host name from entry {entry} for the configuration {NAME}. {FORM}"
            ))
        })?;
        if address.host == "0.0.0.0" && !unroutable_allowed {
            return Err(ConfigError::Invalid(format!(
                "Host string ({}) is not routeable",
                address.host
            )));
        }
        voters.insert(BrokerId::new(id), address);
    }
    Ok(voters)
}

/// Parses the `host:port` entries that list the bootstrap servers of the KRaft quorum.
pub(crate) fn parse_bootstrap_servers(entries: &[String]) -> Result<Vec<HostPort>, ConfigError> {
    let parse = |entry: &String| {
        HostPort::parse(entry).ok_or_else(|| {
            ConfigError::Invalid(format!(
                "Failed to parse host name from {entry} for the configuration \
                 controller.quorum.bootstrap.servers. Each entry should be in the form \
                 \"{{host}}:{{port}}\""
            ))
        })
    };
    entries.iter().map(parse).collect()
}
