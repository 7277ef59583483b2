//! A minimal client for PostgreSQL's wire protocol (version 3), including logical replication.
//!
//! A message has a type byte, an i32 length that includes itself, and a body. The client's first
//! message has no type byte.

use std::future::poll_fn;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use keld_config::SslOptions;
use keld_env::{Address, Clock, Env, Stream};
use keld_pipes::postgres::{EPOCH_US, Type, identifier, literal, quoted};
use keld_pipes::{Options, Setting, SettingType};
use keld_security::sasl::scram::ScramHash;
use keld_security::sasl::{ClientCredentials, ClientExchange};
use keld_transport::timer;
use keld_transport::tls::TlsConnector;

use crate::worker_context::WorkerContext;

const VERSION: u32 = 3 << 16;
const TLS_REQUEST: u32 = 80_877_103;

/// The maximum size in bytes of a message from the PostgreSQL server. PostgreSQL allows rows of a
/// gigabyte, but rows above this limit would not fit into a Kafka record.
const MESSAGE_BYTES_MAX: usize = 64 << 20;

const READ_BYTES: usize = 64 * 1024;

/// The timeout for connecting to PostgreSQL, and by default for each of its responses.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The SQLSTATE of a missing privilege.
pub(crate) const INSUFFICIENT_PRIVILEGE: &str = "42501";

/// The setting `host` of the `postgres` source and sink: the address of the PostgreSQL server.
pub(crate) const HOST: Setting = Setting {
    name: "host",
    default: Some("127.0.0.1"),
    form: SettingType::Text,
    about: "the host name or address of the PostgreSQL server",
};
pub(crate) const PORT: Setting = Setting {
    name: "port",
    default: Some("5432"),
    form: SettingType::Number(1, 65_535),
    about: "the port of the PostgreSQL server",
};
pub(crate) const TLS: Setting = Setting {
    name: "tls",
    default: Some("false"),
    form: SettingType::Word(&["true", "false"]),
    about: "whether to connect with TLS",
};
pub(crate) const DATABASE: Setting = Setting {
    name: "database",
    default: None,
    form: SettingType::Text,
    about: "the database name",
};
pub(crate) const PASSWORD: Setting = Setting {
    name: "password",
    default: Some(""),
    form: SettingType::Secret,
    about: "the user's password",
};

/// The address, TLS configuration and credentials of a PostgreSQL server.
#[derive(Clone)]
pub(crate) struct PgConfig {
    address: Address,
    tls: Option<SslOptions>,
    database: String,
    user: String,
    password: String,
}

impl PgConfig {
    /// Reads the connection settings of a source or sink.
    pub(crate) fn new(place: &WorkerContext, options: &Options) -> Result<Self, String> {
        let port = u16::try_from(options.number("port")).unwrap_or_default();
        Ok(Self {
            address: Address { host: options.text("host").to_owned(), port },
            tls: options.is("tls").then(|| place.outbound_tls(options)).transpose()?,
            database: options.text("database").to_owned(),
            user: options.text("user").to_owned(),
            password: options.text("password").to_owned(),
        })
    }

    /// If `error` is a PostgreSQL permission error, adds the `GRANT` statement for `privilege`,
    /// such as `SELECT ON orders`, to its text. Returns other errors unchanged.
    pub(crate) fn suggest_grant(&self, error: String, privilege: &str) -> String {
        if sqlstate(&error) != INSUFFICIENT_PRIVILEGE {
            return error;
        }
        format!(
            "{error}: as an administrator, run GRANT {privilege} TO {};",
            identifier(&self.user)
        )
    }
}

/// A connection to PostgreSQL.
pub(crate) struct PgConnection {
    stream: Box<dyn Stream>,
    received: BytesMut,
    clock: Arc<dyn Clock>,
    /// How long to wait for the PostgreSQL server to respond or to accept sent bytes. `None` for
    /// statements that can take any time.
    pub(crate) timeout: Option<Duration>,
}

/// One element of a streamed query result.
pub(crate) enum Row {
    /// The names and types of the columns in a query result.
    Columns(Vec<(String, Type)>),
    Values(Vec<Option<String>>),
    End,
}

/// Encodes a PostgreSQL protocol message from its optional type byte `kind` and its `content`.
fn message(kind: Option<u8>, content: &[u8]) -> Vec<u8> {
    let length = u32::try_from(content.len() + 4).unwrap_or(u32::MAX);
    kind.into_iter().chain(length.to_be_bytes()).chain(content.iter().copied()).collect()
}

/// Extracts the SQLSTATE code from the end of a formatted PostgreSQL error message.
pub(crate) fn sqlstate(error: &str) -> &str {
    error.rsplit_once('(').map_or("", |(_, code)| code.trim_end_matches(')'))
}

/// Whether a PostgreSQL error was caused by the data being written: a cardinality violation, data
/// exception, constraint violation, or a value too large for an index.
pub(crate) fn is_data_error(server_error: &str) -> bool {
    let code = sqlstate(server_error);
    ["21", "22", "23", "54000"].iter().any(|class| code.starts_with(class))
}

/// Formats an `ErrorResponse`, whose fields each have a type byte and a string.
fn server_error(content: &[u8]) -> String {
    let fields = content.split(|byte| *byte == 0);
    let text = |wanted: u8| {
        let mut fields = fields.clone();
        let found = fields.find_map(|field| field.strip_prefix(&[wanted]));
        String::from_utf8_lossy(found.unwrap_or_default()).into_owned()
    };
    format!("PostgreSQL error: {} ({})", text(b'M'), text(b'C'))
}

/// Runs an exchange with the server within `timeout`, if there is one.
async fn within<T>(
    clock: &dyn Clock,
    timeout: Option<Duration>,
    exchange: impl Future<Output = T>,
) -> Result<T, String> {
    let Some(timeout) = timeout else { return Ok(exchange.await) };
    let result = timer::until(clock, clock.monotonic() + timeout, exchange).await;
    result.map_err(|timer::Elapsed| {
        format!("PostgreSQL did not respond within {} s", timeout.as_secs())
    })
}

fn lost() -> String {
    "the connection to PostgreSQL was lost".to_owned()
}

fn malformed() -> String {
    "received a malformed response from PostgreSQL".to_owned()
}

impl PgConnection {
    /// Connects and authenticates. `is_replication` opens a logical replication connection.
    pub(crate) async fn open(
        env: &Env,
        config: &PgConfig,
        is_replication: bool,
    ) -> Result<Self, String> {
        within(&*env.clock, Some(TIMEOUT), Self::connect(env, config, is_replication)).await?
    }

    async fn connect(env: &Env, config: &PgConfig, is_replication: bool) -> Result<Self, String> {
        let told = |error: std::io::Error| error.to_string();
        let stream = env.network.connect(config.address.clone()).await;
        let stream = stream.map_err(|error| format!("cannot connect to PostgreSQL: {error}"))?;
        let mut connection = Self {
            stream,
            received: BytesMut::new(),
            clock: Arc::clone(&env.clock),
            timeout: Some(TIMEOUT),
        };
        if let Some(tls) = config.tls.clone() {
            connection.send(&message(None, &TLS_REQUEST.to_be_bytes())).await?;
            let mut answer = [0];
            poll_fn(|context| connection.stream.poll_read(context, &mut answer))
                .await
                .map_err(told)?;
            if answer != *b"S" {
                return Err("the PostgreSQL server does not support TLS: enable ssl there, or set tls=false".to_owned());
            }
            let own = env.clone();
            let connector = env.block("TLS", move || TlsConnector::new(&own, &tls)).await;
            let connector = connector.ok_or_else(malformed)?.map_err(|error| error.to_string())?;
            let stream =
                connector.connect(connection.stream, &config.address).await.map_err(told)?;
            connection.stream = Box::new(stream);
        }
        let mut start = VERSION.to_be_bytes().to_vec();
        let mut parameters = vec![
            ("user", &*config.user),
            ("database", &config.database),
            ("client_encoding", "UTF8"),
            ("TimeZone", "UTC"),
            ("DateStyle", "ISO"),
            ("application_name", "keld"),
        ];
        if is_replication {
            parameters.push(("replication", "database"));
        }
        for (name, value) in parameters {
            start.extend(format!("{name}\0{value}\0").into_bytes());
        }
        start.push(0);
        connection.send(&message(None, &start)).await?;
        connection.log_in(config, &env.random.uuid().to_string()).await.map_err(|error| {
            let connect = format!("CONNECT ON DATABASE {}", identifier(&config.database));
            if is_replication { error } else { config.suggest_grant(error, &connect) }
        })?;
        // The database's own defaults could round floats, or change the text of `bytea` values.
        connection.rows("SET extra_float_digits = 3; SET bytea_output = hex").await?;
        Ok(connection)
    }

    async fn log_in(&mut self, config: &PgConfig, nonce: &str) -> Result<(), String> {
        let mut exchange = None;
        loop {
            let (kind, content) = self.next().await?;
            match kind {
                b'R' => {
                    let (step, rest) = content.split_at_checked(4).ok_or_else(malformed)?;
                    match step {
                        [.., 0] => {}
                        [.., 3] if config.tls.is_some() => {
                            let password = format!("{}\0", config.password);
                            self.send(&message(Some(b'p'), password.as_bytes())).await?;
                        }
                        [.., 10] => {
                            let hash = ScramHash::Sha256;
                            let (user, password) = (String::new(), config.password.clone());
                            let scram =
                                ClientCredentials::Scram { hash, user, password, is_token: false };
                            let (begun, first) = ClientExchange::begin(scram, nonce);
                            let length =
                                u32::try_from(first.len()).unwrap_or_default().to_be_bytes();
                            let answer = [&b"SCRAM-SHA-256\0"[..], &length, &first].concat();
                            self.send(&message(Some(b'p'), &answer)).await?;
                            exchange = Some(begun);
                        }
                        [.., 11 | 12] => {
                            let exchange = exchange.as_mut().ok_or_else(malformed)?;
                            if let Some(answer) = exchange.answer(rest)? {
                                self.send(&message(Some(b'p'), &answer)).await?;
                            }
                        }
                        _ => {
                            return Err(
                                "PostgreSQL requested an unsupported authentication method: use scram-sha-256 in \
                                 pg_hba.conf and password_encryption, and set the user's password again"
                                    .to_owned(),
                            );
                        }
                    }
                }
                b'Z' => return Ok(()),
                _ => {}
            }
        }
    }

    async fn send(&mut self, bytes: &[u8]) -> Result<(), String> {
        within(&*self.clock, self.timeout, self.stream.write_all(bytes)).await?.map_err(|error| {
            match error.kind() {
                ErrorKind::WriteZero => lost(),
                _ => error.to_string(),
            }
        })
    }

    /// The length of the next message from the PostgreSQL server, or `None` until its header has
    /// arrived.
    fn length(&self) -> Option<usize> {
        let length = self.received.get(1..5)?.try_into().ok()?;
        Some(usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX).saturating_add(1))
    }

    /// Whether a complete message from the PostgreSQL server is already in the receive buffer.
    pub(crate) fn has_more(&self) -> bool {
        self.length().is_some_and(|length| self.received.len() >= length)
    }

    /// Receives the next PostgreSQL message as its type byte and content. An `ErrorResponse`
    /// becomes an error.
    async fn next(&mut self) -> Result<(u8, Bytes), String> {
        match self.receive().await? {
            (b'E', content) => Err(server_error(&content)),
            message => Ok(message),
        }
    }

    /// Receives the next PostgreSQL message, including an `ErrorResponse`, as its type byte and
    /// content. Cancel-safe.
    async fn receive(&mut self) -> Result<(u8, Bytes), String> {
        while !self.has_more() {
            if self.length().is_some_and(|length| length > MESSAGE_BYTES_MAX) {
                return Err(format!(
                    "PostgreSQL sent a row larger than the limit of {MESSAGE_BYTES_MAX} bytes"
                ));
            }
            let Self { stream, received, clock, timeout } = self;
            let read = poll_fn(|context| stream.poll_read_buf(context, received, READ_BYTES));
            let read = within(&**clock, *timeout, read).await?;
            if read.map_err(|error| error.to_string())? == 0 {
                return Err(lost());
            }
        }
        let length = self.length().ok_or_else(malformed)?;
        let mut whole = self.received.split_to(length).freeze();
        let kind = whole.get_u8();
        let content =
            whole.get(4..).map(|content| whole.slice_ref(content)).ok_or_else(malformed)?;
        Ok((kind, content))
    }

    /// Sends a query. Read its result with [`Self::next_row`].
    pub(crate) async fn ask(&mut self, sql: &str) -> Result<(), String> {
        self.send(&message(Some(b'Q'), format!("{sql}\0").as_bytes())).await
    }

    pub(crate) async fn next_row(&mut self) -> Result<Row, String> {
        loop {
            let (kind, mut content) = self.next().await?;
            match kind {
                b'T' => return columns(&mut content).map(Row::Columns).ok_or_else(malformed),
                b'D' => return values(&mut content).map(Row::Values).ok_or_else(malformed),
                b'Z' => return Ok(Row::End),
                _ => {}
            }
        }
    }

    /// Runs a query and collects all rows in memory.
    pub(crate) async fn rows(&mut self, sql: &str) -> Result<Vec<Vec<Option<String>>>, String> {
        self.ask(sql).await?;
        let (mut rows, mut error) = (Vec::new(), None);
        loop {
            // A fatal error is followed by the end of the connection instead of `ReadyForQuery`.
            match self.receive().await.map_err(|lost| error.take().unwrap_or(lost))? {
                (b'D', mut content) => rows.push(values(&mut content).ok_or_else(malformed)?),
                (b'E', content) => error = Some(server_error(&content)),
                (b'Z', _) => return error.map_or(Ok(rows), Err),
                _ => {}
            }
        }
    }

    /// Runs a query that returns `N` columns, and collects its rows as text. `NULL` becomes an
    /// empty string.
    pub(crate) async fn texts<const N: usize>(
        &mut self,
        sql: &str,
    ) -> Result<Vec<[String; N]>, String> {
        let row = |row: Vec<Option<String>>| {
            let texts: Vec<String> = row.into_iter().map(Option::unwrap_or_default).collect();
            texts.try_into().map_err(|_row| malformed())
        };
        self.rows(sql).await?.into_iter().map(row).collect()
    }

    /// Runs a query and returns its single value as text, or an empty string if there is no row.
    pub(crate) async fn value(&mut self, sql: &str) -> Result<String, String> {
        Ok(self.texts(sql).await?.pop().map(|[value]| value).unwrap_or_default())
    }

    /// Runs SQL statements that PostgreSQL may reject. The inner error is the server's rejection,
    /// after which the connection is still usable.
    pub(crate) async fn attempt(&mut self, sql: &str) -> Result<Result<(), String>, String> {
        self.ask(sql).await?;
        let mut done = Ok(());
        loop {
            match self.receive().await? {
                (b'E', content) => done = Err(server_error(&content)),
                (b'Z', _) => return Ok(done),
                _ => {}
            }
        }
    }

    /// The primary key columns of the named table.
    pub(crate) async fn primary_key(&mut self, table: &str) -> Result<Vec<String>, String> {
        self.index_columns(&format!("{}::regclass", literal(&quoted(table))), "i.indisprimary")
            .await
    }

    /// Returns the columns that form the Kafka record key for changes of table `oid`: those of its
    /// replica identity index, or else of its primary key.
    pub(crate) async fn record_key(&mut self, oid: u32) -> Result<Vec<String>, String> {
        let is_key = "CASE c.relreplident WHEN 'i' THEN i.indisreplident ELSE i.indisprimary END";
        self.index_columns(&oid.to_string(), is_key).await
    }

    /// Returns the key columns of the PostgreSQL index that satisfies the SQL `condition`, without
    /// its `INCLUDE` columns.
    async fn index_columns(
        &mut self,
        relation: &str,
        condition: &str,
    ) -> Result<Vec<String>, String> {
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
    pub(crate) async fn resolve_domain(&mut self, of: &mut Type) -> Result<(), String> {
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

    /// Runs a replication command that starts `CopyBoth` mode. Read the stream with
    /// [`Self::next_copied`].
    pub(crate) async fn begin_copy(&mut self, command: &str) -> Result<(), String> {
        self.ask(command).await?;
        while self.next().await?.0 != b'W' {}
        Ok(())
    }

    pub(crate) async fn next_copied(&mut self) -> Result<Bytes, String> {
        loop {
            match self.next().await? {
                (b'd', content) => return Ok(content),
                (b'c', _) => return Err("PostgreSQL ended the replication stream".to_owned()),
                _ => {}
            }
        }
    }

    /// Tells PostgreSQL that all changes up to the LSN `place` have been written to topics, so that
    /// it may remove their WAL.
    pub(crate) async fn confirm(
        &mut self,
        place: u64,
        now_ms: i64,
        wants_reply: bool,
    ) -> Result<(), String> {
        let place = place.to_be_bytes();
        let time = (now_ms.saturating_mul(1000) - EPOCH_US).to_be_bytes();
        let status = [&b"r"[..], &place, &place, &place, &time, &[u8::from(wants_reply)]].concat();
        self.send(&message(Some(b'd'), &status)).await
    }
}

/// Parses a `RowDescription`. Each column has a name, i32 table, i16 number, i32 type, i16 size,
/// i32 modifier and i16 format.
fn columns(content: &mut Bytes) -> Option<Vec<(String, Type)>> {
    let count = content.try_get_u16().ok()?;
    let column = |_| {
        let end = content.iter().position(|byte| *byte == 0)?;
        let name = String::from_utf8_lossy(&content.split_to(end)).into_owned();
        if content.len() < 19 {
            return None;
        }
        content.advance(7);
        let id = content.get_u32();
        content.advance(2);
        let modifier = content.get_i32();
        content.advance(2);
        Some((name, Type { id, modifier }))
    };
    (0..count).map(column).collect()
}

/// Parses a `DataRow`. Each value has an i32 length, −1 for null, and text.
fn values(content: &mut Bytes) -> Option<Vec<Option<String>>> {
    let count = content.try_get_u16().ok()?;
    let value = |_| {
        let Ok(length) = usize::try_from(content.try_get_i32().ok()?) else { return Some(None) };
        let text = (content.len() >= length).then(|| content.split_to(length))?;
        Some(Some(String::from_utf8_lossy(&text).into_owned()))
    };
    (0..count).map(value).collect()
}
