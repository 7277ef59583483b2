//! `kafka-groups`: groups of every type.

use keld_client::GroupListing;
use keld_env::Env;

use crate::options::{OptionSpec, Options, flag, value};
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::shared_arguments::{admin, client_config, properties};
use keld_terminal::stdio::Terminal;

pub(super) const PURPOSE: &str = "This tool helps to list groups of all types.";

pub(super) const SPECS: &[OptionSpec] = &[
    value("bootstrap-server", "host:port,...", "REQUIRED: the brokers to connect to."),
    value("command-config", "file", "Properties file with client configs."),
    flag("list", "List the groups."),
    value("group-type", "type", "Only groups of this type: classic, consumer, share or streams."),
    value("protocol", "protocol", "Only groups of this protocol."),
    flag("consumer", "Only consumer groups, of either protocol."),
    flag("share", "Only share groups."),
    flag("streams", "Only streams groups."),
];

/// The minimum width of a column in the output table of `kafka-groups`, in characters.
const WIDTH_MIN: usize = 20;

const TYPES: [&str; 4] = ["classic", "consumer", "share", "streams"];

pub(super) async fn run(terminal: &mut Terminal, env: &Env, options: &Options) -> Outcome {
    let bootstrap = options.required("bootstrap-server")?;
    if !options.has("list") {
        return Err(Failure::usage("Command must include exactly one action: --list."));
    }
    let kind = options.get("group-type").map(str::to_lowercase);
    if kind.as_deref().is_some_and(|kind| !TYPES.contains(&kind)) {
        return Err(Failure::failed("--group-type must be a valid group type."));
    }
    options.exclude("consumer", &["group-type", "protocol", "share", "streams"])?;
    options.exclude("share", &["consumer", "group-type", "protocol", "streams"])?;
    options.exclude("streams", &["consumer", "group-type", "protocol", "share"])?;
    let file = properties(options.get("command-config"))?;
    let admin = admin(env, client_config(bootstrap, &file, "admin-1")?);
    let is_wanted = |group: &GroupListing| {
        let is = |kind: &str| group.group_type.eq_ignore_ascii_case(kind);
        let is_of_type = kind.as_deref().is_none_or(is);
        let is_of_protocol =
            options.get("protocol").is_none_or(|protocol| group.protocol_type == protocol);
        let is_of_consumers =
            is("consumer") || matches!(group.protocol_type.as_str(), "consumer" | "");
        is_of_type
            && is_of_protocol
            && (!options.has("consumer") || is_of_consumers)
            && (!options.has("share") || is("share"))
            && (!options.has("streams") || is("streams"))
    };
    let groups = admin.list_groups(&[], &[]).await?;
    let rows = groups.into_iter().filter(is_wanted).map(|group| {
        [group.group.as_str().to_owned(), capitalize(&group.group_type), group.protocol_type]
    });
    let rows: Vec<[String; 3]> = rows.collect();
    let width = rows.iter().flatten().map(String::len).max().unwrap_or(0).max(WIDTH_MIN);
    terminal.line(format!("{:width$} {:width$} {:width$}", "GROUP", "TYPE", "PROTOCOL"));
    for row in &rows {
        terminal.line(row.iter().map(|cell| format!("{cell:width$} ")).collect::<String>());
    }
    Ok(())
}

/// Capitalizes a group type, as Kafka's tools do.
fn capitalize(name: &str) -> String {
    let mut letters = name.chars();
    let first = letters.next().map(|first| first.to_ascii_uppercase());
    first.into_iter().chain(letters).collect()
}
