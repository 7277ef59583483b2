//! Tests of the records that steps write for changes and removals.

use serde_json::{Value, json};

use super::*;
use crate::change_event::{LiteralColumns, SNAPSHOT_CONTINUES, UNCHANGED};
use crate::error::RecordError;
use crate::pipe::{ConnectorTypes, Kind};
use crate::pipe_record::Payload;

const TOPIC: Kind = Kind { name: "topic", about: "", settings: &[] };
const FILE: Kind = Kind { name: "file", about: "", settings: &[] };
const KINDS: ConnectorTypes = ConnectorTypes { sources: &[], sinks: &[&TOPIC, &FILE] };

struct Fixture {
    pipe: Pipe,
    runner: StepRunner,
    is_compacted: bool,
    offset: i64,
}

fn pipe(sink: (&str, &str), steps: &[&str]) -> Fixture {
    let steps = (1..).zip(steps).map(|(number, step)| (format!("step.{number}"), (*step).into()));
    let ends = [("from", "in"), sink].map(|(name, value)| (name.to_owned(), value.to_owned()));
    let pipe = Pipe::parse("p", &steps.chain(ends).collect(), KINDS).expect("valid");
    Fixture { pipe, runner: StepRunner::default(), is_compacted: false, offset: 0 }
}

fn copier(steps: &[&str]) -> Fixture {
    pipe(("to", "out"), steps)
}

fn record(id: i64, value: &Value) -> Item {
    Item {
        topic: "in".to_owned(),
        key: (value["op"] != "t").then(|| json!({ "id": id }).to_string().into()),
        value: match value {
            Value::Null => Payload::Nothing,
            value => Payload::Bytes(value.to_string().into()),
        },
        ..Item::default()
    }
}

/// A change event of the row 1. Each image is the value of its column `c`, or empty if it is absent.
fn event(op: &str, before: &str, after: &str) -> Item {
    let row = |c: &str| match c {
        "" => Value::Null,
        "key only" => json!({ "id": 1, "c": null }),
        c => json!({ "id": 1, "c": c }),
    };
    let source = json!({ "version": "keld-0", "connector": "postgresql", "table": "t" });
    record(1, &json!({ "before": row(before), "after": row(after), "source": source, "op": op }))
}

fn tombstone() -> Item {
    record(1, &Value::Null)
}

impl Fixture {
    fn carry(&mut self, mut item: Item) -> Result<(Item, Carried), UnknownKey> {
        self.offset += 1;
        item.offset = self.offset;
        let steps = Steps {
            pipe: &self.pipe,
            tables: &self.pipe.latest(),
            matches: &MatchCounts::default(),
            is_compacted: self.is_compacted,
        };
        self.runner.carry(steps, &mut item).map(|carried| (item, carried))
    }

    fn outputs(&mut self, item: Item) -> Vec<Item> {
        let (item, Carried { outcome, mut removals }) = self.carry(item).expect("no stop");
        removals.extend(outcome.expect("no failure").then_some(item));
        removals
    }

    /// Each output as `TOPIC:OP`, with `-` for a tombstone, and its key unless that is the input's.
    fn run(&mut self, item: Item) -> String {
        let key = item.key.clone();
        let shown = self.outputs(item).into_iter().map(|mut output| {
            let op = match output.json() {
                Ok(value) => value["op"].as_str().unwrap_or("row").to_owned(),
                Err(_) => "-".to_owned(),
            };
            let new = output.key.as_deref().filter(|_| output.key != key);
            let new = new.map(|key| format!(":{}", String::from_utf8_lossy(key)));
            format!("{}:{op}{}", output.topic, new.unwrap_or_default())
        });
        shown.collect::<Vec<_>>().join(" ")
    }

    /// The outputs for an insert, two updates, a delete with its tombstone, and a truncation.
    fn run_all(&mut self) -> [String; 6] {
        [
            event("c", "", "DE"),
            event("u", "", "PL"),
            event("u", "", "DE"),
            event("d", "key only", ""),
            tombstone(),
            event("t", "", ""),
        ]
        .map(|item| self.run(item))
    }
}

#[test]
fn only_a_known_comparison_drops_a_removal_or_keeps_a_row_from_being_deleted() {
    for (steps, expected) in [
        (&["filter .after.c = PL"][..], ["", "in:u", "in:d in:-", "in:d", "in:-", "in:t"]),
        (&["filter .op = d or .after.c = PL"], ["", "in:u", "in:d in:-", "in:d", "in:-", "in:t"]),
        (&["filter .op = c"], ["in:c", "", "", "", "", ""]),
        (&["filter .op = d"], ["", "", "", "in:d", "", ""]),
        (&["filter .op != d"], ["in:c", "in:u", "in:u", "", "in:-", "in:t"]),
        (&["filter .after"], ["in:c", "in:u", "in:u", "", "", ""]),
        (&["filter value"], ["in:c", "in:u", "in:u", "in:d", "", "in:t"]),
        (&["filter .op = u", "filter .after.c = PL"], ["", "in:u", "", "", "", ""]),
        (&["filter .after.c = PL", "filter .op = d"], ["", "", "", "", "", ""]),
        (&["filter key.id = 2"], ["", "", "", "", "", "in:t"]),
        (&["filter .source.table = other"], ["", "", "", "", "", ""]),
        (&["filter timestamp > 5"], ["", "", "", "", "", ""]),
        (&["route log if .op = d"], ["in:c", "in:u", "in:u", "log:d", "in:-", "in:t"]),
        (&["route out if .after.c = PL"], ["in:c", "out:u", "in:u", "in:d", "in:-", "in:t"]),
        (&["route x if .after.none = 1"], ["in:c", "in:u", "in:u", "in:d", "in:-", "x:t in:t"]),
        (
            &["route pl if .after.c = PL"],
            ["in:c", "in:d in:- pl:u", "pl:d pl:- in:u", "pl:d in:d", "pl:- in:-", "pl:t in:t"],
        ),
        (
            &["filter .after.c = PL", "rename .after.c .c", "project .c"],
            ["", "in:row", "in:-", "in:-", "in:-", "in:t"],
        ),
    ] {
        assert_eq!(copier(steps).run_all(), expected, "{steps:?}");
    }
}

#[test]
fn a_sink_gets_one_delete_and_none_for_a_route_that_it_ignores() {
    let mut sink = pipe(("sink", "file"), &["filter .after.c = PL", "route x if .after.id = 1"]);
    assert_eq!(sink.run_all(), ["", "x:u", "in:-", "in:d", "in:-", "in:t"]);
}

#[test]
fn only_a_compacted_topic_gets_tombstones_for_plain_values() {
    let mut pipe = copier(&["filter .op = add"]);
    let other = || record(1, &json!({ "op": "drop" }));
    assert_eq!([pipe.run(other()), pipe.run(tombstone())], ["", "in:-"]);
    pipe.is_compacted = true;
    assert_eq!([pipe.run(other()), pipe.run(tombstone())], ["in:-", "in:-"]);
}

#[test]
fn a_whole_old_row_shows_which_topic_had_it_and_appears_in_no_other() {
    let mut pipe = copier(&["route pl if .after.c = PL", "filter .after.c != secret"]);
    assert_eq!(pipe.run(event("u", "DE", "FR")), "in:u");
    assert_eq!(pipe.run(event("u", "PL", "FR")), "pl:d pl:- in:u");
    assert_eq!(pipe.run(event("u", "secret", "secret")), "");

    let mut pipe = copier(&["filter .after.c = PL"]);
    for change in [event("d", "secret", ""), event("u", "", "secret"), event("u", "PL", "secret")] {
        let outputs = pipe.outputs(change);
        assert!(!outputs.is_empty() && outputs.iter().all(|it| !it.text().contains("secret")));
    }
    assert!(pipe.outputs(event("d", "PL", ""))[0].text().contains("PL"));

    let without_key = |item| Item { key: None, ..item };
    let changes = [event("d", "DE", ""), event("d", "PL", ""), event("u", "PL", "DE")];
    assert_eq!(changes.map(|it| pipe.run(without_key(it))), ["", "in:d", "in:d"]);
}

#[test]
fn a_condition_on_the_old_row_selects_changes() {
    let mut pipe = copier(&["filter .before.c != PL and .after.c = PL"]);
    assert_eq!(
        [event("u", "DE", "PL"), event("u", "PL", "PL")].map(|it| pipe.run(it)),
        ["in:u", ""]
    );
}

#[test]
fn key_deletes_the_new_key_and_a_changed_one_or_stops() {
    let steps = ["compute .k = concat('k', .after.id)", "key .k"];
    let expected = ["in:c:k1", "in:u:k1", "in:u:k1", "in:d:k1", "in:-:k1", "in:t"];
    assert_eq!(copier(&steps).run_all(), expected);
    assert_eq!(copier(&["key .id"]).run(tombstone()), "in:-:1");

    let mut pipe = copier(&["key .after.c"]);
    assert_eq!(pipe.run(event("u", "a", "a")), "in:u:a");
    assert_eq!(pipe.run(event("u", "a", "b")), "in:d:a in:-:a in:u:b");
    assert_eq!([pipe.run(event("d", "b", "")), pipe.run(tombstone())], ["in:d:b", "in:-:b"]);
    for unknown in [event("u", "", "b"), event("d", "key only", ""), tombstone()] {
        assert!(matches!(pipe.carry(unknown), Err(UnknownKey::NoOldRow { .. })));
    }
    let mut row = event("r", "", "c");
    row.headers.push((SNAPSHOT.into(), Some("7".into())));
    assert_eq!(pipe.run(row), "in:r:c");
    let mut partly = copier(&["compute .k = concat(.after.id, .after.c)", "key .k"]);
    assert!(partly.carry(event("d", "key only", "")).is_err());

    let mut pipe = copier(&["filter .op in (c, r, u)", "key .after.c"]);
    assert_eq!(pipe.run_all(), ["in:c:DE", "in:u:PL", "in:u:DE", "", "", ""]);
}

#[test]
fn the_insert_of_a_key_change_needs_no_earlier_key() {
    let mut insert = event("c", "", "a");
    insert.headers.push((OLD_KEY.into(), Some(r#"{"id":2}"#.into())));
    let outputs = copier(&["key .after.c"]).outputs(insert);
    assert_eq!(Vec::from_iter(outputs.into_iter().map(|it| it.key)), [Some("a".into())]);
}

#[test]
fn remembered_keys_stand_in_for_the_old_row() {
    let mut pipe = copier(&["key .after.c"]);
    pipe.runner.remember_keys("in", 0, true);
    let expected = [
        "in:c:DE",
        "in:d:DE in:-:DE in:u:PL",
        "in:d:PL in:-:PL in:u:DE",
        "in:d:DE",
        "in:-:DE",
        "in:t",
    ];
    assert_eq!(pipe.run_all(), expected);
    assert_eq!(pipe.run(record(2, &Value::Null)), "");

    pipe.offset = 0;
    assert!(pipe.carry(record(2, &Value::Null)).is_err(), "the keys are those of a later offset");
}

#[test]
fn each_topic_gets_the_end_of_a_snapshot_once() {
    let mut pipe = copier(&["filter key.id = 2", "route x if key.id = 3"]);
    let mut row = event("r", "", "PL");
    row.headers.push((SNAPSHOT.into(), Some("7".into())));
    let mut earlier = row.clone();
    earlier.headers.push((SNAPSHOT_CONTINUES.into(), Some("true".into())));

    assert_eq!(pipe.run(earlier), "");
    let ends = pipe.outputs(row.clone());
    assert_eq!(ends.iter().map(|it| &*it.topic).collect::<Vec<_>>(), ["in", "x"]);
    assert_eq!(SnapshotMark::of(&ends[0].headers).completed(), 7);
    assert_eq!(pipe.run(row), "");

    let passed = copier(&["project .a"]).outputs(ends[0].clone());
    assert_eq!(RecordKind::of(&passed[0], false), RecordKind::SnapshotEnd);
}

#[test]
fn a_placeholder_decides_no_condition_and_a_literal_keeps_its_mark() {
    let (_, carried) =
        copier(&["filter .after.c ~ word"]).carry(event("u", "", UNCHANGED)).unwrap();
    assert_eq!(carried.outcome.map_err(|it| it.error), Err(RecordError::Unchanged));

    let row = json!({ "a": UNCHANGED, "b": UNCHANGED });
    let update = record(1, &json!({ "op": "u", "after": row, "source": { "literals": ["a"] } }));
    for steps in [
        &["rename .after.a .after.x", "rename .after.b .after.a"][..],
        &["compute .after.x = .after.a", "compute .after.a = .after.b"],
        &["rename .after.a .x", "rename .after.b .a", "project .a .x"],
    ] {
        let mut output = copier(steps).outputs(update.clone()).remove(0);
        let source = output.json().unwrap()["source"].clone();
        let literals = LiteralColumns::of_record(&source, &output.headers);
        let unchanged = ["a", "x"].map(|name| literals.is_unchanged(name, &UNCHANGED.into()));
        assert_eq!(unchanged, [true, false], "{steps:?}");
    }
}
