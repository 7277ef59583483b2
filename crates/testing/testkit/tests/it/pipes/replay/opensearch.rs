//! A replay replaces the documents of records and of keys.

use keld_testkit::{Program, eventually, free_port};
use serde_json::Value;

use super::{
    BUGGY_PRICING, Days, Destination, FIXED, ORDERS_PER_DAY, PRICING, RIGHT, assert_corrected,
    await_idle, await_spoilt, declare, replay, shared_key, sorted, spoil_second_day,
};
use crate::pipes::node;
use crate::pipes::retention_holds::run;
use crate::registry::call;

#[test]
fn an_index_gets_the_documents_of_a_run_without_the_bug() {
    let [folder, data] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let port = free_port().expect("a port").to_string();
    let at = format!("127.0.0.1:{port}");
    let _search = Program::search(&data.path().display().to_string(), &port).expect("OpenSearch");
    let node = node(folder.path());
    let days = Days::new();
    run(&node, "topic create orders -p 3", "");
    let get = |path: &str| call(&at, "GET", path, &Value::Null).map_err(|it| it.to_string());
    eventually("OpenSearch listens", || get("/"));

    // Two sinks have the bug themselves, and two are behind a pipe that has it.
    let sink = |from: &str, index: &str, id: &str| {
        format!("from={from} sink=opensearch sink.url=http://{at} sink.index=@{index} sink.id={id}")
    };
    let define = |prefix: &str, has_bug: bool| {
        let steps = if has_bug { &BUGGY_PRICING } else { &PRICING };
        declare(&node, (prefix, "pricing"), "from=orders to=@sales", steps);
        declare(&node, (prefix, "events"), &sink("orders", "events", "auto"), steps);
        declare(&node, (prefix, "rows"), &sink("orders", "rows", "key"), steps);
    };
    let names = ["pricing", "events", "rows"];
    spoil_second_day(&node, &names, &define, &|day| {
        days.produce(&node, day, ORDERS_PER_DAY, shared_key)
    });
    for prefix in [RIGHT, FIXED] {
        for (name, id) in [("log", "auto"), ("latest", "key")] {
            declare(&node, (prefix, name), &sink("@sales", name, id), &[]);
            await_idle(&node, &format!("{prefix}{name}"));
        }
    }

    let documents = |index: String| {
        get(&format!("/{index}/_refresh"))?;
        let (_, found) = get(&format!("/{index}/_search?size=200"))?;
        let hits = found["hits"]["hits"].as_array().ok_or(found.to_string())?;
        let sources: Vec<String> = hits.iter().map(|it| it["_source"].to_string()).collect();
        Ok(sorted(sources.iter().map(String::as_str)))
    };
    let destinations: [Destination<'_>; 4] = [
        ("events", &|prefix| documents(format!("{prefix}events"))),
        ("rows", &|prefix| documents(format!("{prefix}rows"))),
        ("log", &|prefix| documents(format!("{prefix}log"))),
        ("latest", &|prefix| documents(format!("{prefix}latest"))),
    ];
    await_spoilt(&destinations);

    for _ in 0..2 {
        replay(&node, &format!("fixed_pricing --since {} --execute", days.start(1)))
            .expect("replayed");
        for name in ["events", "rows"] {
            replay(&node, &format!("{FIXED}{name} {} --execute", days.second())).expect(name);
        }
        assert_corrected(&destinations);
    }

    // An alias may have had other indexes.
    let (status, _) =
        call(&at, "PUT", "/right_log/_alias/right_aliased", &Value::Null).expect("a response");
    assert_eq!(status, 200);
    declare(&node, (RIGHT, "aliased"), &sink("orders", "aliased", "auto"), &[]);
    await_idle(&node, "right_aliased");
    let refused = replay(&node, &format!("right_aliased {} --execute", days.second()));
    assert!(refused.as_ref().is_err_and(|it| it.contains("cannot take back")), "{refused:?}");
}
