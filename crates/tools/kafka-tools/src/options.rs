//! Option parsing compatible with Kafka's scripts: `--name value`, `--name=value`, unambiguous
//! abbreviations and repeated options.

use std::collections::BTreeMap;
use std::fmt::Write;

use keld_config::nearest;

use keld_ops::command_error::Failure;

/// Whether an option takes a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Argument {
    /// The command-line option takes no value.
    None,
    /// The command-line option requires a value. The string is the value's placeholder in `--help`.
    Required(&'static str),
    /// The command-line option takes an optional value. The string is the value's placeholder in
    /// `--help`.
    Optional(&'static str),
}

/// The definition of a command-line option of a Kafka script, such as `kafka-topics.sh`.
#[derive(Clone, Copy, Debug)]
pub struct OptionSpec {
    /// The name of the command-line option, without its leading dashes.
    pub name: &'static str,
    /// Whether the option takes a value.
    pub argument: Argument,
    /// The text that describes the option in `--help`.
    pub help: &'static str,
}

/// Declares an option without a value.
pub const fn flag(name: &'static str, help: &'static str) -> OptionSpec {
    OptionSpec { name, argument: Argument::None, help }
}

/// Declares an option with a value.
pub const fn value(
    name: &'static str,
    described_as: &'static str,
    help: &'static str,
) -> OptionSpec {
    OptionSpec { name, argument: Argument::Required(described_as), help }
}

/// Declares an option whose value may be left out.
pub const fn maybe(
    name: &'static str,
    described_as: &'static str,
    help: &'static str,
) -> OptionSpec {
    OptionSpec { name, argument: Argument::Optional(described_as), help }
}

/// A subcommand of a script, in the style of argparse4j: a positional word among the options.
#[derive(Clone, Copy, Debug)]
pub struct CommandSpec {
    /// The word that selects the subcommand.
    pub name: &'static str,
    /// The options that only this subcommand has.
    pub options: &'static [OptionSpec],
    /// The text that describes the subcommand in `--help`.
    pub help: &'static str,
}

/// A short command-line option with its dash, paired with the name of its long form without dashes.
pub type ShortOption = (&'static str, &'static str);

/// The parsed command-line options of one run of a Kafka script. Repeated values keep their order.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The subcommand, if the script has any.
    pub command: &'static str,
    values: BTreeMap<&'static str, Vec<String>>,
    /// Every option with its value, in command-line order.
    sequence: Vec<(&'static str, Option<String>)>,
    /// The command-line arguments as the user typed them, for use in messages.
    pub line: String,
}

impl Options {
    /// Parses `arguments` against a script's option definitions.
    pub fn parse(specs: &[OptionSpec], arguments: &[String]) -> Result<Self, Failure> {
        let mut options = Self { line: arguments.join(" "), ..Self::default() };
        let mut arguments = arguments.iter().peekable();
        while let Some(argument) = arguments.next() {
            let Some(text) = option_text(specs, argument) else {
                return Err(Failure::usage(stray(argument)));
            };
            let (name, inline) = match text.split_once('=') {
                Some((name, value)) => (name, Some(value.to_owned())),
                None => (text, None),
            };
            let spec = find(specs, name)?;
            let next_is_value =
                arguments.peek().is_some_and(|next| option_text(specs, next).is_none());
            let value = match (spec.argument, inline) {
                (Argument::None, None) => None,
                (Argument::None, Some(_)) => {
                    return Err(Failure::usage(format!("Option {name} does not take a value")));
                }
                (_, Some(value)) => Some(value),
                // After an empty shell variable, `--dry-run` would become the value and be lost.
                (Argument::Required(_), None) => {
                    match arguments.next_if(|it| option_text(specs, it) != Some("dry-run")) {
                        Some(value) => Some(value.clone()),
                        None => {
                            return Err(Failure::usage(format!(
                                "Option {} requires an argument",
                                spec.name
                            )));
                        }
                    }
                }
                (Argument::Optional(_), None) if next_is_value => arguments.next().cloned(),
                (Argument::Optional(_), None) => None,
            };
            options.sequence.push((spec.name, value.clone()));
            options.values.entry(spec.name).or_default().extend(value);
        }
        Ok(options)
    }

    /// Parses common options, then a subcommand and its options. `--help` and `--version` need no
    /// subcommand.
    pub fn parse_command(
        common: &[OptionSpec],
        commands: &[CommandSpec],
        short: &[ShortOption],
        arguments: &[String],
    ) -> Result<Self, Failure> {
        let long = |word: &String| match short.iter().find(|(letter, _)| letter == word) {
            Some((_, name)) => format!("--{name}"),
            None => word.clone(),
        };
        let mut rest: Vec<String> = arguments.iter().map(long).collect();
        let mut at = 0;
        while let Some(word) = rest.get(at) {
            let Some(text) = word.strip_prefix("--") else { break };
            let takes_next = !text.contains('=')
                && find(common, text).is_ok_and(|spec| spec.argument != Argument::None);
            at += if takes_next { 2 } else { 1 };
        }
        let names = || commands.iter().map(|command| command.name).collect::<Vec<_>>().join(", ");
        let Some(word) = rest.get(at).cloned() else {
            let options = Self::parse(common, &rest)?;
            return if options.has("help") || options.has("version") {
                Ok(options)
            } else {
                Err(Failure::usage(format!("too few arguments: name one of {}", names())))
            };
        };
        let Some(command) = commands.iter().find(|command| command.name == word) else {
            return Err(Failure::usage(format!(
                "invalid choice: '{word}' (choose from {})",
                names()
            )));
        };
        rest.remove(at);
        let specs: Vec<OptionSpec> = common.iter().chain(command.options).copied().collect();
        Ok(Self { command: command.name, ..Self::parse(&specs, &rest)? })
    }

    /// Whether the option was given.
    pub fn has(&self, name: &str) -> bool {
        self.values.contains_key(name)
    }

    /// Returns the value of the command-line option `name`. If the option was repeated, this is the
    /// last value.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name)?.last().map(String::as_str)
    }

    /// Returns all values that were given for the command-line option `name`.
    pub fn all(&self, name: &str) -> &[String] {
        self.values.get(name).map(Vec::as_slice).unwrap_or_default()
    }

    /// Every option with its value, in command-line order.
    pub(crate) fn in_order(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        self.sequence.iter().map(|(name, value)| (*name, value.as_deref()))
    }

    /// Fails if any of the command-line options `names` was given more than once with different
    /// values.
    pub(crate) fn reject_repeated(&self, names: &[&str]) -> Result<(), Failure> {
        let is_repeated = |name: &&&str| self.all(name).windows(2).any(|pair| pair[0] != pair[1]);
        match names.iter().find(is_repeated) {
            None => Ok(()),
            Some(name) => Err(Failure::usage(format!(
                "Found multiple arguments for option {name}, but you asked for only one"
            ))),
        }
    }

    /// The option's value, parsed as a number.
    pub fn number<T: std::str::FromStr>(&self, name: &str) -> Result<Option<T>, Failure> {
        self.get(name)
            .map(|text| {
                text.parse().map_err(|_| {
                    Failure::usage(format!("Cannot parse argument '{text}' of option {name}"))
                })
            })
            .transpose()
    }

    /// The value of a required option.
    pub fn required(&self, name: &str) -> Result<&str, Failure> {
        self.get(name)
            .ok_or_else(|| Failure::usage(format!("Missing required argument \"[{name}]\"")))
    }

    /// Fails unless the command-line flag `name` was given.
    pub fn required_flag(&self, name: &str) -> Result<(), Failure> {
        if self.has(name) {
            return Ok(());
        }
        Err(Failure::usage(format!("Missing required argument \"[{name}]\"")))
    }

    /// Fails if the command-line option `name` was given together with any of the options `others`.
    pub fn exclude(&self, name: &str, others: &[&str]) -> Result<(), Failure> {
        match others.iter().find(|other| self.has(name) && self.has(other)) {
            None => Ok(()),
            Some(other) => Err(Failure::usage(format!(
                "Option \"[{name}]\" can't be used with option \"[{other}]\""
            ))),
        }
    }

    /// Returns which of the command-line options `names` was given. Fails with `message` if none or
    /// several were given.
    pub fn exactly_one(
        &self,
        names: &[&'static str],
        message: &str,
    ) -> Result<&'static str, Failure> {
        let mut given = names.iter().filter(|name| self.has(name));
        match (given.next(), given.next()) {
            (Some(name), None) => Ok(name),
            _ => Err(Failure::usage(message)),
        }
    }
}

/// If `argument` is an option, returns it without its leading dashes. As in Kafka's scripts, one
/// dash is enough before an option's full name.
fn option_text<'a>(specs: &[OptionSpec], argument: &'a str) -> Option<&'a str> {
    let is_known = |text: &&str| {
        let name = text.split_once('=').map_or(*text, |(name, _)| name);
        specs.iter().any(|spec| spec.name == name)
    };
    argument.strip_prefix("--").or_else(|| argument.strip_prefix('-').filter(is_known))
}

fn find<'a>(specs: &'a [OptionSpec], name: &str) -> Result<&'a OptionSpec, Failure> {
    if let Some(spec) = specs.iter().find(|spec| spec.name == name) {
        return Ok(spec);
    }
    let mut longer = specs.iter().filter(|spec| !name.is_empty() && spec.name.starts_with(name));
    match (longer.next(), longer.next()) {
        (Some(spec), None) => Ok(spec),
        _ => {
            let mut message = format!("{name} is not a recognized option");
            if let Some(near) = nearest(name, specs.iter().map(|spec| spec.name)) {
                // Writing to a `String` cannot fail.
                let _ = write!(message, "; did you mean --{near}?");
            }
            Err(Failure::usage(message))
        }
    }
}

fn stray(argument: &str) -> String {
    format!("Found non-option argument {argument}; options begin with --")
}

/// Sorts options alphabetically, as the help lists them.
pub fn help_order(specs: &[OptionSpec]) -> Vec<&OptionSpec> {
    let mut sorted: Vec<&OptionSpec> = specs.iter().collect();
    sorted.sort_by_key(|spec| spec.name);
    sorted
}

/// The help of a script: its purpose, then its options in alphabetical order.
pub fn help(purpose: &str, specs: &[OptionSpec]) -> String {
    let sorted = help_order(specs);
    let left = |spec: &OptionSpec| match spec.argument {
        Argument::None => format!("--{}", spec.name),
        Argument::Required(what) => format!("--{} <{what}>", spec.name),
        Argument::Optional(what) => format!("--{} [{what}]", spec.name),
    };
    let width = sorted.iter().map(|spec| left(spec).len()).max().unwrap_or(0).min(40);
    let mut text = format!("{purpose}\n\n");
    for spec in sorted {
        // Writing to a `String` cannot fail.
        let _ = writeln!(text, "{:width$}  {}", left(spec), spec.help);
    }
    text
}

/// Formats the `--help` text of a Kafka script that has subcommands.
pub fn command_help(purpose: &str, common: &[OptionSpec], commands: &[CommandSpec]) -> String {
    let mut text = help(purpose, common);
    for command in commands {
        // Writing to a `String` cannot fail.
        let _ = writeln!(text);
        text.push_str(&help(&format!("{}: {}", command.name, command.help), command.options));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMMANDS: [CommandSpec; 2] = [
        CommandSpec { name: "show", options: &[flag("all", "All.")], help: "Shows." },
        CommandSpec { name: "drop", options: &[value("id", "id", "The id.")], help: "Drops." },
    ];

    #[test]
    fn a_subcommand_may_appear_between_options() {
        let parse = |words: &[&str]| {
            let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
            let common = [value("server", "host", "Where."), flag("help", "Help.")];
            let short = [("-s", "server"), ("-i", "id")];
            Options::parse_command(&common, &COMMANDS, &short, &words)
                .map_err(|failure| failure.message().to_owned())
        };
        let options = parse(&["--server", "show", "drop", "--id", "5"]).expect("valid");
        assert_eq!((options.command, options.get("id")), ("drop", Some("5")));
        assert_eq!(options.get("server"), Some("show"));
        let options = parse(&["drop", "-i", "5", "-s", "x"]).expect("valid");
        assert_eq!((options.get("server"), options.get("id")), (Some("x"), Some("5")));
        assert!(parse(&["--help"]).expect("valid").has("help"));
        let failure = |words: &[&str]| parse(words).expect_err("must fail");
        assert_eq!(failure(&["--server", "x"]), "too few arguments: name one of show, drop");
        assert_eq!(failure(&["shwo"]), "invalid choice: 'shwo' (choose from show, drop)");
        assert_eq!(failure(&["show", "--id", "5"]), "id is not a recognized option");
    }

    const SPECS: [OptionSpec; 4] = [
        flag("list", "List."),
        value("topic", "topic", "The topic."),
        value("topic-id", "id", "The id."),
        maybe("state", "states", "The state."),
    ];

    fn parse(arguments: &[&str]) -> Result<Options, String> {
        let arguments: Vec<String> = arguments.iter().map(|text| (*text).to_owned()).collect();
        Options::parse(&SPECS, &arguments).map_err(|failure| failure.message().to_owned())
    }

    #[test]
    fn option_values_may_be_separate_inline_or_repeated() {
        let options = parse(&["--topic", "a", "--topic=b=c", "--li"]).expect("valid");
        assert_eq!(options.all("topic"), ["a", "b=c"]);
        assert_eq!(options.get("topic"), Some("b=c"));
        assert!(options.has("list"));
        let options = parse(&["--state", "--list"]).expect("valid");
        assert!(options.has("state") && options.get("state").is_none());
        assert_eq!(parse(&["--state", "stable"]).expect("valid").get("state"), Some("stable"));
    }

    #[test]
    fn one_dash_is_enough_before_a_full_name() {
        let options = parse(&["-state", "-list", "-topic=a", "-topic-id", "-1"]).expect("valid");
        assert!(options.has("list") && options.has("state"));
        let values = ["state", "topic", "topic-id"].map(|name| options.get(name));
        assert_eq!(values, [None, Some("a"), Some("-1")]);
        assert!(parse(&["-li"]).is_err());
    }

    #[test]
    fn conflicting_values_of_a_single_valued_option_are_rejected() {
        let check = |arguments| parse(arguments).expect("valid").reject_repeated(&["topic"]);
        assert!(check(&["--topic", "a", "--topic", "a"]).is_ok());
        let failure = check(&["--topic", "a", "--list", "--topic", "b"]).expect_err("a conflict");
        assert!(failure.message().starts_with("Found multiple arguments for option topic"));
    }

    #[test]
    fn dry_run_is_never_taken_as_the_value_of_another_option() {
        let specs = [value("topics", "names", ""), flag("dry-run", "")];
        let arguments = ["--topics", "--dry-run"].map(str::to_owned);
        let failure = Options::parse(&specs, &arguments).expect_err("a missing value");
        assert_eq!(failure.message(), "Option topics requires an argument");
    }

    #[test]
    fn misspelt_options_get_a_suggestion() {
        let failure = |arguments: &[&str]| parse(arguments).expect_err("must fail");
        assert_eq!(
            failure(&["--tpoic", "a"]),
            "tpoic is not a recognized option; did you mean --topic?"
        );
        assert_eq!(failure(&["--zebra"]), "zebra is not a recognized option");
        assert_eq!(failure(&["--topic"]), "Option topic requires an argument");
        assert_eq!(failure(&["x"]), "Found non-option argument x; options begin with --");
        assert_eq!(failure(&["--list=x"]), "Option list does not take a value");
    }

    #[test]
    fn help_lists_options_in_order() {
        let text = help("Purpose.", &SPECS);
        assert!(text.starts_with("Purpose.\n\n--list"), "{text}");
        assert!(text.contains("--state [states]"), "{text}");
    }
}
