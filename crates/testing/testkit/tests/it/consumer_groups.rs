//! Consumer groups under load. As members join, leave or are killed, no partition has two owners,
//! every record is processed and committed offsets never decrease.

use crate::support::{Member, covers, start, unique, until_assigned};
use keld_testkit::{
    Broker, Client, Driver, History, NodeOptions, TestNode, Tools, Workload, ask, eventually,
    now_ms, setup,
};
use keld_wire::messages::ListGroupsRequest;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

/// The main class and script name of Kafka's consumer group tool.
const TOOL: [&str; 2] =
    ["org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", "kafka-consumer-groups"];

/// An event that a consumer group member logged during the test, such as handling a record or
/// committing an offset.
#[derive(Clone, Debug)]
struct Note {
    at_us: i64,
    what: String,
    member: String,
    partition: i32,
    offset: i64,
}

/// A consumer group under test, and the topic that it reads.
struct Group {
    node: TestNode,
    topic: String,
    name: String,
    /// The time at which each killed group member was killed, by member name.
    dead: BTreeMap<String, i64>,
}

impl Group {
    /// Starts a node, creates a topic with `partitions` partitions for the test's consumer group,
    /// and starts a producer that writes to it.
    fn new(partitions: i32) -> (Self, Workload) {
        let options = NodeOptions::default()
            .with("group.consumer.min.session.timeout.ms", "1000")
            .with("group.consumer.session.timeout.ms", "3000")
            .with("group.consumer.min.heartbeat.interval.ms", "100")
            .with("group.consumer.heartbeat.interval.ms", "200")
            .with("group.consumer.assignment.interval.ms", "100");
        let node = TestNode::started(Broker::under_test(), options)
            .unwrap_or_else(|error| panic!("start the node: {error:#}"));
        let (topic, name) = (unique("attended"), unique("attendants"));
        let mut driver = start(Client::FranzGo, &node.bootstrap());
        driver.call("create_topic", json!({ "topic": topic, "partitions": partitions }));
        let places: Vec<i32> = (0..partitions).collect();
        let writer = Workload::start(Client::FranzGo, &node.bootstrap(), &topic, &places, 300)
            .unwrap_or_else(|error| panic!("start the writer: {error:#}"));
        (Self { node, topic, name, dead: BTreeMap::new() }, writer)
    }

    /// Adds the consumer `member` to the group. `how` holds extra arguments for the client test
    /// program `driver`.
    fn join(&self, driver: &mut Driver, member: &str, how: Value) {
        let notes = self.node.directory().join(member);
        let mut given = json!({ "consumer": member, "group": self.name, "notes": notes });
        if how.get("pattern").is_none() {
            given["topics"] = json!([self.topic]);
        }
        for (name, value) in how.as_object().into_iter().flatten() {
            given[name] = value.clone();
        }
        driver.call("attend", given);
    }

    fn notes(&self, member: &str) -> Vec<Note> {
        let text = fs::read_to_string(self.node.directory().join(member)).unwrap_or_default();
        // A killed member may leave a partial line.
        let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let note = |line: &str| {
            let words: Vec<&str> = line.split_whitespace().collect();
            let [at_us, what, _topic, partition, offset] = words[..] else { return None };
            Some(Note {
                at_us: at_us.parse().ok()?,
                what: what.to_owned(),
                member: member.to_owned(),
                partition: partition.parse().ok()?,
                offset: offset.parse().ok()?,
            })
        };
        lines.map(|line| note(line).unwrap_or_else(|| panic!("{member} noted {line}"))).collect()
    }

    fn owned(&self, member: &str) -> BTreeSet<i32> {
        let mut owned = BTreeSet::new();
        for note in self.notes(member) {
            match &*note.what {
                "has" => owned.insert(note.partition),
                "lost" => owned.remove(&note.partition),
                _other => false,
            };
        }
        owned
    }

    /// Waits until all partitions are spread evenly across `members`.
    fn settles(&self, members: &[&str], partitions: usize) {
        eventually(&format!("{members:?} share {partitions} partitions"), || {
            let owned: Vec<BTreeSet<i32>> = members.iter().map(|it| self.owned(it)).collect();
            let count: usize = owned.iter().map(BTreeSet::len).sum();
            let all: BTreeSet<i32> = owned.iter().flatten().copied().collect();
            let is_even = owned.iter().all(|it| it.len() >= partitions / members.len());
            let is_settled = is_even && count == partitions && all.len() == partitions;
            if is_settled { Ok(()) } else { Err(format!("{owned:?}")) }
        });
    }

    fn dies(&mut self, driver: Driver, member: &str) {
        driver.kill();
        // Round up, so that the time follows the member's last event in this millisecond.
        self.dead.insert(member.to_owned(), (now_ms() + 1) * 1_000);
    }

    /// Returns the rebalance protocol that the group currently uses.
    fn protocol(&self) -> String {
        let listed = ask(&self.node.bootstrap(), ListGroupsRequest::default());
        let groups = listed.expect("an answer").groups;
        let found = groups.into_iter().find(|group| *group.group_id == *self.name);
        found.expect("the group is listed").group_type.to_string()
    }

    /// Stops the producer and waits until the group's `members` have handled and committed every
    /// record. Then checks the events that the members logged.
    fn check(&self, writer: Workload, members: &[&str]) {
        let mut history = History::default();
        let outcome = writer.finish(&mut history).expect("the writer ends");
        assert!(outcome.failed.is_empty(), "{outcome:?}");
        let written = history.acknowledged.iter();
        let written: BTreeSet<(i32, i64)> =
            written.filter_map(|it| Some((it.sender.partition, it.offset?))).collect();
        let mut ends: BTreeMap<i32, i64> = BTreeMap::new();
        for (partition, offset) in &written {
            ends.insert(*partition, offset + 1);
        }
        let notes = eventually("every record is handled and committed", || {
            let notes: Vec<Note> = members.iter().flat_map(|it| self.notes(it)).collect();
            let places = |what: &'static str| {
                let notes = notes.iter().filter(move |note| note.what == what);
                notes.map(|note| (note.partition, note.offset))
            };
            let handled: BTreeSet<(i32, i64)> = places("handled").collect();
            let committed: BTreeSet<(i32, i64)> = places("committed").collect();
            let missing = written.difference(&handled).count();
            let open = ends.iter().filter(|(at, end)| !committed.contains(&(**at, **end))).count();
            if missing + open == 0 {
                Ok(notes)
            } else {
                Err(format!("{missing} of {} missing, {open} partitions open", written.len()))
            }
        });
        self.check_notes(notes);
    }

    fn check_notes(&self, mut notes: Vec<Note>) {
        for (member, at_us) in &self.dead {
            let lost = self.owned(member).into_iter().map(|partition| Note {
                at_us: *at_us,
                what: "lost".to_owned(),
                member: member.clone(),
                partition,
                offset: 0,
            });
            notes.extend(lost);
        }
        // The stable sort keeps each member's events in order.
        notes.sort_by_key(|note| note.at_us);
        let (mut owners, mut committed) = (BTreeMap::new(), BTreeMap::new());
        for note in &notes {
            let owner = owners.get(&note.partition).copied();
            match &*note.what {
                "has" => {
                    assert_eq!(owner, None, "{note:?}: it has an owner");
                    owners.insert(note.partition, &note.member);
                }
                "committed" => {
                    let before = committed.insert(note.partition, note.offset).unwrap_or(0);
                    assert!(before <= note.offset, "{note:?}: it was at {before}");
                }
                what => {
                    assert_eq!(owner, Some(&note.member), "{note:?}: it is not the owner");
                    if what == "lost" {
                        owners.remove(&note.partition);
                    }
                }
            }
        }
    }

    /// Asserts that Kafka's consumer group tool and Keld's equivalent describe the group
    /// identically.
    fn is_shown_alike(&self) {
        let mut tools = Tools::start().unwrap_or_else(|error| panic!("start the tools: {error:#}"));
        let link = self.node.directory().join(TOOL[1]);
        let binary = setup::keld_binary().unwrap_or_else(|error| panic!("{error:#}"));
        symlink(binary, &link).expect("a link");
        let describe = format!(
            "--bootstrap-server {} --describe --group {}",
            self.node.bootstrap(),
            self.name
        );
        for what in ["--members", "--members --verbose", "--state", "--state --verbose"] {
            let line = format!("{describe} {what}");
            let arguments: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
            let kafka = tools.run(TOOL[0], &arguments, "").stdout;
            let keld = Command::new(&link).args(&arguments).output().expect("the program runs");
            let keld = String::from_utf8_lossy(&keld.stdout).into_owned();
            let lines = |text: &str| {
                let lines = text.lines().filter(|line| !line.trim().is_empty());
                let mut lines: Vec<String> = lines.map(|line| line.trim_end().to_owned()).collect();
                lines.sort();
                lines
            };
            assert_eq!(lines(&kafka), lines(&keld), "{what}");
            assert!(kafka.contains(&self.name), "{kafka}");
        }
    }
}

#[test]
fn the_group_rebalances_when_members_join_leave_or_crash() {
    let (mut group, writer) = Group::new(6);
    let b = group.node.bootstrap();
    let [mut java, mut mortal] = [start(Client::Java, &b), start(Client::Java, &b)];
    let mut python = start(Client::ConfluentPython, &b);
    group.join(&mut java, "a", json!({}));
    group.join(&mut python, "b", json!({}));
    group.settles(&["a", "b"], 6);
    group.join(&mut mortal, "c", json!({ "pattern": format!("{}.*", group.topic) }));
    group.settles(&["a", "b", "c"], 6);
    java.call("create_partitions", json!({ "topic": group.topic, "count": 9 }));
    group.settles(&["a", "b", "c"], 9);
    python.call("leave", json!({ "consumer": "b" }));
    group.settles(&["a", "c"], 9);
    group.dies(mortal, "c");
    group.settles(&["a"], 9);

    // A static member that leaves temporarily gets its partitions back.
    let in_place = json!({ "instance_id": "one", "pattern": format!("{}.*", group.topic) });
    group.join(&mut python, "d", in_place.clone());
    group.settles(&["a", "d"], 9);
    let before = group.owned("d");
    python.call("leave", json!({ "consumer": "d" }));
    group.join(&mut python, "e", in_place);
    group.settles(&["a", "e"], 9);
    assert_eq!(group.owned("e"), before);

    assert_eq!(group.protocol(), "consumer");
    group.is_shown_alike();
    group.check(writer, &["a", "b", "c", "d", "e"]);
}

/// Different client libraries in one group, using the consumer protocol (KIP-848).
#[test]
fn clients_of_other_libraries_share_a_group() {
    let (group, _writer) = Group::new(6);
    let clients = [Client::FranzGo, Client::Platformatic, Client::Rdkafka];
    let mut drivers = clients.map(|client| start(client, &group.node.bootstrap()));
    for driver in &mut drivers {
        let join = json!({ "consumer": "m", "group": group.name, "topics": [group.topic],
                           "protocol": "consumer" });
        driver.call("join", join);
    }
    let members = drivers.iter_mut();
    let mut members: Vec<Member<'_>> =
        members.map(|driver| Member { driver, consumer: "m".to_owned() }).collect();
    until_assigned(&mut members, |found| {
        covers(found, &group.topic, 6) && found.iter().all(|one| one.len() == 2)
    });
    assert_eq!(group.protocol(), "consumer");
    for member in members {
        let found = member.driver.call("poll", json!({ "consumer": "m", "count": 1 }));
        assert_ne!(found, json!([]), "{} reads nothing", member.driver.name());
    }
}

/// Migrates the members from the classic protocol to the consumer protocol and back.
#[test]
fn a_group_migrates_to_the_consumer_protocol_and_back_while_consuming() {
    let (group, writer) = Group::new(6);
    let b = group.node.bootstrap();
    let (mut java, mut python) = (start(Client::Java, &b), start(Client::ConfluentPython, &b));
    let classic = || json!({ "protocol": "classic" });
    group.join(&mut java, "a", classic());
    group.join(&mut python, "b", classic());
    group.settles(&["a", "b"], 6);
    assert_eq!(group.protocol(), "classic");
    group.join(&mut java, "c", json!({}));
    group.settles(&["a", "b", "c"], 6);
    assert_eq!(group.protocol(), "consumer");
    java.call("leave", json!({ "consumer": "a" }));
    group.join(&mut python, "d", json!({}));
    group.settles(&["b", "c", "d"], 6);
    python.call("leave", json!({ "consumer": "b" }));
    group.settles(&["c", "d"], 6);

    group.join(&mut java, "e", classic());
    group.settles(&["c", "d", "e"], 6);
    java.call("leave", json!({ "consumer": "c" }));
    python.call("leave", json!({ "consumer": "d" }));
    group.settles(&["e"], 6);
    assert_eq!(group.protocol(), "classic");
    group.check(writer, &["a", "b", "c", "d", "e"]);
}
