//! A minimal PostgreSQL client: simple queries and logical replication.

pub(crate) mod captured_tables;
pub(crate) mod config;
mod renamed_columns;
pub(crate) mod snapshot_offsets;
mod startup;
mod wire;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use fallible_iterator::FallibleIterator as _;
use keld_env::Env;
use keld_pipes::postgres::{EPOCH_US, Type, decode_text, identifier, literal, quoted};
use postgres_protocol::message::backend::{DataRowBody, Message, RowDescriptionBody};
use postgres_protocol::message::frontend;

pub(crate) use self::config::PgConfig;
use self::wire::{Incoming, MessageStream, TIMEOUT, malformed, server_error, within};
use crate::pipe_error::PipeError;

/// The SQLSTATE of a missing privilege.
pub(crate) const INSUFFICIENT_PRIVILEGE: &str = "42501";

/// The output formats of every connection. They override database defaults that could round floats,
/// change the text of `bytea` values, or make the signs of an interval ambiguous.
const FORMATS: [&str; 3] =
    ["extra_float_digits = 3", "bytea_output = hex", "intervalstyle = postgres"];

/// The status in `ReadyForQuery` of a connection without an open transaction.
const IDLE: u8 = b'I';

impl PgConfig {
    /// If `error` is a PostgreSQL permission error, adds the `GRANT` statement for `privilege`,
    /// such as `SELECT ON orders`, to its text. Returns other errors unchanged.
    pub(crate) fn suggest_grant(&self, error: PipeError, privilege: &str) -> PipeError {
        if error.sqlstate() != INSUFFICIENT_PRIVILEGE {
            return error;
        }
        let user = identifier(&self.user);
        error.with_advice(format!("as an administrator, run GRANT {privilege} TO {user};"))
    }
}

/// A connection to PostgreSQL.
pub(crate) struct PgConnection {
    stream: MessageStream,
    /// How long to wait for the PostgreSQL server to respond or to accept sent bytes. `None` for
    /// statements that can take any time.
    pub(crate) timeout: Option<Duration>,
    /// The `SET LOCAL` statements that start each transaction.
    local_settings: String,
    /// Whether the next query starts a transaction.
    is_idle: bool,
    /// The settings that the server has reported, such as `server_version`.
    parameters: BTreeMap<String, String>,
}

/// One element of a streamed query result.
pub(crate) enum Row {
    /// The names and types of the columns in a query result.
    Columns(Vec<(String, Type)>),
    Values(Vec<Option<String>>),
    /// The first values of a row that is too large to read, and the row's size in bytes.
    Oversized(Vec<Option<String>>, usize),
    End,
}

/// A message of a replication stream.
#[derive(Default)]
pub(crate) struct CopyData {
    pub(crate) content: Bytes,
    /// The message's size in bytes if it is too large to read. `content` is then only its start.
    pub(crate) oversized_bytes: Option<usize>,
}

impl PgConnection {
    /// Connects and authenticates. `is_replication` opens a logical replication connection.
    pub(crate) async fn open(
        env: &Env,
        config: &PgConfig,
        is_replication: bool,
    ) -> Result<Self, PipeError> {
        let connected = Box::pin(startup::connect(env, config, is_replication));
        let stream = within(&*env.clock, Some(TIMEOUT), connected).await??;
        let mut connection = Self {
            stream,
            timeout: Some(TIMEOUT),
            local_settings: String::new(),
            is_idle: true,
            parameters: BTreeMap::new(),
        };
        connection.results().await.map_err(|error| {
            let connect = format!("CONNECT ON DATABASE {}", identifier(&config.database));
            if is_replication { error } else { config.suggest_grant(error, &connect) }
        })??;

        // A replication command must be alone in its query, and no pooler shares such a connection.
        if is_replication {
            // The server decodes each transaction, and exports a snapshot, within one of its own.
            let mut settings = connection.without_time_limits();
            settings.extend(FORMATS.into_iter().chain(connection.unchecked_encoding()));
            connection.rows(&format!("SET {}", settings.join("; SET "))).await?;
        } else {
            FORMATS.into_iter().for_each(|setting| connection.set_local(setting));
        }
        Ok(connection)
    }

    /// Gives every later transaction `setting`, such as `lock_timeout = '30s'`.
    ///
    /// A pooler lends a server connection for one transaction, so a plain `SET` would reach other
    /// clients, and miss this one's next transaction. The statements of one query form a transaction,
    /// which a `BEGIN` among them extends. No statement may follow a `COMMIT` in its query.
    pub(crate) fn set_local(&mut self, setting: &str) {
        self.local_settings.push_str(&format!("SET LOCAL {setting}; "));
    }

    /// The settings that lift the database's time limits, which are meant for short transactions and
    /// would fail every attempt to read a large table.
    pub(crate) fn without_time_limits(&self) -> Vec<&'static str> {
        let version = self.parameters.get("server_version").map_or("", String::as_str);
        let major = version.split(|it: char| !it.is_ascii_digit()).next().unwrap_or_default();
        let mut settings = vec!["statement_timeout = 0", "idle_in_transaction_session_timeout = 0"];
        if major.parse::<u32>().is_ok_and(|major| major >= 17) {
            settings.push("transaction_timeout = 0");
        }
        settings
    }

    /// The setting with which a `SQL_ASCII` database sends values that are not UTF-8, instead of an
    /// error. [`decode_text`] marks them.
    pub(crate) fn unchecked_encoding(&self) -> Option<&'static str> {
        let is_raw = self.parameters.get("server_encoding").is_some_and(|it| it == "SQL_ASCII");
        is_raw.then_some("client_encoding = 'SQL_ASCII'")
    }

    /// Whether a complete message from the PostgreSQL server is already in the receive buffer.
    pub(crate) fn has_more(&self) -> bool {
        self.stream.has_more()
    }

    /// Sends a query. Read its result with [`Self::next_row`].
    pub(crate) async fn send_query(&mut self, sql: &str) -> Result<(), PipeError> {
        let starts_transaction = std::mem::take(&mut self.is_idle);
        let with_settings =
            starts_transaction.then(|| [self.local_settings.as_str(), sql].concat());
        let sql = with_settings.as_deref().unwrap_or(sql);
        self.stream.send(self.timeout, |out| frontend::query(sql, out)).await
    }

    pub(crate) async fn next_row(&mut self) -> Result<Row, PipeError> {
        loop {
            return match self.stream.next(self.timeout).await? {
                Incoming::Message(Message::RowDescription(body)) => {
                    columns(&body).map(Row::Columns)
                }
                Incoming::Message(Message::DataRow(body)) => values(&body).map(Row::Values),
                Incoming::Message(Message::ReadyForQuery(body)) => {
                    self.is_idle = body.status() == IDLE;
                    Ok(Row::End)
                }
                Incoming::Oversized { prefix, bytes } => {
                    Ok(Row::Oversized(leading_values(prefix), bytes))
                }
                _ => continue,
            };
        }
    }

    /// Collects rows until the server is ready for the next query. The inner error is the server's
    /// rejection of a statement, after which the connection is still usable.
    async fn results(&mut self) -> Result<Result<Vec<Vec<Option<String>>>, PipeError>, PipeError> {
        let (mut rows, mut error) = (Vec::new(), None);
        loop {
            // A fatal error is followed by the end of the connection instead of `ReadyForQuery`.
            let incoming = self.stream.receive(self.timeout).await;
            match incoming.map_err(|lost| error.take().unwrap_or(lost))? {
                Incoming::Message(Message::DataRow(body)) => rows.push(values(&body)?),
                Incoming::Message(Message::ErrorResponse(body)) => {
                    error = Some(server_error(&body))
                }
                Incoming::Message(Message::ReadyForQuery(body)) => {
                    self.is_idle = body.status() == IDLE;
                    return Ok(error.map_or(Ok(rows), Err));
                }
                Incoming::Message(Message::ParameterStatus(body)) => {
                    if let (Ok(name), Ok(value)) = (body.name(), body.value()) {
                        self.parameters.insert(name.to_owned(), value.to_owned());
                    }
                }
                Incoming::Message(_) => {}
                Incoming::CopyBoth | Incoming::Oversized { .. } => return Err(malformed()),
            }
        }
    }

    /// Runs a query and collects all rows in memory.
    pub(crate) async fn rows(&mut self, sql: &str) -> Result<Vec<Vec<Option<String>>>, PipeError> {
        self.send_query(sql).await?;
        self.results().await?
    }

    /// Runs a query that returns `N` columns, and collects its rows as text. `NULL` becomes an
    /// empty string.
    pub(crate) async fn texts<const N: usize>(
        &mut self,
        sql: &str,
    ) -> Result<Vec<[String; N]>, PipeError> {
        let row = |row: Vec<Option<String>>| {
            let texts: Vec<String> = row.into_iter().map(Option::unwrap_or_default).collect();
            texts.try_into().map_err(|_row| malformed())
        };
        self.rows(sql).await?.into_iter().map(row).collect()
    }

    /// Runs a query and returns its single value as text, or an empty string if there is no row.
    pub(crate) async fn value(&mut self, sql: &str) -> Result<String, PipeError> {
        Ok(self.texts(sql).await?.pop().map(|[value]| value).unwrap_or_default())
    }

    /// Runs SQL statements that PostgreSQL may reject. The inner error is the server's rejection,
    /// after which the connection is still usable.
    pub(crate) async fn attempt(&mut self, sql: &str) -> Result<Result<(), PipeError>, PipeError> {
        self.send_query(sql).await?;
        Ok(self.results().await?.map(drop))
    }

    /// The primary key columns of the named table.
    pub(crate) async fn primary_key(&mut self, table: &str) -> Result<Vec<String>, PipeError> {
        self.index_columns(&format!("{}::regclass", literal(&quoted(table))), "i.indisprimary")
            .await
    }

    /// Returns the columns that form the Kafka record key for changes of table `oid`: those of its
    /// replica identity index, or else of its primary key.
    pub(crate) async fn record_key(&mut self, oid: u32) -> Result<Vec<String>, PipeError> {
        let is_key = "CASE c.relreplident WHEN 'i' THEN i.indisreplident ELSE i.indisprimary END";
        self.index_columns(&oid.to_string(), is_key).await
    }

    /// Returns the key columns of the PostgreSQL index that satisfies the SQL `condition`, without
    /// its `INCLUDE` columns.
    async fn index_columns(
        &mut self,
        relation: &str,
        condition: &str,
    ) -> Result<Vec<String>, PipeError> {
        let query = format!(
            "SELECT a.attname FROM pg_class c JOIN pg_index i ON i.indrelid = c.oid \
             JOIN pg_attribute a ON a.attrelid = c.oid \
             AND a.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1]) \
             WHERE c.oid = {relation} AND {condition}"
        );
        Ok(self.rows(&query).await?.into_iter().flatten().flatten().collect())
    }

    /// If `of` is a PostgreSQL domain, replaces it by its base type, as the server does in query
    /// results.
    pub(crate) async fn resolve_domain(&mut self, of: &mut Type) -> Result<(), PipeError> {
        while !of.is_built_in() {
            let query = format!(
                "SELECT typbasetype, typtypmod FROM pg_type WHERE typtype = 'd' AND oid = {}",
                of.id
            );
            let Some([id, modifier]) = self.texts(&query).await?.pop() else { break };
            let (id, modifier) =
                id.parse().ok().zip(modifier.parse().ok()).ok_or_else(malformed)?;
            *of = Type { id, modifier };
        }
        Ok(())
    }

    /// Returns the SQL name of each of `types`, or `text` for one that the server does not know.
    pub(crate) async fn type_names(&mut self, types: &[Type]) -> Result<Vec<String>, PipeError> {
        let list = |part: fn(&Type) -> String| types.iter().map(part).collect::<Vec<_>>().join(",");
        let query = format!(
            "SELECT coalesce(nullif(format_type(id, modifier), '???'), 'text') \
             FROM unnest('{{{}}}'::oid[], '{{{}}}'::int[]) WITH ORDINALITY t (id, modifier, n) ORDER BY n",
            list(|it| it.id.to_string()),
            list(|it| it.modifier.to_string()),
        );
        Ok(self.texts(&query).await?.into_iter().map(|[name]| name).collect())
    }

    /// Runs a replication command that starts `CopyBoth` mode. Read the stream with
    /// [`Self::next_copied`].
    pub(crate) async fn begin_copy(&mut self, command: &str) -> Result<(), PipeError> {
        self.send_query(command).await?;
        while !matches!(self.stream.next(self.timeout).await?, Incoming::CopyBoth) {}
        Ok(())
    }

    /// Receives the next message of the replication stream. Cancel-safe.
    pub(crate) async fn next_copied(&mut self) -> Result<CopyData, PipeError> {
        loop {
            return match self.stream.next(self.timeout).await? {
                Incoming::Message(Message::CopyData(body)) => {
                    Ok(CopyData { content: body.into_bytes(), oversized_bytes: None })
                }
                Incoming::Oversized { prefix, bytes } => {
                    Ok(CopyData { content: prefix, oversized_bytes: Some(bytes) })
                }
                Incoming::Message(Message::CopyDone) => {
                    Err(PipeError::unavailable("PostgreSQL ended the replication stream"))
                }
                _ => continue,
            };
        }
    }

    /// Tells PostgreSQL that all changes up to `lsn` have been written to topics, so that it may
    /// remove their WAL.
    pub(crate) async fn confirm(
        &mut self,
        lsn: u64,
        now_ms: i64,
        wants_reply: bool,
    ) -> Result<(), PipeError> {
        let lsn = lsn.to_be_bytes();
        let time = (now_ms.saturating_mul(1000) - EPOCH_US).to_be_bytes();
        let status = [&b"r"[..], &lsn, &lsn, &lsn, &time, &[u8::from(wants_reply)]].concat();
        self.stream
            .send(self.timeout, |out| frontend::CopyData::new(&*status).map(|it| it.write(out)))
            .await
    }
}

fn columns(body: &RowDescriptionBody) -> Result<Vec<(String, Type)>, PipeError> {
    let columns = body.fields().map(|field| {
        Ok((
            field.name().to_owned(),
            Type { id: field.type_oid(), modifier: field.type_modifier() },
        ))
    });
    columns.collect().map_err(|_error| malformed())
}

fn values(body: &DataRowBody) -> Result<Vec<Option<String>>, PipeError> {
    let text = |range| decode_text(body.buffer().get(range).unwrap_or_default());
    let values = body.ranges().map(|range: Option<std::ops::Range<usize>>| Ok(range.map(text)));
    values.collect().map_err(|_error| malformed())
}

/// Parses the complete values at the start of a `DataRow`: an i16 count, then for each value an i32
/// length, which is −1 for null, and text.
fn leading_values(mut prefix: Bytes) -> Vec<Option<String>> {
    let count = prefix.try_get_u16().unwrap_or_default();
    let value = |_| {
        let Ok(length) = usize::try_from(prefix.try_get_i32().ok()?) else { return Some(None) };
        let text = (prefix.len() >= length).then(|| prefix.split_to(length))?;
        Some(Some(decode_text(&text)))
    };
    (0..count).map_while(value).collect()
}
