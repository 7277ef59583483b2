//! Checks that the order of a script's flags does not change their meaning.

use super::*;
use crate::options::Argument;

/// Returns the command-line words that set the option `spec`, with a value that no other option
/// has.
fn words(spec: &OptionSpec) -> Vec<String> {
    let flag = format!("--{}", spec.name);
    match spec.argument {
        Argument::None => vec![flag],
        Argument::Required(_) | Argument::Optional(_) => vec![flag, format!("{}-value", spec.name)],
    }
}

/// Calls `parse` on every ordered pair of the options in `specs`. A flag can affect only the flag
/// next to it, so checking pairs covers all orders.
fn check_pairs(name: &str, specs: &[OptionSpec], parse: impl Fn(&[&OptionSpec]) -> Options) {
    for first in specs {
        for second in specs.iter().filter(|second| second.name != first.name) {
            let options = parse(&[first, second]);
            for spec in specs {
                let is_given = [first.name, second.name].contains(&spec.name);
                let values = if is_given { words(spec).split_off(1) } else { Vec::new() };
                assert_eq!(
                    (options.has(spec.name), options.all(spec.name)),
                    (is_given, &values[..]),
                    "{name} --{} --{}: {}",
                    first.name,
                    second.name,
                    spec.name
                );
            }
        }
    }
}

#[test]
fn the_flags_of_every_script_mean_the_same_in_every_order() {
    for (name, script) in Script::ALL {
        let (common, (commands, short)) = (script.line().1, script.commands());
        if commands.is_empty() {
            check_pairs(name, common, |given| {
                let line: Vec<String> = given.iter().flat_map(|spec| words(spec)).collect();
                Options::parse(common, &line).expect("valid")
            });
        }
        for command in commands {
            let specs = [common, command.options].concat();
            // The subcommand follows as many of the common flags as the line starts with, or none.
            for is_first in [true, false] {
                check_pairs(name, &specs, |given| {
                    let is_common =
                        |spec: &&&OptionSpec| common.iter().any(|it| it.name == spec.name);
                    let at = if is_first { 0 } else { given.iter().take_while(is_common).count() };
                    let mut line: Vec<Vec<String>> = given.iter().map(|spec| words(spec)).collect();
                    line.insert(at, vec![command.name.to_owned()]);
                    let options = Options::parse_command(common, commands, short, &line.concat());
                    let options = options.expect("valid");
                    assert_eq!(options.command, command.name);
                    options
                });
            }
        }
    }
}
