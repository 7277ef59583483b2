//! Tests of encoding, decoding and validating data.

use keld_schemas::json::Json;
use keld_schemas::{Format, Schema};

fn avro(schema: &str, value: &str) -> Result<Vec<u8>, String> {
    let Schema::Avro(schema) = Schema::parse(Format::Avro, schema, &[]).unwrap() else {
        panic!("another format");
    };
    let bytes = schema.write(&Json::parse(value).unwrap()).map_err(|error| error.to_string())?;
    let read = schema.read(&bytes).unwrap().to_text();
    assert_eq!(read, value);
    Ok(bytes)
}

#[test]
fn avro_encoding_matches_the_specification() {
    let cases: [(&str, &str, &[u8]); 13] = [
        (r#""null""#, "null", &[]),
        (r#""boolean""#, "true", &[1]),
        (r#""int""#, "-2", &[3]),
        (r#""long""#, "64", &[0x80, 1]),
        (r#""float""#, "0.1", &[0xcd, 0xcc, 0xcc, 0x3d]),
        (r#""string""#, r#""foo""#, &[6, 0x66, 0x6f, 0x6f]),
        (r#""bytes""#, "\"ÿ\"", &[0xff]),
        (r#"["bytes"]"#, "\"ÿ\"", &[0, 2, 0xff]),
        (r#"["null","string"]"#, r#""a""#, &[2, 2, 0x61]),
        (r#"{"type":"array","items":"long"}"#, "[3,27]", &[4, 6, 0x36, 0]),
        (r#"{"type":"map","values":"int"}"#, r#"{"a":1}"#, &[2, 2, 0x61, 2, 0]),
        (r#"{"type":"enum","name":"E","symbols":["A","B"]}"#, r#""B""#, &[2]),
        (
            r#"{"type":"record","name":"T","fields":[{"name":"a","type":"long"},{"name":"b","type":"string"}]}"#,
            r#"{"a":27,"b":"foo"}"#,
            &[0x36, 6, 0x66, 0x6f, 0x6f],
        ),
    ];
    for (schema, value, bytes) in cases {
        assert_eq!(avro(schema, value).as_deref(), Ok(bytes), "{value}");
    }
    let record = r#"{"type":"record","name":"T","fields":[{"name":"a","type":["null","long"]}]}"#;
    assert_eq!(avro(record, r#"{"a":"x"}"#).unwrap_err(), ".a: expected long, found \"x\"");
    assert_eq!(avro(record, r#"{"b":1}"#).unwrap_err(), "unknown field b");
}

#[test]
fn broken_avro_values_are_refused() {
    let lists = r#"{"type":"record","name":"L","fields":[{"name":"n","type":"L"}]}"#;
    let cases: [(&str, &[u8], &str); 5] = [
        (r#""long""#, &[0x80], "the data is truncated"),
        (r#""null""#, &[1], "unexpected data after the value (length 1)"),
        (r#""string""#, &[0xfe, 0xff, 0xff, 0xff, 0xf], "the data is truncated"),
        (
            r#"{"type":"array","items":"null"}"#,
            &[0xfe, 0xff, 0xff, 0xff, 0xf, 0],
            "2147483647 items do not fit in the data",
        ),
        (lists, &[], "values are nested more than 200 levels deep"),
    ];
    for (schema, bytes, reason) in cases {
        let Schema::Avro(schema) = Schema::parse(Format::Avro, schema, &[]).unwrap() else {
            panic!("another format");
        };
        assert_eq!(schema.read(bytes).unwrap_err().reason, reason);
    }
}

#[test]
fn protobuf_messages_round_trip() {
    let file = r#"syntax = "proto3"; package p; message M {
        int32 a = 1; sint64 b = 2; repeated int32 c = 3; map<string, N> d = 4; E e = 5; bytes f = 6;
        double g = 7; fixed32 h = 8; repeated string i = 9; bool j = 10; uint64 k = 11;
        message N { float x = 1; } enum E { ZERO = 0; ONE = 1; } }"#;
    let Schema::Protobuf(schema) = Schema::parse(Format::Protobuf, file, &[]).unwrap() else {
        panic!("another format");
    };
    let value = r#"{"a":-1,"b":-2,"c":[1,300],"d":{"k":{"x":0.5}},"e":"ONE","f":"/w==","g":1.5,"h":7,"i":["x","y"],"j":true,"k":18446744073709551615}"#;
    let bytes = schema.write(&Json::parse(value).unwrap()).unwrap();
    assert_eq!(schema.read(&[0], &bytes).unwrap().to_text(), value);
    // Packed encoding, which most libraries use: field 3 with the values 1 and 300.
    assert_eq!(schema.read(&[0], &[0x1a, 3, 1, 0xac, 2]).unwrap().to_text(), r#"{"c":[1,300]}"#);
    assert_eq!(schema.read(&[0, 0], &[]).unwrap().to_text(), "{}");
    assert!(schema.read(&[1], &[]).is_err());
    assert!(schema.read(&[0], &[0x1a, 3, 1]).is_err());
}

fn checked(format: Format, schema: &str, data: &[u8]) -> String {
    let schema = Schema::parse(format, schema, &[]).unwrap();
    schema.check_data(None, data).map_or_else(|error| error.to_string(), |()| "fine".to_owned())
}

#[test]
fn avro_data_is_validated_without_deserializing() {
    let record = r#"{"type":"record","name":"R","fields":[
        {"name":"a","type":{"type":"array","items":["null","int"]}},
        {"name":"b","type":{"type":"map","values":"boolean"}},
        {"name":"c","type":{"type":"enum","name":"E","symbols":["X"]}},
        {"name":"d","type":{"type":"fixed","name":"F","size":2}},
        {"name":"e","type":["double","float","bytes","string"]}]}"#;
    let nulls = r#"{"type":"array","items":"null"}"#;
    let list = r#"{"type":"record","name":"L","fields":[{"name":"n","type":"L"}]}"#;
    let cases: [(&str, &[u8], &str); 13] = [
        (record, &[4, 0, 2, 3, 0, 2, 2, b'k', 1, 0, 0, 7, 7, 6, 2, b's'], "fine"),
        (record, &[3, 4, 0, 0, 0, 0, 0, 7, 7, 4, 0], "fine"),
        (record, &[2, 4], ".a: the union has no branch with index 2"),
        (record, &[0, 2, 2, b'k', 7], ".b: [7] is not a valid boolean"),
        (record, &[0, 2, 2, 255, 1, 0], ".b: invalid UTF-8"),
        (record, &[0, 0, 2], ".c: the enum has no symbol with index 1"),
        (record, &[0, 0, 0, 7], ".d: the data is truncated"),
        (record, &[0, 0, 0, 7, 7, 4, 0, 9], "unexpected data after the value (length 1)"),
        (r#""int""#, &[0x80, 0x80, 0x80, 0x80, 0x20], "4294967296 is out of range for int"),
        (r#""int""#, &[0xff, 0xff, 0xff, 0xff, 0xf], "fine"),
        (nulls, &[0xfe, 0xff, 0xff, 0xff, 0xf, 0], "2147483647 items do not fit in the data"),
        (nulls, &[8, 0], "fine"),
        (r#""string""#, &[1], "negative length"),
    ];
    for (schema, data, expected) in cases {
        assert_eq!(checked(Format::Avro, schema, data), expected, "{data:?}");
    }
    assert!(
        checked(Format::Avro, list, &[])
            .ends_with("the data has too many or too deeply nested values")
    );
    // Each level doubles the number of values, all of which take zero bytes.
    let doubling = (0..50).fold(r#""null""#.to_owned(), |inner, level| {
        let second = if level == 0 { r#""null""#.to_owned() } else { format!(r#""R{}""#, level - 1) };
        format!(
            r#"{{"type":"record","name":"R{level}","fields":[{{"name":"a","type":{inner}}},{{"name":"b","type":{second}}}]}}"#
        )
    });
    assert!(
        checked(Format::Avro, &doubling, &[])
            .ends_with("the data has too many or too deeply nested values")
    );
}

#[test]
fn protobuf_data_is_validated_without_deserializing() {
    let file = r#"syntax = "proto2"; message M { message N { required fixed32 x = 1; }
        required int32 a = 1; repeated int32 b = 2; optional string c = 3; optional N d = 4;
        map<string, N> e = 5; repeated group G = 6 { optional bool x = 1; } optional double f = 7; }"#;
    let wrong = "M: not a valid Protobuf message";
    let cases: [(&[u8], &str); 20] = [
        (&[0, 8, 1], "fine"),
        (&[0], wrong),
        (&[2, 0, 8, 1], "fine"),
        (&[4, 0, 0, 13, 1, 2, 3, 4], "fine"),
        (&[4, 0, 4, 8, 1], "M: no message has index 2"),
        (&[2], "the Protobuf message indexes are malformed"),
        (&[0, 8, 1, 16, 5, 18, 3, 1, 172, 2], "fine"),
        (&[0, 8, 1, 18, 1, 172], wrong),
        (&[0, 10, 1, 1], wrong),
        (&[0, 8, 1, 26, 2, b'h', b'i'], "fine"),
        (&[0, 8, 1, 26, 1, 255], wrong),
        (&[0, 8, 1, 34, 5, 13, 1, 2, 3, 4], "fine"),
        (&[0, 8, 1, 34, 0], wrong),
        (&[0, 8, 1, 42, 10, 10, 1, b'k', 18, 5, 13, 1, 2, 3, 4], "fine"),
        (&[0, 8, 1, 42, 2, 8, 1], wrong),
        (&[0, 8, 1, 51, 8, 1, 52], "fine"),
        (&[0, 8, 1, 51, 8, 1], wrong),
        // Unknown fields, including a group.
        (&[0, 8, 1, 163, 1, 8, 1, 164, 1, 88, 1], "fine"),
        (&[0, 8, 1, 57, 0, 0, 0, 0, 0, 0, 0, 0], "fine"),
        (&[0, 8, 1, 61, 0, 0, 0, 0], wrong),
    ];
    for (data, expected) in cases {
        assert_eq!(checked(Format::Protobuf, file, data), expected, "{data:?}");
    }
    assert_eq!(
        checked(Format::Protobuf, file, &[&[0][..], &[163, 1].repeat(10_000)].concat()),
        wrong
    );
}

#[test]
fn unwanted_avro_fields_are_skipped() {
    let schema = r#"{"type":"record","name":"R","fields":[{"name":"next","type":["null","R"]},
        {"name":"m","type":{"type":"map","values":{"type":"array","items":"float"}}},
        {"name":"s","type":"string"}, {"name":"d","type":"double"}, {"name":"n","type":"long"}]}"#;
    let inner = r#"{"next":null,"m":{},"s":"","d":0.5,"n":1}"#;
    let value = format!(r#"{{"next":{inner},"m":{{"a":[0.5]}},"s":"x","d":1.5,"n":7}}"#);
    let bytes = avro(schema, &value).unwrap();

    let schema = keld_schemas::avro::AvroSchema::parse(schema, &[], true).unwrap();
    let only = schema.decode_fields(&bytes, &|name| name == "n").unwrap();
    assert_eq!(only.to_json(|_| None).to_text(), r#"{"n":7}"#);
    assert!(schema.decode_fields(&bytes[..bytes.len() - 1], &|_| false).is_err());
}

#[test]
fn a_decimal_is_written_from_a_number_or_from_its_bytes() {
    let schema = r#"{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}"#;
    assert_eq!(avro(&format!(r#"[{schema},"long"]"#), "5"), Ok(vec![2, 10]));
    let schema = Schema::parse(Format::Avro, schema, &[]).unwrap();
    let write = |value: &str| schema.write_data(&Json::parse(value).unwrap());
    for value in ["125.94", r#""125.94""#, r#""12""#] {
        assert_eq!(write(value).unwrap(), b"12", "{value}");
    }
    assert_eq!((write("-1").unwrap(), write("2").unwrap()), (vec![0x9c], vec![0, 200]));
    for value in ["0.001", "10000000"] {
        assert!(write(value).unwrap_err().reason.contains("does not fit decimal(9, 2)"), "{value}");
    }
}

#[test]
fn avro_fields_are_found_in_any_order() {
    let record = |names: &[&str]| {
        let field = |name: &&str| format!(r#"{{"name":"{name}","type":"int","default":0}}"#);
        let fields = names.iter().map(field).collect::<Vec<_>>().join(",");
        let text = format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#);
        keld_schemas::avro::AvroSchema::parse(&text, &[], true).unwrap()
    };
    let writer = record(&["m", "z", "a", "ab"]);
    let write = |value: &str| writer.write(&Json::parse(value).unwrap());

    assert_eq!(write(r#"{"m":1,"z":2,"a":3,"ab":4}"#).unwrap(), [2, 4, 6, 8]);
    assert_eq!(write(r#"{"ab":4,"a":3,"z":2,"m":1}"#).unwrap(), [2, 4, 6, 8]);
    assert_eq!(write(r#"{"z":2,"ab":4}"#).unwrap(), [0, 4, 0, 8]);
    assert_eq!(write(r#"{"ab":4,"y":1,"b":1}"#).unwrap_err().reason, "unknown field y");

    let reader = record(&["new", "m", "z", "ab", "a"]);
    let mut value = writer.decode(&[2, 4, 6, 8]).unwrap();
    reader.resolve(&writer, &mut value);
    assert_eq!(value.to_json_text(|_| None), r#"{"m":1,"z":2,"a":3,"ab":4,"new":0}"#);
}

#[test]
fn protobuf_fields_are_found_in_any_order() {
    let file = r#"syntax = "proto3"; message M { int32 e = 6; repeated int32 b = 2; int32 a = 1;
        string d = 5; oneof choice { int32 x = 3; int32 y = 4; } }"#;
    let schema = Schema::parse(Format::Protobuf, file, &[]).unwrap();
    for value in [
        r#"{"a":1,"b":[2,3],"y":4,"d":"5","e":6}"#,
        r#"{"e":6,"d":"5","x":3,"b":[2,3],"a":1}"#,
        r#"{"d":"5","e":6}"#,
    ] {
        let data = schema.write_data(&Json::parse(value).unwrap()).unwrap();
        assert_eq!(schema.read_data(&data).unwrap().to_text(), value);
        assert_eq!(schema.check_data(None, &data), Ok(()));
    }

    // Field 6 is known after field 5, which is declared later, so it cannot be a string.
    assert!(schema.check_data(None, &[0, 42, 0, 50, 0]).is_err());

    let framed = keld_schemas::Framed::split(&[0, 0, 0, 0, 1, 0, 16, 2], None).unwrap();
    let with_defaults = framed.to_resolved_json(&schema, None).unwrap();
    assert_eq!(String::from_utf8_lossy(&with_defaults), r#"{"b":[2],"e":0,"a":0,"d":""}"#);
}

#[test]
fn a_protobuf_field_name_comes_before_the_json_name_of_another_field() {
    let file = r#"syntax = "proto3"; package p; message M { int32 a_b = 1; int32 aB = 2;
        int32 c_d = 3; int32 e = 4 [json_name = "f"]; oneof choice { int32 g_h = 5; } }"#;
    let schema = Schema::parse(Format::Protobuf, file, &[]).unwrap();
    let value = Json::parse(r#"{"gH":5,"aB":2,"unknown":null,"f":4,"cD":3}"#).unwrap();
    let data = schema.write_data(&value).unwrap();
    assert_eq!(schema.read_data(&data).unwrap().to_text(), r#"{"g_h":5,"aB":2,"e":4,"c_d":3}"#);
}

#[test]
fn interleaved_protobuf_values_merge_and_the_last_field_of_a_oneof_wins() {
    let file = r#"syntax = "proto3"; message M { int32 a = 1; repeated int32 b = 2;
        oneof choice { int32 x = 3; int32 y = 4; } }"#;
    let schema = Schema::parse(Format::Protobuf, file, &[]).unwrap();
    // x = 1, b = 2, a = 3, y = 4, b = 5, x = 6, a = 7
    let data = [0, 24, 1, 16, 2, 8, 3, 32, 4, 16, 5, 24, 6, 8, 7];
    assert_eq!(schema.read_data(&data).unwrap().to_text(), r#"{"b":[2,5],"a":7,"x":6}"#);
}

#[test]
fn a_field_with_several_aliases_reads_the_first_of_the_writers_fields() {
    let record = |fields: &str| {
        let text = format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#);
        keld_schemas::avro::AvroSchema::parse(&text, &[], true).unwrap()
    };
    let reader = record(r#"{"name":"n","type":"int","aliases":["a","z"]}"#);
    for fields in [
        r#"{"name":"z","type":"int"},{"name":"a","type":"int"}"#,
        r#"{"name":"z","type":"int"},{"name":"a","type":"int","aliases":["n"]}"#,
    ] {
        let writer = record(fields);
        let mut value = writer.decode(&[2, 4]).unwrap();
        reader.resolve(&writer, &mut value);
        assert_eq!(value.to_json_text(|_| None), r#"{"z":1,"a":2,"n":1}"#);
    }
}
