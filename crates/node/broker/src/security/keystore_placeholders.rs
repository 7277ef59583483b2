//! Resolves config provider references, such as `${dir:/secret:tls.key}`, in the dynamic keystore
//! and truststore options of listeners.
//!
//! The metadata log and DescribeConfigs keep the references. They are resolved again on every change
//! of the node's dynamic options, so setting the same references renews a certificate. Other options
//! are not resolved, because their validation errors would show the contents of files.

use keld_config::{
    BrokerLayers, ConfigError, ConfigProviderEnv, Properties, is_store_option, resolve,
};

/// Gives config providers access to the real environment variables and files, as when
/// `server.properties` was resolved. This bypasses the simulated I/O environment.
const PROVIDER_ENV: ConfigProviderEnv = ConfigProviderEnv {
    variable: |name| std::env::var(name).ok(),
    file: |path| std::fs::read(path),
    real_path: |path| path.canonicalize(),
};

/// Resolves the dynamic option `name` with the providers of `server.properties`. Returns `None` if
/// there is nothing to resolve. Blocks.
pub(crate) fn resolved_value(
    layers: &BrokerLayers,
    name: &str,
    value: &str,
) -> Result<Option<String>, ConfigError> {
    if !is_store_option(name) || !value.contains("${") {
        return Ok(None);
    }
    let providers = layers.static_properties.iter();
    let providers = providers.filter(|(option, _)| option.starts_with("config.providers"));
    let properties: Properties = providers.chain([(name, value)]).collect();
    Ok(resolve(&properties, &PROVIDER_ENV)?.remove(name))
}

/// Returns a copy of the broker configuration `layers` in which config provider references, such as
/// `${dir:/secret:tls.key}`, are resolved. A reference that cannot be resolved is logged and left
/// unchanged, so the listener keeps its previous keystore while other options take effect. Blocks.
pub(crate) fn resolved_layers(layers: &BrokerLayers) -> BrokerLayers {
    let mut resolved = layers.clone();
    for (name, value) in &mut resolved.dynamic_broker {
        match resolved_value(layers, name, value) {
            Ok(Some(text)) => *value = text,
            Ok(None) => {}
            Err(error) => tracing::error!(%error, "cannot resolve a dynamic TLS option"),
        }
    }
    resolved
}
