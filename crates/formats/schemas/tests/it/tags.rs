//! Tests of schema tags, with the paths that `findTags` returns.

use keld_schemas::{Format, Schema, TagChange, Tagged};

fn tagged(path: &str, is_field: bool, tags: &[&str]) -> Tagged {
    let tags = tags.iter().map(|tag| (*tag).to_owned()).collect();
    Tagged { path: path.to_owned(), is_field, tags }
}

fn add(path: &str, is_field: bool, tags: &[&str]) -> TagChange {
    TagChange { is_added: true, of: tagged(path, is_field, tags) }
}

/// Adds tags to the schema `text` at every path in `places`, checks that they are found, and
/// removes them again.
fn changes(format: Format, text: &str, places: &[(&str, bool)]) -> String {
    let mut schema = Schema::parse(format, text, &[]).unwrap();
    let plain = schema.canonical();
    let mut changes: Vec<TagChange> = Vec::new();
    for (path, is_field) in places {
        // A leading dot is ignored, and duplicate tags are dropped.
        changes.push(add(path, *is_field, &["A", "B", "A"]));
        changes.push(add(&format!(".{path}"), *is_field, &["B", "C"]));
    }
    assert_eq!(schema.change_tags(&changes), [&changes[0]; 0]);
    let with_tags = schema.canonical();
    let mut again = Schema::parse(format, &with_tags, &[]).unwrap();
    let mut found = again.tags().unwrap();
    found.sort_by(|a, b| a.path.cmp(&b.path));
    let expected: Vec<Tagged> =
        places.iter().map(|(path, is_field)| tagged(path, *is_field, &["A", "B", "C"])).collect();
    assert_eq!(found, expected);
    let remove = |(path, is_field): &(&str, bool)| TagChange {
        is_added: false,
        of: tagged(path, *is_field, &["C", "A", "B"]),
    };
    let removals: Vec<TagChange> = places.iter().map(remove).collect();
    assert_eq!(again.change_tags(&removals), [&removals[0]; 0]);
    assert_eq!(again.canonical(), plain);
    with_tags
}

#[test]
fn records_and_fields_of_avro_have_tags() {
    let inner = r#"{"type":"record","name":"o.In","fields":[{"name":"b","type":"int"}]}"#;
    let text =
        format!(r#"{{"type":"record","name":"s.Out","fields":[{{"name":"a","type":{inner}}}]}}"#);
    changes(
        Format::Avro,
        &text,
        &[("o.In", false), ("o.In.b", true), ("s.Out", false), ("s.Out.a", true)],
    );
}

#[test]
fn objects_and_properties_of_json_schemas_have_tags() {
    let text = r##"{"type":"object","properties":{
        "a.b":{"type":"array","items":{"properties":{"c":{}}}},
        "d":{"oneOf":[{"type":"string"},{"type":"object","title":"z"},{"type":"object","title":"y"}]},
        "e":{"not":{"type":"object"}},
        "f":{"type":"object","properties":{"g":{"$ref":"#/$defs/h"}}}},
        "$defs":{"h":{"if":{"type":"object"}}}}"##;
    let places = [
        ("object", false),
        ("object.$defs.h.conditional.if.object", false),
        ("object.a.b", true),
        ("object.a.b.array.object", false),
        ("object.a.b.array.object.c", true),
        ("object.d", true),
        ("object.d.oneof.0.object", false),
        ("object.d.oneof.1.object", false),
        ("object.e.not.object", false),
        ("object.f", true),
        ("object.f.object.g", true),
    ];
    changes(Format::Json, text, &places);
}

#[test]
fn messages_and_fields_of_protobuf_have_tags() {
    let text = r#"syntax = "proto3"; package p; message M {
        option (confluent.message_meta) = { doc: "d" };
        int32 a = 1; oneof o { string b = 2; } message N { int32 c = 1 [deprecated = true]; } }"#;
    let places = [("M", false), ("M.N", false), ("M.N.c", true), ("M.a", true), ("M.b", true)];
    let with_tags = changes(Format::Protobuf, text, &places);
    assert!(
        with_tags.contains(
            "  int32 a = 1 [(confluent.field_meta) = {\n    tags: [\n      \"A\",\n      \"B\",\n      \"C\"\n    ]\n  }];\n"
        ),
        "{with_tags}"
    );
    // Alternative spellings of the same tags.
    let text = r#"message M { int32 a = 1 [(confluent.field_meta).tags = "A"];
        int32 b = 2 [(confluent.field_meta) = { tags: "A" tags: ["B"] }]; }"#;
    let mut schema = Schema::parse(Format::Protobuf, text, &[]).unwrap();
    let expected = [tagged("M.a", true, &["A"]), tagged("M.b", true, &["A", "B"])];
    assert_eq!(schema.tags().unwrap(), expected);
    schema.change_tags(&[add("M.a", true, &["B"])]);
    assert_eq!(schema.tags().unwrap()[0], tagged("M.a", true, &["A", "B"]));
}

#[test]
fn tag_changes_for_missing_paths_are_returned() {
    let mut schema = Schema::parse(Format::Json, r#"{"properties":{"a":{}}}"#, &[]).unwrap();
    let long = "object.".repeat(10_000);
    let changes =
        [add("object.b", true, &["A"]), add("object.a", true, &["A"]), add(&long, true, &["A"])];
    let missing: Vec<&str> =
        schema.change_tags(&changes).into_iter().map(|change| &*change.of.path).collect();
    assert_eq!(missing.len(), 2);
    assert!(!missing.contains(&"object.a"));
}

#[test]
fn paths_that_are_much_longer_than_the_text_are_refused() {
    let leaves: Vec<String> =
        (0..2_000).map(|at| format!(r#""{at}":{{"confluent:tags":["A"]}}"#)).collect();
    let name = "n".repeat(10_000);
    let text =
        format!(r#"{{"properties":{{"{name}":{{"properties":{{{}}}}}}}}}"#, leaves.join(","));
    let mut schema = Schema::parse(Format::Json, &text, &[]).unwrap();
    assert_eq!(
        schema.tags().unwrap_err().to_string(),
        "the schema's tag paths exceed 4194304 bytes"
    );
}
