//! `keld`'s own verbs: tables or JSON, examples in the help, and a hint with every failure.

mod acl;
mod apply;
mod bench;
mod cert;
mod cluster;
mod config;
mod confirm;
mod consume;
mod group;
mod link;
mod log;
mod pipe;
mod produce;
mod profile;
mod role;
mod schema;
mod secure;
mod topic;
mod transaction;
mod watch;
mod why;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, CommandFactory, FromArgMatches, Parser, Subcommand};
use keld_client::{Admin, ClientConfig};
use keld_config::Properties;
use keld_config::Scope;
use keld_env::Env;
use keld_types::TopicName;

pub use self::consume::{Piece, Records, Tail, Wanted, write_record};
use crate::Lent;
use crate::console::Console;
use crate::failure::{Failure, Outcome};
use crate::output::Form;
use crate::profiles;
use crate::shared::{DEFAULT_BOOTSTRAP, add_pairs, admin, client_config, properties, topic_name};

/// The verbs with what they do.
pub(crate) const NAMES: [(&str, &str); 19] = [
    ("topic", "Create, list, describe, change and delete topics"),
    ("produce", "Write records from standard input or a file"),
    ("consume", "Read records"),
    ("group", "Look at consumer groups, reset their offsets"),
    ("transaction", "Look at transactions, end those that nobody ends"),
    ("config", "Show and change settings of topics, brokers and groups"),
    ("apply", "Make topics, users, rights and schemas what a folder says"),
    ("acl", "Show, give and take rights"),
    ("schema", "Look at schemas, register, check and delete them"),
    ("role", "Rights under a name, for users and groups"),
    ("secure", "Say what is open to whom, and how to close it"),
    ("cluster", "Look at a cluster's health and parts, drain and rebalance brokers"),
    ("why", "Say what holds up a topic, a group or a client, and since when"),
    ("link", "Mirror topics of another cluster, fail over and back"),
    ("pipe", "Bring events in from programs, files and machines, and records out"),
    ("cert", "Make certificates to try TLS with"),
    ("log", "Look into the files of a partition"),
    ("bench", "Measure how fast a cluster is, or two side by side"),
    ("profile", "Keep clusters by name"),
];

#[derive(Debug, Parser)]
#[command(name = "keld", disable_help_subcommand = true, subcommand_required = true)]
struct Line {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Create, list, describe, change and delete topics.
    #[command(subcommand, after_help = topic::EXAMPLES)]
    Topic(topic::Topic),
    /// Write records from standard input or a file.
    #[command(after_help = produce::EXAMPLES)]
    Produce(produce::Produce),
    /// Read records.
    #[command(after_help = consume::EXAMPLES)]
    Consume(consume::Consume),
    /// Look at consumer groups, reset their offsets.
    #[command(subcommand, after_help = group::EXAMPLES)]
    Group(group::Group),
    /// Look at transactions, end those that nobody ends.
    #[command(subcommand, after_help = transaction::EXAMPLES)]
    Transaction(transaction::Transaction),
    /// Show and change settings of topics, brokers and groups.
    #[command(subcommand, after_help = config::EXAMPLES)]
    Config(config::Config),
    /// Make topics, users, rights and schemas what a folder says.
    #[command(after_help = apply::EXAMPLES)]
    Apply(apply::Apply),
    /// Show, give and take rights.
    #[command(subcommand, after_help = acl::EXAMPLES)]
    Acl(acl::AclVerb),
    /// Look at schemas, register, check and delete them.
    #[command(after_help = schema::EXAMPLES)]
    Schema(schema::Schema),
    /// Rights under a name, for users and groups.
    #[command(subcommand, after_help = role::EXAMPLES)]
    Role(role::RoleVerb),
    /// Say what is open to whom, and how to close it.
    #[command(after_help = secure::EXAMPLES)]
    Secure(secure::Secure),
    /// Look at a cluster's health and parts, drain and rebalance brokers.
    #[command(subcommand, after_help = cluster::EXAMPLES)]
    Cluster(cluster::Cluster),
    /// Say what holds up a topic, a group or a client, and since when.
    #[command(after_help = why::EXAMPLES)]
    Why(why::Why),
    /// Mirror topics of another cluster, fail over and back.
    #[command(subcommand, after_help = link::EXAMPLES)]
    Link(link::Link),
    /// Bring events in from programs, files and machines, and records out.
    #[command(subcommand, after_help = pipe::EXAMPLES)]
    Pipe(pipe::PipeVerb),
    /// Make certificates to try TLS with: an authority, nodes, clients.
    #[command(after_help = cert::EXAMPLES)]
    Cert(cert::Cert),
    /// Look into the files of a partition.
    #[command(subcommand, after_help = log::EXAMPLES)]
    Log(log::Log),
    /// Measure how fast a cluster is, or two side by side.
    #[command(subcommand, after_help = bench::EXAMPLES)]
    Bench(bench::Bench),
    /// Keep clusters by name.
    #[command(subcommand, after_help = profile::EXAMPLES)]
    Profile(profile::Profile),
}

/// Topics, as words behind the verb or each after `-t`.
#[derive(Debug, Args)]
struct Topics {
    /// Topics.
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// A topic, too; may stand several times.
    #[arg(short, long = "topic", value_name = "TOPIC")]
    topic: Vec<String>,
}

impl Topics {
    /// All of them; they may be none.
    fn any(&self) -> Result<Vec<TopicName>, Failure> {
        self.topics.iter().chain(&self.topic).map(|name| topic_name(name)).collect()
    }

    /// At least one.
    fn names(&self) -> Result<Vec<TopicName>, Failure> {
        let names = self.any()?;
        if names.is_empty() {
            return Err(Failure::usage("no topic is named; `keld topic list` shows them all"));
        }
        Ok(names)
    }

    /// Just one.
    fn one(&self) -> Result<TopicName, Failure> {
        let mut names = self.names()?;
        match names.pop() {
            Some(name) if names.is_empty() => Ok(name),
            _ => Err(Failure::usage("several topics are named, and one is needed")),
        }
    }
}

/// How to reach the cluster.
#[derive(Debug, Args)]
struct Connect {
    #[command(flatten)]
    bootstrap: Bootstrap,
    /// A client setting by Kafka's name; may stand several times.
    #[arg(short = 'X', value_name = "KEY=VALUE")]
    setting: Vec<String>,
    /// Properties file with client settings.
    #[arg(long, value_name = "FILE")]
    command_config: Option<String>,
    /// A cluster that `keld profile` keeps.
    #[arg(short = 'P', long, env = "KELD_PROFILE", value_name = "NAME")]
    profile: Option<String>,
    /// The name of a cluster of production, where it would be asked for.
    #[arg(long, value_name = "NAME", hide_short_help = true)]
    yes: Option<String>,
}

impl Connect {
    /// The settings of the profile, of the file and of `-X`: each wins over those before.
    fn settings(&self) -> Result<Properties, Failure> {
        let mut settings = match self.profile.as_deref() {
            None | Some("") => Properties::new(),
            Some(name) => profiles::read(&profiles::folder()?, name)?,
        };
        for (name, value) in properties(self.command_config.as_deref())?.iter() {
            settings.set(name, value);
        }
        add_pairs(&mut settings, &self.setting);
        Ok(settings)
    }

    /// What the settings amount to, with the cluster that is meant.
    fn config(&self, settings: &Properties) -> Result<ClientConfig, Failure> {
        client_config(self.servers(settings)?, settings, "keld")
    }

    /// The addresses of the cluster that is meant.
    fn servers<'a>(&'a self, settings: &'a Properties) -> Result<&'a str, Failure> {
        let by_setting = settings.get(BOOTSTRAP_SERVERS).map(str::trim);
        let typed = |pair: &String| {
            pair.split_once('=').is_some_and(|(name, _)| name.trim() == BOOTSTRAP_SERVERS)
        };
        Ok(match by_setting {
            Some(servers) if !self.bootstrap.is_typed => servers,
            Some(servers)
                if servers != self.bootstrap.servers && self.setting.iter().any(typed) =>
            {
                return Err(Failure::usage(format!(
                    "-b names {} and -X {BOOTSTRAP_SERVERS}={servers}: which cluster is meant?",
                    self.bootstrap.servers
                )));
            }
            _ => &self.bootstrap.servers,
        })
    }

    fn admin(&self, env: &Env) -> Result<Admin, Failure> {
        self.admin_with(env, &[])
    }

    /// The same with defaults of its own for some settings.
    fn admin_with(&self, env: &Env, defaults: &[(&str, &str)]) -> Result<Admin, Failure> {
        let mut settings = self.settings()?;
        for (name, value) in defaults {
            if !settings.contains(name) {
                settings.set(*name, *value);
            }
        }
        Ok(admin(env, self.config(&settings)?))
    }
}

/// The settings that commands read, by Kafka's names.
const SETTINGS: [&str; 34] = [
    "bootstrap.servers",
    "client.id",
    "security.protocol",
    "request.timeout.ms",
    "default.api.timeout.ms",
    "socket.connection.setup.timeout.ms",
    "retry.backoff.ms",
    "retry.backoff.max.ms",
    "metadata.max.age.ms",
    "acks",
    "enable.idempotence",
    "compression.type",
    "linger.ms",
    "max.block.ms",
    "delivery.timeout.ms",
    "batch.size",
    "buffer.memory",
    "max.request.size",
    "max.in.flight.requests.per.connection",
    "transactional.id",
    "transaction.timeout.ms",
    "session.timeout.ms",
    "heartbeat.interval.ms",
    "max.poll.interval.ms",
    "auto.commit.interval.ms",
    "fetch.max.wait.ms",
    "fetch.min.bytes",
    "fetch.max.bytes",
    "max.partition.fetch.bytes",
    "max.poll.records",
    "group.instance.id",
    "auto.offset.reset",
    "isolation.level",
    "enable.auto.commit",
];

/// Kafka's name of the addresses, in files and after `-X`.
const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";

#[derive(Debug, Args)]
struct BootstrapServer {
    /// Brokers to ask first, host:port, comma separated; bootstrap.servers of a file or of -X wins
    /// over the environment.
    #[arg(short, long, env = "KELD_BOOTSTRAP_SERVERS", default_value = DEFAULT_BOOTSTRAP)]
    bootstrap_server: String,
}

/// The same, and whether it stands on the command line: from the environment it is weaker than what
/// the command names.
#[derive(Debug)]
struct Bootstrap {
    servers: String,
    is_typed: bool,
}

impl Args for Bootstrap {
    fn augment_args(command: Command) -> Command {
        BootstrapServer::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        BootstrapServer::augment_args_for_update(command)
    }
}

impl FromArgMatches for Bootstrap {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let source = matches.value_source("bootstrap_server");
        let servers = BootstrapServer::from_arg_matches(matches)?.bootstrap_server;
        Ok(Self { servers, is_typed: source == Some(ValueSource::CommandLine) })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// How answers are shown.
#[derive(Debug, Args)]
struct Shown {
    /// Columns for people or JSON for programs.
    #[arg(short, long, value_enum, default_value_t)]
    output: Form,
    /// The same as `-o json`.
    #[arg(long)]
    json: bool,
}

impl Shown {
    fn form(&self) -> Form {
        if self.json { Form::Json } else { self.output }
    }

    /// Says what a command that changes something has done.
    fn done(&self, console: &mut Console, text: &str) {
        match self.form() {
            Form::Table => console.line(text),
            Form::Json => console.json(serde_json::json!({ "done": text })),
        }
    }
}

/// The verbs with all their options, for completions.
pub(crate) fn command() -> Command {
    Line::command()
}

/// Runs a verb: `words` with the program's name in front. Gives the exit code.
pub(crate) async fn run(console: &mut Console, env: &Env, words: &[String], lent: Lent) -> i32 {
    let matches = Line::command().try_get_matches_from(words);
    let line = match matches.and_then(|matches| {
        let unread = unread_settings(&matches);
        Ok((Line::from_arg_matches(&matches)?, unread))
    }) {
        Ok((line, unread)) => {
            unread.iter().for_each(|warning| console.error(warning));
            line
        }
        Err(error) => {
            let text = error.render().to_string();
            if error.use_stderr() {
                console.error(text.trim_end());
            } else {
                console.print(text);
            }
            return error.exit_code();
        }
    };
    let outcome = carry_out(console, env, line.verb, lent).await;
    finish(console, outcome)
}

/// Runs a verb for a program, which reads no help.
pub(crate) async fn answer(
    console: &mut Console,
    env: &Env,
    words: &[String],
    lent: Lent,
) -> Outcome {
    let matches = Line::command().try_get_matches_from(words);
    let line = matches.and_then(|matches| Line::from_arg_matches(&matches)).map_err(|error| {
        let text = error.render().to_string();
        let first = text.lines().next().unwrap_or_default();
        Failure::usage(first.strip_prefix("error: ").unwrap_or(first))
    })?;
    carry_out(console, env, line.verb, lent).await
}

async fn carry_out(console: &mut Console, env: &Env, verb: Verb, lent: Lent) -> Outcome {
    match verb {
        Verb::Topic(verb) => topic::run(console, env, verb).await,
        Verb::Produce(verb) => produce::run(console, env, verb).await,
        Verb::Consume(verb) => consume::run(console, env, verb).await,
        Verb::Group(verb) => group::run(console, env, verb).await,
        Verb::Transaction(verb) => transaction::run(console, env, verb).await,
        Verb::Config(verb) => config::run(console, env, verb).await,
        Verb::Apply(verb) => apply::run(console, env, verb, lent).await,
        Verb::Acl(verb) => acl::run(console, env, verb).await,
        Verb::Schema(verb) => schema::run(console, env, verb, lent.registry).await,
        Verb::Role(verb) => role::run(console, env, verb).await,
        Verb::Secure(verb) => secure::run(console, env, verb).await,
        Verb::Cluster(verb) => cluster::run(console, env, verb).await,
        Verb::Why(verb) => why::run(console, env, verb).await,
        Verb::Link(verb) => link::run(console, env, verb).await,
        Verb::Pipe(verb) => pipe::run(console, env, verb, lent.pipes).await,
        Verb::Cert(verb) => cert::run(console, env, verb),
        Verb::Log(verb) => log::run(console, verb),
        Verb::Bench(verb) => bench::run(console, env, verb).await,
        Verb::Profile(verb) => profile::run(console, verb),
    }
}

/// Kafka's names for TLS and logins, which are many; brokers have the same.
fn is_protection(name: &str) -> bool {
    let is_known = || keld_config::definition(Scope::Broker, name).is_some();
    name == "sasl.mechanism"
        || (name.starts_with("ssl.") || name.starts_with("sasl.")) && is_known()
}

/// Settings of `-X` that no command reads. Those of files are for other programs, too.
fn unread_settings(matches: &ArgMatches) -> Vec<String> {
    let mut verb = matches;
    while let Some((_, inner)) = verb.subcommand() {
        verb = inner;
    }
    let pairs = verb.try_get_many::<String>("setting").ok().flatten().into_iter().flatten();
    let names = pairs.map(|pair| pair.split_once('=').map_or(&**pair, |(name, _)| name));
    names
        .filter(|name| !SETTINGS.contains(name) && !is_protection(name))
        .map(|name| match keld_config::nearest(name, SETTINGS) {
            Some(near) => format!("warning: -X {name} is not read; did you mean {near}?"),
            None => format!("warning: -X {name} is not read"),
        })
        .collect()
}

fn finish(console: &mut Console, outcome: Outcome) -> i32 {
    console.flush();
    match outcome {
        Ok(()) => 0,
        Err(Failure::Silent) => 1,
        Err(Failure::Usage(message)) => {
            console.error(format!("error: {message}"));
            2
        }
        Err(Failure::Failed { message, hint }) => {
            console.error(format!("error: {message}"));
            if let Some(hint) = hint {
                console.error(format!("hint: {hint}"));
            }
            1
        }
    }
}

#[cfg(test)]
mod tests;
