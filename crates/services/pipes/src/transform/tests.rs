//! Tests of each transform and of syntax errors.

use keld_schemas::{Format, Schema};
use serde_json::json;

use super::*;
use crate::schema_serializer::RegisteredSchema;

fn item() -> Item {
    let value = json!({
        "level": "info", "msg": "card 4111111111111111 refused", "logger": "pay.cards",
        "attrs": { "card": 41111234, "user": "anna", "http.method": "GET" }
    });
    Item::new(value, 0)
}

fn customers() -> LookupTables {
    let mut latest = LookupTables::new(["customers"].into_iter(), 1000);
    let anna = "{\"city\":\"Gdańsk\"}".as_bytes();
    latest.put("customers", Some(b"anna"), Some(anna)).expect("room");
    latest
}

fn after(steps: &[&str]) -> Item {
    let mut item = item();
    for step in steps {
        let step = Transform::parse(step).expect(step);
        assert_eq!(step.apply(&mut item, &customers()), Ok(true), "{}", step.text);
    }
    item
}

#[test]
fn basic_transforms_produce_the_expected_record() {
    let changed = after(&[
        "filter .level = info and .attrs.user",
        "rename .attrs.user .who",
        "mask .attrs.card keep 4",
        r"mask .msg keep 2 '\d{12,19}'",
        "remove .logger .attrs.http.method",
        "key .who",
        "route payments if .msg ~ refused",
        "route nowhere if .msg ~ accepted",
        "class critical",
    ]);
    assert_eq!(
        changed.value,
        Payload::Json(json!({
            "level": "info", "msg": "card **************11 refused",
            "attrs": { "card": "****1234" }, "who": "anna"
        }))
    );
    assert_eq!(changed.key.as_deref(), Some(&b"anna"[..]));
    assert_eq!((&*changed.topic, changed.class.as_deref()), ("payments", Some("critical")));
    let projected = after(&["project .msg, .attrs.http.method .missing"]);
    let expected =
        json!({ "msg": "card 4111111111111111 refused", "attrs": { "http.method": "GET" } });
    assert_eq!(projected.value, Payload::Json(expected));
    assert_eq!(
        Transform::parse("filter .level = warn").expect("valid").apply(&mut item(), &customers()),
        Ok(false)
    );
}

fn item_of(text: &'static str) -> Item {
    Item { value: Payload::Bytes(text.into()), ..Item::default() }
}

#[test]
fn a_value_that_is_not_json_can_only_be_filtered() {
    let mut plain = item_of("plain");
    let apply = |step: &str, item: &mut Item| {
        Transform::parse(step).expect("valid").apply(item, &customers())
    };
    assert_eq!(apply("filter value ~ lai", &mut plain), Ok(true));
    let refused = apply("remove .a", &mut plain);
    assert!(refused.expect_err("no JSON").to_string().starts_with("the value is not valid JSON: "));
    assert_eq!(plain, item_of("plain"), "as it came");
}

#[test]
fn enrich_looks_up_the_key_in_a_topic() {
    let changed = after(&[
        "enrich customers by .attrs.user as .attrs.customer",
        "enrich customers by .attrs.card as .attrs.other",
        "enrich customers by .attrs.missing as .attrs.other",
        "project .attrs.customer.city .attrs.other",
    ]);
    let expected = json!({ "attrs": { "customer": { "city": "Gdańsk" } } });
    assert_eq!(changed.value, Payload::Json(expected));
    for (key, told) in [(".attrs.card", "41111234"), (".attrs.missing", "null")] {
        let step = Transform::parse(&format!("enrich customers by {key} as .customer or fail"));
        let refused = step.expect("valid").apply(&mut item(), &customers());
        let reason = format!("topic customers has no record with key {told}");
        assert_eq!(refused.map_err(String::from), Err(reason));
    }
}

#[test]
fn convert_serializes_by_schema_and_leaves_a_rejected_value_unchanged() {
    let text = r#"{"type":"record","name":"A","fields":[{"name":"n","type":"long"}]}"#;
    let schema = Schema::parse_stored(Format::Avro, text, &[]).expect("valid");
    let mut latest = customers();
    latest.schema = Some(RegisteredSchema::new(258, schema.into()));
    let step = Transform::parse("convert a-value").expect("valid");
    let converted = |mut item: Item| (step.apply(&mut item, &latest), item);
    assert_eq!(converted(item_of("{\"n\":3}")), (Ok(true), item_of("\0\0\0\x01\x02\x06")));
    assert_eq!(converted(Item::default()), (Ok(true), Item::default()));
    for (value, reason) in [
        ("{\"n\":\"3\"}", "expected long"),
        ("{\"n\":3,\"m\":4}", "unknown field m"),
        ("plain", "the value is not valid JSON"),
    ] {
        let (refused, item) = converted(item_of(value));
        assert!(refused.as_ref().is_err_and(|it| it.to_string().contains(reason)), "{refused:?}");
        assert_eq!(item, item_of(value));
    }
}

#[test]
fn an_invalid_transform_is_rejected_with_an_example() {
    for (text, reason) in [
        ("fliter .a", "did you mean filter?"),
        ("filter", "for example, write `filter .level != trace`"),
        ("filter a = 1", "is none of key"),
        ("rename .a", "for example, write `rename"),
        ("project a", "for example, write `project"),
        ("mask", "for example, write `mask"),
        ("mask .a keep x", "for example, write `mask"),
        ("mask .a (", "invalid regular expression `(`"),
        ("mask .\"a b keep 4", "invalid path"),
        ("route", "for example, write `route NAME if"),
        ("convert", "for example, write `convert"),
        ("compute .a = ", "expected an operand at the end; for example, write `compute"),
        ("key .a .b", "for example, write `key"),
        ("enrich customers by id as .customer", "for example, write `enrich customers by ."),
        ("enrich customers by .id as .customer or", "for example, write `enrich"),
    ] {
        let refused = Transform::parse(text).expect_err(text).to_string();
        assert!(refused.contains(reason), "{text}: {refused}");
    }
}

#[test]
fn quoted_names_and_array_items_can_be_masked_and_removed() {
    let input = json!({ "a b": "x1234", "c": [{ "n": "56" }, { "n": "78" }], "d": 1 });
    for (step, field, expected) in [
        (r#"mask ."a b" keep 2"#, "a b", json!("***34")),
        (r"mask .'a b' '\d+' keep 1", "a b", json!("x***4")),
        (r#"mask ."a b" [0-9]+"#, "a b", json!("x****")),
        ("mask .c[].n", "c", json!([{ "n": "**" }, { "n": "**" }])),
        ("remove .c[].n", "c", json!([{}, {}])),
        (r#"remove .d,."a b""#, "a b", Value::Null),
        (r#"rename ."a b" ."No.""#, "No.", json!("x1234")),
        (r#"compute ."Price [EUR]" = .d + 1"#, "Price [EUR]", json!(2)),
    ] {
        let transform = Transform::parse(step).expect(step);
        let mut item = Item::new(input.clone(), 0);
        assert_eq!(transform.apply(&mut item, &customers()), Ok(true), "{step}");
        assert_eq!(item.json().expect("JSON")[field], expected, "{step}");
        assert_eq!(transform.warning(), None, "{step}");
    }
}

#[test]
fn a_mistyped_mask_is_reported_but_still_parses_for_stored_pipes() {
    for (text, reason) in [
        ("mask .a keep", "`keep` is neither"),
        ("mask .a keep4", "`keep4` is neither"),
        ("mask .Card Number keep 4", "`Number keep 4` is neither"),
        ("mask .a, .b", "each field needs its own"),
        ("mask .a '[0-9]", "closing quote is missing"),
    ] {
        let mistake = Transform::parse(text).expect(text).mistake();
        assert!(mistake.is_some_and(|it| it.contains(reason)), "{text}");
    }
    for (text, is_doubtful) in [
        ("mask .Card Number", true),
        ("mask .a last 4", true),
        (r#"mask .a "\d+""#, true),
        (r"mask .a .pin=\d+", false),
    ] {
        let step = Transform::parse(text).expect(text);
        assert_eq!((step.mistake(), step.warning().is_some()), (None, is_doubtful), "{text}");
    }
}

#[test]
fn mask_finds_its_field_in_a_line_that_is_not_valid_json() {
    let step = Transform::parse("mask .attrs.card keep 4").expect("valid");
    for (line, expected) in [
        (r#"{"card": "41111234", "cut"#, r#"{"card": "****1234", "cut"#),
        (r#"{"n":1,"card":41111234"#, r#"{"n":1,"card":****1234"#),
        (r#"{"card": ["41111234"#, r#"{"card": ******1234"#),
        ("discard=41111234 card=41111234 n=1", "discard=41111234 card=****1234 n=1"),
        (r#"card="4111 1234" n=1"#, r#"card="*****1234" n=1"#),
        (r#"{"log":"{\"card\":\"41111234\","#, r#"{"log":"{\"card\":\"****1234\","#),
        ("{'card': '41111234', 'n': 1}", "{'card': '****1234', 'n': 1}"),
    ] {
        let mut item = crate::Event::of_line(line, 0).into_item(0);
        assert_eq!(step.apply(&mut item, &customers()), Ok(true));
        assert_eq!(item.json().expect("JSON")["msg"], expected);
        let mut bare = Item::new(line.into(), 0);
        assert_eq!(step.apply(&mut bare, &customers()), Ok(true));
        assert_eq!(bare.value, Payload::Json(expected.into()), "without the envelope");
    }
}

#[test]
fn the_payload_of_a_wrapped_record_is_masked_and_unwrapped() {
    let at = json!({ "field": "at", "name": "io.debezium.time.Date" });
    let schema = json!({ "type": "struct", "fields": [at] });
    let mut item = Item::new(json!({ "schema": schema, "payload": { "at": 1, "card": "41" } }), 0);
    for step in ["compute .late = .at > '1970-01-01'", "mask .card", "typed"] {
        assert_eq!(Transform::parse(step).expect(step).apply(&mut item, &customers()), Ok(true));
    }
    assert_eq!(item.text(), r#"{"at":"1970-01-02","card":"**","late":true}"#);
}

#[test]
fn a_decimal_keeps_its_type_and_its_bytes_when_it_is_renamed_or_copied() {
    let schema = r#"{"type":"record","name":"R","fields":[{"name":"size","type":"string"},
        {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}}]}"#;
    let schema = keld_schemas::avro::AvroSchema::parse(schema, &[], true).expect("a schema");
    let value = json!({ "size": "5", "price": "5" });
    let types = schema.shared_types().expect("shared").clone();
    let mut item = Item { types, ..Item::new(value, 0) };

    for step in ["rename .size .s", "rename .price .p", "compute .c = .p", "compute .t = .s + .c"] {
        assert_eq!(Transform::parse(step).expect(step).apply(&mut item, &customers()), Ok(true));
    }
    assert_eq!(item.text(), r#"{"s":"5","p":"5","c":"5","t":5.53}"#);
}

#[test]
fn enrich_finds_a_row_by_a_decimal_of_kafka_connect() {
    let name = "org.apache.kafka.connect.data.Decimal";
    let id = json!({ "field": "id", "name": name, "parameters": { "scale": "0" } });
    let schema = json!({ "type": "struct", "fields": [id] });
    let wrapped = json!({ "schema": schema, "payload": { "id": "BQ==" } });
    let mut latest = customers();
    latest.put("customers", Some(wrapped.to_string().as_bytes()), Some(b"1")).expect("room");

    let step = Transform::parse("enrich customers by .id as .found or fail").expect("valid");
    assert_eq!(step.apply(&mut Item::new(wrapped, 0), &latest), Ok(true));
}

#[test]
fn convert_reads_the_decimals_of_a_captured_row_as_numbers() {
    let schema = r#"{"type":"record","name":"R","fields":[{"name":"price","type":["null",
        {"type":"bytes","logicalType":"decimal","precision":10,"scale":2}]}]}"#;
    let schema = Schema::parse(Format::Avro, schema, &[]).expect("a schema");
    let mut latest = customers();
    latest.schema = Some(RegisteredSchema::new(1, schema.into()));
    let converted = |price: &str| {
        let event = json!({ "after": { "price": price }, "source": { "version": "keld-0.4.0" } });
        let mut item = Item::new(event, 0);
        for step in ["rename .after.price .price", "project .price", "convert a-value"] {
            Transform::parse(step).expect(step).apply(&mut item, &latest).ok()?;
        }
        item.bytes()
    };

    // The union's index, the length and 950.
    assert_eq!(converted("9.50").as_deref(), Some(&[0, 0, 0, 0, 1, 2, 4, 0x03, 0xb6][..]));
    assert_eq!((converted("NaN"), converted("9.505")), (None, None));
}

#[test]
fn no_transform_changes_the_kind_of_a_change_event() {
    let row = json!({ "user": "anna", "doc": crate::change_event::UNCHANGED });
    let null = &Value::Null;
    let events = [
        ("r", null, &row),
        ("c", null, &row),
        ("u", &row, &row),
        ("d", &row, null),
        ("t", null, null),
    ];
    for text in [
        "typed",
        "filter .op or not value",
        "rename .after.user .after.name",
        "rename .op .after.op",
        "project .op .before .after.doc",
        "remove .after.user .before.user",
        "mask .after.doc keep 4",
        "compute .after.region = 'eu'",
        "compute .after.doc = upper(.after.doc)",
        "enrich customers by .after.user as .after.customer or fail",
        "enrich customers by .before.user as .after.customer",
        "route other if .after.user",
        "class critical if .after.user",
    ] {
        let step = Transform::parse(text).expect(text);
        for (op, before, after) in events {
            let mut item = Item::new(json!({ "op": op, "before": before, "after": after }), 0);
            assert_eq!(step.apply(&mut item, &customers()), Ok(true), "{text} {op}");
            let found = &item.node().value["after"];
            assert_eq!(
                (found.is_null(), &found["doc"]),
                (after.is_null(), &after["doc"]),
                "{text} {op}"
            );
        }

        let mut tombstone = Item::default();
        assert_eq!(step.apply(&mut tombstone, &customers()), Ok(true), "{text}");
        assert_eq!(tombstone.value, Payload::Nothing, "{text}");
    }
}

/// An Avro record whose array has the decimals 0.53 and 5.3, which are the same byte, and a string.
fn mixed_items() -> Item {
    let schema = r#"{"type":"record","name":"R","fields":[{"name":"a","type":{"type":"array","items":[
        {"type":"bytes","logicalType":"decimal","precision":2,"scale":2},
        {"type":"fixed","name":"F","size":1,"logicalType":"decimal","precision":2,"scale":1}, "string"]}}]}"#;
    let schema = Schema::parse(Format::Avro, schema, &[]).expect("a schema");
    let data = [0, 0, 0, 0, 1, 6, 0, 2, 53, 2, 53, 4, 2, 53, 0];
    let framed = keld_schemas::Framed::split(&data, None).expect("a prefix");
    let json = framed.to_typed_json(&schema, Default::default()).expect("valid");
    Item { value: Payload::Bytes(json.text.into()), types: json.types, ..Item::default() }
}

#[test]
fn each_branch_of_a_union_keeps_its_type_through_transforms_and_a_topic() {
    for (step, expected) in [
        ("rename .a .b", r#"{"b":[0.53,5.3,"5"]}"#),
        ("remove .a[0]", r#"{"a":[5.3,"5"]}"#),
        ("rename .a[1] .b", r#"{"a":[0.53,"5"],"b":5.3}"#),
        ("compute .a[2] = .a[1]", r#"{"a":[0.53,5.3,5.3]}"#),
        ("mask .a[0] keep 1", r#"{"a":["***3",5.3,"5"]}"#),
    ] {
        let mut item = mixed_items();
        for step in [step, "typed"] {
            assert_eq!(
                Transform::parse(step).expect(step).apply(&mut item, &customers()),
                Ok(true)
            );
            crate::TypeHeaders::default().write(&mut item);
            item.types = TypeTree::Unknown;
            crate::TypeHeaders::default().read(&mut item);
        }
        assert_eq!(item.text(), expected);
    }
}

#[test]
fn a_type_header_that_was_copied_to_other_data_is_ignored() {
    let mut item = mixed_items();
    crate::TypeHeaders::default().write(&mut item);
    item.value = Payload::Bytes(r#"{"a":["7"]}"#.into());
    crate::TypeHeaders::default().read(&mut item);
    assert_eq!((item.types, item.headers), (TypeTree::Unknown, Vec::new()));
}

#[test]
fn a_number_without_a_unit_is_not_ordered_against_a_date() {
    for (text, expected) in [
        ("filter .attrs.card >= 2026-01-01", None),
        ("filter not .attrs.card >= 2026-01-01", None),
        ("compute .late = .attrs.card >= '2026-01-01'", None),
        ("filter .attrs.card >= 2026-01-01 or .level = info", Some(true)),
        ("filter .attrs.card >= 2026-01-01 and .level = warn", Some(false)),
    ] {
        let result = Transform::parse(text).expect(text).apply(&mut item(), &customers());
        assert_eq!(result.ok(), expected, "{text}");
    }
}

#[test]
fn typed_warns_if_it_takes_an_untyped_object_for_a_timestamp() {
    let mut item = Item::new(json!({ "laps": [{ "seconds": 90, "nanos": 0 }] }), 0);
    Transform::parse("typed").expect("valid").apply(&mut item, &customers()).expect("applied");

    assert_eq!(item.warning, Some(UNTYPED_TIMESTAMP));
    assert_eq!(after(&["typed"]).warning, None);
}

#[test]
fn steps_change_the_payload_of_a_wrapper_unless_they_name_the_wrapper() {
    let record = json!({ "schema": { "type": "struct", "fields": [] }, "payload": { "a": 1 } });
    for (step, expected) in [
        ("compute .b = coalesce(.source.schema, .a)", json!({ "a": 1, "b": 1 })),
        ("rename .a .b", json!({ "b": 1 })),
        ("project .a", json!({ "a": 1 })),
        ("project .payload", json!({ "payload": { "a": 1 } })),
        ("project .schema.type", json!({ "schema": { "type": "struct" } })),
    ] {
        let settings = [("step.1".to_owned(), step.to_owned())].into();
        let mut item = Item::new(record.clone(), 0);
        for step in super::steps(&settings).expect(step) {
            step.apply(&mut item, &LookupTables::new(std::iter::empty(), 0)).expect("applied");
        }
        assert_eq!(*item.json().expect("JSON"), expected, "{step}");
    }
}
