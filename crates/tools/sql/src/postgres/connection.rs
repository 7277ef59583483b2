//! The simple and the extended query protocol of an authenticated session.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, OnceLock};

use keld_sql_engine::ErrorKind;
use keld_sql_engine::statement::{
    self, CursorCommand, SavepointCommand, Statement, TransactionCommand,
};
use pgwire::api::results::FieldInfo;
use pgwire::messages::data::{NoData, ParameterDescription, RowDescription};
use pgwire::messages::extendedquery::{
    Bind, BindComplete, CloseComplete, Describe, Parse, ParseComplete, TARGET_TYPE_BYTE_STATEMENT,
};
use pgwire::messages::response::{
    CommandComplete, EmptyQueryResponse, ReadyForQuery, TransactionStatus,
};
use pgwire::messages::startup::ParameterStatus;
use pgwire::messages::{PgWireBackendMessage as Backend, PgWireFrontendMessage as Frontend};
use tokio::net::TcpStream;
use tokio::sync::Notify;

use super::block::Block;
use super::portal::{Portal, Prepared};
use super::socket::{Failed, Socket, closed};
use super::{copy, encoding};
use crate::executor::{Executor, Response, change_of};

const PREPARED_MAX: usize = 1000;

/// Each open portal can hold a running query with its own broker connections.
const PORTALS_MAX: usize = 16;

pub(super) struct Connection {
    socket: Socket,
    executor: Executor,
    /// By name. The unnamed statement and portal have the empty name.
    prepared: HashMap<String, Arc<Prepared>>,
    portals: HashMap<String, Portal>,
    /// The open transaction block, which keeps portals and cursors open.
    block: Option<Block>,
    /// The time zone that the client has been told.
    reported_zone: String,
}

fn missing(what: &str, name: &str) -> Failed {
    Failed::new(
        if what == "portal" { "34000" } else { "26000" },
        format!("{what} \"{name}\" does not exist"),
    )
}

fn check_room<T>(
    open: &HashMap<String, T>,
    name: &str,
    max: usize,
    what: &str,
) -> Result<(), Failed> {
    if open.len() >= max && !open.contains_key(name) {
        return Err(ErrorKind::Limit
            .error(format!("a session can have at most {max} {what}"))
            .into());
    }
    Ok(())
}

impl Connection {
    pub(super) fn new(socket: Socket, executor: Executor) -> Self {
        Self {
            reported_zone: executor.session.settings.show("timezone").unwrap_or_default(),
            socket,
            executor,
            prepared: HashMap::new(),
            portals: HashMap::new(),
            block: None,
        }
    }

    /// Processes messages until the client leaves. `watcher` is a second handle of the socket.
    pub(super) async fn run(
        &mut self,
        cancel: &Notify,
        exit_reason: &OnceLock<String>,
        watcher: &TcpStream,
    ) -> io::Result<()> {
        self.ready().await?;
        let mut skips_to_sync = false;
        while let Some(message) = self.socket.receive().await? {
            let ends_cycle = matches!(message, Frontend::Query(_) | Frontend::Sync(_));
            match message {
                Frontend::Terminate(_) => break,
                Frontend::Sync(_) => skips_to_sync = false,
                _ if skips_to_sync => continue,
                _ => {}
            }
            let handled = tokio::select! {
                biased;
                () = cancel.notified() => Err(ErrorKind::Canceled.error("canceling statement due to user request").into()),
                handled = self.handle(message) => handled,
                // A busy query leaves no budget for this branch.
                () = tokio::task::unconstrained(closed(watcher)) => break,
            };
            if let Some(reason) = exit_reason.get() {
                return self.socket.refuse("53200", reason.clone()).await;
            }
            match handled {
                Ok(()) => {}
                Err(Failed::Connection(error)) => return Err(error),
                Err(Failed::Statement(error)) => {
                    if let Some(block) = &mut self.block {
                        block.has_failed = true;
                    }
                    self.socket.send(Backend::ErrorResponse((*error).into())).await?;
                    self.socket.flush().await?;
                    skips_to_sync = !ends_cycle;
                }
            }
            if ends_cycle {
                self.ready().await?;
            }
        }
        Ok(())
    }

    /// Stops the running queries, and returns the socket for a last message.
    pub(super) fn into_socket(self) -> Socket {
        self.socket
    }

    async fn ready(&mut self) -> io::Result<()> {
        if self.block.is_none() {
            self.portals.clear();
        }

        // Drivers convert binary timestamps to this zone.
        let zone = self.executor.session.settings.show("timezone").unwrap_or_default();
        if zone != self.reported_zone {
            let status = ParameterStatus::new("TimeZone".to_owned(), zone.clone());
            self.socket.send(Backend::ParameterStatus(status)).await?;
            self.reported_zone = zone;
        }

        let status = if self.block.is_some() {
            TransactionStatus::Transaction
        } else {
            TransactionStatus::Idle
        };
        self.socket.send(Backend::ReadyForQuery(ReadyForQuery::new(status))).await?;
        self.socket.flush().await
    }

    async fn handle(&mut self, message: Frontend) -> Result<(), Failed> {
        let response = match message {
            Frontend::Query(query) => return Box::pin(self.simple_query(&query.query)).await,
            Frontend::Describe(describe) => return self.describe(describe).await,
            Frontend::Execute(execute) => {
                // The portal is put back only after success, so a failed or canceled query stops.
                let name = execute.name.unwrap_or_default();
                let mut portal =
                    self.portals.remove(&name).ok_or_else(|| missing("portal", &name))?;
                let limit = usize::try_from(execute.max_rows)
                    .ok()
                    .filter(|it| *it > 0)
                    .unwrap_or(usize::MAX);
                self.execute(&mut portal, limit).await?;
                self.portals.insert(name, portal);
                return Ok(());
            }
            Frontend::Parse(parse) => {
                self.parse(parse).map(|()| Backend::ParseComplete(ParseComplete::new()))?
            }
            Frontend::Bind(bind) => {
                self.bind(bind).map(|()| Backend::BindComplete(BindComplete::new()))?
            }
            Frontend::Close(close) => {
                let name = close.name.unwrap_or_default();
                match close.target_type {
                    TARGET_TYPE_BYTE_STATEMENT => drop(self.prepared.remove(&name)),
                    _ => drop(self.portals.remove(&name)),
                }
                Backend::CloseComplete(CloseComplete::new())
            }
            Frontend::Flush(_) => return Ok(self.socket.flush().await?),
            Frontend::Sync(_) => return Ok(()),
            _ => return Err(Failed::new("08P01", "unexpected message")),
        };
        Ok(self.socket.send(response).await?)
    }

    async fn simple_query(&mut self, script: &str) -> Result<(), Failed> {
        let statements = statement::parse(script)?;
        if statements.is_empty() {
            self.socket.send(Backend::EmptyQueryResponse(EmptyQueryResponse::new())).await?;
        }
        for statement in statements {
            let bind = Bind::new(None, None, Vec::new(), Vec::new(), Vec::new());
            let mut portal = Portal::new(Prepared::new(Some(statement), Vec::new()), bind);
            if let Some(fields) = self.start(&mut portal).await? {
                self.socket.send(row_description(Some(&fields))).await?;
            }
            self.execute(&mut portal, usize::MAX).await?;
        }
        Ok(())
    }

    fn parse(&mut self, parse: Parse) -> Result<(), Failed> {
        let (name, mut statements) =
            (parse.name.unwrap_or_default(), statement::parse(&parse.query)?);
        if statements.len() > 1 {
            return Err(ErrorKind::Syntax
                .error("a prepared statement must be a single statement")
                .into());
        }
        check_room(&self.prepared, &name, PREPARED_MAX, "prepared statements")?;
        self.prepared.insert(name, Prepared::new(statements.pop(), parse.type_oids));
        Ok(())
    }

    fn bind(&mut self, bind: Bind) -> Result<(), Failed> {
        let (name, statement) = (
            bind.portal_name.clone().unwrap_or_default(),
            bind.statement_name.as_deref().unwrap_or_default(),
        );
        let prepared = Arc::clone(
            self.prepared.get(statement).ok_or_else(|| missing("prepared statement", statement))?,
        );
        check_room(&self.portals, &name, PORTALS_MAX, "open cursors")?;
        self.portals.insert(name, Portal::new(prepared, bind));
        Ok(())
    }

    async fn describe(&mut self, describe: Describe) -> Result<(), Failed> {
        let name = describe.name.unwrap_or_default();
        let fields = if describe.target_type == TARGET_TYPE_BYTE_STATEMENT {
            let prepared = self
                .prepared
                .get(&name)
                .cloned()
                .ok_or_else(|| missing("prepared statement", &name))?;
            self.prepare_block(&prepared).await?;
            let (parameters, schema) = Box::pin(prepared.describe(&mut self.executor)).await?;
            let types =
                parameters.iter().map(|parameter| parameter.postgres_type().oid()).collect();
            self.socket
                .send(Backend::ParameterDescription(ParameterDescription::new(types)))
                .await?;
            schema.map(|schema| encoding::fields(&schema, &[])).transpose()?
        } else {
            let mut portal = self.portals.remove(&name).ok_or_else(|| missing("portal", &name))?;
            let fields = self.start(&mut portal).await?;
            self.portals.insert(name, portal);
            fields
        };
        Ok(self.socket.send(row_description(fields.as_deref())).await?)
    }

    /// Starts a statement that returns rows, and returns its columns. `FETCH` has its cursor's.
    async fn start(&mut self, portal: &mut Portal) -> Result<Option<Arc<Vec<FieldInfo>>>, Failed> {
        if let Some(Statement::Cursor(CursorCommand::Fetch(name, _))) = &portal.prepared.statement {
            let cursor = self.portals.get_mut(name).ok_or_else(|| missing("portal", name))?;
            return cursor.set_formats(portal.formats());
        }
        self.prepare_block(&portal.prepared).await?;
        portal.start(&mut self.executor).await
    }

    /// Runs the statement of `portal` on a cursor, which is a portal too. Returns the command tag.
    async fn use_cursor(
        &mut self,
        portal: &mut Portal,
        command: &CursorCommand,
    ) -> Result<String, Failed> {
        match command {
            CursorCommand::Declare(name, query) => {
                if self.block.is_none() {
                    return Err(Failed::new("25P01", "a cursor needs a transaction block"));
                }
                if self.portals.contains_key(name) {
                    return Err(Failed::new("42P03", format!("cursor \"{name}\" already exists")));
                }
                check_room(&self.portals, name, PORTALS_MAX, "open cursors")?;

                let mut cursor = portal.cursor(query);
                cursor.start(&mut self.executor).await?;
                self.portals.insert(name.clone(), cursor);
                Ok("DECLARE CURSOR".to_owned())
            }
            CursorCommand::Fetch(name, count) => {
                let mut cursor =
                    self.portals.remove(name).ok_or_else(|| missing("portal", name))?;
                cursor.start(&mut self.executor).await?;
                cursor.set_formats(portal.formats())?;
                let sent = cursor.send_rows(&mut self.socket, *count).await?;
                self.portals.insert(name.clone(), cursor);
                Ok(format!("FETCH {sent}"))
            }
            CursorCommand::Close(name) => {
                self.portals.remove(name).ok_or_else(|| missing("portal", name))?;
                Ok("CLOSE CURSOR".to_owned())
            }
        }
    }

    async fn control_block(&mut self, command: TransactionCommand) -> Result<(), Failed> {
        self.executor.session.transaction(command);
        let mut block = self.block.take().unwrap_or_default();
        match command {
            TransactionCommand::Begin { .. } => self.block = Some(block),
            TransactionCommand::Rollback => block.roll_back()?,
            TransactionCommand::Commit => {
                let warnings = block.commit(&mut self.executor).await?;
                self.socket.warn(warnings).await?;
            }
        }
        Ok(())
    }

    /// Lets a statement see the changes that its transaction block has held back.
    async fn prepare_block(&mut self, prepared: &Prepared) -> Result<(), Failed> {
        if let (Some(block), Some(statement)) = (&mut self.block, &prepared.statement) {
            let warnings = Box::pin(block.prepare(&mut self.executor, statement)).await?;
            self.socket.warn(warnings).await?;
        }
        Ok(())
    }

    async fn execute(&mut self, portal: &mut Portal, limit: usize) -> Result<(), Failed> {
        self.prepare_block(&portal.prepared).await?;
        if portal.start(&mut self.executor).await?.is_some() {
            return portal.execute(&mut self.socket, limit).await;
        }
        Box::pin(self.execute_command(portal)).await
    }

    /// Runs a statement that is no query.
    async fn execute_command(&mut self, portal: &mut Portal) -> Result<(), Failed> {
        let prepared = Arc::clone(&portal.prepared);
        let Some(statement) = &prepared.statement else {
            return Ok(self
                .socket
                .send(Backend::EmptyQueryResponse(EmptyQueryResponse::new()))
                .await?);
        };
        match statement {
            Statement::CopyOut(out) => {
                return copy::send(&mut self.socket, &mut self.executor, out).await;
            }
            Statement::Cursor(command) => {
                let tag = self.use_cursor(portal, command).await?;
                let complete = Backend::CommandComplete(CommandComplete::new(tag));
                return Ok(self.socket.send(complete).await?);
            }
            Statement::Transaction(command) => self.control_block(*command).await?,
            Statement::Savepoint(SavepointCommand::Rollback, _) => {
                self.block.as_mut().map_or(Ok(()), Block::return_to_savepoint)?
            }
            Statement::Deallocate(Some(name)) => drop(self.prepared.remove(name)),
            Statement::Deallocate(None) => self.prepared.clear(),
            Statement::CloseAll => self.portals.clear(),
            Statement::DiscardAll => {
                self.portals.clear();
                self.prepared.clear();
            }
            _ => {}
        }
        if let (Some(block), Some((tag, _))) = (&mut self.block, change_of(statement)) {
            Box::pin(block.defer(&mut self.executor, statement)).await?;
            return Ok(self
                .socket
                .send(Backend::CommandComplete(CommandComplete::new(tag)))
                .await?);
        }

        let context = self.executor.session.begin();
        if let Response::Done(tag) = self.executor.execute(&context, statement).await? {
            self.socket.warn(context.progress().notices()).await?;
            self.socket.send(Backend::CommandComplete(CommandComplete::new(tag))).await?;
        }
        Ok(())
    }
}

fn row_description(fields: Option<&Vec<FieldInfo>>) -> Backend {
    match fields {
        Some(fields) => {
            Backend::RowDescription(RowDescription::new(fields.iter().map(Into::into).collect()))
        }
        None => Backend::NoData(NoData::new()),
    }
}
