//! Runs one statement, for the command line, the console and PostgreSQL clients alike.

use std::sync::Arc;

use keld_sql_engine::statement::{Query, Statement, TransactionCommand};
use keld_sql_engine::table::Tables;
use keld_sql_engine::{ErrorKind, Planned, Result, Rows, Session, StatementContext};

/// A session, and what it may do.
pub(crate) struct Executor {
    pub(crate) session: Session,
    pub(crate) is_read_only: bool,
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
            | S::ShowViews
            | S::Describe { .. }
            | S::Show(_)
            | S::Subscribe(_)
    )
}

/// Whether the statement changes the cluster.
pub(crate) fn writes(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::CreateTable(_)
            | Statement::CreateView(_)
            | Statement::CreatePlainView(_)
            | Statement::Drop { .. }
    )
}

/// Starts a planned query, with warnings about the views that it reads.
pub(crate) async fn run_query(
    context: &Arc<StatementContext>,
    query: &Query,
    planned: Planned,
) -> Result<Rows> {
    if !query.is_catalog() {
        keld_sql_views::warn_about_views(context, &planned.tables).await;
    }
    planned.run(context).await
}

impl Executor {
    /// Runs `statement`, up to its first row. `context` collects its warnings.
    pub(crate) async fn execute(
        &mut self,
        context: &Arc<StatementContext>,
        statement: &Statement,
    ) -> Result<Response> {
        if self.is_read_only && writes(statement) {
            return Err(ErrorKind::Denied
                .error("CREATE and DROP are not allowed in this read-only session")
                .with_hint("run the statement with `keld sql`"));
        }
        context.within_timeout(self.dispatch(context, statement)).await
    }

    async fn dispatch(
        &mut self,
        context: &Arc<StatementContext>,
        statement: &Statement,
    ) -> Result<Response> {
        let (session, done) = (&mut self.session, |tag: &str| Response::Done(tag.to_uppercase()));
        Ok(match statement {
            Statement::Query(query) => {
                let planned = session.plan(context, query, &Tables::new()).await?;
                Response::Rows(run_query(context, query, planned).await?)
            }
            Statement::CopyOut(_) => {
                return Err(ErrorKind::Unsupported
                    .error("COPY works only for PostgreSQL clients")
                    .with_hint("run the query itself, with -o csv"));
            }
            Statement::ShowTables => Response::Rows(Session::show_tables(context).await?),
            Statement::ShowViews => Response::Rows(keld_sql_views::show_views(context).await?),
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
                    TransactionCommand::Begin | TransactionCommand::BeginRepeatable => "begin",
                    TransactionCommand::Commit => "commit",
                    TransactionCommand::Rollback => "rollback",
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
                Session::create_table(context, create).await.map(|()| done("create table"))?
            }
            Statement::CreateView(create) => {
                keld_sql_views::create(session, context, create).await?;
                done(if create.is_materialized {
                    "create materialized view"
                } else {
                    "create stream"
                })
            }
            Statement::CreatePlainView(create) => {
                session.create_plain_view(context, create).await.map(|()| done("create view"))?
            }
            Statement::Drop { kind, name, if_exists } => {
                keld_sql_views::drop(context, kind, name, *if_exists).await?;
                done(&format!("drop {kind}"))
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
