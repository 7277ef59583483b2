//! Tests of canonical and normalized schema texts.

use keld_schemas::{Format, Reference, Schema};

#[test]
fn avro_schemas_are_written_as_apache_avro_writes_them() {
    let cases = [
        (r#" { "type" : "string" } "#, r#""string""#),
        (
            r#"{"logicalType":"uuid","type":"string","x":{"b":1,"a":2}}"#,
            r#"{"type":"string","logicalType":"uuid","x":{"b":1,"a":2}}"#,
        ),
        (
            r#"{"fields":[],"name":"a.b.C","type":"record"}"#,
            r#"{"type":"record","name":"C","namespace":"a.b","fields":[]}"#,
        ),
        (
            r#"{"type":"record","name":"C","namespace":"n","doc":"é","aliases":["X","o.Y","n.Z"],"fields":[{"name":"f","type":"int","default":1,"order":"DESCENDING","aliases":["g"],"doc":"e","zz":1},{"name":"s","type":"n.C"}],"prop":1}"#,
            r#"{"type":"record","name":"C","namespace":"n","doc":"é","fields":[{"name":"f","type":"int","doc":"e","default":1,"order":"descending","aliases":["g"],"zz":1},{"name":"s","type":"C"}],"prop":1,"aliases":["X","o.Y","Z"]}"#,
        ),
        (
            r#"{"type":"record","name":"n.C","fields":[{"name":"a","type":{"type":"record","name":"D","namespace":"","fields":[{"name":"q","type":"n.C"},{"name":"r","type":"D"}]}},{"name":"z","type":"D"}]}"#,
            r#"{"type":"record","name":"C","namespace":"n","fields":[{"name":"a","type":{"type":"record","name":"D","namespace":"","fields":[{"name":"q","type":"n.C"},{"name":"r","type":"D"}]}},{"name":"z","type":"D"}]}"#,
        ),
        (
            r#"{"type":"record","name":"C","fields":[{"name":"a","type":"double","default":"1e10"},{"name":"b","type":"E"},{"name":"c","type":{"type":"enum","name":"E","symbols":["A"],"default":"A","doc":"d"}}]}"#,
            r#"{"type":"record","name":"C","fields":[{"name":"a","type":"double","default":1.0E10},{"name":"b","type":{"type":"enum","name":"E","doc":"d","symbols":["A"],"default":"A"}},{"name":"c","type":"E"}]}"#,
        ),
    ];
    for (given, expected) in cases {
        let schema = Schema::parse(Format::Avro, given, &[]).unwrap();
        assert_eq!(schema.canonical(), expected);
        let again = Schema::parse(Format::Avro, expected, &[]).unwrap();
        assert_eq!(again.canonical(), expected, "the text is its own");
    }
}

#[test]
fn referenced_avro_types_are_written_by_name_and_not_inlined() {
    let text = r#"{"name":"b.Inner","type":"fixed","size":2}"#;
    let references = [Reference { name: "b.Inner", text }];
    let outer = r#"{"type":"record","name":"a.Outer","fields":[{"name":"i","type":"b.Inner"}]}"#;
    let schema = Schema::parse(Format::Avro, outer, &references).unwrap();
    assert_eq!(
        schema.canonical(),
        r#"{"type":"record","name":"Outer","namespace":"a","fields":[{"name":"i","type":"b.Inner"}]}"#
    );
    let error = Schema::parse(Format::Avro, outer, &[]).unwrap_err();
    assert_eq!(error.to_string(), "a.Outer.i: unknown type b.Inner; define it or add a reference");
}

#[test]
fn normal_forms_do_not_depend_on_the_order_of_attributes() {
    let pairs = [
        (
            Format::Avro,
            r#"{"type":"record","name":"R","z":1,"b":2,"fields":[{"name":"f","type":"int","y":1,"c":2}]}"#,
            r#"{"b":2,"fields":[{"c":2,"type":"int","name":"f","y":1}],"z":1,"name":"R","type":"record"}"#,
        ),
        (
            Format::Json,
            r#"{"type":"object","properties":{"b":{},"a":{}}}"#,
            r#"{"properties":{"a":{},"b":{}},"type":"object"}"#,
        ),
        (
            Format::Protobuf,
            r#"syntax = "proto3"; package p; import "google/protobuf/any.proto"; import "google/protobuf/duration.proto"; message M { M m = 2; int32 a = 1 [packed = false, deprecated = true]; }"#,
            r#"syntax = "proto3"; package p; import "google/protobuf/duration.proto"; import "google/protobuf/any.proto"; message M { int32 a = 1 [deprecated = true, packed = false]; .p.M m = 2; }"#,
        ),
    ];
    for (format, one, other) in pairs {
        let one = Schema::parse(format, one, &[]).unwrap();
        let other = Schema::parse(format, other, &[]).unwrap();
        assert_ne!(one.canonical(), other.canonical());
        assert_eq!(one.normalized(), other.normalized());
    }
}

#[test]
fn avro_files_may_have_comments() {
    let text = "/* a licence */ { \"type\": \"int\", // a remark\n \"x\": \"/* kept */\" } // end";
    let schema = Schema::parse(Format::Avro, text, &[]).unwrap();
    assert_eq!(schema.canonical(), r#"{"type":"int","x":"/* kept */"}"#);
    assert!(Schema::parse(Format::Avro, "\"int\" /* open", &[]).is_err());
    assert!(Schema::parse(Format::Json, "/* no */ {}", &[]).is_err());
}

#[test]
fn the_avro_normal_form_is_canonical_text() {
    let text = r#"{"name":"a.R","type":"record","z":1,"b":2,"aliases":["Y","X"],"fields":[]}"#;
    assert_eq!(
        Schema::parse(Format::Avro, text, &[]).unwrap().normalized(),
        r#"{"type":"record","name":"R","namespace":"a","fields":[],"b":2,"z":1,"aliases":["X","Y"]}"#
    );
}

/// A file that uses every language construct.
const FILE: &str = r#"
// A comment at the beginning.
syntax = "proto2"; /* and */ package a.b;
import public "google/protobuf/duration.proto"; import "google/protobuf/descriptor.proto";
option java_package = "x\"y"; option (mine).part = { a: 1, b: [ "c", D ] e { f: -1.5e+3 } };
message M {
  reserved 5, 10 to max; reserved "old";
  option deprecated = true;
  enum E { option allow_alias = true; A = 0; B = 0 [deprecated = true]; }
  message N { }
  required E e = 1 [default = B]; optional string message = 2 [json_name = "m", deprecated = true];
  map<string, N> map = 3;
  oneof one { N n = 4; string s = 6; }
  extensions 7 to 8;
  repeated group G = 9 { optional int32 x = 0x1; }
}
extend google.protobuf.FileOptions { optional M mine = 1000; }
service S { option deprecated = true; rpc Go (M) returns (stream .a.b.M.N) { option deprecated = true; } rpc On (M) returns (M); }
"#;

#[test]
fn protobuf_files_have_a_canonical_layout() {
    let schema = Schema::parse(Format::Protobuf, FILE, &[]).unwrap();
    let expected = r#"syntax = "proto2";
package a.b;

import "google/protobuf/descriptor.proto";
import public "google/protobuf/duration.proto";

option java_package = "x\"y";
option (mine).part = {
  a: 1,
  b: [
    "c",
    D
  ],
  e: {
    f: -1.5e+3
  }
};

message M {
  reserved 5, 10 to max;
  reserved "old";

  option deprecated = true;

  required E e = 1 [default = B];
  optional string message = 2 [
    json_name = "m",
    deprecated = true
  ];
  map<string, N> map = 3;

  oneof one {
    N n = 4;
    string s = 6;
  }

  repeated group G = 9 {
    optional int32 x = 1;
  }

  extensions 7 to 8;

  enum E {
    option allow_alias = true;
    A = 0;
    B = 0 [deprecated = true];
  }
  message N {}
}

extend google.protobuf.FileOptions {
  optional M mine = 1000;
}

service S {
  option deprecated = true;

  rpc Go (M) returns (stream .a.b.M.N) {
    option deprecated = true;
  };
  rpc On (M) returns (M);
}
"#;
    assert_eq!(schema.canonical(), expected);
    let again = Schema::parse(Format::Protobuf, expected, &[]).unwrap();
    assert_eq!(again.canonical(), expected);
}

#[test]
fn a_protobuf_file_round_trips_through_its_descriptor() {
    let file = r#"syntax = "proto3"; package p; import "google/protobuf/timestamp.proto";
        option go_package = "g"; option optimize_for = SPEED;
        message M { optional int32 a = 1; repeated E es = 2; map<string, .p.M.N> some_ns = 3;
            oneof o { string x = 4; google.protobuf.Timestamp t = 5; } int64 last = 6;
            reserved 7, 9 to 10; reserved "z"; enum E { A = 0; MINUS = -1; } message N {} }
        service S { rpc Go (stream M) returns (M) { option idempotency_level = IDEMPOTENT; } }"#;
    let Schema::Protobuf(schema) = Schema::parse(Format::Protobuf, file, &[]).unwrap() else {
        panic!("another format");
    };
    let descriptor = schema.descriptor().unwrap();
    let from_descriptor = Schema::parse(Format::Protobuf, &descriptor, &[]).unwrap();
    // A descriptor lists messages and enums separately, so their order is lost.
    let (enum_e, message_n) = ("enum E { A = 0; MINUS = -1; }", "message N {}");
    let enum_last =
        file.replace(&format!("{enum_e} {message_n}"), &format!("{message_n} {enum_e}"));
    let enum_last = Schema::parse(Format::Protobuf, &enum_last, &[]).unwrap();
    assert_eq!(from_descriptor.normalized(), enum_last.normalized());
    assert_eq!(from_descriptor.equivalence_key(), Schema::Protobuf(schema).equivalence_key());
    let Schema::Protobuf(again) = from_descriptor else { panic!("another format") };
    assert_eq!(again.descriptor().unwrap(), descriptor);
}
