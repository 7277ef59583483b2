//! Tests of the argument parsing and output of `kafka-configs`.

use super::*;

fn parse(arguments: &[&str]) -> Options {
    let arguments: Vec<String> = arguments.iter().map(|text| (*text).to_owned()).collect();
    Options::parse(SPECS, &arguments).expect("valid")
}

#[test]
fn values_in_brackets_keep_their_commas() {
    let added = added(&parse(&["--add-config", "a=1,b=[x,y],c="])).expect("valid");
    let expected = [("a", "1"), ("b", "x,y"), ("c", "")];
    let expected: BTreeMap<String, String> =
        expected.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    assert_eq!(added, expected);
    assert!(super::added(&parse(&["--add-config", "a"])).is_err());
    assert!(super::added(&parse(&["--add-config", "a b=1"])).is_err());
}

#[test]
fn entities_are_selected_by_shorthand_or_entity_type_and_validated() {
    let resource = |arguments: &[&str]| match entity(&parse(arguments)) {
        Ok(ConfigTarget::Resource(found)) => found,
        _other => panic!("no resource"),
    };
    let found = resource(&["--describe", "--topic", "t"]);
    assert_eq!((found.kind.as_str(), found.name.as_deref()), ("topics", Some("t")));
    let found = resource(&["--describe", "--entity-type", "brokers"]);
    assert_eq!((found.singular(), found.name.as_deref()), ("broker", None));
    let message = |arguments: &[&str]| match entity(&parse(arguments)) {
        Ok(_) => String::new(),
        Err(failure) => failure.message().to_owned(),
    };
    assert_eq!(message(&["--describe"]), "At least one entity type must be specified");
    assert!(message(&["--describe", "--entity-type", "x"]).starts_with("Invalid entity type x"));
    assert!(message(&["--describe", "--user", "u", "--topic", "t"]).contains("together"));
    assert!(message(&["--alter", "--ip", "a.host"]).contains("valid IP"));
    assert!(message(&["--describe", "--broker", "x"]).contains("valid integer broker id"));
    assert!(message(&["--alter", "--topic", "t"]).starts_with("At least one of --add-config"),);
}

#[test]
fn names_and_defaults_pair_with_types_in_command_line_order() {
    let parse_line = |line: &str| {
        let line = line.replace("type", "--entity-type").replace("name", "--entity-name");
        let line = format!("--describe {}", line.replace("default", "--entity-default"));
        entity(&parse(&line.split(' ').collect::<Vec<_>>()))
    };
    for (line, expected) in [
        ("type users default type clients name a", "users= clients=a"),
        ("type users name a type clients default", "users=a clients="),
        ("type clients type users default name a", "clients= users=a"),
        ("default default type users type clients", "users= clients="),
    ] {
        let Ok(ConfigTarget::Clients(target)) = parse_line(line) else { panic!("{line}") };
        let pairs = target.kinds.iter().zip(&target.names);
        let pairs: Vec<_> = pairs.map(|(kind, name)| format!("{kind}={name}")).collect();
        assert_eq!(pairs.join(" "), expected, "{line}");
    }
    assert!(parse_line("type brokers default name 1").is_err());
    assert!(parse_line("type topics name a name b").is_err());
}

#[test]
fn entries_are_printed_as_kafka_prints_them() {
    let entry = ConfigEntry {
        name: "retention.ms".to_owned(),
        value: Some("5".to_owned()),
        is_read_only: false,
        is_sensitive: false,
        source: 1,
        config_type: 5,
        documentation: None,
        synonyms: vec![ConfigSynonym {
            name: "retention.ms".to_owned(),
            value: Some("5".to_owned()),
            source: 1,
        }],
    };
    assert_eq!(
        entry_line(&entry),
        "  retention.ms=5 sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:retention.ms=5}"
    );
}
