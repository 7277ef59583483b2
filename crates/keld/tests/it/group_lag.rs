//! `keld group list --lag`, whose groups share the lookups of log offsets.

use serde_json::{Value, json};

use crate::Dev;
use crate::record_search::ok;

#[test]
fn groups_that_are_listed_together_keep_their_own_lag() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(dir.path());
    ok(&dev, "topic create clicks orders -p 1", "");
    ok(&dev, "produce clicks", "1\n2\n");
    ok(&dev, "produce orders", "1\n2\n3\n");
    ok(&dev, "group reset audit orders --to latest --execute", "");
    ok(&dev, "group reset billing orders --to earliest --execute", "");
    ok(&dev, "group reset search clicks --to earliest --execute", "");

    let listed = ok(&dev, "group list audit billing search --lag --watch 0 -o json", "");
    let listed: Vec<Value> = serde_json::from_str(&listed).expect("JSON");
    let lags: Value = listed.iter().map(|row| json!([row["group"], row["lag"]])).collect();
    assert_eq!(lags, json!([["audit", 0], ["billing", 3], ["search", 2]]));
    dev.stop();
}
