//! Tests of parsing and evaluating conditions.

use super::*;

fn holds_for(condition: &Condition, key: Option<&str>, value: &str) -> bool {
    decide(condition, key, value).expect("decided")
}

fn decide(condition: &Condition, key: Option<&str>, value: &str) -> Result<bool, Undecided> {
    let header = |name: &[u8]| (name == b"source").then_some(&b"web"[..]);
    let parts = |value| RecordView {
        topic: "orders",
        partition: 3,
        offset: 17,
        timestamp: 1_777_716_000_000,
        key: key.map(str::as_bytes),
        value,
        types: [&TypeTree::Unknown; 2],
        header: &header,
    };
    let holds = condition.holds(&parts(Content::Bytes(value.as_bytes())));
    if let Ok(json) = serde_json::from_str::<Value>(value) {
        let by_json = condition.holds(&parts(Content::Json(&json)));
        assert_eq!(holds, by_json, "{condition:?}");
    }
    holds
}

const ORDER: &str =
    r#"{"customer":{"id":42,"name":"Zoë"},"total":19.5,"items":[{"sku":"a-1"}],"note":null}"#;

fn holds(condition: &str) -> bool {
    holds_for(&Condition::parse(condition, false).expect(condition), Some("eu-7"), ORDER)
}

#[test]
fn conditions_can_match_every_part_of_a_record() {
    for condition in [
        "key = eu-7",
        "key ~ ^eu-",
        "value ~ 'sku'",
        "topic = orders",
        "partition = 3 and offset >= 17 and offset < 18",
        "timestamp > 1777715999999",
        "size > 10",
        "header.source = web",
        ".customer.id = 42",
        ".customer.id == 42.0",
        "value.customer.name = 'Zoë'",
        ".total > 19 && .total < 20",
        ".items[0].sku = a-1",
        ".items",
        "not .items[1]",
        ".note = null",
        ".missing = null and .customer != null",
        ".missing != 5",
        "!(key = a || key = b)",
        "key = a OR key",
        r#"."customer".'name' = "Zoë" and header."source" = web"#,
        ".items[].sku = a-1 and .items[*].sku != b and not .customer[].id",
        ".customer.id in (1,42) and key in ('a, b', eu-7) and .note in (null)",
        "key not in (a, 'b')",
    ] {
        assert!(holds(condition), "{condition}");
        assert!(!holds(&format!("not ({condition})")), "not {condition}");
    }
}

#[test]
fn strings_and_missing_fields_are_unordered_against_numbers() {
    for condition in [
        "key > 5",
        "key < 5",
        ".missing < 5",
        ".missing > 5",
        ".missing ~ .*",
        ".customer.name = 5",
        "key.id",
    ] {
        assert!(!holds(condition), "{condition}");
    }
    let text = Condition::parse("value = '007'", false).expect("valid");
    assert!(holds_for(&text, None, "007") && !holds_for(&text, None, "7"));
    let number = Condition::parse("value = 7", false).expect("valid");
    assert!(holds_for(&number, None, "007"));
}

#[test]
fn syntax_errors_state_the_cause() {
    for (condition, reason) in [
        ("", "an operand is missing at the end"),
        ("vlaue = 5", "`vlaue` is not an operand; did you mean value?"),
        ("key =", "a value is missing after `=`"),
        ("key => 5", "`=>` is none of = != < <= > >= ~ !~"),
        ("(key", "a `)` is missing"),
        ("key in (a b)", "`in` needs a list"),
        ("key in ()", "`in` needs a list"),
        (".'a b = 1", "the closing ' is missing"),
        ("key key", "unexpected `key`"),
        ("key = 'a", "the closing ' is missing"),
        ("header = a", "`header` needs a name: header.NAME"),
        (".a..b", "invalid path `.a..b`: expected .name or [0]"),
        ("key ~ '('", "invalid regular expression `(`"),
    ] {
        let failure = Condition::parse(condition, false).expect_err(condition);
        assert!(failure.to_string().contains(reason), "{condition}: {failure}");
        assert!(failure.to_string().contains("; example: "), "{condition}: {failure}");
    }
    let deep = "(".repeat(100_000);
    assert!(Condition::parse(&deep, false).expect_err("deep").to_string().contains("too deep"));
}

#[test]
fn long_numbers_and_the_fields_of_a_wrapped_record_compare_by_their_meaning() {
    let wrapped = r#"{"schema":{"type":"struct","fields":[
        {"field":"total","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"}},
        {"field":"at","name":"io.debezium.time.MicroTimestamp"}]},
        "payload":{"total":"MTI=","at":86400000000,"id":18446744073709551615}}"#;
    for condition in [
        ".total = 125.94 and .payload.total > 99 and .total = 'MTI='",
        ".at = 86400000000 and .at = 1970-01-02 and .at < '1970-01-02 00:01'",
        ".id = 18446744073709551615 and .id > 18446744073709551614",
    ] {
        let parsed = Condition::parse(condition, false).expect(condition);
        assert!(holds_for(&parsed, None, wrapped), "{condition}");
    }

    let mut fields = Vec::new();
    let condition =
        Condition::parse(r#"."a b"[] in (1, 2) or key.c or .d = '.e' or .d = .5"#, false);
    condition.expect("valid").collect_fields(false, &mut fields);
    assert!(fields.iter().map(|(text, _)| text.as_str()).eq([r#"."a b"[]"#, ".d"]), "{fields:?}");
}

#[test]
fn durations_in_text_are_ordered_by_their_length() {
    assert_eq!(order_of_seconds("100s", "20s"), Some(Ordering::Greater));
    assert_eq!(order_of_seconds("1.0s", "1s"), None);
    assert_eq!(order_of_seconds("cats", "dogs"), None);
}

#[test]
fn a_typed_field_is_never_ordered_as_its_stored_text() {
    let wrapped = r#"{"schema":{"type":"struct","fields":[
        {"field":"total","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"}},
        {"field":"day","name":"io.debezium.time.Date"},
        {"field":"none","name":"io.debezium.time.Date"}]},
        "payload":{"total":"MTI=","day":20454,"none":null,"born":{"year":1999},"n":{"value":7}}}"#;
    let result = |text: &str| decide(&Condition::parse(text, false).expect(text), None, wrapped);

    for (condition, remedy) in [
        (".day >= 2026-02", "such as 2026-01-02"),
        (".day = 01/01/2026", "such as 2026-01-02"),
        (".day < yesterday", "such as 2026-01-02"),
        (".day > 12:30", "such as 2026-01-02"),
        (".total > '999,99'", "such as 19.99"),
        (".born >= 2026-01-01", "one of its fields"),
        (".born >= 2026-02", "one of its fields"),
        (".n > 5", "one of its fields"),
    ] {
        let error = result(condition).expect_err(condition).to_string();
        assert!(error.contains(remedy), "{condition}: {error}");
    }
    for condition in
        [".day != never", ".day = '20454'", "not .none > x", ".n != null", ".born != 5"]
    {
        assert_eq!(result(condition), Ok(true), "{condition}");
    }
}

#[test]
fn a_part_of_a_date_needs_types_but_an_id_does_not() {
    assert!(["2026-02", "01/02/2026", r#""paid":"2026-01-01T12"#].into_iter().all(may_be_time));
    assert!(!["90210", "123e4567-1234-12d3", "order-1-2"].into_iter().any(may_be_time));
}

#[test]
fn a_list_has_the_result_of_its_equality_comparisons() {
    let literals = r#"7 7.0 +7 70e-1 '7' '007' 17 '17' 0 -0.0 0.1 9007199254740992
        9007199254740993 9007199254740992.0 18446744073709551615 18446744073709551614 125.94
        null 'null' '' true 'a"b\c' é 1s '[7]' 12-3 2026-01-01 2026-01-01T00:00:00Z"#;
    let fields = r#"7 7.00 "007" "\u00207" 0 -0.0 0.1 9007199254740993 9007199254740992.0
        18446744073709551615 null "null" "" true "a\"b\\c" "\u00e9" "1.0s" [7] [] [{},null,7]
        "2026-01-01T01:00:00+01:00" {"seconds":1767225600,"nanos":0} {"value":7}"#;
    let mut values: Vec<String> =
        fields.split_whitespace().map(|field| format!(r#"{{"a":{field}}}"#)).collect();
    values.push("{}".to_owned());
    for (of, field) in [
        (
            r#""name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"}"#,
            "\"MTI=\"",
        ),
        (r#""name":"io.debezium.time.Date""#, "20454"),
        (r#""type":"struct""#, r#"{"value":7}"#),
    ] {
        let schema = format!(r#"{{"type":"struct","fields":[{{"field":"a",{of}}}]}}"#);
        values.push(format!(r#"{{"schema":{schema},"payload":{{"a":{field}}}}}"#));
    }

    let parse = |text: String| Condition::parse(&text, false).expect(&text);
    for part in [".a", ".a[]", "key", "offset"] {
        for literal in literals.split_whitespace() {
            let list = parse(format!("{part} in (x, {literal}, 5)"));
            let negated = parse(format!("{part} not in (x, {literal}, 5)"));
            let chain = parse(format!("{part} = x or {part} = {literal} or {part} = 5"));
            for value in &values {
                let expected = decide(&chain, Some("007"), value);
                let case = format!("{part} of {value} with {literal}");
                assert_eq!(decide(&list, Some("007"), value), expected, "{case}");
                assert_eq!(decide(&negated, Some("007"), value), expected.map(|it| !it), "{case}");
            }
        }
    }
}

#[test]
fn a_list_reads_its_operand_once() {
    let list: Vec<String> = (0..1000).map(|number: u32| number.to_string()).collect();
    let condition = format!("header.id in ({})", list.join(","));
    let condition = Condition::parse(&condition, false).expect("valid");

    for (id, is_listed) in [("999", true), ("1000", false)] {
        let reads = std::cell::Cell::new(0);
        let header = |_: &[u8]| {
            reads.set(reads.get() + 1);
            Some(id.as_bytes())
        };
        let record = RecordView {
            topic: "orders",
            partition: 0,
            offset: 0,
            timestamp: 0,
            key: None,
            value: Content::Nothing,
            types: [&TypeTree::Unknown; 2],
            header: &header,
        };
        assert_eq!(condition.holds(&record), Ok(is_listed));
        assert_eq!(reads.get(), 1);
    }
}
