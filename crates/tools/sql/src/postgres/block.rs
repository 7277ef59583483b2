//! Holds back the `CREATE` and `DROP` statements of a transaction block until `COMMIT`.
//!
//! They cannot be undone, so waiting is what makes `ROLLBACK` true. Once one has had to run
//! earlier, `ROLLBACK` fails and names it.

use std::sync::atomic::Ordering;

use keld_sql_engine::statement::{CursorCommand, Name, Statement};
use keld_sql_engine::table::Tables;
use keld_sql_engine::{ErrorKind, Result, Settings, SqlError};

use crate::executor::{Executor, change_of, rename_refusal, returns_rows};

const PENDING_MAX: usize = 100;

/// dbt gives this suffix to a model's old relation, and drops it after the commit.
const BACKUP_SUFFIX: &str = "__dbt_backup";

#[derive(Default)]
pub(super) struct Block {
    pending: Vec<Change>,
    /// The relations that dbt has moved aside, and whose successors have not taken their names yet.
    vacated: Vec<Name>,
    /// The changes that have been made.
    applied: Vec<String>,
    /// Whether a statement has failed. Queries still run, but no change is made.
    pub(super) has_failed: bool,
}

struct Change {
    statement: Statement,
    settings: Settings,
    /// Whether it replaces a view of any kind and with any columns.
    is_successor: bool,
}

impl Block {
    /// Accepts a statement that changes the cluster.
    pub(super) async fn defer(
        &mut self,
        executor: &mut Executor,
        statement: &Statement,
    ) -> Result<()> {
        executor.check_writable()?;
        if self.pending.len() + self.vacated.len() + self.applied.len() >= PENDING_MAX {
            return Err(ErrorKind::Limit
                .error(format!("a transaction block can make at most {PENDING_MAX} changes")));
        }

        let session = &mut executor.session;
        let query = match statement {
            Statement::Rename { name, to } => return self.rename(name, to),
            Statement::CreatePlainView(create) => Some(create.query.as_select()),
            Statement::CreateView(create) if create.is_materialized => {
                Some(create.query.as_select())
            }
            Statement::CreateView(create) => Some(create.query.clone()),
            _ => None,
        };
        // A mistake should show before anything is dropped. After a CREATE, the inputs may not exist yet.
        if let Some(query) = query.filter(|_| self.pending.iter().all(Change::is_drop)) {
            let context = session.begin();
            context.within_timeout(session.plan(&context, &query, &Tables::new())).await?;
        }

        let settings = session.settings.clone();
        self.pending.push(Change { statement: statement.clone(), settings, is_successor: false });
        Ok(())
    }

    fn rename(&mut self, name: &Name, to: &Name) -> Result<()> {
        if to.text.ends_with(BACKUP_SUFFIX) {
            self.vacated.push(name.clone());
            return Ok(());
        }

        let change = self.pending.last_mut().ok_or_else(|| rename_refusal(name))?;
        change.is_successor = self.vacated.pop_if(|vacated| vacated.text == to.text).is_some();
        match &mut change.statement {
            Statement::CreatePlainView(create) if create.name.text == name.text => {
                (create.name, create.or_replace, create.if_not_exists) =
                    (to.clone(), change.is_successor, false);
            }
            Statement::CreateView(create) if create.name.text == name.text => {
                (create.name, create.or_replace, create.if_not_exists) =
                    (to.clone(), change.is_successor, false);
                create.may_change_columns = change.is_successor;
            }
            _ => return Err(rename_refusal(name)),
        }
        Ok(())
    }

    /// Makes the pending changes if `statement` could see them. Returns the warnings.
    pub(super) async fn prepare(
        &mut self,
        executor: &mut Executor,
        statement: &Statement,
    ) -> Result<Vec<String>> {
        let reads = match statement {
            Statement::Show(_) => false,
            Statement::CopyOut(_)
            | Statement::WaitFor(_)
            | Statement::Cursor(CursorCommand::Declare(..)) => true,
            other => returns_rows(other),
        };
        if !reads || self.pending.is_empty() {
            return Ok(Vec::new());
        }
        if self.pending.iter().any(Change::is_drop) {
            let error = ErrorKind::Unsupported
                .error("a transaction block cannot read after a DROP, which waits for COMMIT");
            return Err(error.with_hint("commit before the query, or turn on autocommit"));
        }

        let mut warnings = self.commit(executor).await?;
        warnings.push(format!(
            "ROLLBACK cannot undo what had to run before this statement: {}",
            self.applied.join(", ")
        ));
        Ok(warnings)
    }

    /// Makes the pending changes in order, up to the first that fails. Returns the warnings.
    pub(super) async fn commit(&mut self, executor: &mut Executor) -> Result<Vec<String>> {
        if self.has_failed && !self.pending.is_empty() {
            return Err(self.with_outcome(
                ErrorKind::Invalid.error("an earlier statement of the transaction block failed"),
            ));
        }
        if let Some(name) = self.vacated.first() {
            return Err(self.with_outcome(rename_refusal(name)));
        }

        let mut warnings = Vec::new();
        while !self.pending.is_empty() {
            let steps =
                self.pending[0].steps(executor).await.map_err(|it| self.with_outcome(it))?;
            for step in &steps {
                self.run(executor, step, &mut warnings)
                    .await
                    .map_err(|it| self.with_outcome(it))?;
            }
            self.pending.remove(0);
        }
        Ok(warnings)
    }

    /// Runs a step of the first pending change, with the settings that the session had then.
    async fn run(
        &mut self,
        executor: &Executor,
        step: &Statement,
        warnings: &mut Vec<String>,
    ) -> Result<()> {
        let session = executor.session.with_settings(self.pending[0].settings.clone());
        let context = session.begin();
        let indexes = executor.indexes.clone();
        let mut executor = Executor::new(session, executor.is_read_only);
        executor.indexes = indexes;

        // It is noted first, because a canceled statement may have had its effect.
        let count = self.applied.len();
        let change = change_of(step).map(|(tag, name)| format!("{tag} {name}"));
        self.applied.extend(change.clone());
        if let Err(error) = Box::pin(executor.execute(&context, step)).await {
            if !matches!(error.kind, ErrorKind::Canceled | ErrorKind::Cluster) {
                self.applied.truncate(count);
                if context.progress().has_changed_definition.load(Ordering::Relaxed) {
                    self.applied.extend(change.map(|it| format!("a part of {it}")));
                }
            }
            return Err(error);
        }
        warnings.extend(context.progress().notices());
        Ok(())
    }

    /// Fails unless the block has changed nothing.
    pub(super) fn roll_back(&self) -> Result<()> {
        if self.applied.is_empty() {
            return Ok(());
        }
        Err(self.with_outcome(
            ErrorKind::Unsupported
                .error("the transaction block has ended, but was not rolled back"),
        ))
    }

    /// Runs `ROLLBACK TO`.
    pub(super) fn return_to_savepoint(&mut self) -> Result<()> {
        if !(self.pending.is_empty() && self.vacated.is_empty() && self.applied.is_empty()) {
            let error = ErrorKind::Unsupported
                .error("a transaction block cannot return to a savepoint after CREATE or DROP");
            return Err(error.with_hint("roll back the whole block"));
        }
        self.has_failed = false;
        Ok(())
    }

    fn with_outcome(&self, error: SqlError) -> SqlError {
        let message = match &self.applied[..] {
            [] => format!("{}; the block has changed nothing", error.message),
            applied => format!(
                "{}; these statements have run and stay in effect: {}",
                error.message,
                applied.join(", ")
            ),
        };
        SqlError { message, ..error }
    }
}

impl Change {
    fn is_drop(&self) -> bool {
        matches!(self.statement, Statement::Drop { .. })
    }

    /// The statements that make the change.
    async fn steps(&self, executor: &Executor) -> Result<Vec<Statement>> {
        let mut steps = vec![self.statement.clone()];
        let (name, other_kind) = match &self.statement {
            Statement::CreatePlainView(create) => (&create.name, "materialized view"),
            Statement::CreateView(create) if create.is_materialized => {
                // As in PostgreSQL, the view has its rows when the transaction has committed.
                if !create.options.contains_key("refresh") {
                    steps.push(Statement::WaitFor(create.name.clone()));
                }
                (&create.name, "view")
            }
            _ => return Ok(steps),
        };

        let context = executor.session.begin();
        if self.is_successor
            && context
                .definitions()
                .await?
                .get(&name.text)
                .is_some_and(|it| it.kind() == other_kind)
        {
            steps.insert(
                0,
                Statement::Drop {
                    kind: other_kind,
                    name: name.clone(),
                    if_exists: true,
                    cascades: false,
                },
            );
        }
        Ok(steps)
    }
}
