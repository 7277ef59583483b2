//! A topic-to-topic pipe keeps the order of a table's changes across partitions and nodes.

use keld_testkit::{ClusterPlan, TestCluster};

use super::postgres_fixture::Database;
use super::removals::{await_equal, create_with, emails};
use super::retention_holds::run;
use super::try_read;

#[test]
fn truncations_and_swapped_keys_keep_their_order_on_three_nodes() {
    let data = tempfile::tempdir().expect("a directory");
    let database = Database::start(data.path());
    database.sql("CREATE TABLE users (id int PRIMARY KEY, email text UNIQUE)");
    database.sql("ALTER TABLE users REPLICA IDENTITY FULL");
    let plan = ClusterPlan::keld(3)
        .with("keld.pipes.enable", "true")
        .with("broker.session.timeout.ms", "18000")
        .with("replica.lag.time.max.ms", "30000")
        .with("transaction.state.log.num.partitions", "3");
    let cluster = TestCluster::start(plan).unwrap_or_else(|error| panic!("{error:#}"));
    let node = cluster.node(1);
    run(node, "topic create db.public.users -p 6", "");
    run(node, "topic create merged -p 1", "");
    database.sql("INSERT INTO users VALUES (0, 'first')");
    database.follow(node, "db", &[]);
    await_equal("the input", &vec!["first".to_owned()], || emails(node, "db.public.users"));

    // Each address passes from row to row, and so from partition to partition.
    let change = |round: u32| {
        database.sql(&format!(
            "TRUNCATE users; INSERT INTO users SELECT n, 'm{round}-' || n FROM generate_series(1, 30) n; \
             DELETE FROM users; INSERT INTO users SELECT n + 1, 'm{round}-' || n FROM generate_series(1, 30) n"
        ));
    };
    (1..=3).for_each(change);
    create_with(node, "merged", &["from=db.public.users", "to=merged", "sink.batch=7"], &[]);
    create_with(node, "keyed", &["from=db.public.users", "to=keyed"], &["key .after.email"]);
    (4..=6).for_each(change);

    let mut expected: Vec<String> = (1..=30).map(|n| format!("m6-{n}")).collect();
    expected.sort_unstable();
    for topic in ["merged", "keyed"] {
        await_equal(topic, &expected, || emails(node, topic));
    }

    let order = |headers: &String| {
        let number = headers.split(',').find_map(|it| it.strip_prefix("__keld.order="));
        let (unit, index) = number.and_then(|it| it.split_once('.')).expect("the header");
        [unit, index].map(|it| it.parse::<i64>().expect("a number"))
    };
    let orders: Vec<_> =
        try_read(node, "merged", "%h\n").expect("read").iter().map(order).collect();
    assert_eq!(orders.len(), 1 + 6 * 121);
    assert!(orders.is_sorted_by(|one, next| one < next), "{orders:?}");
}
