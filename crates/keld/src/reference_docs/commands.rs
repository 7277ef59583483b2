//! Generates `docs/reference/commands.md` from the clap definitions.

use std::collections::BTreeMap;

use clap::{Arg, Command};
use expect_test::expect_file;

use super::escape;

const INTRODUCTION: &str = "\
# Command reference

<!-- Generated from the command definitions by `UPDATE_EXPECT=1 cargo test -p keld reference`. -->

This page lists every `keld` command with its options, as `keld help COMMAND` does.
[Command line](command-line.md) shows common tasks, exit statuses and Kafka's scripts.
";

const TABLE_HEADER: &str = "\n| Argument | Description |\n|---|---|\n";

/// If at least this many commands share a command-line option, the CLI reference lists it once, as
/// a common option.
const COMMON_USES_MIN: usize = 20;

/// The visible commands below `parent` with their full names, in depth-first order.
fn descendants(parent: &Command, prefix: &str) -> Vec<(String, Command)> {
    let mut commands = Vec::new();
    for command in subcommands(parent) {
        let name = format!("{prefix} {}", command.get_name());
        commands.push((name.clone(), command.clone()));
        commands.extend(descendants(command, &name));
    }
    commands
}

fn subcommands(parent: &Command) -> impl Iterator<Item = &Command> {
    parent.get_subcommands().filter(|it| !it.is_hide_set() && it.get_name() != "help")
}

fn arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    let is_built_in = |argument: &Arg| argument.get_long() == Some("help");
    command
        .get_arguments()
        .filter(move |argument| !argument.is_hide_set() && !is_built_in(argument))
}

/// Formats a command-line argument as a row of a Markdown table in the CLI reference.
fn row(argument: &Arg) -> String {
    let short = argument.get_short().filter(|_| argument.get_long().is_some());
    let short = short.map(|short| format!("-{short}, ")).unwrap_or_default();
    let help = argument.get_long_help().or(argument.get_help()).map(ToString::to_string);
    let mut sentences: Vec<String> = help.into_iter().collect();
    if argument.get_action().takes_values() {
        let values = argument.get_possible_values();
        let values = values.iter().filter(|value| !value.is_hide_set());
        let values: Vec<String> = values.map(|value| format!("`{}`", value.get_name())).collect();
        if !values.is_empty() {
            sentences.push(format!("One of {}", values.join(", ")));
        }
        let defaults = argument.get_default_values().iter().filter(|value| !value.is_empty());
        sentences.extend(defaults.map(|value| format!("Default: `{}`", value.display())));
    }
    sentences.extend(argument.get_env().map(|name| format!("Environment: `{}`", name.display())));
    let sentences: Vec<String> = sentences.iter().map(|text| sentence(text)).collect();
    format!("| {} | {} |\n", escape(&format!("`{short}{argument}`")), sentences.join(" "))
}

fn sentence(text: &str) -> String {
    format!("{}.", escape(text).trim_end_matches('.'))
}

fn section(name: &str, command: &Command, common: &[&String]) -> String {
    let level = if name.split(' ').count() == 2 { "##" } else { "###" };
    let mut text = format!("\n{level} {name}\n");
    if let Some(about) = command.get_long_about().or(command.get_about()) {
        text += &format!("\n{}\n", sentence(&about.to_string()));
    }
    let usage = command.clone().bin_name(name).render_usage().to_string();
    let examples = command.get_after_long_help().or(command.get_after_help());
    let examples = examples.map(|examples| format!("\n\n{examples}")).unwrap_or_default();
    let block = format!("{usage}{examples}");
    let lines: Vec<&str> = block.lines().map(str::trim_end).collect();
    text += &format!("\n```text\n{}\n```\n", lines.join("\n"));
    let (shared, own): (Vec<&Arg>, Vec<&Arg>) =
        arguments(command).partition(|argument| common.contains(&&row(argument)));
    if !own.is_empty() {
        text += TABLE_HEADER;
        text.extend(own.into_iter().map(row));
    }
    let shared = shared.iter().filter_map(|argument| argument.get_long());
    let shared: Vec<String> = shared.map(|long| format!("`--{long}`")).collect();
    if !shared.is_empty() {
        text += &format!("\n[Common options](#common-options): {}.\n", shared.join(", "));
    }
    text
}

#[test]
fn the_command_reference_is_current() {
    let mut root = crate::command_tree::all();
    root.build();
    let commands = descendants(&root, "keld");
    let mut uses: BTreeMap<String, usize> = BTreeMap::new();
    for (_, command) in &commands {
        for option in arguments(command).filter(|argument| argument.get_long().is_some()) {
            *uses.entry(row(option)).or_default() += 1;
        }
    }
    let common = uses.iter().filter(|(_, count)| **count >= COMMON_USES_MIN);
    let common: Vec<&String> = common.map(|(row, _)| row).collect();

    let mut page = format!("{INTRODUCTION}\n| Command | Description |\n|---|---|\n");
    for command in subcommands(&root) {
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        let name = command.get_name();
        page += &format!("| [`keld {name}`](#keld-{name}) | {} |\n", sentence(&about));
    }
    page += &format!("\n## Common options\n{TABLE_HEADER}");
    page.extend(common.iter().map(|row| row.as_str()));
    page.extend(commands.iter().map(|(name, command)| section(name, command, &common)));
    expect_file![concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/commands.md")]
        .assert_eq(&page);
}
