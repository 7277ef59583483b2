//! Rejects a cluster link that would authenticate with Kerberos credentials of the brokers' hosts.
//!
//! Brokers repeat the check when they start a link. This one tells the user at once.

use keld_config::{BrokerLayers, ConfigError, LinkConfig, links_of};
use keld_metadata::ConfigMap;
use keld_security::kerberos::{LINK_FILES_OPTION, check_link_login};

/// Rejects a config change that would make a cluster link authenticate with Kerberos credentials of
/// the brokers' hosts. `before` and `after` are the cluster-wide dynamic configs. Only links whose
/// credentials or source cluster changed are checked.
pub(crate) fn validate_link_kerberos(
    node: &BrokerLayers,
    before: &ConfigMap,
    after: &ConfigMap,
) -> Result<(), ConfigError> {
    let allowed = node.static_properties.get(LINK_FILES_OPTION).unwrap_or_default();
    let stored = links_of(before);
    for (link, options) in links_of(after) {
        let new = LinkConfig::new(&options)?;
        let old = stored.get(&link).and_then(|options| LinkConfig::new(options).ok());
        if old.is_some_and(|old| old.protection == new.protection && old.bootstrap == new.bootstrap)
        {
            continue;
        }
        if let Some(login) = &new.protection.login {
            check_link_login(login.reveal(), allowed)
                .map_err(|error| ConfigError::Invalid(format!("link {link}: {error}")))?;
        }
    }
    Ok(())
}
