//! `keld schema`: manages the schema registry.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand, ValueEnum};
use keld_client::Client;
use keld_config::Text;
use keld_env::Env;
use serde_json::{Value, json};

use super::{Connect, Shown};
use keld_ops::failure::{Failure, Outcome};
use keld_ops::files;
use keld_ops::registry::{RegistryRefusal, SchemaRegistry, ask};
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};

pub(super) const EXAMPLES: &str = "\
Examples:
  keld schema register orders-value order.avsc
  keld schema check orders-value order.avsc     # may it follow? exit code 1 if not
  keld schema list -o json";

// Global, so that the options are also accepted before the subcommand.
#[derive(Debug, Args)]
#[command(mut_args(|option| option.global(true)))]
pub(super) struct Schema {
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
    #[command(subcommand)]
    verb: Verb,
}

/// A schema format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(super) enum Format {
    Avro,
    Json,
    Protobuf,
}

impl Format {
    /// Detects the format from the file extension.
    pub(super) fn of(file: &Path) -> Option<Self> {
        match file.extension()?.to_str()? {
            "avsc" => Some(Self::Avro),
            "json" => Some(Self::Json),
            "proto" => Some(Self::Protobuf),
            _ => None,
        }
    }

    /// The registry's `schemaType` name.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Json => "JSON",
            Self::Protobuf => "PROTOBUF",
        }
    }
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// List subjects with their latest versions.
    List {
        /// Include soft-deleted subjects.
        #[arg(long)]
        deleted: bool,
    },
    /// Show the versions of a subject.
    Versions {
        /// Subject name.
        subject: String,
    },
    /// Print a schema.
    Get {
        /// Subject name or schema ID.
        subject: String,
        /// Schema version.
        #[arg(default_value = "latest")]
        version: String,
    },
    /// Register a schema and print its ID.
    Register(Sent),
    /// Check a schema's compatibility with a subject and list any incompatibilities.
    Check(Sent),
    /// List the incompatibilities between two versions.
    Diff {
        /// Subject name.
        subject: String,
        /// The earlier version.
        from: String,
        /// The later version.
        #[arg(default_value = "latest")]
        to: String,
    },
    /// Delete a subject or one of its versions.
    Delete {
        /// Subject name.
        subject: String,
        /// Delete only this version.
        version: Option<String>,
        /// Hard-delete, so that the schema IDs no longer resolve. Requires a prior soft delete.
        #[arg(long)]
        permanent: bool,
    },
    /// Show or set the compatibility level: BACKWARD, FORWARD, FULL (each also _TRANSITIVE) or
    /// NONE.
    Config {
        /// Subject name (default: the global level).
        #[arg(long)]
        subject: Option<String>,
        /// Compatibility level to set.
        level: Option<String>,
    },
    /// Show or set the registry mode: READWRITE, READONLY or IMPORT.
    Mode {
        /// Subject name (default: the global mode).
        #[arg(long)]
        subject: Option<String>,
        /// The mode to set.
        mode: Option<String>,
    },
}

#[derive(Debug, Args)]
struct Sent {
    /// Subject name. Most clients use TOPIC-value or TOPIC-key.
    subject: String,
    /// Schema file, or - for standard input.
    file: PathBuf,
    /// Schema format (default: from the extension .avsc, .json or .proto).
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// Reference to another schema (repeatable).
    #[arg(long, value_name = "NAME=SUBJECT:VERSION")]
    reference: Vec<String>,
}

impl Sent {
    fn body(&self, console: &mut Terminal) -> Result<Value, Failure> {
        let name = self.file.display().to_string();
        let text = if name == "-" {
            let mut bytes = Vec::new();
            if let Some(mut input) = console.take_input() {
                input.read_to_end(&mut bytes)?;
            }
            // Some shells pipe UTF-16 or add a byte-order mark.
            let text = Text::decode(bytes).and_then(Text::certain);
            text.map_err(|error| Failure::failed(format!("standard input: {error}")))?
        } else {
            files::text(&name)?
        };
        let format = self.format.or_else(|| Format::of(&self.file)).ok_or_else(|| {
            Failure::usage(format!("say with --format what {} holds", self.file.display()))
        })?;
        let mut references = Vec::new();
        for text in &self.reference {
            let parts = text.split_once('=').and_then(|(name, rest)| {
                let (subject, version) = rest.rsplit_once(':')?;
                Some((name, subject, version.parse::<i32>().ok()?))
            });
            let (name, subject, version) = parts.ok_or_else(|| {
                Failure::usage(format!("write --reference {text} as NAME=SUBJECT:VERSION"))
            })?;
            references.push(json!({ "name": name, "subject": subject, "version": version }));
        }
        Ok(json!({ "schema": text, "schemaType": format.name(), "references": references }))
    }
}

pub(super) async fn run(console: &mut Terminal, env: &Env, schema: Schema) -> Outcome {
    let Schema { connect, shown, verb } = schema;
    if let Verb::Delete { subject, .. } = &verb {
        connect.confirm(console, &format!("delete schemas of {subject}"))?;
    }
    let settings = connect.settings()?;
    let client = Client::connect(env.clone(), connect.config(&settings)?).await?;
    carry_out(console, &SchemaRegistry::open(env, client), verb, shown.form()).await
}

async fn carry_out(
    console: &mut Terminal,
    registry: &SchemaRegistry,
    verb: Verb,
    form: Form,
) -> Outcome {
    let answer = match verb {
        Verb::List { deleted } => {
            let deleted = if deleted { "true" } else { "false" };
            let query = [("subjectPrefix", ":*:"), ("latestOnly", "true"), ("deleted", deleted)];
            let all = ask(registry, "GET", &["schemas"], &query, Value::Null).await?;
            if form == Form::Table {
                rows(&all).print(console, form);
                return Ok(());
            }
            all
        }
        Verb::Versions { subject } => {
            let path = ["subjects", subject.as_str(), "versions"];
            let numbers = ask(registry, "GET", &path, &[], Value::Null).await?;
            let mut all = Vec::new();
            for number in numbers.as_array().into_iter().flatten().map(Value::to_string) {
                let path = ["subjects", subject.as_str(), "versions", &number];
                all.push(ask(registry, "GET", &path, &[], Value::Null).await?);
            }
            let all = Value::Array(all);
            if form == Form::Table {
                rows(&all).print(console, form);
                return Ok(());
            }
            all
        }
        Verb::Get { subject, version } => {
            let by_id = subject.parse::<i32>().is_ok();
            let path = if by_id {
                vec!["schemas", "ids", &subject]
            } else {
                vec!["subjects", &subject, "versions", &version]
            };
            let found = ask(registry, "GET", &path, &[], Value::Null).await?;
            if form == Form::Table {
                console.line(readable(&found));
                return Ok(());
            }
            found
        }
        Verb::Register(sent) => {
            let body = sent.body(console)?;
            let path = ["subjects", &sent.subject, "versions"];
            let answer = ask(registry, "POST", &path, &[], body).await?;
            if form == Form::Table {
                let (version, id) = (&answer["version"], &answer["id"]);
                console.line(format!("{} version {version} has id {id}", sent.subject));
                return Ok(());
            }
            answer
        }
        Verb::Check(sent) => {
            let answer = may_follow(registry, &sent.subject, sent.body(console)?).await?;
            let is_compatible = answer["is_compatible"] == true;
            if form == Form::Json {
                console.json(answer);
            } else if is_compatible {
                console.line(format!("the schema may follow those of {}", sent.subject));
            } else {
                print_reasons(console, &answer["messages"]);
            }
            return if is_compatible { Ok(()) } else { Err(Failure::Silent) };
        }
        Verb::Diff { subject, from, to } => {
            let found = json!(registry.compare(&subject, &from, &to).await?);
            if form == Form::Table {
                print_reasons(console, &found);
                return Ok(());
            }
            found
        }
        Verb::Delete { subject, version, permanent } => {
            let mut path = vec!["subjects", subject.as_str()];
            if let Some(version) = &version {
                path.extend(["versions", version.as_str()]);
            }
            let query = [("permanent", if permanent { "true" } else { "false" })];
            ask(registry, "DELETE", &path, &query, Value::Null).await?
        }
        Verb::Config { subject, level } => {
            let body = level.map(|level| json!({ "compatibility": level }));
            setting(registry, "config", subject, body).await?
        }
        Verb::Mode { subject, mode } => {
            let body = mode.map(|mode| json!({ "mode": mode }));
            setting(registry, "mode", subject, body).await?
        }
    };
    console.json(answer);
    Ok(())
}

/// Sets the subject's or the global `config` or `mode` if `body` is given. Otherwise reads it.
async fn setting(
    registry: &SchemaRegistry,
    what: &str,
    subject: Option<String>,
    body: Option<Value>,
) -> Result<Value, RegistryRefusal> {
    let path: Vec<&str> = std::iter::once(what).chain(subject.as_deref()).collect();
    match body {
        Some(body) => ask(registry, "PUT", &path, &[], body).await,
        None => ask(registry, "GET", &path, &[("defaultToGlobal", "true")], Value::Null).await,
    }
}

/// Checks a schema's compatibility with a subject and returns the reasons for a failure.
pub(super) async fn may_follow(
    registry: &SchemaRegistry,
    subject: &str,
    body: Value,
) -> Result<Value, RegistryRefusal> {
    let path = ["compatibility", "subjects", subject, "versions"];
    ask(registry, "POST", &path, &[("verbose", "true")], body).await
}

fn print_reasons(console: &mut Terminal, reasons: &Value) {
    let reasons = reasons.as_array().map(Vec::as_slice).unwrap_or_default();
    if reasons.is_empty() {
        console.line("each reads what the other writes");
    }
    for reason in reasons {
        console.line(reason.as_str().unwrap_or_default());
    }
}

fn rows(schemas: &Value) -> Rows {
    let mut rows = Rows::new(&["subject", "version", "id", "format"]);
    for schema in schemas.as_array().into_iter().flatten() {
        let fields = ["subject", "version", "id", "schemaType"];
        rows.push(fields.map(|field| schema[field].clone()).to_vec());
    }
    rows
}

/// The schema text, pretty-printed if it is JSON.
fn readable(schema: &Value) -> String {
    let text = schema["schema"].as_str().unwrap_or_default();
    match serde_json::from_str::<Value>(text) {
        Ok(json) => format!("{json:#}"),
        Err(_) => text.trim_end().to_owned(),
    }
}
