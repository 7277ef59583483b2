//! `keld apply`: makes a cluster match a directory, and detects manual changes.

use std::fs;
use std::path::{Path, PathBuf};

use crate::record_search::{ok, refused, run};
use crate::{Dev, WITH_RIGHTS, text};

/// A directory of files that declare the desired cluster state.
struct Folder(PathBuf);

impl Folder {
    fn new(within: &Path) -> Self {
        // Directory names may contain any character.
        Self(within.join("my_cluster"))
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.0.join(name);
        fs::create_dir_all(path.parent().expect("a folder")).expect("made");
        fs::write(path, text).expect("written");
    }

    fn line(&self, more: &str) -> String {
        format!("apply -f {}{more}", self.0.display())
    }
}

#[test]
fn applying_a_directory_is_idempotent_and_picks_up_changes() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(&dir.path().join("data"));
    let folder = Folder::new(dir.path());
    let write = |name: &str, text: &str| folder.write(name, text);
    write("topics/orders.properties", "partitions=2\nretention.ms=86400000\n");
    write("brokers.properties", "log.retention.ms=172800000\n");
    let apply = |more: &str| ok(&dev, &folder.line(more), "");
    let planned = apply(" --dry-run");
    assert!(
        planned.contains("create topic orders: partitions=2, retention.ms=86400000"),
        "{planned}"
    );
    assert!(planned.contains("change all brokers: log.retention.ms=172800000"), "{planned}");
    assert_eq!(ok(&dev, "topic list -o json", ""), "[]\n");
    apply("");
    assert_eq!(apply(""), "no changes: the cluster matches the directory\n");

    ok(&dev, "topic create clicks", "");
    ok(&dev, "config set topic:orders segment.bytes=2000000", "");
    write("topics/orders.properties", "partitions=3\nretention.ms=nothing\n");
    let told = refused(&dev, &folder.line(" --prune"));
    assert!(
        told.contains("without the file `owned`, and these are not declared: clicks"),
        "{told}"
    );
    write("owned", "topic:*\n");
    let told = refused(&dev, &folder.line(" --prune"));
    assert!(told.contains("topic orders: Invalid value nothing"), "{told}");
    let topics = ok(&dev, "topic list", "");
    assert!(topics.contains("clicks"), "nothing is changed if anything is refused: {topics}");
    write("topics/orders.properties", "partitions=3\n");
    let done = apply(" --prune -o json");
    assert!(done.contains("delete") && done.contains("segment.bytes"), "{done}");
    assert!(!ok(&dev, "topic list", "").contains("clicks"));
    assert_eq!(apply(" --prune"), "no changes: the cluster matches the directory\n");

    write("topics/orders.properties", "partitions=3\nkeld.write.fence=closed\n");
    apply("");
    assert_eq!(apply(""), "no changes: the cluster matches the directory\n");
    write("topics/orders.properties", "partitions=3\n");
    assert!(apply(" --prune").contains("keld.write.fence reset to default"));
    dev.stop();
}

#[test]
fn new_topics_of_one_request_keep_their_own_errors_and_their_order() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(&dir.path().join("data"));
    let folder = Folder::new(dir.path());
    folder.write("topics/a.properties", "partitions=1\n");
    folder.write("topics/b.properties", "retention.ms=nothing\n");
    folder.write("topics/c.properties", "retention.ms=never\n");
    let error = refused(&dev, &folder.line(""));
    assert!(error.contains("topic b: Invalid value nothing"), "{error}");
    assert_eq!(ok(&dev, "topic list -o json", ""), "[]\n");

    folder.write("topics/b.properties", "partitions=2\n");
    folder.write("topics/c.properties", "partitions=3\n");
    assert_eq!(
        ok(&dev, &folder.line(""), ""),
        "create topic a: partitions=1\ncreate topic b: partitions=2\ncreate topic c: partitions=3\n"
    );
    assert_eq!(ok(&dev, &folder.line(""), ""), "no changes: the cluster matches the directory\n");
    dev.stop();
}

/// Extracts the plan ID from the output of a dry run of `keld apply`.
fn plan_of(told: &str) -> String {
    let last = told.lines().last().expect("a line");
    last.rsplit(' ').next().expect("a word").to_owned()
}

#[test]
fn users_acls_quotas_and_schemas_are_applied() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start_with(&dir.path().join("data"), &WITH_RIGHTS);
    let folder = Folder::new(dir.path());
    let apply = |more: &str| ok(&dev, &folder.line(more), "");
    folder.write(
        "users/anna.properties",
        "password=file:secrets/anna\nread=topic:orders, group:billing\nwrite=topic:orders*\n\
         producer_byte_rate=1048576\n",
    );
    folder.write("users/*.properties", "describe=cluster\n");
    folder.write("clients/app.properties", "consumer_byte_rate=1000\n");
    let order = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"int"}]}"#;
    folder.write("schemas/orders-value.avsc", order);
    folder.write("schemas/orders-value.properties", "compatibility=FULL\n");

    let planned = apply(" --dry-run");
    for line in [
        "create password of user anna: scram=SCRAM-SHA-512",
        "create ACL User:anna may READ group billing",
        "create ACL User:* may DESCRIBE cluster kafka-cluster",
        "change quotas of user anna: producer_byte_rate=1048576",
        "change quotas of client app: consumer_byte_rate=1000",
        "create schema of orders-value: schema=orders-value.avsc",
    ] {
        assert!(planned.contains(line), "{line}: {planned}");
    }
    let told = refused(&dev, &folder.line(""));
    assert!(told.contains("secrets/anna has no password"), "{told}");
    assert_eq!(
        ok(&dev, "acl list -o json", ""),
        "[]\n",
        "nothing is changed if anything is missing"
    );
    folder.write("secrets/anna", "hush\n");

    // The cluster changes between the dry run and the apply.
    ok(&dev, "acl add anna read -t orders", "");
    let told = refused(&dev, &folder.line(&format!(" --plan {}", plan_of(&planned))));
    assert!(told.contains("nothing was changed") && told.contains("since plan"), "{told}");
    let plan = plan_of(&apply(" --dry-run"));
    let done = apply(&format!(" --plan {plan}"));
    assert!(!done.contains("hush") && !done.contains("READ topic"), "{done}");
    folder.write("secrets/anna", "hush again\n");
    assert!(apply("").contains("change password of user anna"));
    assert_eq!(apply(""), "no changes: the cluster matches the directory\n");
    let users = ok(
        &dev,
        &format!("kafka-configs --bootstrap-server {} --describe --entity-type users", dev.address),
        "",
    );
    assert!(users.contains("'anna' are SCRAM-SHA-512=iterations=4096"), "{users}");
    assert!(users.contains("producer_byte_rate=1048576.0"), "{users}");
    assert!(ok(&dev, "schema config --subject orders-value", "").contains("FULL"));

    // Manual changes are reported, and pruned only if the directory declares that it owns them.
    ok(&dev, "acl add anna delete -t orders", "");
    ok(&dev, "acl add bob read -t orders", "");
    let output = run(&dev, &folder.line("").split(' ').collect::<Vec<_>>(), b"");
    let left = text(&output.stderr);
    assert!(left.contains("ACL User:anna may DELETE topic orders, user bob"), "{left}");
    apply(" --prune");
    assert!(ok(&dev, "acl list", "").contains("User:bob"));
    folder.write("owned", "user:b*\n");
    assert!(apply(" --prune").contains("delete ACL User:bob may READ topic orders"));

    // An incompatible schema is rejected before anything changes.
    folder.write("schemas/orders-value.avsc", &order.replace("int", "string"));
    folder.write("users/anna.properties", "read=topic:orders\n");
    let told = refused(&dev, &folder.line(" --prune"));
    assert!(told.contains("orders-value.avsc: incompatible with subject orders-value"), "{told}");
    assert!(ok(&dev, "acl list", "").contains("WRITE"), "nothing is changed");
    dev.stop();
}
