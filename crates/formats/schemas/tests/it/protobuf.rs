//! Tests of Protobuf descriptors and of Protobuf's JSON mapping.

use keld_schemas::json::Json;
use keld_schemas::protobuf::wire::Writer;
use keld_schemas::protobuf::{AbsentFields, ProtobufSchema};
use keld_schemas::{Format, Framed, JsonForm, Schema};

fn parse(text: &str) -> ProtobufSchema {
    ProtobufSchema::parse(text, &[]).unwrap()
}

#[test]
fn tags_and_custom_options_survive_a_descriptor() {
    let units = r#"syntax = "proto3"; package units; import "google/protobuf/descriptor.proto";
        extend google.protobuf.FieldOptions { string unit = 50000; repeated int32 scales = 50001; }"#;
    let references = [("units.proto", units)];
    let text = r#"syntax = "proto3"; package club; import "confluent/meta.proto"; import "units.proto";
        message Member { option (confluent.message_meta) = { tags: ["A"], params: [{ key: "k", value: "v" }] };
            string mail = 1 [(confluent.field_meta).tags = "PII"];
            int32 height = 2 [(units.unit) = "cm", (units.scales) = [1, 2]]; }"#;
    let descriptor = ProtobufSchema::parse(text, &references).unwrap().descriptor().unwrap();
    let again = ProtobufSchema::parse(&descriptor, &references).unwrap();
    assert_eq!(again.descriptor().unwrap(), descriptor);
    let text: String = again.canonical().split_whitespace().collect();
    for part in [
        r#"(confluent.message_meta)={params:[{key:"k",value:"v"}],tags:["A"]}"#,
        r#"mail=1[(confluent.field_meta)={tags:["PII"]}]"#,
        r#"[(units.unit)="cm",(units.scales)=1,(units.scales)=2]"#,
    ] {
        assert!(text.contains(part), "{part} is not in {text}");
    }
    assert!(!again.without_extensions().contains("(units."));
}

#[test]
fn files_that_protoc_rejects_keep_their_tags_in_a_descriptor() {
    for text in [
        r#"message M { string a = 1 [(confluent.field_meta).tags = "PII", (undefined) = 1]; }"#,
        r#"syntax = "proto3"; option no_such_option = 1;
        message M { option map_entry = true; string a = 1 [(confluent.field_meta) = { tags: "PII" }]; }"#,
    ] {
        let descriptor = parse(text).descriptor().unwrap();
        let tags = Schema::parse(Format::Protobuf, &descriptor, &[]).unwrap().tags().unwrap();
        assert_eq!((&*tags[0].path, &*tags[0].tags[0]), ("M.a", "PII"), "{text}");
    }
}

#[test]
fn a_descriptor_omits_an_option_with_a_very_long_name() {
    let file = r#"import "google/protobuf/descriptor.proto"; message O { optional O o = 1; }
        extend google.protobuf.FileOptions { optional O o = 5000; }"#;
    let with_option = parse(&format!("{file} option (o){} = {{}};", ".o".repeat(20_000)));
    assert_eq!(with_option.descriptor().unwrap(), parse(file).descriptor().unwrap());
}

#[test]
fn a_number_that_is_too_large_for_a_float_is_rejected() {
    for (format, text, value) in [
        (Format::Protobuf, "message M { optional float f = 1; }", r#"{"f":NUMBER}"#),
        (Format::Avro, r#""float""#, "NUMBER"),
    ] {
        let schema = Schema::parse(format, text, &[]).unwrap();
        for (number, fits) in [("3.4028235e38", true), (r#""-Infinity""#, true), ("1e39", false)] {
            let value = Json::parse(&value.replace("NUMBER", number)).unwrap();
            assert_eq!(schema.write_data(&value).is_ok(), fits, "{format} {number}");
        }
    }
}

#[test]
fn both_json_forms_give_the_same_message() {
    let imports = ["any", "duration", "field_mask", "struct", "timestamp", "wrappers"];
    let imports = imports.map(|name| format!(r#"import "google/protobuf/{name}.proto";"#)).concat();
    let cases = [
        ("string user_name = 1", r#"{"userName":"a"}"#, r#"{"user_name":"a"}"#),
        (r#"int64 a = 1 [json_name = "b"]"#, r#"{"b":"7"}"#, r#"{"a":7}"#),
        ("Timestamp a = 1", r#"{"a":"2020-09-13T12:26:40Z"}"#, r#"{"a":{"seconds":1600000000}}"#),
        ("Duration a = 1", r#"{"a":"1.500s"}"#, r#"{"a":{"seconds":1,"nanos":500000000}}"#),
        ("Int64Value a = 1", r#"{"a":"7"}"#, r#"{"a":{"value":7}}"#),
        ("FieldMask a = 1", r#"{"a":"userName"}"#, r#"{"a":{"paths":["user_name"]}}"#),
        ("Value a = 1", r#"{"a":null}"#, r#"{"a":{"null_value":"NULL_VALUE"}}"#),
        (
            "Struct a = 1",
            r#"{"a":{"x":1.5,"y":[true]}}"#,
            r#"{"a":{"fields":{"x":{"number_value":1.5},"y":{"list_value":{"values":[{"bool_value":true}]}}}}}"#,
        ),
        (
            "Any a = 1",
            r#"{"a":{"@type":"x/google.protobuf.Duration","value":"1s"}}"#,
            r#"{"a":{"type_url":"x/google.protobuf.Duration","value":"CAE="}}"#,
        ),
    ];
    for (field, standard, plain) in cases {
        let scope = if field.starts_with(char::is_uppercase) { "google.protobuf." } else { "" };
        let schema =
            parse(&format!(r#"syntax = "proto3"; {imports} message M {{ {scope}{field}; }}"#));
        let bytes = schema.write(&Json::parse(standard).unwrap()).unwrap();
        assert_eq!(schema.write(&Json::parse(plain).unwrap()).unwrap(), bytes, "{field}");
        assert_eq!(schema.read(&[0], &bytes).unwrap().to_text(), plain);
        assert_eq!(schema.read_standard(&[0], &bytes).unwrap().to_text(), standard);
    }
}

#[test]
fn written_bytes_keep_the_input_order_and_default_values() {
    let schema = parse(r#"syntax = "proto3"; message M { int32 a = 1; repeated int32 b = 2; }"#);
    let value = Json::parse(r#"{"b":[1,2.0],"a":0}"#).unwrap();
    assert_eq!(schema.write(&value).unwrap(), [16, 1, 16, 2, 8, 0]);
    let error = schema.write(&Json::parse(r#"{"a":1.5}"#).unwrap()).unwrap_err();
    assert_eq!(error.to_string(), "M.a: expected int32, found 1.5");
}

#[test]
fn groups_and_extensions_are_written_and_read() {
    let schema = parse(
        "message M { repeated group G = 1 { optional int32 x = 1; } extensions 9; } extend M { optional bool e = 9; }",
    );
    let value = Json::parse(r#"{"g":[{"x":1}]}"#).unwrap();
    assert_eq!(schema.write(&value).unwrap(), [11, 8, 1, 12]);
    assert_eq!(schema.read(&[0], &[11, 8, 1, 12]).unwrap(), value);
    let extended = schema.read_standard(&[0], &[72, 1]).unwrap();
    assert_eq!(schema.write(&extended).unwrap(), [72, 1]);
}

#[test]
fn deep_nesting_is_an_error_and_not_a_stack_overflow() {
    let schema = parse(
        r#"import "google/protobuf/any.proto"; import "google/protobuf/struct.proto";
        message M { google.protobuf.Any a = 1; google.protobuf.Value v = 2; }"#,
    );
    let any = (0..2_000).fold(Vec::new(), |inner, _| {
        let mut any = Writer::default();
        any.bytes(1, b"x/google.protobuf.Any");
        any.bytes(2, &inner);
        any.0
    });
    let mut message = Writer::default();
    message.bytes(1, &any);
    let error = schema.read_standard(&[0], &message.0).unwrap_err();
    assert!(error.reason.contains("nested more than 100 levels"), "{error}");
    let deepest = format!("{}1{}", r#"{"v":"#.repeat(200), "}".repeat(200));
    let error = schema.write(&Json::parse(&deepest).unwrap()).unwrap_err();
    assert!(error.reason.contains("recursion limit"), "{error}");
    let nested = parse(&("message M {".repeat(50) + &"}".repeat(50)));
    assert!(nested.descriptor().is_err());
    assert_eq!(nested.read(&[0], &[]).unwrap().to_text(), "{}");
}

#[test]
fn typed_values_print_as_the_standard_mapping_does() {
    let schema = parse(
        r#"syntax = "proto3"; import "google/protobuf/timestamp.proto";
        import "google/protobuf/duration.proto"; import "google/protobuf/wrappers.proto";
        message M { enum E { A = 0; B = 1; }
            int64 wide = 1; uint64 unsigned = 2; float single = 3; double infinite = 4; int32 zero = 5;
            optional int32 unset = 6; repeated E symbols = 7; map<int32, sint64> counts = 8; M inner = 9;
            google.protobuf.Timestamp at = 10; google.protobuf.Duration took = 11;
            google.protobuf.Int64Value wrapped = 12; }"#,
    );
    let value = r#"{"wide":-1,"unsigned":18446744073709551615,"single":0.1,"infinite":"-Infinity",
        "symbols":["B",7],"counts":{"9":1,"10":2},"inner":{"unset":0},
        "at":"1969-12-31T23:59:59.120Z","took":"1.5s","wrapped":"0"}"#;
    let bytes = schema.write(&Json::parse(value).unwrap()).unwrap();

    let typed = schema.decode(&[0], &bytes).unwrap().to_json(|_| None);
    assert_eq!(typed.sorted().to_text(), schema.read_standard(&[0], &bytes).unwrap().to_text());
    assert_eq!(typed.get("counts").unwrap().to_text(), r#"{"10":"2","9":"1"}"#);
    assert_eq!((typed.get("zero"), typed.get("unset")), (Some(&Json::from(0_i64)), None));
}

#[test]
fn repeated_occurrences_merge_and_unwanted_fields_are_skipped() {
    let schema = parse(
        r#"syntax = "proto3";
        message M { int32 a = 1; M inner = 2; oneof o { int32 x = 3; int32 y = 4; } string s = 5; }"#,
    );
    let bytes = [18, 2, 8, 1, 24, 1, 8, 1, 18, 2, 24, 2, 32, 3, 8, 2];
    let plain = schema.read(&[0], &bytes).unwrap().to_text();
    assert_eq!(plain, r#"{"inner":{"a":1,"x":2},"a":2,"y":3}"#);
    let typed = schema.decode(&[0], &bytes).unwrap().to_json(|_| None);
    assert_eq!(typed.sorted(), schema.read_standard(&[0], &bytes).unwrap());

    let not_utf8 = [42, 1, 255, 8, 7];
    assert!(schema.decode(&[0], &not_utf8).is_err());
    let only = schema.decode_fields(&[0], &not_utf8, &|name| name == "a").unwrap();
    assert_eq!(only.to_json(|_| None).to_text(), r#"{"a":7}"#);

    // A schema ID is no message, so that a stale header is noticed.
    assert!(schema.read(&[0], &[0, 0, 0, 0, 8, 1]).is_err());
}

#[test]
fn a_reader_adds_its_renamed_fields_and_defaults() {
    let writer = parse(r#"syntax = "proto3"; message M { int32 amt = 1; repeated M more = 2; }"#);
    let reader = parse(
        r#"syntax = "proto3";
        message M { int32 amount = 1; repeated M more = 2; bool new = 3; optional int32 no = 4; }"#,
    );
    let bytes = [8, 5, 18, 0];
    let mut value = writer.decode(&[0], &bytes).unwrap();
    reader.resolve("M", &bytes, &mut value);
    assert_eq!(
        value.to_json(|_| None).to_text(),
        r#"{"amt":5,"more":[{"amt":0,"more":[],"amount":0,"new":false}],"amount":5,"new":false}"#
    );
}

#[test]
fn the_plain_form_has_the_wire_order_then_defaults_then_nulls() {
    let text = r#"syntax = "proto3"; message M {
        optional int32 a = 1; int32 b = 2; int64 c = 3; repeated int32 d = 5; uint64 e = 6; }"#;
    let schema = Schema::parse(Format::Protobuf, text, &[]).unwrap();
    let read = |sent: &[(u32, u64)]| {
        let mut data = Writer(vec![0, 0, 0, 0, 1, 0]);
        for (number, value) in sent {
            data.number(*number, *value);
        }
        let form = JsonForm::Plain(AbsentFields::DefaultsAndNulls);
        let json = Framed::split(&data.0, None).unwrap().to_json(&schema, form).unwrap();
        String::from_utf8(json.into_owned()).unwrap()
    };

    assert_eq!(
        read(&[(3, 1), (3, u64::MAX), (4, 9), (5, 7), (6, u64::MAX)]),
        r#"{"c":-1,"d":[7],"e":18446744073709551615,"b":0,"a":null}"#
    );
    assert_eq!(
        read(&[(5, 7), (6, 1), (4, 9), (5, 8), (3, 2)]),
        r#"{"d":[7,8],"e":1,"c":2,"b":0,"a":null}"#
    );
}
