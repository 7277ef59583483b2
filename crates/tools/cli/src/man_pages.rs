//! Generates man pages from the definitions behind `--help`.
//!
//! Pages use the `man` macros. A subcommand with nested subcommands gets one page, which lists
//! their shared options once at the end.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use clap::{Arg, Command};

use keld_kafka_tools::options::{Argument, OptionSpec, help_order};
use keld_kafka_tools::scripts::Script;

/// A section 1 man page.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ManualPage {
    /// The name of the man page, such as `keld-topic`.
    pub name: String,
    /// The text of the man page, in roff markup.
    pub text: String,
}

/// Generates the man pages for a command and each of its subcommands.
pub fn manual_of(command: &Command) -> Vec<ManualPage> {
    let mut command = command.clone();
    // `build` fills in full subcommand names and global options.
    command.build();
    let mut pages = vec![page(&command, command.get_name())];
    for verb in visible(&command) {
        pages.push(page(verb, &format!("{}-{}", command.get_name(), verb.get_name())));
    }
    pages
}

/// Generates a man page for each Apache Kafka script that Keld implements.
pub fn manual_of_scripts() -> Vec<ManualPage> {
    Script::names().filter_map(|name| Some(script(name, Script::by_name(name)?))).collect()
}

/// Generates a man page whose body is `text`, verbatim.
pub fn manual_of_text(name: &str, about: &str, text: &str) -> ManualPage {
    let mut roff = Roff::new(name, about);
    roff.heading("description");
    roff.verbatim(text);
    ManualPage { name: name.to_owned(), text: roff.0 }
}

/// Builds the text of a man page in roff markup.
struct Roff(String);

impl Roff {
    fn new(name: &str, about: &str) -> Self {
        let version = env!("CARGO_PKG_VERSION");
        let mut roff = Self(format!(
            ".TH \"{}\" 1 \"\" \"keld {version}\" \"Keld\"\n",
            escaped(&name.to_uppercase())
        ));
        roff.heading("name");
        let about = about.trim_end_matches('.');
        roff.line(&format!("{} \\- {}", escaped(name), escaped(about)));
        roff
    }

    fn line(&mut self, line: &str) {
        // roff would treat a line that starts with a dot or a quote as a macro.
        let guard = if line.starts_with(['.', '\'']) { "\\&" } else { "" };
        // Writing to a `String` cannot fail.
        let _ = writeln!(self.0, "{guard}{line}");
    }

    fn heading(&mut self, text: &str) {
        let _ = writeln!(self.0, ".SH \"{}\"", escaped(&text.to_uppercase()));
    }

    fn part(&mut self, text: &str) {
        let _ = writeln!(self.0, ".SS \"{}\"", escaped(text));
    }

    fn paragraph(&mut self, text: &str) {
        self.0.push_str(".PP\n");
        text.lines().for_each(|line| self.line(&escaped(line)));
    }

    fn term(&mut self, term: &str, text: &str) {
        self.0.push_str(".TP\n");
        self.line(&format!("\\fB{}\\fR", escaped(term)));
        let text = if text.is_empty() { "\\&".to_owned() } else { escaped(text) };
        text.lines().for_each(|line| self.line(line));
    }

    fn verbatim(&mut self, text: &str) {
        self.0.push_str(".PP\n.nf\n");
        text.lines().for_each(|line| self.line(&escaped(line)));
        self.0.push_str(".fi\n");
    }
}

fn escaped(text: &str) -> String {
    text.replace('\\', "\\e").replace('-', "\\-")
}

fn visible(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|verb| !verb.is_hide_set())
}

fn about(command: &Command) -> String {
    command.get_about().map(ToString::to_string).unwrap_or_default()
}

/// Returns the usage line of `command`, such as `keld topic create [OPTIONS] <NAMES>...`.
fn usage(command: &Command) -> String {
    let usage = command.clone().render_usage().to_string();
    usage.trim_start_matches("Usage:").trim().to_owned()
}

fn page(command: &Command, name: &str) -> ManualPage {
    let mut roff = Roff::new(name, &about(command));
    roff.heading("synopsis");
    // Top-level subcommands have their own pages.
    let commands: Vec<&Command> = visible(command).collect();
    let has_pages = !name.contains('-');
    if commands.is_empty() || has_pages {
        roff.verbatim(&usage(command));
    } else {
        roff.verbatim(&commands.iter().map(|verb| usage(verb)).collect::<Vec<_>>().join("\n"));
    }
    if let Some(text) = command.get_long_about() {
        roff.heading("description");
        roff.paragraph(&text.to_string());
    }
    if has_pages && !commands.is_empty() {
        roff.heading("commands");
        for verb in commands {
            roff.term(&format!("{name}-{}(1)", verb.get_name()), &about(verb));
        }
    } else if commands.is_empty() {
        roff.heading("options");
        options(command).for_each(|option| describe(&mut roff, option));
    } else {
        // Compare options by their help text too: a flag may mean different things in different
        // subcommands.
        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        for option in commands.iter().flat_map(|verb| options(verb)) {
            *counts.entry(shown(option)).or_default() += 1;
        }
        let is_shared = |option: &&Arg| counts.get(&shown(option)).is_some_and(|count| *count > 1);
        roff.heading("commands");
        for verb in &commands {
            roff.part(verb.get_name());
            roff.paragraph(&about(verb));
            let own = options(verb).filter(|option| !is_shared(option));
            own.for_each(|option| describe(&mut roff, option));
        }
        roff.heading("common options");
        let mut told = Vec::new();
        for option in commands.iter().flat_map(|verb| options(verb)).filter(is_shared) {
            let text = shown(option);
            if !told.contains(&text) {
                describe(&mut roff, option);
                told.push(text);
            }
        }
    }
    if let Some(text) = command.get_after_help() {
        roff.heading("examples");
        roff.verbatim(text.to_string().trim_start_matches("Examples:\n").trim_end());
    }
    ManualPage { name: name.to_owned(), text: roff.0 }
}

fn options(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|option| !option.is_hide_set() && option.get_id() != "help")
}

/// Returns an option's names and value placeholder, such as `-p, --partitions <PARTITIONS>`.
fn names(option: &Arg) -> String {
    let short = option.get_short().map(|letter| format!("-{letter}"));
    let long = option.get_long().map(|name| format!("--{name}"));
    let mut names: Vec<String> = short.into_iter().chain(long).collect();
    if option.get_action().takes_values() {
        let values = option.get_value_names().unwrap_or_default();
        let values = values.iter().map(|value| format!("<{value}>")).collect::<Vec<_>>().join(" ");
        match names.last_mut() {
            Some(last) => *last += &format!(" {values}"),
            None => names.push(values),
        }
    }
    names.join(", ")
}

fn shown(option: &Arg) -> String {
    let help = option.get_help().map(ToString::to_string).unwrap_or_default();
    format!("{}\n{help}", names(option))
}

fn describe(roff: &mut Roff, option: &Arg) {
    let mut text = option.get_help().map(ToString::to_string).unwrap_or_default();
    let values: Vec<String> = option
        .get_possible_values()
        .iter()
        .filter(|value| !value.is_hide_set())
        .map(|value| value.get_name().to_owned())
        .collect();
    if option.get_action().takes_values() && !values.is_empty() {
        text += &format!(" One of {}.", values.join(", "));
    }
    let default = option.get_default_values().iter().map(|value| value.to_string_lossy());
    let default = default.collect::<Vec<_>>().join(" ");
    if option.get_action().takes_values() && !default.is_empty() {
        text += &format!(" Default: {default}.");
    }
    if let Some(variable) = option.get_env() {
        text += &format!(" Variable: {}.", variable.to_string_lossy());
    }
    roff.term(&names(option), text.trim());
}

fn script(name: &str, script: Script) -> ManualPage {
    let (purpose, specs) = script.line();
    let (commands, _) = script.commands();
    let first = purpose.split_inclusive('.').next().unwrap_or(purpose);
    let mut roff = Roff::new(name, first);
    roff.heading("description");
    roff.paragraph(purpose);
    roff.paragraph("It has the same options and output as Apache Kafka's script of this name.");
    roff.heading("options");
    of_script(&mut roff, specs);
    for command in commands {
        roff.part(command.name);
        roff.paragraph(command.help);
        of_script(&mut roff, command.options);
    }
    ManualPage { name: name.to_owned(), text: roff.0 }
}

fn of_script(roff: &mut Roff, specs: &[OptionSpec]) {
    for spec in help_order(specs) {
        let value = match spec.argument {
            Argument::None => String::new(),
            Argument::Required(what) => format!(" <{what}>"),
            Argument::Optional(what) => format!(" [{what}]"),
        };
        roff.term(&format!("--{}{value}", spec.name), spec.help);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_option_that_help_names_is_on_its_page() {
        let command = crate::command().name("keld");
        let pages = manual_of(&command);
        assert_eq!(pages[0].name, "keld");
        for verb in command.get_subcommands() {
            let name = format!("keld-{}", verb.get_name());
            let page = pages.iter().find(|page| page.name == name).expect("a page for each verb");
            let leaves: Vec<&Command> = match verb.has_subcommands() {
                true => verb.get_subcommands().collect(),
                false => vec![verb],
            };
            for option in leaves.iter().flat_map(|leaf| options(leaf)) {
                let Some(long) = option.get_long() else { continue };
                let wanted = escaped(&format!("--{long}"));
                assert!(page.text.contains(&wanted), "{name}: {long}\n{}", page.text);
            }
        }
        let scripts = manual_of_scripts();
        let topics = scripts.iter().find(|page| page.name == "kafka-topics").expect("a page");
        assert!(topics.text.contains("\\fB\\-\\-under\\-replicated\\-partitions\\fR"));
        for page in pages.iter().chain(&scripts) {
            assert!(page.text.starts_with(".TH "), "{}", page.name);
            let is_known = |line: &str| {
                let macros = [".TH ", ".SH ", ".SS ", ".TP", ".PP", ".nf", ".fi"];
                !line.starts_with(['.', '\'']) || macros.iter().any(|known| line.starts_with(known))
            };
            assert_eq!(page.text.lines().find(|line| !is_known(line)), None, "{}", page.name);
        }
    }

    #[test]
    fn roff_special_characters_are_escaped() {
        let page = manual_of_text("x", "Does it.", ".a \\n\n'b' --c");
        assert!(page.text.contains("x \\- Does it\n"), "{}", page.text);
        assert!(page.text.ends_with(".nf\n\\&.a \\en\n\\&'b' \\-\\-c\n.fi\n"), "{}", page.text);
    }
}
