//! Runs one statement, for the command line, the console and PostgreSQL clients alike.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use datafusion::common::ParamValues;
use keld_sql_engine::statement::{Name, Query, SavepointCommand, Statement, TransactionCommand};
use keld_sql_engine::table::Tables;
use keld_sql_engine::{ErrorKind, Planned, Result, Rows, Session, SqlError, StatementContext};

use crate::lookup_cache::Indexes;

/// A session, and what it may do.
pub(crate) struct Executor {
    pub(crate) session: Session,
    pub(crate) is_read_only: bool,
    /// `None` outside a server.
    pub(crate) indexes: Option<Indexes>,
    /// Whether the open transaction block has run a change. The command line holds none back.
    has_block_changed: bool,
}

/// The result of a statement.
pub(crate) enum Response {
    Rows(Rows),
    /// The command tag of a statement without rows, such as `CREATE STREAM`.
    Done(String),
}

/// Whether the statement returns rows. Such statements change nothing.
pub(crate) fn returns_rows(statement: &Statement) -> bool {
    use Statement as S;
    matches!(
        statement,
        S::Query(_)
            | S::ShowTables
            | S::ShowViews { .. }
            | S::ShowCreate(_)
            | S::Describe { .. }
            | S::Show(_)
            | S::Subscribe(_)
    )
}

/// The command tag and the object of a statement that changes the cluster.
pub(crate) fn change_of(statement: &Statement) -> Option<(String, &Name)> {
    let (verb, kind, name) = match statement {
        Statement::CreateTable(create) => ("create", "table", &create.name),
        Statement::CreateView(create) if create.is_materialized => {
            ("create", "materialized view", &create.name)
        }
        Statement::CreateView(create) => ("create", "stream", &create.name),
        Statement::CreatePlainView(create) => ("create", "view", &create.name),
        Statement::Drop { kind, name, .. } => ("drop", *kind, name),
        Statement::Refresh(name) => ("refresh", "materialized view", name),
        Statement::Rebuild { kind, name }
        | Statement::TakeOwnership { kind, name }
        | Statement::SetOptions { kind, name, .. } => ("alter", *kind, name),
        Statement::Rename { name, .. } => ("alter", "table", name),
        _ => return None,
    };
    Some((format!("{verb} {kind}").to_uppercase(), name))
}

pub(crate) fn rename_refusal(name: &Name) -> SqlError {
    ErrorKind::Unsupported
        .error(format!("{name} cannot be renamed: only the view that a transaction block has just created can"))
        .with_hint("create a view with the new name and drop the old one, or use `keld topic rename` for a topic")
}

/// Starts a planned query, with warnings about the views that it reads.
pub(crate) async fn run_query(
    session: &mut Session,
    indexes: Option<&Indexes>,
    context: &Arc<StatementContext>,
    query: &Query,
    (mut planned, values): (Planned, Option<&ParamValues>),
) -> Result<Rows> {
    if let Some(indexes) = indexes {
        indexes.shared.offer(context, &mut planned);
    }
    if !query.is_catalog() {
        keld_sql_views::warn_about_views(context, &planned.tables).await;
    }
    let rows = Box::pin(session.start(context, query, &mut planned, values)).await;
    if let Some(indexes) = indexes {
        indexes.shared.note_read();
    }
    rows
}

impl Executor {
    pub(crate) fn new(session: Session, is_read_only: bool) -> Self {
        Self { session, is_read_only, indexes: None, has_block_changed: false }
    }

    /// Runs `statement`, up to its first row. `context` collects its warnings.
    pub(crate) async fn execute(
        &mut self,
        context: &Arc<StatementContext>,
        statement: &Statement,
    ) -> Result<Response> {
        if change_of(statement).is_some() {
            self.check_writable()?;
        }
        let response = context.within_timeout(self.dispatch(context, statement)).await;
        let has_waited = matches!(statement, Statement::WaitFor(_));
        if let Some(indexes) = &self.indexes
            && (has_waited || change_of(statement).is_some())
        {
            indexes.shared.note_read();
        }
        // A statement that fails may have made a part of its change.
        self.has_block_changed |= self.session.settings.is_in_block()
            && context.progress().has_changed_definition.load(Ordering::Relaxed);
        let response = response?;

        let has_changed = self.has_block_changed || change_of(statement).is_some();
        self.has_block_changed = has_changed && self.session.settings.is_in_block();
        let is_rollback = matches!(
            statement,
            Statement::Transaction(TransactionCommand::Rollback)
                | Statement::Savepoint(SavepointCommand::Rollback, _)
        );
        if is_rollback && has_changed {
            return Err(ErrorKind::Unsupported.error(
                "nothing was rolled back: the block's CREATE and DROP statements stay in effect",
            ));
        }
        Ok(response)
    }

    pub(crate) fn check_writable(&self) -> Result<()> {
        if self.is_read_only {
            return Err(ErrorKind::Denied
                .error("CREATE and DROP are not allowed in this read-only session")
                .with_hint("run the statement with `keld sql`"));
        }
        if self.session.settings.forbids_writes() {
            return Err(ErrorKind::Denied
                .error("CREATE and DROP are not allowed in a read-only transaction"));
        }
        Ok(())
    }

    async fn dispatch(
        &mut self,
        context: &Arc<StatementContext>,
        statement: &Statement,
    ) -> Result<Response> {
        let (session, done) = (&mut self.session, |tag: &str| Response::Done(tag.to_uppercase()));
        let changed =
            || Response::Done(change_of(statement).map(|(tag, _)| tag).unwrap_or_default());
        Ok(match statement {
            Statement::Query(query) => {
                let planned = session.plan(context, query, &Tables::new()).await?;
                let indexes = self.indexes.as_ref();
                Response::Rows(run_query(session, indexes, context, query, (planned, None)).await?)
            }
            Statement::CopyOut(_) => {
                return Err(ErrorKind::Unsupported
                    .error("COPY works only for PostgreSQL clients")
                    .with_hint("run the query itself, with -o csv"));
            }
            Statement::ShowTables => Response::Rows(Session::show_tables(context).await?),
            Statement::ShowViews { is_extended } => {
                Response::Rows(keld_sql_views::show_views(context, *is_extended).await?)
            }
            Statement::Describe { name, is_latest } => {
                Response::Rows(Session::describe(context, name, *is_latest).await?)
            }
            Statement::Show(name) => Response::Rows(Rows::of_texts(
                context,
                [name],
                vec![[session.settings.show(name)?]],
            )?),
            Statement::Set(name, value) => {
                session.settings.set(name, value.as_deref()).map(|()| done("set"))?
            }
            Statement::Transaction(command) => {
                session.transaction(*command);
                done(match command {
                    TransactionCommand::Begin { .. } => "begin",
                    TransactionCommand::Commit => "commit",
                    TransactionCommand::Rollback => "rollback",
                })
            }
            Statement::Savepoint(command, name) => {
                session.savepoint(*command, name)?;
                done(match command {
                    SavepointCommand::Create => "savepoint",
                    SavepointCommand::Release => "release",
                    SavepointCommand::Rollback => "rollback",
                })
            }
            Statement::Cursor(_) => {
                return Err(ErrorKind::Unsupported
                    .error("cursors work only for PostgreSQL clients")
                    .with_hint("run the query itself, whose rows are printed as they arrive"));
            }
            Statement::NoEffect(tag) => done(tag),
            Statement::CloseAll => done("close cursor all"),
            Statement::DiscardAll => {
                session.settings.set("all", None).map(|()| done("discard all"))?
            }
            Statement::Deallocate(name) => {
                done(if name.is_some() { "deallocate" } else { "deallocate all" })
            }
            Statement::CreateTable(create) => {
                Session::create_table(context, create).await.map(|()| changed())?
            }
            Statement::CreateView(create) => {
                keld_sql_views::create(session, context, create).await?;
                changed()
            }
            Statement::CreatePlainView(create) => {
                session.create_plain_view(context, create).await.map(|()| changed())?
            }
            Statement::Drop { kind, name, if_exists, cascades } => {
                keld_sql_views::drop(
                    context,
                    kind,
                    name,
                    keld_sql_views::DropOptions { if_exists: *if_exists, cascades: *cascades },
                )
                .await?;
                changed()
            }
            Statement::Rename { name, .. } => return Err(rename_refusal(name)),
            Statement::ShowCreate(name) => {
                Response::Rows(keld_sql_views::show_create(context, name).await?)
            }
            Statement::Refresh(name) => {
                keld_sql_views::refresh(session, context, name).await?;
                changed()
            }
            Statement::Rebuild { kind, name } => {
                keld_sql_views::rebuild(session, context, kind, name).await?;
                changed()
            }
            Statement::TakeOwnership { kind, name } => {
                keld_sql_views::take_ownership(context, kind, name).await?;
                changed()
            }
            Statement::SetOptions { kind, name, options } => {
                keld_sql_views::set_options(context, kind, name, options).await?;
                changed()
            }
            Statement::Subscribe(name) => {
                let rows = session.subscribe(context, name).await?;
                keld_sql_views::watch_view(context, name).await;
                Response::Rows(rows)
            }
            Statement::WaitFor(name) => {
                keld_sql_views::wait_for(context, name).await.map(|()| done("wait"))?
            }
        })
    }
}
