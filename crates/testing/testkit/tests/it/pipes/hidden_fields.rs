//! A value that a pipe masks or removes is in none of its output, dead letters or status.

use std::fs;

use keld_testkit::{TestNode, eventually};
use serde_json::json;

use super::{await_status, create, node, try_read};
use crate::registry::call;
use crate::transactions::commands::keld;

const CARD: &str = "4111222233334444";
const MASKED: &str = "************4444";

/// Waits for `count` records, and returns their keys, values and headers.
#[track_caller]
pub(super) fn await_records(node: &TestNode, topic: &str, count: usize) -> Vec<String> {
    eventually(&format!("{topic} has {count} records"), || {
        let records = try_read(node, topic, "%k|%s|%h\n")?;
        if records.len() == count { Ok(records) } else { Err(format!("{records:?}")) }
    })
}

#[test]
fn no_record_that_a_pipe_writes_has_a_hidden_value() {
    let folder = tempfile::tempdir().expect("a directory");
    let node = node(folder.path());
    let run = |words: &str, input: &str| {
        keld(&node, &words.split(' ').collect::<Vec<_>>(), input).expect(words)
    };
    let hidden = |topic: &str, count: usize| {
        let records = await_records(&node, topic, count);
        assert!(!records.concat().contains(CARD), "{records:?}");
        records
    };

    // A source: the parsed text, and a line that does not match.
    let steps = ["step.1=parse .msg regex 'card (?<card>[0-9]+)'", "step.2=mask .card keep 4"];
    let source = ["source=http", "source.listen=127.0.0.1:0", "to=web"];
    let at = create(&node, "web", &[&source[..], &steps].concat());
    let post = |msg: String| call(&at[0], "POST", "/", &json!({ "msg": msg })).expect("a response");
    assert_eq!(post(format!("paid with card {CARD}")).0, 200);
    let (status, body) = post(format!("paid with CARD {CARD}"));
    assert_eq!((status, &body["written"], &body["errors"]), (422, &json!(0), &json!(1)));
    assert!(hidden("web", 1)[0].contains(&format!("paid with card {MASKED}")));
    assert!(hidden("web-errors", 1)[0].contains("step.1 does not match"));

    // A file's layout: repeated keys.
    let log = folder.path().join("app.log");
    let json = format!(r#"{{"level":"info","msg":"paid","msg":"{CARD}"}}"#);
    fs::write(&log, format!("level=info msg=paid card=1 card={CARD}\n{json}\n")).expect("written");
    let paths = format!("source.paths={}", log.display());
    create(&node, "log", &["source=file", &paths, "to=log", "step.1=remove .attrs.card .msg"]);
    hidden("log", 2);

    let table = folder.path().join("cards.csv");
    fs::write(&table, format!("id,card,card\n1,{CARD},{CARD}\n")).expect("written");
    let paths = format!("source.paths={}", table.display());
    create(
        &node,
        "csv",
        &["source=file", &paths, "source.format=csv", "to=csv", "step.1=mask .card"],
    );
    hidden("csv", 1);

    let source = ["source=http", "source.listen=127.0.0.1:0", "to=traces", "step.1=mask .card"];
    let event =
        json!({ "msg": "failed", "card": CARD, "err": { "stack": format!("card {CARD}") } });
    call(&create(&node, "traces", &source)[0], "POST", "/", &event).expect("a response");
    hidden("traces", 1);

    // A topic and a sink: both images, the key, a failed step and an undecodable value.
    run("topic create rows -p 1", "");
    run("topic create state -p 1 -c cleanup.policy=compact", "");
    let steps = ["step.1=compute .n = 1 / .n", "step.2=mask .card keep 4"];
    let sink = format!("sink.folder={}", folder.path().display());
    create(&node, "copy", &[&["from=rows", "to=copy"][..], &steps].concat());
    create(&node, "file", &[&["from=rows", "sink=file", &sink][..], &steps].concat());
    create(&node, "keyed", &[&["from=rows", "to=state"][..], &steps].concat());
    let row = json!({ "card": CARD });
    let rows = [
        format!("1|{}", json!({ "op": "u", "before": row, "after": row })),
        format!("{CARD}|{}", json!({ "card": CARD, "n": 1 })),
        format!("{CARD}|{}", json!({ "card": CARD, "n": 0 })),
        format!("{CARD}|not JSON {CARD}"),
    ];
    run("produce rows -K |", &rows.join("\n"));
    let copied = hidden("copy", 2);
    assert_eq!(copied[0].matches(MASKED).count(), 2, "{copied:?}");
    assert!(copied[1].starts_with(&format!("{MASKED}|")), "{copied:?}");
    for topic in ["copy-errors", "file-errors"] {
        let letters = hidden(topic, 2);
        assert!(letters[0].contains(MASKED) && letters[1].starts_with("||"), "{letters:?}");
    }
    let written = fs::read_to_string(folder.path().join("rows-0.jsonl")).expect("read");
    assert!(written.contains(MASKED) && !written.contains(CARD), "{written}");

    await_status(&node, "keyed", "failed", "different rows would get the same key");
    assert!(!run("pipe describe keyed -o json", "").contains(CARD));
    assert!(!try_read(&node, "state", "%k\n").expect("read").concat().contains("4444"));

    // A tombstone is the first record after a restart.
    run("pipe pause file", "");
    await_status(&node, "file", "paused", "");
    run("produce rows -J", &json!({ "key": CARD, "value": null }).to_string());
    run("pipe resume file", "");
    let written = eventually("the file has the tombstone", || {
        let text = fs::read_to_string(folder.path().join("rows-0.jsonl")).expect("read");
        text.contains("__deleted").then(|| text.clone()).ok_or(text)
    });
    assert!(!written.contains(CARD), "{written}");
}
