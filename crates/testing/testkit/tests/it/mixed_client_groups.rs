//! Groups with members from different client libraries, and the diagnosis of stalled groups.

use crate::support::{
    Member, covers, node, numbered, poll, produce, start, unique, until_assigned,
};
use crate::transactions::commands::keld;
use keld_testkit::{Client, Driver, eventually};
use serde_json::{Value, json};

/// Different clients share one group using the range assignor, which all of them support. Every
/// record is read once, and the remaining members take over when others leave.
#[test]
fn members_of_different_clients_share_a_group() {
    // These clients cover the independent implementations of the group protocol.
    let clients = [
        Client::Java,
        Client::JavaOlder,
        Client::KafkaPython,
        Client::Aiokafka,
        Client::FranzGo,
        Client::Sarama,
        Client::KafkaJs,
        Client::Rdkafka,
    ];
    let node = node();
    let mut drivers: Vec<Driver> =
        clients.iter().map(|client| start(*client, &node.bootstrap())).collect();
    let (topic, group) = (unique("mixed"), unique("mixed-group"));
    let partitions = i64::try_from(clients.len()).expect("few clients");
    drivers[0].call("create_topic", json!({ "topic": topic, "partitions": partitions }));
    for driver in &mut drivers {
        driver.call(
            "join",
            json!({ "consumer": "m", "group": group, "topics": [topic], "assignor": "range",
                    "session_timeout_ms": 20000 }),
        );
    }
    {
        let mut members: Vec<Member<'_>> =
            drivers.iter_mut().map(|driver| Member { driver, consumer: "m".to_owned() }).collect();
        until_assigned(&mut members, |found| covers(found, &topic, partitions));
    }
    let mut producer = start(Client::ConfluentPython, &node.bootstrap());
    for partition in 0..i32::try_from(partitions).expect("few") {
        produce(&mut producer, &topic, partition, &numbered(3, "mixed"));
    }
    for driver in &mut drivers {
        let found = poll(driver, "m", 3);
        assert!(found.iter().all(|one| one["partition"] == found[0]["partition"]), "{found:?}");
    }
    let described = producer.call("describe_group", json!({ "group": group }));
    assert_eq!(described["assignor"], "range");
    assert_eq!(described["members"].as_array().map(Vec::len), Some(clients.len()));

    // The second half leaves at once; the first half takes its partitions.
    let (staying, leaving) = drivers.split_at_mut(clients.len() / 2);
    let mut members: Vec<Member<'_>> =
        staying.iter_mut().map(|driver| Member { driver, consumer: "m".to_owned() }).collect();
    // A member that has rejoined after another one left closes only when that rebalance ends.
    // Java and kafka-python rejoin only in `poll`, so they must be polled meanwhile.
    std::thread::scope(|scope| {
        for driver in leaving {
            scope.spawn(move || driver.call("close", json!({ "consumer": "m" })));
        }
        until_assigned(&mut members, |found| covers(found, &topic, partitions));
    });
}

/// Cooperative rebalancing: members that use different clients share the partitions evenly.
#[test]
fn cooperative_members_of_different_clients_split_the_partitions() {
    let clients = [Client::Java, Client::ConfluentPython, Client::FranzGo, Client::JavaOlder];
    for pair in clients.windows(2).filter(|pair| pair[0] != Client::FranzGo) {
        let node = node();
        let (mut first, mut second) =
            (start(pair[0], &node.bootstrap()), start(pair[1], &node.bootstrap()));
        let (topic, group) = (unique("cooperative"), unique("cooperative-group"));
        first.call("create_topic", json!({ "topic": topic, "partitions": 4 }));
        let join = |driver: &mut Driver| {
            driver.call(
                "join",
                json!({ "consumer": "m", "group": group, "topics": [topic],
                        "assignor": "cooperative-sticky" }),
            );
        };
        join(&mut first);
        {
            let mut members = [Member { driver: &mut first, consumer: "m".to_owned() }];
            until_assigned(&mut members, |found| covers(found, &topic, 4));
        }
        join(&mut second);
        let mut members = [
            Member { driver: &mut first, consumer: "m".to_owned() },
            Member { driver: &mut second, consumer: "m".to_owned() },
        ];
        until_assigned(&mut members, |found| {
            covers(found, &topic, 4) && found.iter().all(|one| one.len() == 2)
        });
    }
}

#[test]
fn group_explain_reports_why_a_group_makes_no_progress() {
    let node = node();
    let mut driver = start(Client::FranzGo, &node.bootstrap());
    let (topic, group) = (unique("explained"), unique("explained"));
    driver.call("create_topic", json!({ "topic": topic, "partitions": 1 }));
    produce(&mut driver, &topic, 0, &numbered(3, "read"));
    let explained = |words: &[&str]| {
        let line = [&["group", "explain", &group, "--watch", "1", "-o", "json"], words].concat();
        let said = keld(&node, &line, "").unwrap_or_else(|error| panic!("{error}"));
        serde_json::from_str::<Value>(&said).expect("JSON")
    };
    let kinds = |explained: &Value| {
        let findings = explained["findings"].as_array().expect("findings").iter();
        findings.map(|one| one["kind"].as_str().expect("a kind").to_owned()).collect::<Vec<_>>()
    };

    // The only consumer has left after reading two records.
    let at = json!({ "group": group, "topic": topic, "partition": 0, "offset": 2 });
    driver.call("alter_offset", at.clone());
    assert_eq!(kinds(&explained(&[])), ["nobody"]);
    let lag = ["group", "describe", &group, "--watch", "1", "-o", "json"];
    let described: Value =
        serde_json::from_str(&keld(&node, &lag, "").expect("described")).expect("JSON");
    assert_eq!(described["lag"], 1, "{described}");
    assert!(described["behind_s"].as_i64().is_some_and(|behind| behind < 60), "{described}");
    let list = ["group", "list", "--lag", "--watch", "0", "-o", "json"];
    let list: Value = serde_json::from_str(&keld(&node, &list, "").expect("listed")).expect("JSON");
    assert_eq!(list[0]["lag"], 1, "{list}");

    // The group has read everything except the records of an open transaction.
    let id = unique("holds");
    driver.call("transactor", json!({ "producer": "p", "transactional_id": id }));
    driver.call("begin", json!({ "producer": "p" }));
    let records = numbered(2, "open");
    driver.call("write", json!({ "producer": "p", "topic": topic, "records": records }));
    driver.call(
        "alter_offset",
        json!({ "group": group, "topic": topic, "partition": 0, "offset": 3 }),
    );
    let found = explained(&["--read-committed"]);
    let held = found["findings"].as_array().and_then(|all| all.last()).expect("a finding");
    assert_eq!(held["kind"], "transaction", "{found}");
    assert!(held["what"].as_str().is_some_and(|what| what.contains(&id)), "{found}");
    assert_eq!(found["lag"], 0, "for readers of committed records nothing is left: {found}");
    driver.call("end", json!({ "producer": "p", "commit": false }));

    // A member that does not poll blocks a new member from joining.
    let mut other = start(Client::JavaOlder, &node.bootstrap());
    let join = json!({ "consumer": "a", "group": group, "topics": [topic] });
    let mut members = [Member { driver: &mut other, consumer: "a".to_owned() }];
    members[0].driver.call("join", join);
    until_assigned(&mut members, |found| covers(found, &topic, 1));
    let mut late = start(Client::JavaOlder, &node.bootstrap());
    late.call("join", json!({ "consumer": "b", "group": group, "topics": [topic] }));
    eventually("the member that does not poll is named", || {
        // The client joins during `poll`.
        late.call("poll", json!({ "consumer": "b", "count": 1, "timeout_ms": 500 }));
        let found = explained(&[]);
        let first = &found["findings"][0];
        let is_named = first["kind"] == "rebalancing"
            && first["what"].as_str().is_some_and(|what| what.contains("to rejoin"));
        if is_named { Ok(()) } else { Err(found.to_string()) }
    });
}
