//! Tests that a hidden value is in no part of a record, and that nothing else changes.

use bytes::Bytes;
use serde_json::{Value, json};

use crate::pipe::{ConnectorTypes, Kind, Pipe};
use crate::{Item, Payload, RecordError};

const CARD: &str = "4111222233334444";

fn pipe(steps: &[&str]) -> Pipe {
    const TOPIC: Kind = Kind { name: "topic", about: "", settings: &[] };
    let steps = (1..).zip(steps).map(|(at, step)| (format!("step.{at}"), (*step).to_owned()));
    let ends = [("from", "in"), ("to", "out")].map(|(key, it)| (key.to_owned(), it.to_owned()));
    let kinds = ConnectorTypes { sources: &[], sinks: &[&TOPIC] };
    Pipe::parse("hide", &steps.chain(ends).collect(), kinds).expect("valid")
}

fn carry(pipe: &Pipe, mut item: Item) -> (Item, Option<RecordError>) {
    let error = pipe.carry(&mut item, &pipe.latest()).err();
    (item, error.map(|it| it.error))
}

#[track_caller]
fn after(steps: &[&str], value: Value) -> Value {
    let (item, error) = carry(&pipe(steps), Item::new(value, 0));
    assert_eq!(error, None, "{steps:?}");
    item.node().value.clone()
}

fn keyed(key: &str, value: Value) -> Item {
    let value = if value.is_null() { Payload::Nothing } else { Payload::Json(value) };
    Item { key: Some(key.to_owned().into()), value, ..Item::default() }
}

#[test]
fn a_parsed_field_is_hidden_at_its_place_in_the_text() {
    let card = "parse .msg regex 'card (?<card>[0-9]+)'";
    let request = r#"10.0.0.1 - - [24/Dec/2026:12:00:02 +0000] "GET /a/200?t=9 HTTP/1.1" 200 5"#;
    for (steps, text, expected) in [
        (
            &[card, "mask .attrs.card keep 2"][..],
            "żółw card 1234 of 1234",
            "żółw card **34 of 1234",
        ),
        (&[card, "remove .card"], "1 card 1, 11", "1 card *, 11"),
        (&[card, "remove .card"], "card 123456789 (123456789)", "card ********* (*********)"),
        (&[&format!("{card} types card=int"), "mask .attrs.card"], "card 007", "card ***"),
        (&[card, "rename .attrs.card .c", "remove .c"], "card 12", "card **"),
        (&[card, "compute .msg = upper(.msg)", "remove .card"], "card 12", "CARD **"),
        (&["parse regex '(?<a>.) (?<b>.)'", "remove .a", "mask .b"], "1 1 1", "* * 1"),
        (&["parse logfmt", "remove .pin"], "level=info n=1 pin=1 m=1", "level=info n=1 pin=* m=1"),
        (&["parse logfmt", "mask .pin"], "level=info pin=12 pin=34", "level=info pin=** pin=**"),
        (&["parse json", "remove .attrs.u"], r#"{"u":{"p":"a\"b"}}"#, r#"{"u":{"p":"****"}}"#),
        (&["parse access", "remove .attrs.status"], request, "GET /a/200"),
        (&["parse access", "mask .attrs.url"], request, "GET ******"),
        (&["parse access", "mask .attrs.url 't=.'"], request, "GET /a/200"),
    ] {
        assert_eq!(after(steps, json!({ "msg": text }))["msg"], expected, "{steps:?}");
    }

    let moved =
        after(&[card, "rename .msg .text", "remove .attrs.card"], json!({ "msg": "card 1" }));
    assert_eq!(moved, json!({ "attrs": {}, "text": "card *" }));
    let raw = after(&["parse .raw access", "remove .attrs.status"], json!({ "raw": request }));
    assert_eq!(raw["raw"], request.replace(" 200 ", " *** "));
}

#[test]
fn other_fields_of_the_text_lose_the_secret_but_keep_their_own_values() {
    let steps = ["parse regex 'got (?<query>.*)'", "parse .attrs.query regex 'pin=(?<pin>[0-9]+)'"];
    let hide = |step| after(&[steps[0], steps[1], step], json!({ "msg": "got a=1&pin=12" }));
    let event = |msg: &str, attrs| json!({ "msg": msg, "attrs": attrs });

    assert_eq!(hide("remove .pin"), event("got a=1&pin=**", json!({ "query": "a=1&pin=**" })));
    assert_eq!(hide("remove .query"), event("got **********", json!({ "pin": "12" })));
    assert_eq!(hide("remove .msg"), json!({ "attrs": { "query": "a=1&pin=12", "pin": "12" } }));
    let by_pattern = event("got a=1&pin=**", json!({ "query": "a=1&pin=**", "pin": "**" }));
    assert_eq!(hide("mask .msg '[0-9]{2}'"), by_pattern);
}

#[test]
fn a_log_event_is_hidden_under_the_senders_names_and_in_its_repeated_message() {
    let event = json!({
        "level": "info", "msg": format!("1 of {CARD} in production"),
        "attrs": { "card": CARD, "n": 1, "env": "production", "msg_2": CARD, "line_2": "x" }
    });
    let hidden = after(&["mask .card keep 4", "remove .n .env .line .absent"], event.clone());
    let stars = "************4444";
    let attrs = json!({ "card": stars, "msg_2": stars, "line_2": "x" });
    let msg = format!("1 of {stars} in production");
    assert_eq!(hidden, json!({ "level": "info", "msg": msg, "attrs": attrs }));

    let removed = after(&["remove .message .attrs.card"], event);
    assert!(!removed.to_string().contains(CARD), "{removed}");
}

#[test]
fn an_unmatched_text_passes_only_if_it_cannot_have_the_hidden_field() {
    let card = "parse regex 'card (?<card>[0-9]+)'";
    let event = || Item::new(json!({ "msg": format!("INFO CARD {CARD}"), "attrs": { "a": 1 } }), 0);
    for steps in [&[card, "mask .attrs.card"][..], &["parse access", "remove .client", "key .a"]] {
        let (item, error) = carry(&pipe(steps), event());
        assert_eq!(error, Some(RecordError::Unmatched { parse: 1, hiding: 2 }));
        assert_eq!(item.value, Payload::Nothing);
    }

    for steps in [
        &[card, "mask .attrs.other"][..],
        &[card, "remove .attrs.card .msg"],
        &[card, "mask .attrs.card", "project .attrs"],
        &[card, "parse regex 'CARD (?<card>.*)'", "mask .attrs.card"],
        &["parse access", "parse log4j '%p %m%n'", "remove .attrs.client"],
    ] {
        assert_eq!(carry(&pipe(steps), event()).1, None, "{steps:?}");
    }
    assert_eq!(after(&[card, "mask .card"], json!({ "a": 1 })), json!({ "a": 1 }));
}

#[test]
fn a_column_is_hidden_in_both_images() {
    let row = json!({ "id": 1, "email": "ann@example.com" });
    let event = json!({ "op": "u", "before": row, "after": row });
    let wrapped = json!({ "schema": { "type": "struct" }, "payload": event });
    for steps in [
        &["mask .after.email"][..],
        &["remove .before.email"],
        &["mask .email"],
        &["rename .after.email .after.mail", "mask .after.mail"],
        &["rename .before .old", "rename .after .row", "remove .row.email"],
    ] {
        let hidden = after(steps, event.clone()).to_string();
        assert!(!hidden.contains("ann") && hidden.matches("\"id\":1").count() == 2, "{hidden}");
    }
    for step in ["mask .after.email", "remove .payload.after.email", "remove .email"] {
        assert!(!after(&[step], wrapped.clone()).to_string().contains("ann"), "{step}");
    }
    assert_eq!(after(&["remove .before"], event)["after"], row);
}

#[test]
fn a_key_is_hidden_unless_that_would_merge_rows() {
    let row = || json!({ "id": 1, "email": "ann@x.io" });
    let event = json!({ "op": "d", "before": row(), "after": null });
    let object = r#"{"email":"ann@x.io"}"#;
    // The key afterwards, and whether a plain and a compacted topic take the record.
    for (steps, item, key, is_taken) in [
        (
            &["mask .email"][..],
            keyed(object, row()),
            Some(r#"{"email":"********"}"#),
            [true, false],
        ),
        (&["mask .email keep 2"], keyed("u/ann@x.io", row()), Some("u/******io"), [true, false]),
        (&["remove .email"], keyed("ann@x.io", row()), None, [true, false]),
        (&["key .id", "mask .id"], keyed("a", row()), Some("*"), [true, false]),
        (&["mask .id", "key .id"], keyed("a", row()), Some("*"), [true, false]),
        (&["key .id", "remove .id"], keyed("a", row()), None, [false; 2]),
        (&["remove .after.email"], keyed(object, event.clone()), None, [false; 2]),
        (&["remove .after.email"], keyed(object, Value::Null), None, [false; 2]),
        (&["mask .email", "key .id"], keyed(object, row()), Some("1"), [true; 2]),
        (&["remove .id"], keyed("1", row()), Some("1"), [true; 2]),
        (&["remove .before"], keyed("ann@x.io", event), Some("ann@x.io"), [true; 2]),
        (&["mask .email"], keyed(r#"{"id":1}"#, Value::Null), Some(r#"{"id":1}"#), [true; 2]),
    ] {
        let pipe = pipe(steps);
        let (item, _) = carry(&pipe, item);
        assert_eq!(item.key.as_deref(), key.map(str::as_bytes), "{steps:?}");
        assert_eq!(
            [false, true].map(|it| pipe.check_key(&item, it).is_ok()),
            is_taken,
            "{steps:?}"
        );
    }

    let pipe = pipe(&["mask .email"]);
    carry(&pipe, keyed("ann@x.io", row()));
    let (tombstone, _) = carry(&pipe, keyed("ben@x.io", Value::Null));
    assert!(pipe.check_key(&tombstone, false).is_err());
}

#[test]
fn a_masked_column_cannot_be_the_primary_key_of_a_table() {
    for (steps, is_taken) in [
        (&["mask .email"][..], false),
        (&["mask .after.Email"], false),
        (&["mask .mail", "rename .mail .email"], false),
        (&["mask .email", "rename .email .shown"], true),
        (&["mask .owner.email", "remove .email"], true),
    ] {
        let columns = ["id", "email"].map(str::to_owned);
        assert_eq!(pipe(steps).check_key_columns(&columns).is_ok(), is_taken, "{steps:?}");
    }
}

#[test]
fn a_failed_record_and_its_error_have_no_hidden_value() {
    let failing = "enrich cards by .card as .owner or fail";
    let mut item = keyed(CARD, json!({ "card": CARD, "n": 0 }));
    item.headers = vec![("card".into(), Some(Bytes::from(CARD))), ("h".into(), Some("1".into()))];

    let steps = [failing, "filter .n = 1", "rename .card .c", "mask .c keep 4"];
    let (letter, error) = carry(&pipe(&steps), item.clone());
    assert_eq!(error, Some(RecordError::Concealed(failing.to_owned())));
    assert_eq!(letter.text(), r#"{"n":0,"c":"************4444"}"#);
    assert!(!format!("{:?}{:?}", letter.key, letter.headers).contains(CARD), "{letter:?}");

    let (_, error) = carry(&pipe(&["compute .m = 1 / .n", "mask .card"]), item.clone());
    assert!(matches!(error, Some(RecordError::Compute(_))), "{error:?}");

    let binary = Item { value: Payload::Bytes(format!("\0{CARD}").into()), ..item.clone() };
    for item in [binary, Item { parse_error: Some("line 1".to_owned()), ..item }] {
        let (letter, error) = carry(&pipe(&["remove .card"]), item);
        assert!(error.is_some() && !format!("{letter:?}{error:?}").contains(CARD), "{letter:?}");
    }
}
