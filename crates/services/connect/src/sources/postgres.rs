//! Changes of PostgreSQL's tables: the rows that are there, then everything that happens to them, each
//! change once.
//!
//! | where the database is | what is done |
//! |---|---|
//! | it has no slot | one is made with a snapshot; its rows are read, then the changes since |
//! | it has a slot, and no position is known | the rows were not read to their end: both begin anew |
//! | both are there | changes go on behind the position |
//!
//! A position is the end of the last transaction that was written, or how many of its changes were. The
//! server is told only then that it may forget them.

use std::convert::Infallible;
use std::time::Duration;

use keld_pipes::postgres::{Changes, Column, Table, Told, Type, literal, quoted};
use keld_pipes::{Form, Item, Kind, Options, Setting};
use keld_transport::timer;
use serde_json::{Value, json};

use crate::interface::{Endless, Inflow, Source};
use crate::place::AUTHORITIES;
use crate::positions::{Positions, Whose};
use crate::postgres::{self, Login, Row, Wire};

pub(crate) const SOURCE: Source = Source { kind: &KIND, is_alone: true, sample, run };

const KIND: Kind = Kind {
    name: "postgres",
    about: "Follows tables of PostgreSQL, with Debezium's envelope, on one node at a time.",
    settings: &[
        postgres::HOST,
        postgres::PORT,
        postgres::TLS,
        AUTHORITIES,
        postgres::DATABASE,
        Setting {
            name: "user",
            default: None,
            form: Form::Text,
            about: "a user with REPLICATION who may read the tables",
        },
        postgres::PASSWORD,
        Setting {
            name: "tables",
            default: Some(""),
            form: Form::Text,
            about: "tables, comma separated, such as public.orders; all when empty, which needs a superuser",
        },
        Setting {
            name: "prefix",
            default: Some(""),
            form: Form::Text,
            about: "what topics begin with, PREFIX.SCHEMA.TABLE; the pipe's name when empty",
        },
    ],
};

/// The name of the position.
const PLACE: &str = "place";

/// Changes that are written in one transaction where many come, and so many bytes from the database: nothing is
/// read while they are committed.
const ITEMS_MAX: usize = 20_000;
const BYTES_MAX: usize = 4 << 20;

/// How often the server hears how far this is: after a minute of silence it hangs up.
const STATUS: Duration = Duration::from_secs(10);

fn sample(_options: &Options, _body: &[u8], _now_ns: i64) -> Result<Vec<Item>, String> {
    Err("changes of a database have no sample: try the steps on a record of its topic".to_owned())
}

/// How far changes were written.
#[derive(Clone, Copy, Default, Debug)]
struct Place {
    /// Transactions before it are written.
    end: u64,
    /// One that is written in part: where it was committed, and how many changes.
    at: u64,
    changes: u64,
}

impl Place {
    fn of_json(value: &Value) -> Option<Self> {
        let number = |name: &str| value[name].as_u64();
        Some(Self { end: number("end")?, at: number("at")?, changes: number("changes")? })
    }

    fn position(self) -> (String, Option<Value>) {
        let value = json!({ "end": self.end, "at": self.at, "changes": self.changes });
        (PLACE.to_owned(), Some(value))
    }
}

fn run(flow: Inflow) -> Endless {
    Box::pin(async move {
        let options = &flow.options;
        let login = Login::new(&flow.place, options)?;
        let (mut positions, known) = Positions::begin(&flow, Whose::Cluster).await?;
        let known = known.get(PLACE).and_then(Place::of_json);
        let letters =
            flow.pipe.name.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        let slot = format!("keld_{letters}");
        let prefix = Some(options.text("prefix")).filter(|it| !it.is_empty());
        let changes = Changes::new(prefix.unwrap_or(&flow.pipe.name), options.text("database"));
        let env = &flow.place.env;
        let mut reader = Wire::open(env, &login, false).await?;
        let mut stream = Wire::open(env, &login, true).await?;
        let exists = |from: &str, column: &str| {
            format!("SELECT 1 FROM {from} WHERE {column} = {}", literal(&slot))
        };
        if reader.rows(&exists("pg_publication", "pubname")).await?.is_empty() {
            let tables: Vec<String> = options.list("tables").map(quoted).collect();
            let which = match &tables[..] {
                [] => "ALL TABLES".to_owned(),
                tables => format!("TABLE {}", tables.join(", ")),
            };
            reader.rows(&format!("CREATE PUBLICATION {} FOR {which}", quoted(&slot))).await?;
        }
        let has_slot = !reader.rows(&exists("pg_replication_slots", "slot_name")).await?.is_empty();
        let place = match known.filter(|_| has_slot) {
            Some(place) => place,
            None => {
                if known.is_some() {
                    // Beside the new slot it would say that the rows were read to their end.
                    positions.write(&flow, Vec::new(), vec![(PLACE.to_owned(), None)]).await?;
                }
                if has_slot {
                    let drop = format!("SELECT pg_drop_replication_slot({})", literal(&slot));
                    reader.rows(&drop).await?;
                }
                let create = format!(
                    "CREATE_REPLICATION_SLOT {} LOGICAL pgoutput EXPORT_SNAPSHOT",
                    quoted(&slot)
                );
                let made = stream.rows(&create).await?;
                let made = made.first().map(Vec::as_slice);
                let Some([_, Some(end), Some(snapshot), ..]) = made else {
                    return Err("the server made no snapshot".to_owned());
                };
                let end = place_of(end).ok_or("the server's place in its log cannot be read")?;
                copy(&flow, &mut positions, &changes, &mut reader, (&slot, snapshot)).await?;
                let place = Place { end, ..Place::default() };
                positions.write(&flow, Vec::new(), vec![place.position()]).await?;
                place
            }
        };
        drop(reader);
        let names = literal(&quoted(&slot));
        let begin = format!(
            "START_REPLICATION SLOT {} LOGICAL 0/0 (proto_version '1', publication_names {names})",
            quoted(&slot)
        );
        stream.begin_copy(&begin).await?;
        follow(&flow, &mut positions, changes, stream, place).await
    })
}

/// The place in the log that follows the letter of a message.
fn first_number(message: &[u8]) -> u64 {
    message.get(1..9).and_then(|place| place.try_into().ok()).map_or(0, u64::from_be_bytes)
}

/// `16/B374D848`.
fn place_of(text: &str) -> Option<u64> {
    let (high, low) = text.split_once('/')?;
    Some(u64::from_str_radix(high, 16).ok()? << 32 | u64::from_str_radix(low, 16).ok()?)
}

/// Writes the rows as they are in a snapshot.
async fn copy(
    flow: &Inflow,
    positions: &mut Positions,
    changes: &Changes,
    reader: &mut Wire,
    (publication, snapshot): (&str, &str),
) -> Result<(), String> {
    reader.rows("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY").await?;
    reader.rows(&format!("SET TRANSACTION SNAPSHOT {}", literal(snapshot))).await?;
    let tables = "SELECT schemaname, tablename FROM pg_publication_tables WHERE pubname =";
    for names in reader.rows(&format!("{tables} {}", literal(publication))).await? {
        let [Some(schema), Some(name)] = &names[..] else { continue };
        let full = format!("{}.{}", quoted(schema), quoted(name));
        let keys = reader.keys(&format!("{schema}.{name}")).await?;
        reader.ask(&format!("SELECT * FROM {full}")).await?;
        let mut table = Table { schema: schema.clone(), name: name.clone(), columns: Vec::new() };
        let (mut items, mut bytes) = (Vec::new(), 0);
        loop {
            let row = match reader.next_row().await? {
                Row::Columns(columns) => {
                    let column = |(name, of): (String, Type)| Column {
                        is_key: keys.contains(&name),
                        name,
                        of,
                    };
                    table.columns = columns.into_iter().map(column).collect();
                    continue;
                }
                Row::Values(row) => Some(row),
                Row::End => None,
            };
            let is_over = row.is_none();
            let now_ms = flow.place.env.clock.wall_ms();
            if let Some(row) = row {
                bytes += row.iter().flatten().map(String::len).sum::<usize>();
                items.push(changes.row(&table, row, now_ms));
            }
            let is_enough = items.len() >= ITEMS_MAX || bytes >= BYTES_MAX;
            if is_enough || is_over && !items.is_empty() {
                positions.write(flow, std::mem::take(&mut items), Vec::new()).await?;
                bytes = 0;
            }
            if is_over {
                break;
            }
        }
    }
    reader.rows("COMMIT").await.map(drop)
}

async fn follow(
    flow: &Inflow,
    positions: &mut Positions,
    mut changes: Changes,
    mut stream: Wire,
    mut place: Place,
) -> Result<Infallible, String> {
    let clock = &*flow.place.env.clock;
    let (mut items, mut bytes, mut is_new, mut is_within) = (Vec::new(), 0, false, false);
    // Changes of the transaction that were written before, and of all seen.
    let (mut known, mut seen) = (0, 0);
    let mut safe = place.end;
    loop {
        let due = clock.monotonic() + STATUS;
        let message = timer::until(clock, due, stream.next_copied()).await;
        let now_ms = clock.wall_ms();
        let mut is_asked = message.is_err();
        match message {
            Err(timer::Elapsed) => {}
            Ok(message) => {
                let message = message?;
                match message.first() {
                    // Three numbers of eight bytes stand before a change.
                    Some(b'w') => {
                        let change = message.get(25..).unwrap_or_default();
                        let told = changes.take(change, first_number(&message), now_ms);
                        match told.ok_or("a change of the database cannot be read")? {
                            Told::Begin(at) => {
                                is_within = true;
                                seen = 0;
                                known = match at {
                                    at if at < place.end => u64::MAX,
                                    at if at == place.at => place.changes,
                                    _ => 0,
                                };
                                place.at = at.max(place.at);
                            }
                            Told::Change(new) => {
                                seen += 1;
                                if seen > known {
                                    bytes += change.len();
                                    items.extend(new);
                                    place.changes = seen;
                                    is_new = true;
                                }
                            }
                            Told::End(end) => {
                                is_within = false;
                                if end > place.end {
                                    place = Place { end, ..Place::default() };
                                    is_new |= !items.is_empty();
                                }
                            }
                            Told::WithoutKey(relation) => {
                                let login = Login::new(&flow.place, &flow.options)?;
                                let mut asked = Wire::open(&flow.place.env, &login, false).await?;
                                let keys = asked.keys_of(&relation.to_string()).await?;
                                changes.set_keys(relation, &keys);
                            }
                            Told::Nothing => {}
                        }
                    }
                    // The end of the log, a time, and whether an answer is due.
                    Some(b'k') => {
                        is_asked |= message.get(17).is_some_and(|asked| *asked == 1);
                        // Of what came before it nothing is about these tables.
                        if !is_within && items.is_empty() && !is_new {
                            safe = safe.max(first_number(&message));
                        }
                    }
                    _ => {}
                }
            }
        }
        let is_whole = !is_within && !stream.has_more();
        if is_new && (is_whole || items.len() >= ITEMS_MAX || bytes >= BYTES_MAX) {
            positions.write(flow, std::mem::take(&mut items), vec![place.position()]).await?;
            (is_new, bytes) = (false, 0);
            safe = safe.max(place.end);
            is_asked = true;
        }
        if is_asked {
            stream.confirm(safe, now_ms).await?;
        }
    }
}
