//! Chooses the configs of a view's topic.

use std::collections::BTreeMap;

use keld_client::{ConfigEntry, ConfigResource, ConfigResourceType};
use keld_sql_engine::definitions::View;
use keld_sql_engine::table::RowSource;
use keld_sql_engine::{ErrorKind, Result, StatementContext};

use crate::row_producer::MESSAGE_BYTES_MAX;

const RETENTION: &str = "retention.ms";
const CLEANUP_POLICY: &str = "cleanup.policy";

/// The retention of a topic on a cluster with Kafka's defaults.
const DEFAULT_RETENTION_MS: i64 = 7 * 86_400_000;

/// Keeps a replaced row for the queries that began before its correction.
const COMPACTION_LAG_MS: i64 = 86_400_000;

/// The source of a config that is set on the topic.
const TOPIC_SOURCE: i8 = 1;

/// Whether an option of `CREATE` is a topic config.
pub(super) fn is_topic_config(option: &str) -> bool {
    option.contains('.')
}

/// Returns the topic configs among `options`, with the defaults for `view`.
pub(super) async fn choose(
    context: &StatementContext,
    view: &View,
    options: &BTreeMap<String, String>,
) -> Result<BTreeMap<String, String>> {
    let mut configs = options.clone();
    configs.retain(|option, _| is_topic_config(option));
    configs.entry("max.message.bytes".to_owned()).or_insert_with(|| MESSAGE_BYTES_MAX.to_string());

    // Pipes take the records of a compacted topic for the rows of their keys.
    if view.corrections.is_some_and(|it| it.has_row_keys) && !configs.contains_key(CLEANUP_POLICY) {
        configs.insert(CLEANUP_POLICY.to_owned(), "compact,delete".to_owned());
        let lag = configs.entry("min.compaction.lag.ms".to_owned());
        lag.or_insert_with(|| COMPACTION_LAG_MS.to_string());
    }

    if view.is_materialized {
        let policy =
            configs.entry(CLEANUP_POLICY.to_owned()).or_insert_with(|| "compact".to_owned());
        if policy != "compact" || configs.contains_key(RETENTION) {
            return Err(ErrorKind::Invalid.error(
                "the topic of a materialized view is only compacted, because deleting old records \
                 would lose rows: remove cleanup.policy and retention.ms",
            ));
        }
    } else if !configs.contains_key(RETENTION) {
        let inherited = inherited_retention(context, view).await?;
        configs
            .extend(inherited.map(|retention_ms| (RETENTION.to_owned(), retention_ms.to_string())));
    }
    Ok(configs)
}

/// The longest retention of a stream's inputs, if it exceeds the cluster's default.
async fn inherited_retention(context: &StatementContext, view: &View) -> Result<Option<i64>> {
    let inputs = view.tables.values().filter(|table| table.rows == RowSource::Records);
    let resources: Vec<ConfigResource> =
        inputs.map(|table| ConfigResource::new(ConfigResourceType::Topic, &*table.topic)).collect();
    let described = context.admin().describe_configs(&resources, true, false).await?;

    let mut longest = None;
    for entries in described.into_values().flatten() {
        let find = |name: &str| entries.iter().find(|entry| entry.name == name);
        if find(CLEANUP_POLICY).is_none_or(|policy| policy.value.as_deref() != Some("compact"))
            && let Some(retention) = find(RETENTION)
        {
            let own = retention.value.as_deref().and_then(duration);
            longest = longest.max(own.filter(|own| *own > cluster_default(retention)));
        }
    }
    Ok(longest.map(|retention_ms| if retention_ms == i64::MAX { -1 } else { retention_ms }))
}

/// Parses a retention. An unlimited one is `i64::MAX`.
fn duration(text: &str) -> Option<i64> {
    text.parse().ok().map(|value: i64| if value < 0 { i64::MAX } else { value })
}

/// The retention in milliseconds that a topic has without a config of its own.
fn cluster_default(retention: &ConfigEntry) -> i64 {
    let mut defaults = retention.synonyms.iter().filter(|synonym| synonym.source != TOPIC_SOURCE);
    let default = defaults.find_map(|synonym| {
        let unit_ms = match synonym.name.rsplit('.').next() {
            Some("hours") => 3_600_000,
            Some("minutes") => 60_000,
            _ => 1,
        };
        Some(duration(synonym.value.as_deref()?)?.saturating_mul(unit_ms))
    });
    default.unwrap_or(DEFAULT_RETENTION_MS)
}
