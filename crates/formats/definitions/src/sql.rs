//! The topic of SQL definitions, the resources that a definition names, and views' application IDs.

use std::collections::BTreeMap;

use serde::Deserialize;

/// The compacted topic with one JSON definition per table or view name.
pub const TOPIC: &str = "_keld_sql";

/// The compacted topic with each server's status of each view.
pub const STATUS_TOPIC: &str = "_keld_sql_status";

/// The same for the servers of a standby cluster, where [`STATUS_TOPIC`] is a mirror.
pub const STANDBY_TOPIC: &str = "_keld_sql_standby";

/// The start of every view's application ID, and so of its internal topics and its group.
pub const APPLICATION_PREFIX: &str = "_keld-sql-";

/// A view's status that is older than this is from a SQL server that has died.
const STATUS_EXPIRY_MS: i64 = 30_000;

/// The fields of a stored definition that name resources. Brokers read no others, so the SQL
/// engine can add fields without them.
#[derive(Debug, Deserialize)]
pub struct Resources {
    /// The topic that holds the rows. It is empty for a plain view.
    pub topic: String,
    /// Present for a stream or a materialized view.
    pub view: Option<ViewResources>,
}

/// The resources that a SQL server uses to run a stream or a materialized view.
#[derive(Debug, Deserialize)]
pub struct ViewResources {
    /// The inputs, by their names in the query.
    pub tables: BTreeMap<String, Input>,
    /// The result of [`application_id`].
    pub application: String,
    /// Whether `DROP` has started.
    pub is_dropped: bool,
    /// Whether this is a materialized view, and not a stream.
    #[serde(default)]
    pub is_materialized: bool,
    /// The command that has paused the view.
    pub paused_by: Option<String>,
    /// The reason for which a server must rebuild the view.
    pub rebuild: Option<String>,
    /// The next query, which servers run too while `CREATE OR REPLACE` prepares it.
    pub replacement: Option<Box<ReplacementResources>>,
}

/// The resources of a materialized view's next query.
#[derive(Debug, Deserialize)]
pub struct ReplacementResources {
    /// Its inputs and its application. Servers ignore a further replacement in it.
    pub view: ViewResources,
}

impl ViewResources {
    /// The current query, and the next one if there is one.
    pub fn queries(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.replacement.as_ref().map(|next| &next.view))
    }

    /// Whether a server may delete the records of the view's topic, as it does to rebuild a stream.
    /// A replacement inherits the request, so the two fields need not be in the same query.
    pub fn may_empty_topic(&self) -> bool {
        self.queries().any(|it| it.rebuild.is_some())
            && self.queries().any(|it| !it.is_materialized)
    }
}

/// A table that a view reads.
#[derive(Debug, Deserialize)]
pub struct Input {
    /// The table's topic.
    pub topic: String,
}

/// Whether the SQL server that wrote a view's status at `written_ms` counts as running at `now_ms`.
pub fn is_status_live(written_ms: i64, now_ms: i64) -> bool {
    now_ms.saturating_sub(written_ms) < STATUS_EXPIRY_MS
}

/// The application ID of one incarnation of `view`: `_keld-sql-<view>-<8 hex digits>`.
pub fn application_id(view: &str, incarnation: u32) -> String {
    format!("{APPLICATION_PREFIX}{view}-{incarnation:08x}")
}

/// Whether `text` is an application ID of `view`.
pub fn is_application_of(text: &str, view: &str) -> bool {
    after_application(text, view) == Some("")
}

/// Whether `topic` is a changelog or repartition topic of `view`.
pub fn is_internal_topic_of(topic: &str, view: &str) -> bool {
    after_application(topic, view).is_some_and(|suffix| suffix.starts_with('-'))
}

fn after_application<'t>(text: &'t str, view: &str) -> Option<&'t str> {
    let rest = text.strip_prefix(APPLICATION_PREFIX)?.strip_prefix(view)?.strip_prefix('-')?;
    let (id, rest) = rest.split_at_checked(8)?;
    id.bytes().all(|byte| byte.is_ascii_hexdigit()).then_some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_application_belongs_only_to_the_view_with_the_whole_name() {
        let id = application_id("shop-daily", 0xbeef);
        let changelog = format!("{id}-counts-changelog");

        assert_eq!(id, "_keld-sql-shop-daily-0000beef");
        assert!(is_application_of(&id, "shop-daily"));
        assert!(!is_application_of(&id, "shop") && !is_application_of(&changelog, "shop-daily"));
        assert!(is_internal_topic_of(&changelog, "shop-daily"));
        assert!(!is_internal_topic_of(&changelog, "shop"));
    }
}
