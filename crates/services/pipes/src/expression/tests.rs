//! Tests of the `compute` transform's expressions.

use super::*;

const RECORD: &str = r#"{"price":19.99,"count":3,"id":12345678901234567890123,"cell":" 0.10",
    "zero":0,"name":"Łukasz ","unit price":"2.50","zip":"007","tags":["a"],"huge":1e999}"#;

fn compute(expression: &str) -> Result<String, String> {
    let assignment = parse_assignment(&format!(".result = {expression}"))?;
    let mut item = Item {
        key: Some("k".into()),
        offset: 41,
        ..Item::new(serde_json::from_str(RECORD).expect("JSON"), 5)
    };
    assignment.apply(&mut item).map_err(|error| error.to_string())?;
    Ok(item.json().expect("JSON")["result"].to_string())
}

#[test]
fn arithmetic_is_exact() {
    for (expression, expected) in [
        ("0.1 + 0.2", "0.3"),
        (".price*.count", "59.97"),
        (".id + 1", "12345678901234567890124"),
        (".id * .id / .id", "12345678901234567890123"),
        (".cell * 3", "0.30"),
        (".price * .zero", "0.00"),
        (r#"."unit price" * 1"#, "2.50"),
        ("1 + 2 * 3 - -4 - 1", "10"),
        ("(1 + 2) * 3 % 4", "1"),
        ("10 / 4", "2.5"),
        ("2 / 3", "0.6666666666666666666666666666666667"),
        ("1e3 + 1e-3", "1000.001"),
        ("round(2.345, 2)", "2.35"),
        ("round(-2.5)", "-3"),
        ("round(12, -2)", "0"),
        ("floor(-0.5) + ceil(0.1) + abs(-2)", "2"),
        ("max(.count, .missing, '10') - min(1, 2)", "9"),
        (".missing * 2", "null"),
        ("offset + timestamp", "46"),
    ] {
        assert_eq!(compute(expression).as_deref(), Ok(expected), "{expression}");
    }
}

#[test]
fn string_functions_and_conditions_are_evaluated() {
    for (expression, expected) in [
        ("concat(upper(trim(.name)), ':', .count, .missing, key, .tags[0])", r#""ŁUKASZ:3ka""#),
        ("length(.name)", "7"),
        ("'2026-01-01T00:00:00Z' < '2026-01-01T00:00:00.123Z'", "true"),
        ("'2026-01-01T00:30:00+01:00' < '2026-01-01T00:00:00Z'", "true"),
        ("text(.price)", r#""19.99""#),
        ("number(.zip)", "7"),
        ("coalesce(.missing, null, lower('A'))", r#""a""#),
        (".id > 12345678901234567890122", "true"),
        (".zip = 7 and .zip != '7' and .zip < '10'", "true"),
        (".missing = null and not .missing < 1 and not .name > 1", "true"),
        (".zero != 0 and 1 / .zero > 1 or false", "false"),
        ("if(.zero = 0, 'none', 1 / .zero)", r#""none""#),
    ] {
        assert_eq!(compute(expression).as_deref(), Ok(expected), "{expression}");
    }
}

#[test]
fn invalid_operands_are_evaluation_errors() {
    for (expression, reason) in [
        ("1 / .zero", "division by zero"),
        (".name * 2", "`Łukasz ` is not a number"),
        ("number('1_000')", "is not a number"),
        ("number('1e999999999')", "is not a number"),
        (".huge * .huge", "more than 1000 digits"),
        ("'2026-01-01' < .count", "time unit is unknown"),
        ("timestamp > '12:30'", "a time of day is compared with a date"),
        ("timestamp > '01/02/2026'", "ISO 8601"),
        (".tags", "an object or an array"),
        ("if(.count, 1, 2)", "`3` is not true or false"),
        ("round(1, 1000000)", "whole number of places"),
    ] {
        let error = compute(expression).expect_err(expression);
        assert!(error.contains(reason), "{expression}: {error}");
    }
}

#[test]
fn invalid_expressions_are_rejected_at_parse_time() {
    for (text, reason) in [
        ("total = 1", "expected the field to set at `total = 1`"),
        (".a 1", "expected `=`"),
        (".a = .b +", "expected an operand at the end"),
        (".a = .b .c", "expected an operator at `.c`"),
        (".a = price", "write .price for a field"),
        (".a = .b + ' '", "join text with concat"),
        (".a = .b / 0", "division by zero"),
        (".a = uper(.b)", "did you mean upper?"),
        (".a = round(1, 2, 3)", "round takes 1 or 2 arguments, not 3"),
        (".a = 1 < .b < 3", "cannot be chained"),
        (".a = .b[] + 1", "`.b[]` has several values"),
        (".a = .b in (.c)", "expected a constant at `.c)`"),
        (".a = 'b", "the closing ' is missing"),
        (&format!(".a = {}1", "(".repeat(2000)), "nested more than 32"),
        (&format!(".a = {}1", "-".repeat(2000)), "nested more than 32"),
        (&format!(".a = {}true", "not ".repeat(500)), "nested more than 32"),
        (&format!(".a = 1{}", "+1".repeat(3000)), "longer than 4096"),
    ] {
        let error = parse_assignment(text).expect_err(text);
        assert!(error.contains(reason), "{text:.40}: {error}");
    }
    assert_eq!(compute(&format!("1{}", "+1".repeat(2000))).as_deref(), Ok("2001"));
}

#[test]
fn the_conditions_of_filter_are_expressions() {
    for (expression, expected) in [
        (".count in (1,3) && .zip NOT IN ('7', x)", "true"),
        ("if(.tags[] = a, 1, 2) + if(.tags[*] != a, 10, 20)", "21"),
        ("lower(trim(.name)) in ('łukasz') and !(.name ~ '^L') and .count * 2 in (6)", "true"),
        ("concat(key.id, header.trace, value.count)", r#""3""#),
    ] {
        assert_eq!(compute(expression).as_deref(), Ok(expected), "{expression}");
    }
}

#[test]
fn a_field_is_set_in_each_item_of_an_array() {
    let mut item = Item::new(serde_json::json!({ "tax": 2, "items": [{ "n": 1 }, {}] }), 0);
    let assignment = parse_assignment(".items[].total = .items[].n * .tax").expect("valid");
    assignment.apply(&mut item).expect("computed");
    assert_eq!(item.text(), r#"{"tax":2,"items":[{"n":1,"total":2},{"total":null}]}"#);
}
