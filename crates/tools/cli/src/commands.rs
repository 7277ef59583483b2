//! The `keld` subcommands. Each has table or JSON output, examples in its help, and hints on
//! errors.

mod acl;
mod apply;
mod bench;
mod cert;
mod cluster;
mod config;
mod consume;
mod dashboard;
mod default_flags;
mod flow;
mod group;
mod link;
mod log;
mod pipe;
mod produce;
mod profile;
mod read_only;
mod replay;
mod restore;
mod role;
mod rpk_hints;
mod schema;
mod secure;
mod sql;
mod strict;
mod topic;
mod transaction;
mod user;
mod value_enums;
mod watch;
mod why;

use clap::error::ErrorKind;
use clap::{ArgMatches, Args, Command, CommandFactory, FromArgMatches, Parser, Subcommand};
use keld_env::Env;
use keld_types::TopicName;

use keld_ops::command_error::{Failure, Outcome};
use keld_ops::shared_arguments::topic_name;
use keld_terminal::connection_arguments::{Connect, unread_settings};
use keld_terminal::exit_status::finish;
use keld_terminal::get_arguments::GetArgs;
use keld_terminal::outages::run_read_only;
use keld_terminal::output::OutputFormat;
use keld_terminal::sql_arguments::SqlArgs;
use keld_terminal::stdio::Terminal;

/// The name and summary of each subcommand.
pub(crate) const NAMES: [(&str, &str); 26] = [
    ("topic", "Create, list, describe, grow and delete topics"),
    ("produce", "Produce records from standard input or a file"),
    ("consume", "Consume or search records"),
    ("get", "Print the current row of one key"),
    ("sql", "Query topics with SQL, and run live views"),
    ("dashboard", "Manage the console's dashboards"),
    ("group", "Inspect consumer groups and lag, reset offsets"),
    ("transaction", "Inspect transactions and abort hanging ones"),
    ("config", "Show and change topic, broker and group configs"),
    ("apply", "Apply topics, users, ACLs and schemas from a directory"),
    ("user", "Create, list and delete SCRAM users, change passwords"),
    ("acl", "List, grant and revoke ACLs"),
    ("schema", "List, register, check and delete schemas"),
    ("role", "Manage roles: named sets of permissions"),
    ("secure", "Audit the cluster's security and suggest fixes"),
    ("cluster", "Inspect cluster health, drain and rebalance brokers"),
    ("flow", "Show how topics, pipes, views and groups are connected"),
    ("why", "Diagnose a slow or blocked topic, group or client"),
    ("link", "Mirror another cluster, promote, fail over and fail back"),
    ("restore", "Restore topics or a cluster from the object store"),
    ("pipe", "Manage pipes: built-in source and sink connectors"),
    ("replay", "Correct a time range in the output of a pipe or stream"),
    ("cert", "Generate certificates for testing TLS"),
    ("log", "Inspect a partition's log files"),
    ("bench", "Benchmark a cluster, or compare two"),
    ("profile", "Manage named connection profiles, for -P"),
];

#[derive(Debug, Parser)]
#[command(name = "keld", disable_help_subcommand = true, subcommand_required = true)]
struct Line {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Create, list, describe, grow and delete topics.
    #[command(subcommand, after_help = topic::EXAMPLES)]
    Topic(topic::Topic),
    /// Produce records from standard input or a file.
    #[command(after_help = produce::EXAMPLES)]
    Produce(produce::Produce),
    /// Consume records.
    #[command(after_help = consume::EXAMPLES)]
    Consume(consume::Consume),
    /// Print the current row of one key.
    #[command(after_help = sql::GET_EXAMPLES)]
    Get(Box<GetArgs>),
    /// Query topics with SQL, and run live views.
    #[command(after_help = sql::EXAMPLES)]
    Sql(Box<SqlArgs>),
    /// Manage the console's dashboards.
    #[command(after_help = dashboard::EXAMPLES)]
    Dashboard(dashboard::Dashboard),
    /// Inspect consumer groups and reset their offsets.
    #[command(subcommand, after_help = group::EXAMPLES)]
    Group(group::Group),
    /// Inspect transactions and abort hanging ones.
    #[command(subcommand, after_help = transaction::EXAMPLES)]
    Transaction(transaction::Transaction),
    /// Show and change topic, broker and group configs.
    #[command(subcommand, after_help = config::EXAMPLES)]
    Config(config::Config),
    /// Apply topics, users, ACLs and schemas from a directory.
    #[command(after_help = apply::EXAMPLES)]
    Apply(apply::Apply),
    /// Create, list and delete SCRAM users, and change their passwords.
    #[command(subcommand, after_help = user::EXAMPLES)]
    User(user::UserVerb),
    /// List, grant and revoke ACLs.
    #[command(subcommand, after_help = acl::EXAMPLES)]
    Acl(acl::AclVerb),
    /// List, register, check and delete schemas.
    #[command(after_help = schema::EXAMPLES)]
    Schema(schema::Schema),
    /// Manage roles: named sets of permissions for users and groups.
    #[command(subcommand, after_help = role::EXAMPLES)]
    Role(role::RoleVerb),
    /// Audit the cluster's security and suggest fixes.
    #[command(after_help = secure::EXAMPLES)]
    Secure(secure::Secure),
    /// Inspect cluster health, drain and rebalance brokers.
    #[command(subcommand, after_help = cluster::EXAMPLES)]
    Cluster(cluster::Cluster),
    /// Show how topics, pipes, views and groups are connected.
    #[command(after_help = flow::EXAMPLES)]
    Flow(flow::Flow),
    /// Diagnose what is slowing down or blocking a topic, group or client.
    #[command(after_help = why::EXAMPLES)]
    Why(why::Why),
    /// Mirror topics from another cluster, fail over and fail back.
    #[command(subcommand, after_help = link::EXAMPLES)]
    Link(link::Link),
    /// Restore topics or a whole cluster from the object store.
    #[command(after_help = restore::EXAMPLES)]
    Restore(restore::Restore),
    /// Manage pipes: built-in source and sink connectors.
    #[command(subcommand, after_help = pipe::EXAMPLES)]
    Pipe(pipe::PipeVerb),
    /// Run a time range through a corrected pipe or stream again, and replace its earlier output.
    #[command(after_help = replay::EXAMPLES)]
    Replay(replay::ReplayArgs),
    /// Generate CA, node and client certificates for testing TLS.
    #[command(after_help = cert::EXAMPLES)]
    Cert(cert::Cert),
    /// Inspect a partition's log files.
    #[command(subcommand, after_help = log::EXAMPLES)]
    Log(log::Log),
    /// Benchmark a cluster, or compare two.
    #[command(subcommand, after_help = bench::EXAMPLES)]
    Bench(bench::Bench),
    /// Manage named connection profiles.
    #[command(subcommand, after_help = profile::EXAMPLES)]
    Profile(profile::Profile),
}

/// Topics, given as positional arguments or with `-t`.
#[derive(Debug, Args)]
struct Topics {
    /// Topic names.
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// Topic (repeatable).
    #[arg(short, long = "topic", value_name = "TOPIC")]
    topic: Vec<String>,
}

impl Topics {
    /// Returns the topics named on the command line. The list may be empty.
    fn any(&self) -> Result<Vec<TopicName>, Failure> {
        self.topics.iter().chain(&self.topic).map(|name| topic_name(name)).collect()
    }

    /// Returns the topics named on the command line. Fails if there are none.
    fn names(&self) -> Result<Vec<TopicName>, Failure> {
        let names = self.any()?;
        if names.is_empty() {
            return Err(Failure::usage("a topic is required; `keld topic list` lists them"));
        }
        Ok(names)
    }

    /// Returns the topic named on the command line. Fails unless there is exactly one.
    fn one(&self) -> Result<TopicName, Failure> {
        let mut names = self.names()?;
        match names.pop() {
            Some(name) if names.is_empty() => Ok(name),
            _ => Err(Failure::usage("this command takes only one topic")),
        }
    }
}

/// Output options.
#[derive(Debug, Args)]
struct OutputArgs {
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: OutputFormat,
    /// Same as `-o json`.
    #[arg(long)]
    json: bool,
}

impl OutputArgs {
    fn form(&self) -> OutputFormat {
        if self.json { OutputFormat::Json } else { self.output }
    }

    /// Reports the result of a command that changed something.
    fn done(&self, terminal: &mut Terminal, text: &str) {
        match self.form() {
            OutputFormat::Table => terminal.line(text),
            OutputFormat::Json => terminal.json(serde_json::json!({ "done": text })),
        }
    }
}

/// The clap definition of all subcommands, for shell completions.
pub(crate) fn command() -> Command {
    Line::command()
}

/// Runs a subcommand and returns the exit code. `words` starts with the program name.
pub(crate) async fn run(terminal: &mut Terminal, env: &Env, words: &[String]) -> i32 {
    let matches = command().try_get_matches_from(words);
    let is_read_only = matches.as_ref().is_ok_and(read_only::is_read_only);
    let line = match matches.and_then(|matches| {
        let unread = unread_settings(given_settings(&matches), matches.subcommand_name());
        Ok((Line::from_arg_matches(&matches)?, unread))
    }) {
        // `keld-sql` warns about its own arguments.
        Ok((line @ Line { verb: Verb::Sql(_) }, _)) => line,
        Ok((line, unread)) => {
            unread.iter().for_each(|warning| terminal.error(warning));
            line
        }
        Err(error) => {
            if error.kind() == ErrorKind::InvalidSubcommand
                && let Some(command) = rpk_hints::equivalent(words)
            {
                terminal.error(format!("error: `keld {}` is not a command", words[1..3].join(" ")));
                terminal.error(format!("hint: use `{command}`"));
                return error.exit_code();
            }
            let text = error.render().to_string();
            if error.use_stderr() {
                terminal.error(text.trim_end());
            } else {
                terminal.print(text);
            }
            return error.exit_code();
        }
    };
    let command = boxed(|| dispatch(terminal, env, line.verb, words));
    let outcome = if is_read_only { run_read_only(command).await } else { command.await };
    finish(terminal, outcome)
}

async fn dispatch(terminal: &mut Terminal, env: &Env, verb: Verb, words: &[String]) -> Outcome {
    match verb {
        Verb::Topic(verb) => boxed(|| topic::run(terminal, env, verb)).await,
        Verb::Produce(verb) => boxed(|| produce::run(terminal, env, verb)).await,
        Verb::Consume(verb) => boxed(|| consume::run(terminal, env, verb)).await,
        Verb::Get(_) => sql::run(&["--get"], words.get(2..).unwrap_or_default()),
        Verb::Sql(_) => sql::run(&[], words.get(2..).unwrap_or_default()),
        Verb::Dashboard(verb) => boxed(|| dashboard::run(terminal, env, verb)).await,
        Verb::Group(verb) => boxed(|| group::run(terminal, env, verb)).await,
        Verb::Transaction(verb) => boxed(|| transaction::run(terminal, env, verb)).await,
        Verb::Config(verb) => boxed(|| config::run(terminal, env, verb)).await,
        Verb::Apply(verb) => boxed(|| apply::run(terminal, env, verb)).await,
        Verb::User(verb) => boxed(|| user::run(terminal, env, verb)).await,
        Verb::Acl(verb) => boxed(|| acl::run(terminal, env, verb)).await,
        Verb::Schema(verb) => boxed(|| schema::run(terminal, env, verb)).await,
        Verb::Role(verb) => boxed(|| role::run(terminal, env, verb)).await,
        Verb::Secure(verb) => boxed(|| secure::run(terminal, env, verb)).await,
        Verb::Cluster(verb) => boxed(|| cluster::run(terminal, env, verb)).await,
        Verb::Flow(verb) => boxed(|| flow::run(terminal, env, verb)).await,
        Verb::Why(verb) => boxed(|| why::run(terminal, env, verb)).await,
        Verb::Link(verb) => boxed(|| link::run(terminal, env, verb)).await,
        Verb::Restore(verb) => boxed(|| restore::run(terminal, env, verb)).await,
        Verb::Pipe(verb) => boxed(|| pipe::run(terminal, env, verb)).await,
        Verb::Replay(verb) => boxed(|| replay::run(terminal, env, verb)).await,
        Verb::Cert(verb) => cert::run(terminal, env, verb),
        Verb::Log(verb) => log::run(terminal, verb),
        Verb::Bench(verb) => boxed(|| bench::run(terminal, env, verb)).await,
        Verb::Profile(verb) => profile::run(terminal, verb),
    }
}

/// Creates a future on the heap. An unoptimized build would otherwise give every command's future
/// its own slot on the caller's stack, about 1 MB in all.
fn boxed<F: Future>(create: impl FnOnce() -> F) -> std::pin::Pin<Box<F>> {
    Box::pin(create())
}

/// The values of `-X` on the command line.
fn given_settings(matches: &ArgMatches) -> impl Iterator<Item = &String> {
    let mut verb = matches;
    while let Some((_, inner)) = verb.subcommand() {
        verb = inner;
    }
    verb.try_get_many::<String>("setting").ok().flatten().into_iter().flatten()
}

#[cfg(test)]
mod suggested_commands;
#[cfg(test)]
mod tests;
