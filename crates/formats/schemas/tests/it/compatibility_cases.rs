//! Checks the schema pairs in `tests/pairs` at every compatibility level.

use keld_schemas::{Format, Level, Policy, Schema, check};

struct Pair<'a> {
    word: &'a str,
    name: &'a str,
    earlier: &'a str,
    new: &'a str,
}

fn pairs(table: &str) -> Vec<Pair<'_>> {
    let lines = table.lines().filter(|line| !line.starts_with('#') && !line.is_empty());
    let lines: Vec<&str> = lines.collect();
    let pairs = lines.chunks(3).map(|lines| {
        let (word, name) = lines[0].split_once(": ").expect("a word and a name");
        Pair { word, name, earlier: lines[1].trim(), new: lines[2].trim() }
    });
    pairs.collect()
}

fn holds(format: Format, table: &str) {
    let mut wrong = Vec::new();
    let pairs = pairs(table);
    assert!(pairs.len() >= 150, "{} pairs", pairs.len());
    for Pair { word, name, earlier, new } in pairs {
        let read = |text| Schema::parse(format, text, &[]);
        let (earlier, new) = match (read(earlier), read(new)) {
            (Ok(earlier), Ok(new)) => (earlier, new),
            (earlier, new) => {
                wrong.push(format!("{name}: {:?} {:?}", earlier.err(), new.err()));
                continue;
            }
        };
        let (backward, forward) = match word {
            "full" => (true, true),
            "backward" => (true, false),
            "forward" => (false, true),
            "none" => (false, false),
            other => panic!("{other} is no word of the table"),
        };
        for level in Level::all() {
            let expected = (backward || !level.is_backward()) && (forward || !level.is_forward());
            let found = check(&new, &[&earlier], level, Policy::Strict);
            if found.is_empty() != expected {
                let found: Vec<String> =
                    found.iter().map(|found| found.incompatibility.to_string()).collect();
                wrong.push(format!("{name} at {}: expected {expected}, {found:?}", level.name()));
                break;
            }
        }
    }
    assert!(wrong.is_empty(), "{} wrong:\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn avro_compatibility_matches_the_case_table() {
    holds(Format::Avro, include_str!("../pairs/avro.txt"));
}

#[test]
fn json_schema_compatibility_matches_the_case_table() {
    holds(Format::Json, include_str!("../pairs/json.txt"));
}

#[test]
fn protobuf_compatibility_matches_the_case_table() {
    holds(Format::Protobuf, include_str!("../pairs/protobuf.txt"));
}

#[test]
fn transitive_levels_check_every_version() {
    let text = |of: &str| format!(r#"{{"type":"record","name":"R","fields":[{of}]}}"#);
    let versions = [
        text(r#"{"name":"a","type":"int"}"#),
        text(""),
        // Fully compatible with the latest version, but not with the first.
        text(r#"{"name":"a","type":"string","default":""}"#),
    ];
    let versions = versions.map(|text| Schema::parse(Format::Avro, &text, &[]).unwrap());
    let [first, second, third] = &versions;
    for level in Level::all() {
        let found = check(third, &[first, second], level, Policy::Strict);
        assert_eq!(found.is_empty(), !level.is_transitive(), "{}", level.name());
        assert!(found.iter().all(|found| found.earlier == 0));
    }
}

#[test]
fn a_lenient_policy_lets_properties_be_added_to_open_objects() {
    let earlier = Schema::parse(Format::Json, r#"{"type":"object"}"#, &[]).unwrap();
    let new = r#"{"type":"object","properties":{"a":{"type":"string"}}}"#;
    let new = Schema::parse(Format::Json, new, &[]).unwrap();
    let found = check(&new, &[&earlier], Level::Backward, Policy::Strict);
    assert_eq!(
        found[0].incompatibility.to_string(),
        "#/properties/a: the writer allows additional properties, so this one can have any value \
         (PROPERTY_ADDED_TO_OPEN_MODEL); set additionalProperties to false before adding \
         properties, or the compatibility policy to LENIENT"
    );
    assert!(check(&new, &[&earlier], Level::Backward, Policy::Lenient).is_empty());
}

#[test]
fn changing_the_schema_format_requires_compatibility_level_none() {
    let earlier = Schema::parse(Format::Avro, r#""string""#, &[]).unwrap();
    let new = Schema::parse(Format::Json, r#"{"type":"string"}"#, &[]).unwrap();
    for level in Level::all() {
        let found = check(&new, &[&earlier], level, Policy::Strict);
        assert_eq!(found.is_empty(), level == Level::None);
    }
}
