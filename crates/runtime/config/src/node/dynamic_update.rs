//! Validation of dynamic changes against the running configuration.

use std::collections::BTreeSet;

use super::NodeConfig;
use crate::error::ConfigError;
use crate::listener::{Listener, ListenerName};

impl NodeConfig {
    /// Checks that a node running with `old` may switch to this configuration.
    pub(crate) fn check_change_from(&self, old: &Self) -> Result<(), ConfigError> {
        check_change(old, self)
    }
}

/// Fails if the change from the node configuration `old` to `new` is not allowed while the node
/// runs.
fn check_change(old: &NodeConfig, new: &NodeConfig) -> Result<(), ConfigError> {
    for (name, before, after) in [
        ("num.io.threads", old.socket.num_io_threads, new.socket.num_io_threads),
        ("num.network.threads", old.socket.num_network_threads, new.socket.num_network_threads),
        (
            "num.recovery.threads.per.data.dir",
            old.log.num_recovery_threads_per_data_dir,
            new.log.num_recovery_threads_per_data_dir,
        ),
    ] {
        let message = match after {
            _ if after == before => continue,
            _ if after < before / 2 => {
                format!("value should be at least half the current value {before}")
            }
            _ if i64::from(after) > i64::from(before) * 2 => {
                format!("value should not be greater than double the current value {before}")
            }
            _ => continue,
        };
        return Err(ConfigError::Invalid(format!(
            "Dynamic thread count update validation failed for {name}={after}, {message}"
        )));
    }
    new.cleaner.check_change(&old.cleaner)?;
    let names = |listeners: &[Listener]| -> BTreeSet<ListenerName> {
        listeners.iter().map(|listener| listener.name.clone()).collect()
    };
    let (advertised, listeners) = (names(&old.advertised_listeners), names(&new.listeners));
    if !advertised.is_subset(&listeners) {
        let shown = |names: &BTreeSet<ListenerName>| {
            let names: Vec<String> =
                names.iter().map(|name| format!("ListenerName({name})")).collect();
            format!("Set({})", names.join(", "))
        };
        return Err(ConfigError::Invalid(format!(
            "Advertised listeners '{}' must be a subset of listeners '{}'",
            shown(&advertised),
            shown(&listeners)
        )));
    }
    Ok(())
}
