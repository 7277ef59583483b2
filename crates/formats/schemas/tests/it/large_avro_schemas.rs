//! Avro compatibility checks whose work or result would grow faster than the schemas.

use keld_schemas::{Finding, Format, Level, Policy, Schema, check};

fn backward(new: &str, earlier: &str) -> Vec<Finding> {
    let [new, earlier] = [new, earlier].map(|text| Schema::parse(Format::Avro, text, &[]).unwrap());
    check(&new, &[&earlier], Level::Backward, Policy::default())
}

fn list(count: usize, item: impl Fn(usize) -> String) -> String {
    format!("[{}]", (0..count).map(item).collect::<Vec<_>>().join(","))
}

#[test]
fn large_enums_and_unions_are_compared() {
    let codes = |count| {
        let symbols = list(count, |index| format!(r#""C{index}""#));
        format!(r#"{{"type":"enum","name":"Code","symbols":{symbols}}}"#)
    };
    assert!(backward(&codes(70_001), &codes(70_000)).is_empty());
    let message = backward(&codes(1), &codes(70_000))[0].incompatibility.to_string();
    assert!(message.contains("and 69899 more") && message.len() < 1000, "{message}");

    // Comparing every branch with every other would exceed the limit on pairs.
    let union = |count| list(count, |it| format!(r#"{{"type":"fixed","name":"F{it}","size":1}}"#));
    assert!(backward(&union(2001), &union(2000)).is_empty());
    assert_eq!(backward(&union(2000), &union(2001)).len(), 1);
}

#[test]
fn a_type_that_is_used_twice_per_level_does_not_double_the_findings() {
    let nested = |leaf: &str| {
        let first =
            format!(r#"{{"type":"record","name":"R0","fields":[{{"name":"a","type":"{leaf}"}}]}}"#);
        (1..16).fold(first, |inner, level| {
            let fields =
                format!(r#"{{"name":"a","type":{inner}}},{{"name":"b","type":"R{}"}}"#, level - 1);
            format!(r#"{{"type":"record","name":"R{level}","fields":[{fields}]}}"#)
        })
    };
    assert_eq!(backward(&nested("int"), &nested("string")).len(), 100);
}
