//! `keld topic erase` and `keld topic delete --purge` beside pipes, dead letters and copies.

use keld_testkit::eventually;
use serde_json::Value;

use crate::record_search::{ok, refused, run};
use crate::topic_erase::{assert_has, erase, holds};
use crate::{Dev, text};

/// The committed records of `topic` as `KEY=VALUE`, sorted. Empty if it does not exist.
fn records(dev: &Dev, topic: &str) -> Vec<String> {
    let line =
        format!("consume {topic} -o beginning -e -X isolation.level=read_committed -f %k=%s\\n");
    let output = run(dev, &line.split(' ').collect::<Vec<_>>(), b"");
    let mut records: Vec<String> = text(&output.stdout).lines().map(str::to_owned).collect();
    records.sort();
    records
}

fn await_count(dev: &Dev, topic: &str, count: usize) {
    eventually(&format!("{topic} has {count} records"), || {
        let records = records(dev, topic);
        if records.len() == count { Ok(()) } else { Err(records.join(" ")) }
    });
}

fn pipe(dev: &Dev, name: &str, settings: &[&str]) {
    let mut arguments = vec!["pipe", "create", name, "--no-strict"];
    arguments.extend(settings.iter().flat_map(|setting| ["-c", *setting]));
    let output = run(dev, &arguments, b"");
    assert!(output.status.success(), "{}", text(&output.stderr));
}

fn remaining(report: &Value) -> Vec<&str> {
    let copies = report["remaining_copies"].as_array().expect("a list");
    let mut ids: Vec<&str> = copies.iter().filter_map(|copy| copy["id"].as_str()).collect();
    ids.sort_unstable();
    ids
}

#[test]
fn an_erasure_follows_the_flow_and_spares_other_people() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(dir.path());

    targets_dead_letters_and_copies_are_erased(&dev);
    assert!(!holds(dir.path(), "Elm Street"));
    records_of_other_people_stay(&dev);
    the_dead_letters_of_a_deleted_pipe_are_erased(&dev);
    a_scratch_copy_is_purged_beside_its_original(&dev);
    a_purge_erases_dead_letters_and_names_the_other_copies(&dev);
    replaced_pipes_and_renamed_topics_are_followed(&dev);
    earlier_transforms_and_deleted_pipes_count_until_they_are_forgotten(&dev);
    a_pipe_without_a_commit_is_awaited(&dev);
    assert!(!holds(dir.path(), "keld.topic.purged.older."));
    older_purged_ids_are_kept(&dev);
    assert!(holds(dir.path(), "keld.topic.purged.older."));
    dev.stop();
}

fn targets_dead_letters_and_copies_are_erased(dev: &Dev) {
    ok(dev, "topic create orders -p 2", "");
    let orders = "anna|{\"at\":\"Elm Street\",\"n\":1}\nben|{\"at\":\"Oak Road\",\"n\":2}\n\
                  anna|Elm Street\nben|Oak Road\n";
    ok(dev, "produce orders -K |", orders);
    pipe(dev, "double", &["from=orders", "to=doubled", "step.1=compute .n = .n * 2"]);
    await_count(dev, "doubled", 2);
    pipe(dev, "archive", &["from=doubled", "to=archive"]);
    await_count(dev, "double-errors", 2);
    await_count(dev, "archive", 2);
    ok(dev, "topic copy orders orders-copy", "");

    // A share group's dead letters, of which one comes from another topic.
    ok(dev, "topic create dlq.all -p 1 -c errors.deadletterqueue.group.enable=true", "");
    ok(dev, "config set group:workers share.auto.offset.reset=earliest", "");
    ok(dev, "config set group:workers errors.deadletterqueue.topic.name=dlq.all", "");
    ok(dev, "consume orders --share workers -c 1", "");
    ok(dev, "topic create suppliers -p 1", "");
    for (topic, value) in [("orders", "Elm Street"), ("suppliers", "Mill Lane")] {
        let line = format!("produce dlq.all -K | --header=__dlq.errors.topic={topic}");
        ok(dev, &line, &format!("anna|{value}\n"));
    }

    let preview = erase(dev, "orders --key anna");
    assert_eq!(preview["other_topics"].as_array().map(Vec::len), Some(5), "{preview}");
    assert_eq!(records(dev, "archive").len(), 2);

    let erased = erase(dev, "orders --key anna --execute");
    assert_eq!(erased["complete"], true, "{erased}");
    assert_eq!(records(dev, "archive"), [r#"ben={"at":"Oak Road","n":4}"#]);
    assert_eq!(records(dev, "double-errors"), ["ben=Oak Road"]);
    assert_eq!(records(dev, "dlq.all"), ["anna=Mill Lane"]);
    assert_eq!(records(dev, "orders-copy").len(), 2);
}

fn records_of_other_people_stay(dev: &Dev) {
    ok(dev, "topic create visits merged -p 1", "");
    ok(dev, "topic create by-shop -p 1 -c cleanup.policy=compact", "");
    ok(dev, "produce merged -K |", "7|a supplier\n");
    let visits = "8|{\"shop\":\"7\",\"who\":\"ben\"}\n7|{\"shop\":\"7\",\"who\":\"anna\"}\n";
    ok(dev, "produce visits -K |", visits);
    pipe(dev, "merge", &["from=visits", "to=merged"]);
    pipe(dev, "rekey", &["from=visits", "to=by-shop", "step.1=key .shop"]);
    await_count(dev, "merged", 3);
    await_count(dev, "by-shop", 2);

    let erased = erase(dev, "visits --key 7 --execute");
    assert_eq!(remaining(&erased), ["topic:by-shop", "topic:merged"], "{erased}");
    assert_eq!(records(dev, "merged"), ["7=a supplier", r#"8={"shop":"7","who":"ben"}"#]);
    // A tombstone would delete the other customer's value.
    assert_eq!(records(dev, "by-shop"), [r#"7={"shop":"7","who":"ben"}"#]);

    let partly = "topic erase visits --key 7 --execute --confirm-copy topic:merged";
    assert_has(&refused(dev, partly), "--confirm-copy topic:by-shop");
    assert_has(&ok(dev, &format!("{partly} --confirm-copy topic:by-shop"), ""), "no copy is left");
}

fn the_dead_letters_of_a_deleted_pipe_are_erased(dev: &Dev) {
    ok(dev, "produce forms -K |", "anna|no JSON\nben|none\n");
    pipe(dev, "gone", &["from=forms", "to=parsed", "step.1=compute .at = 1"]);
    await_count(dev, "gone-errors", 2);
    ok(dev, "pipe delete gone", "");

    erase(dev, "forms --key anna --execute");
    assert_eq!(records(dev, "gone-errors"), ["ben=none"]);

    // The letters of a topic that is gone are no copies of another topic's records.
    ok(dev, "produce gone-errors -K | --header=__connect.errors.topic=vanished", "ben|other\n");
    ok(dev, "produce fresh -K |", "ben|new\n");
    assert_eq!(erase(dev, "fresh --key ben --execute")["complete"], true);
    ok(dev, "topic delete forms --purge", "");
    assert_eq!(records(dev, "gone-errors"), ["ben=other"]);
}

fn a_scratch_copy_is_purged_beside_its_original(dev: &Dev) {
    for name in ["scratch", "second"] {
        ok(dev, &format!("topic copy orders {name}"), "");
    }
    ok(dev, "topic delete second", "");
    ok(dev, "topic delete scratch --purge", "");
    assert_eq!(records(dev, "orders").len(), 2);
}

fn replaced_pipes_and_renamed_topics_are_followed(dev: &Dev) {
    ok(dev, "produce in -K |", "anna|{\"n\":1}\nben|{\"n\":2}\nanna|bad\n");
    let step = "step.1=compute .n = .n * 2";
    pipe(dev, "moved", &["from=in", "to=first", "errors.topic=rejects", step]);
    await_count(dev, "first", 2);
    await_count(dev, "rejects", 1);
    ok(dev, "topic create other -p 1", "");
    ok(dev, "pipe create moved --replace --no-strict -c from=other -c to=second-out", "");
    ok(dev, "pipe pause moved", "");
    for (from, to) in [("first", "kept"), ("in", "input")] {
        eventually("the pipe has left the topic", || {
            let output = run(dev, &["topic", "rename", from, to, "--no-strict"], b"");
            output.status.success().then_some(()).ok_or_else(|| text(&output.stderr))
        });
    }

    let erased = erase(dev, "input --key anna --execute");
    assert_eq!(erased["complete"], true, "{erased}");
    assert_eq!(records(dev, "kept"), [r#"ben={"n":4}"#]);
    assert_eq!(records(dev, "rejects"), [""; 0]);
    assert_has(&refused(dev, "topic delete input --purge"), "topic:kept: ");

    // A share group's dead-letter topic under another name.
    ok(dev, "topic rename dlq.all parked --no-strict", "");
    let error = refused(dev, "topic erase suppliers --key anna --execute --no-strict");
    assert_has(&error, "topic:parked: ");
}

fn earlier_transforms_and_deleted_pipes_count_until_they_are_forgotten(dev: &Dev) {
    ok(dev, "produce users -K |", "cleo|{\"e\":\"one\"}\ndan|{\"e\":\"two\"}\n");
    pipe(dev, "by-mail", &["from=users", "to=mails", "step.1=key .e"]);
    pipe(dev, "dropped", &["from=users", "to=left"]);
    await_count(dev, "mails", 2);
    await_count(dev, "left", 2);
    // A refused rename does not make the other topic a target.
    refused(dev, "topic rename left suppliers --no-strict");
    ok(dev, "produce suppliers -K |", "cleo|a supplier\n");
    ok(dev, "pipe create by-mail --replace --no-strict -c from=users -c to=mails", "");
    ok(dev, "pipe delete dropped", "");
    ok(dev, "topic rename left behind --no-strict", "");

    let line = "users --key cleo --execute";
    let erased = erase(dev, line);
    assert!(remaining(&erased).contains(&"topic:mails"), "{erased}");
    assert!(!remaining(&erased).contains(&"topic:suppliers"), "{erased}");
    assert_has(&erased["remaining_copies"].to_string(), "--forget-copy topic:mails");
    assert!(records(dev, "mails").iter().all(|it| !it.contains("one")));
    assert_eq!(records(dev, "behind"), [r#"dan={"e":"two"}"#]);

    erase(dev, &format!("{line} --forget-copy topic:mails"));
    let erased = erase(dev, "users --key dan --execute");
    assert!(!remaining(&erased).contains(&"topic:mails"), "{erased}");
    assert_eq!(records(dev, "behind"), [""; 0]);
}

fn a_pipe_without_a_commit_is_awaited(dev: &Dev) {
    ok(dev, "topic create unread -p 1", "");
    pipe(dev, "idle", &["from=unread", "to=unread-out"]);
    ok(dev, "pipe pause idle", "");
    ok(dev, "produce unread -K |", "anna|1\n");
    assert_eq!(remaining(&erase(dev, "unread --key anna")), ["pipe:idle"]);
}

fn older_purged_ids_are_kept(dev: &Dev) {
    let ids = (1..=1_200).map(|number| keld_types::Uuid::from_parts(7, number).to_string());
    let list = Vec::from_iter(ids).join(",");
    ok(dev, &format!("config set brokers keld.topic.purged.ids={list}"), "");
    ok(dev, "topic delete fresh --purge", "");
}

fn a_purge_erases_dead_letters_and_names_the_other_copies(dev: &Dev) {
    let error = refused(dev, "topic delete orders --purge --confirm-copy topic:archive");
    for id in ["topic:doubled: ", "topic:orders-copy: "] {
        assert_has(&error, id);
    }
    assert!(!error.contains("topic:archive"), "{error}");
    assert_eq!(records(dev, "double-errors"), [""; 0]);
    assert_eq!(records(dev, "dlq.all"), ["anna=Mill Lane"]);
    assert_eq!(records(dev, "doubled").len(), 1);
}

#[test]
fn a_sink_outside_the_cluster_and_untested_records_need_a_confirmation() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let saved = tempfile::tempdir().expect("temporary directory");
    let allowed = format!("keld.pipes.folders={}", saved.path().display());
    let dev = Dev::start_with(dir.path(), &[&allowed]);
    ok(&dev, "topic create notes -p 1", "");
    let folder = format!("sink.folder={}", saved.path().display());
    pipe(&dev, "saved", &["from=notes", "sink=file", &folder]);
    ok(&dev, "produce notes", "{\"city\":\"cut of\n{\"city\":\"Oslo\"}\n");

    let line = "notes --where .city=Oslo --execute";
    let erased = erase(&dev, line);
    assert!(remaining(&erased).ends_with(&["records:notes:1", "sink:saved"]), "{erased}");
    assert_has(&erased["not_covered"].to_string(), "notes-0@0");

    let confirmed = format!("{line} --confirm-copy sink:saved --confirm-copy records:notes:1");
    assert_eq!(erase(&dev, &confirmed)["complete"], true);
    ok(&dev, "produce notes", "another one\n");
    assert_eq!(remaining(&erase(&dev, &confirmed)), ["records:notes:2"]);

    ok(&dev, "pipe create saved --replace --no-strict -c from=notes -c to=notes-out", "");
    assert!(
        remaining(&erase(&dev, "notes --where .city=Oslo --no-strict")).contains(&"sink:saved")
    );
    ok(&dev, "pipe delete saved", "");
    let line = format!("{line} --no-strict");
    assert!(remaining(&erase(&dev, &line)).contains(&"sink:saved"));
    erase(&dev, &format!("{line} --forget-copy sink:saved"));
    assert!(!remaining(&erase(&dev, &line)).contains(&"sink:saved"));
    dev.stop();
}

#[test]
fn old_lists_are_merged_so_that_no_erased_offset_is_forgotten() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(dir.path());
    ok(&dev, "topic create events -p 1", "");
    ok(&dev, "produce events -K :", "anna:1\n");
    let lists = (0..100).map(|at| {
        format!("keld.erasure.{at:03}=0@0:{} keld.erasure.{at:03}.confirmed=true", 1000 + at)
    });
    ok(&dev, &format!("config set topic:events {}", Vec::from_iter(lists).join(" ")), "");

    assert_eq!(erase(&dev, "events --key anna --execute")["complete"], true);
    assert!(holds(dir.path(), "0@0:1000-1049"));
    assert!(holds(dir.path(), "keld.erasure.049-merged-0.confirmed"));
    dev.stop();
}
