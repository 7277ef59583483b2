//! Tests that `convert` and `enrich` find the types that each kind of input declares.

use keld_schemas::{DecodeOptions, Format, Framed, JsonForm};
use serde_json::json;

use super::*;
use crate::postgres::{Column, Type, event_types};
use crate::{LookupTables, Transform};

fn avro(of: &Value) -> Arc<Schema> {
    let record = json!({ "type": "record", "name": "R", "fields": [{ "name": "a", "type": of }] });
    Schema::parse(Format::Avro, &record.to_string(), &[]).expect("a schema").into()
}

fn protobuf(of: &str) -> Arc<Schema> {
    let file = format!(r#"syntax = "proto3"; message R {{ {of} a = 1; }}"#);
    Schema::parse(Format::Protobuf, &file, &[]).expect("a schema").into()
}

fn decimal(scale: u8) -> Arc<Schema> {
    avro(&json!({ "type": "bytes", "logicalType": "decimal", "precision": 9, "scale": scale }))
}

fn timestamp(unit: &str) -> Arc<Schema> {
    avro(&json!({ "type": "long", "logicalType": format!("timestamp-{unit}") }))
}

fn plain(schema: &Schema, data: &[u8]) -> Value {
    let framed = Framed::split(data, None).expect("a prefix");
    let text = framed.to_json(schema, JsonForm::NamedBranches).expect("readable");
    serde_json::from_slice(&text).expect("JSON")
}

/// A record with the field `a`, as a pipe has decoded it.
fn decoded(schema: &Arc<Schema>, a: Value) -> Item {
    let item = Item::new(json!({ "a": a }), 0);
    let payload = schema.write_data(&Json::parse(&item.text()).expect("JSON")).expect("valid");
    let data = [&[0, 0, 0, 0, 1][..], &payload].concat();
    let framed = Framed::split(&data, None).expect("a prefix");
    Item {
        types: framed.to_typed_json(schema, DecodeOptions::default()).expect("valid").types,
        ..item
    }
}

/// The lookup topic `rows`, in which `row` is its own key.
fn rows(row: Item) -> LookupTables {
    let mut latest = LookupTables::new(["rows"].into_iter(), 1000);
    let row = Item { topic: "rows".into(), key: row.bytes(), key_types: row.types.clone(), ..row };
    latest.put_decoded(row).expect("room");
    latest
}

fn carry(item: &mut Item, steps: &[&str], latest: &LookupTables) -> Result<(), RecordError> {
    let steps: Vec<_> = steps.iter().map(|it| Transform::parse(it).expect(it)).collect();
    steps.iter().try_for_each(|step| step.apply(item, latest).map(drop))
}

/// The plain form of the field `a` after `steps` and `convert`.
fn converted(mut item: Item, steps: &[&str], mut latest: LookupTables, to: &Arc<Schema>) -> Value {
    latest.schema = Some(RegisteredSchema::new(2, Arc::clone(to)));
    carry(&mut item, &[steps, &["convert a"]].concat(), &latest).expect("converted");
    plain(to, &item.bytes().expect("a value"))["a"].take()
}

fn no_rows() -> LookupTables {
    LookupTables::new(std::iter::empty(), 0)
}

#[test]
fn bytes_keep_their_value_between_avro_protobuf_and_typed() {
    let (in_avro, in_protobuf) = (avro(&json!("bytes")), protobuf("bytes"));
    for (from, value, steps, to, expected) in [
        (&in_avro, "abcd", &[][..], &in_protobuf, "YWJjZA=="),
        (&in_avro, "abcd", &[], &protobuf("string"), "abcd"),
        (&in_avro, "abcd", &["typed"], &in_avro, "abcd"),
        (&in_avro, "abcd", &["typed"], &in_protobuf, "YWJjZA=="),
        (&in_protobuf, "YWJjZA==", &["rename .a .b", "rename .b .a"], &in_avro, "abcd"),
        (&in_protobuf, "YWJjZA==", &[], &avro(&json!("string")), "YWJjZA=="),
        (&protobuf("string"), "abcd", &[], &in_avro, "abcd"),
        (&decimal(2), "5", &[], &decimal(2), "5"),
        (&decimal(2), "5", &[], &protobuf("string"), "0.53"),
        (&decimal(2), "5", &[], &in_protobuf, "NQ=="),
    ] {
        let found = converted(decoded(from, value.into()), steps, no_rows(), to);
        assert_eq!(found, expected, "{value} {steps:?}");
    }
}

#[test]
fn a_change_event_in_json_has_the_types_of_its_wrapper_or_its_columns() {
    let wrapped = |mut field: Value, value: Value| {
        field["field"] = "b".into();
        let schema =
            json!({ "type": "struct", "fields": [{ "field": "after", "fields": [field] }] });
        Item::new(json!({ "schema": schema, "payload": { "after": { "b": value } } }), 0)
    };
    let name = "org.apache.kafka.connect.data.Decimal";
    let binary = json!({ "name": name, "parameters": { "scale": "2" } });
    for (item, to, expected) in [
        (
            wrapped(json!({ "name": "io.debezium.time.Timestamp" }), json!(7)),
            timestamp("micros"),
            json!(7000),
        ),
        (wrapped(binary, json!("NQ==")), decimal(2), json!("5")),
        (wrapped(json!({ "type": "string" }), json!("0.53")), decimal(2), json!("5")),
    ] {
        let steps = ["compute .a = .after.b", "project .a"];
        assert_eq!(converted(item, &steps, no_rows(), &to), expected);
    }

    let mut event = Item::new(json!({ "after": { "b": 7 } }), 0);
    let steps = ["rename .after.b .a", "project .a"];
    let of = Type { id: 1114, modifier: 3 };
    [_, event.types] = event_types(&[Column { name: "b".into(), of, is_key: false }]);
    assert_eq!(converted(event, &steps, no_rows(), &timestamp("micros")), 7000);
}

#[test]
fn an_enriched_field_keeps_its_type() {
    let steps = ["enrich rows by .a as .row", "rename .row.a .a", "project .a"];
    for (from, value, to, expected) in [
        (timestamp("millis"), json!(7), timestamp("micros"), json!(7000)),
        (decimal(2), json!("5"), avro(&json!("bytes")), json!("5")),
        (decimal(2), json!("5"), avro(&json!("string")), json!("0.53")),
    ] {
        let latest = rows(decoded(&from, value.clone()));
        assert_eq!(converted(Item::new(json!({ "a": value }), 0), &steps, latest, &to), expected);
    }
}

#[test]
fn an_enriched_avro_decimal_keeps_its_plain_form_and_its_value() {
    let variable = avro(&json!({
        "type": "record",
        "name": "VariableScaleDecimal",
        "connect.name": "io.debezium.data.VariableScaleDecimal",
        "fields": [{ "name": "scale", "type": "int" }, { "name": "value", "type": "bytes" }],
    }));
    // `5` is the byte 53.
    for (schema, value) in
        [(decimal(2), json!("5")), (variable, json!({ "scale": 2, "value": "5" }))]
    {
        let row = decoded(&schema, value.clone());
        let row = Item { topic: "rows".into(), key: Some("1".into()), ..row };
        let mut latest = LookupTables::new(["rows"].into_iter(), 1000);
        latest.put_decoded(row).expect("room");

        let (enrich, record) = ("enrich rows by .id as .row", Item::new(json!({ "id": 1 }), 0));
        let mut item = record.clone();
        carry(&mut item, &[enrich], &latest).expect("enriched");
        assert_eq!(item.json().expect("JSON")["row"]["a"], value);
        let digits = item.node().field("row").and_then(|row| row.field("a")?.decimal());
        assert_eq!(digits.as_deref(), Some("0.53"));

        let steps = [enrich, "rename .row.a .a", "project .a"];
        assert_eq!(converted(record, &steps, latest, &schema), value);
    }
}

#[test]
fn enrich_compares_decimals_and_times_by_their_meaning() {
    let (millis, micros) = (timestamp("millis"), timestamp("micros"));
    let untyped = |a: Value| Item::new(json!({ "a": a }), 0);
    for (row, mut item, is_found) in [
        (decoded(&millis, json!(7)), decoded(&micros, json!(7000)), true),
        (decoded(&millis, json!(7)), decoded(&micros, json!(7)), false),
        (decoded(&millis, json!(7)), untyped(json!("1970-01-01T00:00:00.007Z")), true),
        (untyped(json!(7)), decoded(&micros, json!(7)), true),
        (decoded(&decimal(2), json!("5")), decoded(&decimal(3), json!("\u{2}\u{12}")), true),
        (decoded(&decimal(2), json!("5")), decoded(&decimal(3), json!("5")), false),
        (untyped(json!(0.53)), decoded(&decimal(2), json!("5")), true),
        (untyped(json!(5)), decoded(&decimal(2), json!("5")), false),
    ] {
        let case = format!("{} in {}", item.text(), row.text());
        let found = carry(&mut item, &["enrich rows by .a as .row or fail"], &rows(row));
        assert_eq!(found.is_ok(), is_found, "{case}");
    }
}

#[test]
fn a_decimal_is_written_to_a_json_schema_as_its_digits() {
    for (of, expected) in [("string", json!("0.49")), ("number", json!(0.49))] {
        let to = json!({ "properties": { "a": { "type": ["null", of] } } }).to_string();
        let to: Arc<Schema> = Schema::parse(Format::Json, &to, &[]).expect("a schema").into();
        for steps in [&[][..], &["typed"]] {
            assert_eq!(
                converted(decoded(&decimal(2), json!("1")), steps, no_rows(), &to),
                expected
            );
        }
    }
}

#[test]
fn a_time_keeps_its_value_between_avro_protobuf_and_typed() {
    let file = r#"syntax = "proto3"; import "google/protobuf/timestamp.proto";
        message R { google.protobuf.Timestamp a = 1; }"#;
    let message = Arc::new(Schema::parse(Format::Protobuf, file, &[]).expect("a schema"));
    let [date, time] = [("int", "date"), ("long", "time-micros")]
        .map(|(of, name)| avro(&json!(["null", { "type": of, "logicalType": name }])));
    let (millis, parts) = (timestamp("millis"), json!({ "seconds": 1, "nanos": 5_000_000 }));
    for steps in [&[][..], &["typed"]] {
        let to = |from, value, to| converted(decoded(from, value), steps, no_rows(), to);
        assert_eq!(to(&millis, json!(1005), &millis), 1005);
        assert_eq!(to(&message, parts.clone(), &millis), 1005);
        assert_eq!(
            to(&millis, json!(1005), &message),
            converted(decoded(&message, parts.clone()), &[], no_rows(), &message)
        );
        for (of, count) in [(&date, 2_932_896), (&time, 1_000_005)] {
            assert_eq!(
                to(of, json!(count), of),
                converted(decoded(of, json!(count)), &[], no_rows(), of)
            );
        }
    }
}

#[test]
fn a_function_that_returns_a_field_keeps_its_type() {
    for (call, expected) in
        [("coalesce(.b, 0)", 7000), ("if(.b > 1, max(1, .b), 0)", 7000), ("if(.b < 1, .b, 7)", 7)]
    {
        let steps = ["rename .a .b", &format!("compute .c = {call}"), "remove .b", "rename .c .a"];
        let item = decoded(&timestamp("millis"), json!(7));
        assert_eq!(converted(item, &steps, no_rows(), &timestamp("micros")), expected, "{call}");
    }
}

#[test]
fn an_untyped_count_in_another_unit_fails_until_its_unit_is_named() {
    let (seconds, to) = (1_767_225_600_i64, timestamp("millis"));
    for (count, unit) in [(seconds, "s"), (seconds * 1_000_000, "us")] {
        let item = untyped(&count.to_string());
        let step = format!("compute .a = time(.a, '{unit}')");
        let error = written(&item, &to).expect_err(unit).to_string();
        assert!(error.contains(&step), "{error}");
        assert_eq!(converted(item, &[&step], no_rows(), &to), seconds * 1000);
    }
    for count in [0, seconds * 1000] {
        assert_eq!(written(&untyped(&count.to_string()), &to).expect("likely"), count);
    }
}

#[test]
fn a_plain_number_keeps_the_unit_of_its_first_time() {
    let json = r#"{"properties":{"a":{"type":["null","integer"]}}}"#;
    let json = Schema::parse(Format::Json, json, &[]).expect("a schema").into();
    for to in [avro(&json!("long")), protobuf("int32"), json] {
        let units = FirstUnits::default();
        let write = |unit: &str, count: i64| {
            let writer = RegisteredSchema::new(2, Arc::clone(&to)).with_first_units(units.clone());
            let data = writer.serialize(&decoded(&timestamp(unit), count.into()))?;
            Ok::<_, RecordError>(plain(&to, &data)["a"].take())
        };

        assert_eq!(write("millis", 7).expect("first"), 7);
        assert_eq!(write("micros", 8000).expect("exact"), 8);
        assert!(write("micros", 8001).expect_err("rounded").to_string().contains("another unit"));
    }
}

#[test]
fn a_result_is_the_same_with_and_without_typed() {
    let local = avro(&json!({ "type": "long", "logicalType": "local-timestamp-millis" }));
    let text = avro(&json!("string"));
    for (from, value, step, to, expected) in [
        (
            &timestamp("millis"),
            json!(1000),
            "concat('@', .a)",
            &text,
            json!("@1970-01-01T00:00:01Z"),
        ),
        (&local, json!(1000), "text(coalesce(.b, .a))", &text, json!("1970-01-01T00:00:01")),
        (&local, json!(1000), ".a", &timestamp("micros"), json!(1_000_000)),
        (&avro(&json!("bytes")), json!("abcd"), "text(.a)", &text, json!("YWJjZA==")),
    ] {
        let step = format!("compute .a = {step}");
        for steps in [&[&*step][..], &["typed", &step]] {
            assert_eq!(
                converted(decoded(from, value.clone()), steps, no_rows(), to),
                expected,
                "{steps:?}"
            );
        }
    }
}

#[test]
fn avro_bytes_become_the_string_that_they_encode() {
    let write = |bytes: &str| {
        written(&decoded(&avro(&json!("bytes")), bytes.into()), &avro(&json!("string")))
    };
    assert_eq!(write("\u{c3}\u{a9}").expect("UTF-8"), "é");
    assert!(write("\u{ff}").expect_err("binary").to_string().contains("not UTF-8"));
}

#[test]
fn a_duration_keeps_its_unit() {
    let name = "io.debezium.time.MicroDuration";
    let in_avro = decoded(&avro(&json!({ "type": "long", "connect.name": name })), json!(2000));
    let schema = json!({ "type": "struct", "fields": [{ "field": "a", "name": name }] });
    let wrapped = Item::new(json!({ "schema": schema, "payload": { "a": 2000 } }), 0);
    let [types, _] = event_types(&[Column { name: "a".into(), of: Type::of(1186), is_key: true }]);
    let passed_on = Item { types: TypeTree::from_json(&types.to_json()), ..in_avro.clone() };
    let millis = avro(&json!({ "type": "int", "logicalType": "time-millis" }));
    let nanos = avro(&json!({ "type": "long", "connect.name": "io.debezium.time.NanoDuration" }));
    let file = r#"syntax = "proto3"; import "google/protobuf/duration.proto";
        message R { google.protobuf.Duration a = 1; }"#;
    let message = Arc::new(Schema::parse(Format::Protobuf, file, &[]).expect("a schema"));

    for item in [in_avro, wrapped, passed_on] {
        for expression in ["timestamp + .a", "timestamp - timestamp < .a", "max(timestamp, .a)"] {
            let refused =
                carry(&mut item.clone(), &[&format!("compute .b = {expression}")], &no_rows());
            assert!(refused.expect_err(expression).to_string().contains("the first by 1000"));
        }
        for step in ["compute .b = .a > '5m'", "filter .a = '5m'"] {
            assert!(carry(&mut item.clone(), &[step], &no_rows()).is_err(), "{step}");
        }
        let steps = ["compute .a = .a", "project .a"];
        assert_eq!(converted(item.clone(), &steps, no_rows(), &message)["nanos"], 2_000_000);

        for (expression, to, expected) in [
            ("timestamp * 1000 + .a", &timestamp("millis"), 2),
            ("timestamp + .a / 1000", &timestamp("micros"), 2000),
            (".a + 1000", &millis, 3),
            (".a + .a", &nanos, 4_000_000),
            (".a + time(1767225600, 's')", &timestamp("micros"), 1_767_225_600_002_000_i64),
            ("if(.a = '0.002s' and .a < '00:01', .a, 0)", &millis, 2),
        ] {
            let step = format!("compute .a = {expression}");
            assert_eq!(
                converted(item.clone(), &[&step, "project .a"], no_rows(), to),
                expected,
                "{step}"
            );
        }
    }
}

/// Writes the field `a` of `item` with the schema `to`. Returns its plain form.
fn written(item: &Item, to: &Arc<Schema>) -> Result<Value, RecordError> {
    let data = RegisteredSchema::new(2, Arc::clone(to)).serialize(item)?;
    Ok(plain(to, &data)["a"].take())
}

fn untyped(a: &str) -> Item {
    Item::new(format!(r#"{{"a":{a}}}"#).parse().expect("JSON"), 0)
}

#[test]
fn a_value_that_fits_two_meanings_of_a_union_fails() {
    let times = avro(&json!([
        { "type": "int", "logicalType": "date" },
        { "type": "long", "logicalType": "timestamp-millis" },
    ]));
    let amount = |name: &str, scale: u8| {
        let of =
            json!({ "type": "bytes", "logicalType": "decimal", "precision": 9, "scale": scale });
        json!({ "type": "record", "name": name, "fields": [{ "name": "value", "type": of }] })
    };
    let amounts = avro(&json!([amount("Price", 2), amount("Weight", 3)]));
    let same_amounts = avro(&json!([amount("Price", 2), amount("Fee", 2)]));

    for (to, value, remedy) in [
        (&times, "20000", r#"{"long": VALUE}"#),
        (&times, r#"{"long":20000}"#, ""),
        (&times, "1767225600000", ""),
        (&times, r#""1970-01-01T00:00:20Z""#, ""),
        (&amounts, r#"{"value":"\u0003è"}"#, r#"{"Weight": VALUE}"#),
        (&amounts, r#"{"Weight":{"value":"\u0003è"}}"#, ""),
        (&same_amounts, r#"{"value":"\u0003è"}"#, ""),
    ] {
        let error = written(&untyped(value), to).err().map(|it| it.to_string()).unwrap_or_default();
        assert!(error.ends_with(remedy), "{value}: {error}");
        assert_eq!(error.is_empty(), remedy.is_empty(), "{value}: {error}");
    }
}

#[test]
fn a_number_that_a_double_would_round_takes_the_decimal_branch() {
    let decimal = json!({ "type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2 });
    let to = avro(&json!(["double", decimal]));
    for (value, branch) in [("12345678901234567890.12", "bytes"), ("19.99", "double")] {
        let found = written(&untyped(value), &to).expect(value);
        assert!(found.get(branch).is_some(), "{value}: {found}");
    }
}

#[test]
fn other_values_do_not_become_the_bytes_of_a_decimal() {
    let zoned = decoded(&avro(&json!("string")), json!("2026-01-01T00:30:00+01:00"));
    let error = written(&zoned, &decimal(2)).expect_err("a time");
    assert!(error.to_string().contains("is not a number"), "{error}");

    let bytes = |text: &str| decoded(&avro(&json!("bytes")), text.into());
    let error = written(&bytes("sixteen letters."), &decimal(2)).expect_err("too long");
    assert!(error.to_string().contains("the bytes are not a decimal"), "{error}");
    assert!(written(&bytes("\u{3}è"), &decimal(2)).is_ok());
}

#[test]
fn a_fixed_uuid_becomes_the_text_of_a_uuid() {
    let from = avro(&json!({ "type": "fixed", "name": "U", "size": 16, "logicalType": "uuid" }));
    let to = avro(&json!({ "type": "string", "logicalType": "uuid" }));
    let found = written(&decoded(&from, "\u{ab}".repeat(16).into()), &to).expect("valid");
    assert_eq!(found, "abababab-abab-abab-abab-abababababab");
}

#[test]
fn a_duration_outside_a_day_is_not_a_time_of_day() {
    let from = avro(&json!({ "type": "long", "connect.name": "io.debezium.time.MicroDuration" }));
    let to = avro(&json!({ "type": "int", "logicalType": "time-millis" }));
    for (count, expected) in
        [(1_500_000, Some(1500)), (-1_500_000, None), (90_000_000_000_i64, None)]
    {
        assert_eq!(written(&decoded(&from, count.into()), &to).ok(), expected.map(Value::from));
    }
}

#[test]
fn parsed_json_is_serialized_like_its_text() {
    let date = json!({ "type": "int", "logicalType": "date" });
    let time = json!({ "type": "long", "logicalType": "timestamp-millis" });
    let schemas = [
        (avro(&json!(["null", "long", "double", "string"])), true),
        (timestamp("millis"), true),
        (avro(&json!(["null", { "type": "map", "values": time }])), true),
        (avro(&json!([date, time])), false),
        (avro(&json!("bytes")), false),
        (decimal(2), false),
    ];
    let values = r#"null 0 20000 1767225600000 1767225600000000 9007199254740993 1.50 1E3 "MTI="
        "19.99" "\u00e9\n" "2026-01-01T00:00:00Z" {"long":7} {"seconds":1767225600,"nanos":0}
        {"map":{"seconds":1767225600,"nanos":0}} 1,"a":2 1,"b":2"#;

    for (schema, is_plain) in schemas {
        for strings in [StringInput::Readable, StringInput::Printed, StringInput::Unstated] {
            let writer = RegisteredSchema::new(1, Arc::clone(&schema)).with_strings(strings);
            assert_eq!(writer.is_plain, is_plain);
            for a in values.split_whitespace() {
                let text = format!(r#"{{"a":{a}}}"#);
                let item = Item { value: Payload::Bytes(text.clone().into()), ..Item::default() };
                let value = Json::parse(&text).expect("JSON");
                assert_eq!(
                    writer.serialize_parsed(&text, &value),
                    writer.serialize(&item),
                    "{text}"
                );
            }
        }
    }
}
