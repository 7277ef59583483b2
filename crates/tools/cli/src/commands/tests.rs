//! Tests of the command line itself: help, misspellings, failures.

use keld_env::Env;
use keld_env::os::OsRuntime;

use super::*;

fn call(words: &[&str]) -> (i32, String, String) {
    let runtime = OsRuntime::start(1, 2).expect("threads");
    let env: Env = runtime.env();
    let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
    let (mut terminal, out, err) = Terminal::buffers("");
    let code = runtime.block_on(async move { run(&mut terminal, &env, &words).await });
    (code.expect("no panic"), out.text(), err.text())
}

#[test]
fn the_definition_of_the_command_line_is_consistent() {
    command().debug_assert();
    let known: Vec<String> =
        Line::command().get_subcommands().map(|verb| verb.get_name().to_owned()).collect();
    assert_eq!(known, NAMES.map(|(name, _)| name));
}

#[test]
fn every_command_accepts_the_json_option() {
    let mut command = Line::command();
    // `build` propagates global options to the subcommands.
    command.build();
    for verb in command.get_subcommands() {
        let leaves: Vec<&Command> =
            if verb.has_subcommands() { verb.get_subcommands().collect() } else { vec![verb] };
        for leaf in leaves {
            let takes = |name: &str| leaf.get_arguments().any(|option| option.get_id() == name);
            assert!(takes("json"), "{} {}", verb.get_name(), leaf.get_name());
        }
    }
}

#[test]
fn each_flag_follows_the_edition_unless_its_opposite_is_given() {
    let root = command();
    for switch in keld_config::edition::switches(keld_config::edition::Unit::Command) {
        for scope in &switch.scopes {
            let needed = if *scope == "restore" { "--flush" } else { "" };
            let has_flag = |more: &str| {
                let line = format!("keld {scope} {needed} {more}");
                let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
                let completed =
                    edition_flags::complete(&mut Terminal::buffers("").0, &root, &words);
                completed.expect("valid").iter().filter(|word| *word == switch.name).count()
            };

            let edition = format!("--edition {}", switch.edition);
            let lines = ["--edition=".to_owned(), edition.clone()];
            assert_eq!(lines.map(|more| has_flag(&more)), [0, 1], "{scope} {}", switch.name);
            let lines = [switch.usual, switch.name].map(|flag| format!("{edition} {flag}"));
            assert_eq!(lines.map(|more| has_flag(&more)), [0, 1], "{scope} {}", switch.name);
        }
    }
}

#[test]
fn help_has_examples() {
    for (verb, _) in NAMES {
        let (code, out, _) = call(&["keld", verb, "--help"]);
        assert_eq!(code, 0);
        assert!(out.contains("Examples:"), "{verb}: {out}");
    }
}

#[test]
fn misspelt_verbs_and_flags_get_a_suggestion() {
    let (code, _, err) = call(&["keld", "topic", "lst"]);
    assert_eq!(code, 2);
    assert!(err.contains("list"), "{err}");
    let (code, _, err) = call(&["keld", "topic", "list", "--outptu", "json"]);
    assert_eq!(code, 2);
    assert!(err.contains("--output"), "{err}");
}

#[test]
fn rpk_commands_get_a_pointer() {
    let (code, _, err) = call(&["keld", "topic", "produce", "orders"]);
    let expected = "error: `keld topic produce` is not a command\nhint: use `keld produce TOPIC`\n";
    assert_eq!((code, &*err), (2, expected));
}

#[test]
fn settings_are_explained_without_a_broker() {
    let (code, out, _) = call(&["keld", "config", "explain", "retention.ms"]);
    assert_eq!(code, 0);
    assert!(out.starts_with("retention.ms (topic): Milliseconds"), "{out}");
    let (code, _, err) = call(&["keld", "config", "explain", "retenton.ms"]);
    assert_eq!(code, 1);
    assert_eq!(err, "error: unknown config retenton.ms\nhint: did you mean retention.ms?\n");
}

#[test]
fn errors_name_the_bad_input_and_give_a_hint() {
    // Port 1 of loopback refuses connections.
    let (code, _, err) =
        call(&["keld", "topic", "list", "-b", "127.0.0.1:1", "-X", "default.api.timeout.ms=50"]);
    assert_eq!(code, 1);
    assert!(err.starts_with("error: ") && err.contains("hint: "), "{err}");
    assert_eq!(err.matches("127.0.0.1:1").count(), 1, "the address once: {err}");
    let (code, _, err) = call(&["keld", "topic", "create", "bad name"]);
    assert_eq!(code, 1);
    assert!(err.contains("bad name"), "{err}");
}

#[test]
fn bootstrap_servers_follow_option_precedence() {
    let config = |words: &[&str]| {
        let words = ["keld", "topic", "list"].iter().chain(words);
        let line = Line::try_parse_from(words).expect("valid");
        let Verb::Topic(topic::Topic::List { connect, .. }) = line.verb else { panic!("a list") };
        let settings = connect.settings()?;
        Ok::<_, Failure>(connect.config(&settings)?.bootstrap[0].to_string())
    };
    let dir = tempfile::tempdir().expect("temporary directory");
    let file = dir.path().join("client.properties");
    std::fs::write(&file, "bootstrap.servers=file:1\n").expect("written");
    let file = file.to_str().expect("UTF-8");
    for (words, expected) in [
        (&["--command-config", file][..], "file:1"),
        (&["-X", "bootstrap.servers=x:2"], "x:2"),
        (&["-X", "bootstrap.servers=x:2", "--command-config", file], "x:2"),
        (&["-b", "b:3", "--command-config", file], "b:3"),
        (&["-b", "b:3"], "b:3"),
        (&["-X", "metadata.broker.list=x:2", "--command-config", file], "x:2"),
    ] {
        assert_eq!(config(words).expect("valid"), expected, "{words:?}");
    }
    let failure = config(&["-b", "b:3", "-X", "bootstrap.servers=x:2"]).expect_err("two clusters");
    assert!(failure.message().contains("conflicts with -X"), "{}", failure.message());
}

#[test]
fn settings_without_effect_cause_a_warning() {
    let unread = |setting| {
        let words = ["keld", "group", "list", "-X", setting];
        let matches = Line::command().try_get_matches_from(words).expect("valid");
        unread_settings(given_settings(&matches), matches.subcommand_name())
    };
    assert_eq!(
        unread("reqest.timeout.ms=5"),
        ["warning: -X reqest.timeout.ms has no effect; did you mean request.timeout.ms?"]
    );
    assert_eq!(unread("group.id=x"), ["warning: -X group.id has no effect"]);
    assert_eq!(unread("ssl.ca.location=x"), [""; 0]);
    assert_eq!(unread("linger.ms=5"), [""; 0]);
}
