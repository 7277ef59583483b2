//! A topic's tiered storage options, and their validation with Kafka's messages.

use crate::error::ConfigError;
use crate::parsed_values::Parsed;

/// The value of `local.retention.ms` or `local.retention.bytes` that means "the same as
/// `retention.ms`" or "the same as `retention.bytes`".
const SAME_AS_TOTAL: i64 = -2;

/// A topic's tiered storage settings. In all limits, −1 is unlimited.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TopicTiering {
    /// `remote.storage.enable`: whether the topic is tiered.
    pub enabled: bool,
    /// `remote.log.copy.disable`: whether uploads are stopped. Remote segments stay readable.
    pub copy_disabled: bool,
    /// `remote.log.delete.on.disable`: whether remote segments are deleted once tiering is off.
    pub delete_on_disable: bool,
    /// `local.retention.ms`: how long a tiered topic's records stay on the broker's disk. If the
    /// option is −2, this field holds `retention.ms`.
    pub local_retention_ms: i64,
    /// `local.retention.bytes`: how many bytes of a tiered partition stay on the broker's disk. If
    /// the option is −2, this field holds `retention.bytes`.
    pub local_retention_bytes: i64,
    /// `remote.copy.lag.ms`: the age at which a closed segment is uploaded to tiered storage. If
    /// the option is −1, this field holds the local retention time.
    pub copy_lag_ms: i64,
    /// `remote.copy.lag.bytes`: a closed segment is uploaded to tiered storage once this many bytes
    /// of newer records follow it. If the option is −1, this field holds the local retention size.
    pub copy_lag_bytes: i64,
    /// `keld.remote.roll.ms`: the longest that a tiered topic's records stay in the active segment,
    /// which is never uploaded.
    pub roll_ms: i64,
}

impl TopicTiering {
    pub(crate) fn new(parsed: &Parsed) -> Self {
        let lag = |unit: &str| match parsed.long(&format!("remote.copy.lag.{unit}")) {
            -1 => local_retention(parsed, unit),
            lag => lag,
        };
        Self {
            enabled: parsed.boolean("remote.storage.enable"),
            copy_disabled: parsed.boolean("remote.log.copy.disable"),
            delete_on_disable: parsed.boolean("remote.log.delete.on.disable"),
            local_retention_ms: local_retention(parsed, "ms"),
            local_retention_bytes: local_retention(parsed, "bytes"),
            copy_lag_ms: lag("ms"),
            copy_lag_bytes: lag("bytes"),
            roll_ms: parsed.long("keld.remote.roll.ms"),
        }
    }
}

fn local_retention(parsed: &Parsed, unit: &str) -> i64 {
    match parsed.long(&format!("local.retention.{unit}")) {
        SAME_AS_TOTAL => parsed.long(&format!("retention.{unit}")).max(-1),
        local => local,
    }
}

/// Validates a topic's tiering options, in Kafka's order. `was_enabled` is the topic's
/// `remote.storage.enable` before the change.
pub(crate) fn validate(
    parsed: &Parsed,
    is_system_enabled: bool,
    was_enabled: bool,
) -> Result<(), ConfigError> {
    let invalid = |message: &str| Err(ConfigError::Invalid(message.to_owned()));
    if !parsed.boolean("remote.storage.enable") {
        if was_enabled && !parsed.boolean("remote.log.delete.on.disable") {
            return invalid(
                "It is invalid to disable remote storage without deleting remote data. If you want \
                 to keep the remote data and turn to read only, please set \
                 `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to disable \
                 remote storage and delete all remote data, please set \
                 `remote.storage.enable=false,remote.log.delete.on.disable=true`.",
            );
        }
        return Ok(());
    }
    if !is_system_enabled {
        return invalid(
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured \
             with remote log storage.",
        );
    }
    if parsed.list("cleanup.policy").iter().any(|policy| policy != "delete") {
        return invalid(
            "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy \
             being an empty list.",
        );
    }
    validate_local_retention(parsed)?;
    for unit in ["bytes", "ms"] {
        let name = format!("remote.copy.lag.{unit}");
        let (lag, local) = (parsed.long(&name), local_retention(parsed, unit));
        if local >= 0 && lag > local {
            let message =
                format!("Value must not exceed local.retention.{unit} (effective value: {local})");
            return Err(ConfigError::value(&name, lag, message));
        }
    }
    for unit in ["bytes", "ms"] {
        let local = parsed.long(&format!("local.retention.{unit}"));
        let is_total = local == SAME_AS_TOTAL || local == parsed.long(&format!("retention.{unit}"));
        if parsed.boolean("remote.log.copy.disable") && !is_total {
            return invalid(&format!(
                "When `remote.log.copy.disable` is set to true, the `local.retention.{unit}` and \
                 `retention.{unit}` must be set to the identical value because there will be no \
                 more logs copied to the remote storage."
            ));
        }
    }
    Ok(())
}

/// Checks that the local retention does not exceed the total retention.
pub(crate) fn validate_local_retention(parsed: &Parsed) -> Result<(), ConfigError> {
    for unit in ["bytes", "ms"] {
        let name = format!("local.retention.{unit}");
        let (local, total) = (parsed.long(&name), parsed.long(&format!("retention.{unit}")));
        let message = match local {
            _ if total < 0 => continue,
            -1 => format!("Value must not be -1 as retention.{unit} value is set as {total}."),
            _ if local > total => {
                format!("Value must not be more than retention.{unit} property value: {total}")
            }
            _ => continue,
        };
        return Err(ConfigError::value(&name, local, message));
    }
    Ok(())
}
