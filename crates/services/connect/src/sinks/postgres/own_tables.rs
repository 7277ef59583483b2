//! Decides which tables the sink may alter and delete rows from (`docs/design/pipes.md#copies`).

use keld_pipes::postgres::{literal, quoted};
use keld_pipes::{Item, Options, SettingType};
use keld_types::TopicName;

use super::{PostgresSink, copy_state};
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;

/// The partition of the row in `keld_offsets` that marks a pipe of release 0.3.
const CREATE_ONLY_MARK: i32 = -2;

/// The tables to which a setting applies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TableScope {
    None,
    /// The tables that the pipe created, while nothing else is copied into them.
    Created,
    All,
}

/// The settings that let the sink change more than the rows of its records.
pub(super) struct TableRules {
    /// `sink.auto.evolve`, or `None` for `auto`.
    evolve: Option<TableScope>,
    pub(super) alter: TableScope,
    pub(super) truncate: TableScope,
    pub(super) snapshot_delete: TableScope,
}

impl TableScope {
    pub(super) const WORDS: SettingType = SettingType::Word(&["true", "false", "created"]);

    fn of(options: &Options, setting: &str) -> Self {
        match options.text(setting) {
            "true" => Self::All,
            "created" => Self::Created,
            _ => Self::None,
        }
    }
}

impl TableRules {
    pub(super) fn new(options: &Options) -> Result<Self, PipeError> {
        if options.is("auto.alter") && !(options.is("auto.create") && options.is("snapshot.delete"))
        {
            let needed = "sink.auto.create=true and sink.snapshot.delete=true";
            return Err(PipeError::config(format!("sink.auto.alter=true needs {needed}")));
        }

        let is_evolve_set = options.text("auto.evolve") != "auto";
        Ok(Self {
            evolve: is_evolve_set.then(|| TableScope::of(options, "auto.evolve")),
            alter: TableScope::of(options, "auto.alter"),
            truncate: TableScope::of(options, "truncate"),
            snapshot_delete: TableScope::of(options, "snapshot.delete"),
        })
    }

    fn needs_creator(&self) -> bool {
        let evolve = self.evolve.unwrap_or(TableScope::None);
        [evolve, self.alter, self.truncate, self.snapshot_delete].contains(&TableScope::Created)
    }
}

impl PostgresSink {
    /// Whether `scope` includes the table of `topic`, as of the last [`Self::inspect`].
    pub(super) fn covers(&self, scope: TableScope, topic: &TopicName) -> bool {
        scope == TableScope::All || scope == TableScope::Created && self.own_tables.contains(topic)
    }

    /// Extends `statement`, which creates `table` if it does not exist, to mark it as the pipe's own.
    pub(super) fn with_creator(&self, table: &str, statement: &str) -> String {
        if !self.rules.needs_creator() {
            return statement.to_owned();
        }

        // A table that another session has just created must fail the statement, not get the mark.
        let create = statement.replacen(" IF NOT EXISTS", "", 1);
        let table = quoted(table);
        let block = format!(
            "BEGIN IF to_regclass({}) IS NULL THEN {create}; COMMENT ON TABLE {table} IS {}; \
             END IF; END",
            literal(&table),
            self.creator_comment()
        );
        format!("DO {}", literal(&block))
    }

    /// The SQL condition that the table `attrelid`, which receives `topic`, is the pipe's own, if a
    /// setting depends on that.
    pub(super) fn creator_condition(&self, topic: &TopicName) -> Option<String> {
        (self.rules.needs_creator() && !self.shares_table(topic)).then(|| {
            format!(
                "obj_description(attrelid, 'pg_class') = {} AND NOT EXISTS (SELECT FROM \
                 keld_offsets WHERE part = -1 AND pipe <> {} \
                 AND ((refused::json ->> 'table')::oid = attrelid OR topic_id = {}))",
                self.creator_comment(),
                literal(&self.pipe),
                copy_state::qualified_name("attrelid")
            )
        })
    }

    /// Whether the next change event may show that release 0.3 has written the pipe's tables.
    pub(super) async fn may_be_create_only(
        &mut self,
        connection: &mut PgConnection,
    ) -> Result<bool, PipeError> {
        if self.rules.evolve.is_some() || self.is_transactional {
            return Ok(false);
        }
        let query = format!(
            "SELECT max(next) > 0 AND NOT bool_or(part IN (-1, -2)) FROM keld_offsets WHERE pipe = {}",
            literal(&self.pipe)
        );
        Ok(connection.value(&query).await? == "t")
    }

    /// Whether the sink adds and widens columns in the table of `topic`, which receives `items`.
    ///
    /// Call it before the state of a copy is stored, because its absence identifies release 0.3.
    pub(super) async fn evolves(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
        items: &[Item],
    ) -> Result<bool, PipeError> {
        if let Some(scope) = self.rules.evolve {
            return Ok(self.covers(scope, topic));
        }
        if !self.creates_tables {
            return Ok(false);
        }

        let pipe = literal(&self.pipe);
        let rows = format!("SELECT 1 FROM keld_offsets WHERE pipe = {pipe}");
        // Release 0.3 had no whole transactions, which also store the offsets of skipped records.
        if copy_state::are_changes(items) && !self.is_transactional {
            let mark = format!(
                "INSERT INTO keld_offsets SELECT {pipe}, '', {CREATE_ONLY_MARK}, '', 0, '[]' \
                 WHERE EXISTS ({rows} AND topic = {} AND next > 0) \
                 AND NOT EXISTS ({rows} AND part IN (-1, -2)) ON CONFLICT DO NOTHING",
                literal(topic.as_str())
            );
            connection.rows(&mark).await?;
        }
        Ok(connection.rows(&format!("{rows} AND part = {CREATE_ONLY_MARK}")).await?.is_empty())
    }

    fn creator_comment(&self) -> String {
        literal(&format!("Created by the Keld pipe {}", self.pipe))
    }
}
