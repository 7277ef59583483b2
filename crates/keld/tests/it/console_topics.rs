//! The console's API for committed records, groups by lag, and undelete.

use serde_json::json;

use crate::Dev;
use crate::link_offset_sync::wait_for;
use crate::no_side_effects::{get_json, http};
use crate::record_search::{ok, run};

#[test]
fn the_console_hides_aborted_records_sorts_groups_by_lag_and_undeletes() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(dir.path());
    ok(&dev, "topic create orders -p 1", "");
    // The second line is no JSON, so the transaction is aborted.
    let load = ["produce", "orders", "-J", "--sync", "--transactional-id", "load"];
    assert!(!run(&dev, &load, b"{\"value\":\"rolled-back\"}\nx\n").status.success());
    ok(&dev, "produce orders", "kept\n");

    let session = get_json(dev.http, "/console/api/session");
    let token = session["token"].as_str().expect("a token");
    let shown = |query: &str| {
        let (_, events) = http(dev.http, &format!("GET /console/api/records?{query} {token}"), "");
        (events.contains("rolled-back"), events.contains("kept"))
    };
    wait_for(&(false, true), || shown("topic=orders&read_committed=true"));
    assert_eq!(
        shown("topic=orders&read_committed=true&from=beginning&export=jsonl"),
        (false, true)
    );
    assert_eq!(shown("topic=orders"), (true, true));

    ok(&dev, "group reset audit orders --to latest --execute", "");
    ok(&dev, "group reset billing orders --to earliest --execute", "");
    let groups = get_json(
        dev.http,
        &format!("/console/api/groups?lag=true&watch=0&sort=-lag&limit=1 {token}"),
    );
    assert_eq!(groups["answer"][0]["group"], "billing", "{groups}");

    ok(&dev, "topic delete orders", "");
    let body = json!({ "topic": "orders", "as": "purchases" }).to_string();
    let request = format!("POST /console/api/topics/undelete {token}");
    let (status, response) = http(dev.http, &request, &body);
    assert_eq!(status, 200, "{response}");
    assert_eq!(shown("topic=purchases&read_committed=true"), (false, true));
}
