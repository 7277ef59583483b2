//! Tests of JSON Schema validation, and of the compatibility of recursive schemas.

use keld_schemas::json::Json;
use keld_schemas::{Format, Level, Policy, Reference, Rule, Schema, check};

fn parse(text: &str) -> Schema {
    Schema::parse(Format::Json, text, &[]).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn violation(schema: &Schema, value: &str) -> Option<String> {
    schema.check_data(None, value.as_bytes()).err().map(|error| error.to_string())
}

/// Builds a JSON Schema with a chain of `length` definitions. `link` creates each definition from a
/// reference to the next one.
fn chain(length: usize, link: impl Fn(&str) -> String, last: &str) -> String {
    let links = (0..length).map(|at| {
        format!(r#""d{at}":{},"#, link(&format!(r##"{{"$ref":"#/$defs/d{}"}}"##, at + 1)))
    });
    let links: String = links.collect();
    format!(
        r##"{{"$schema":"https://json-schema.org/draft/2020-12/schema","$ref":"#/$defs/d0","$defs":{{{links}"d{length}":{last}}}}}"##
    )
}

#[test]
fn keywords_of_every_draft_accept_and_reject_values() {
    let cases = [
        ("07", r#""pattern":"^\\w{1,64}$""#, r#""ada_1815""#, r#""no name""#),
        ("07", r#""pattern":"^(?=.*\\d)[a-z\\d]+$""#, r#""a1""#, r#""ab""#),
        ("07", r#""pattern":"^[\\w-.]+$""#, r#""a-b.c""#, r#""a b""#),
        ("07", r#""format":"date-time""#, r#""2025-01-02T03:04:05Z""#, r#""yesterday""#),
        ("07", r#""items":[{"type":"null"}],"additionalItems":false"#, "[null]", "[null,1]"),
        (
            "07",
            r#""dependencies":{"a":["b"],"b":{"required":["c"]}}"#,
            r#"{"c":1}"#,
            r#"{"a":1,"b":1}"#,
        ),
        (
            "07",
            r##""$ref":"#/definitions/a b","type":"null","definitions":{"a b":{"const":1}}"##,
            "1",
            "null",
        ),
        ("07", r#""maximum":9007199254740992"#, "9007199254740992", "9007199254740993"),
        ("04", r#""maximum":5,"exclusiveMaximum":true,"required":[]"#, "4", "5"),
        ("2019-09", r#""format":"email","maxLength":3"#, r#""a""#, r#""a@b.c""#),
        (
            "2020-12",
            r##""$ref":"#/$defs/a","unevaluatedProperties":false,"$defs":{"a":{"properties":{"a":true}}}"##,
            r#"{"a":1}"#,
            r#"{"b":1}"#,
        ),
    ];
    for (draft, keywords, valid, invalid) in cases {
        let schema = parse(&format!(
            r#"{{"$schema":"http://json-schema.org/draft-{draft}/schema",{keywords}}}"#
        ));
        assert_eq!(violation(&schema, valid), None, "{keywords}");
        assert!(violation(&schema, invalid).is_some(), "{keywords}");
    }
    let schema = parse(r#"{"properties":{"id":{"type":"integer"}}}"#);
    assert_eq!(
        violation(&schema, r#"{"id":"x"}"#).unwrap(),
        r#"/id: "x" is not of type "integer""#
    );
}

#[test]
fn a_pattern_that_does_not_compile_accepts_nothing() {
    let text = r#"{"pattern":"(unclosed"}"#;
    let error = Schema::parse(Format::Json, text, &[]).unwrap_err().to_string();
    assert!(error.contains("(unclosed"), "{error}");
    let stored = Schema::parse_stored(Format::Json, text, &[]).unwrap();
    assert_eq!(violation(&stored, r#""a""#), Some(error));
}

#[test]
fn references_resolve_against_ids_and_are_never_fetched() {
    let references = [
        Reference { name: "https://shop.invalid/common/zip.json", text: r#"{"type":"string"}"# },
        Reference {
            name: "address",
            text: r#"{"$id":"https://shop.invalid/common/address.json","properties":{"zip":{"$ref":"zip.json"}}}"#,
        },
    ];
    let text =
        r#"{"$id":"https://shop.invalid/orders/order.json","$ref":"../common/address.json"}"#;
    let schema = Schema::parse(Format::Json, text, &references).unwrap();
    assert_eq!(violation(&schema, r#"{"zip":"1"}"#), None);
    assert!(violation(&schema, r#"{"zip":1}"#).is_some());
    let error = Schema::parse(Format::Json, text, &[]).unwrap_err();
    assert!(error.reason.starts_with("cannot resolve ../common/address.json"), "{error}");
}

#[test]
fn dynamic_references_go_to_the_outermost_anchor() {
    for (draft, anchor, reference) in [
        ("2020-12", r#""$dynamicAnchor":"node""#, r##""$dynamicRef":"#node""##),
        ("2019-09", r#""$recursiveAnchor":true"#, r##""$recursiveRef":"#""##),
    ] {
        let head = format!(r#""$schema":"https://json-schema.org/draft/{draft}/schema",{anchor}"#);
        let tree = format!(r#"{{{head},"properties":{{"child":{{{reference}}}}}}}"#);
        let strict = format!(r#"{{{head},"$ref":"tree","unevaluatedProperties":false}}"#);
        let strict =
            Schema::parse(Format::Json, &strict, &[Reference { name: "tree", text: &tree }])
                .unwrap();
        let misspelled = r#"{"child":{"chlid":{}}}"#;
        assert_eq!(violation(&parse(&tree), misspelled), None);
        assert_eq!(violation(&strict, r#"{"child":{"child":{}}}"#), None);
        assert!(violation(&strict, misspelled).is_some(), "{draft}");
    }
}

#[test]
fn validation_has_bounded_time_and_stack() {
    let too_many = Some("#: too many subschemas apply to the value".to_owned());
    let doubling =
        chain(60, |next| format!(r#"{{"allOf":[{next},{next}]}}"#), r#"{"type":"null"}"#);
    let long =
        chain(6_000, |next| format!(r#"{{"minimum":0,"allOf":[{next}]}}"#), r#"{"type":"null"}"#);
    for text in [doubling, long] {
        let result = violation(&parse(&text), "null");
        assert!(result.is_none() || result == too_many, "{result:?}");
    }
    let unevaluated = chain(
        30,
        |next| format!(r#"{{"unevaluatedProperties":false,"anyOf":[{next},{next}]}}"#),
        "{}",
    );
    assert!(violation(&parse(&unevaluated), r#"{"a":1}"#).is_some());
    let deep = parse(&format!("{}true{}", r#"{"not":"#.repeat(198), "}".repeat(198)));
    assert_eq!(violation(&deep, "1"), None);
    let nested = parse(r##"{"anyOf":[{"type":"null"},{"type":"array","items":{"$ref":"#"}}]}"##);
    assert_eq!(violation(&nested, &format!("{}null{}", "[".repeat(199), "]".repeat(199))), None);
    let backtracking = parse(r#"{"pattern":"^(?=a)(a|aa)+\\1$"}"#);
    assert!(
        violation(&backtracking, &Json::from(&*format!("{}b", "a".repeat(200))).to_text())
            .is_some()
    );
}

#[test]
fn a_long_chain_below_an_unevaluated_keyword_is_rejected() {
    for link in [
        r#"{"unevaluatedProperties":false,"anyOf":[NEXT,NEXT]}"#,
        r#"{"unevaluatedItems":false,"allOf":[NEXT]}"#,
        r#"{"contains":{"unevaluatedItems":false,"allOf":[NEXT]}}"#,
        r#"{"additionalProperties":{"unevaluatedProperties":false,"allOf":[NEXT]}}"#,
    ] {
        for length in [60, 400] {
            let text = chain(length, |next| link.replace("NEXT", next), "{}");
            let error = Schema::parse(Format::Json, &text, &[]).unwrap_err();
            assert!(error.reason.starts_with("subschemas are nested too deeply"), "{error}");
        }
    }
}

#[test]
fn recursive_alternatives_can_evolve() {
    let page = |kinds: usize, length: usize| {
        let block = |kind| {
            format!(
                r##""k{kind}":{{"type":"object","required":["kind"],"additionalProperties":false,"properties":{{
                "children":{{"type":"array","items":{{"$ref":"#/definitions/block"}}}},
                "kind":{{"const":{kind}}},"text":{{"type":"string","maxLength":{length}}}}}}},"##
            )
        };
        let choices: Vec<String> =
            (0..kinds).map(|kind| format!(r##"{{"$ref":"#/definitions/k{kind}"}}"##)).collect();
        let blocks: String = (0..kinds).map(block).collect();
        parse(&format!(
            r##"{{"$ref":"#/definitions/block","definitions":{{{blocks}"block":{{"oneOf":[{}]}}}}}}"##,
            choices.join(",")
        ))
    };
    let old = page(25, 10);
    for new in [page(26, 10), page(25, 20)] {
        assert_eq!(check(&new, &[&old], Level::Backward, Policy::Strict), []);
        let found = check(&new, &[&old], Level::Forward, Policy::Strict);
        assert_eq!(found[0].incompatibility.rule, Rule::AlternativesNarrowed);
    }
}
