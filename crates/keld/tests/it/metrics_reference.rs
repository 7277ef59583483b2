//! Generates `docs/reference/metrics.md` from the `/metrics` endpoint of a node.
//!
//! The test fails if the page is stale, and rewrites it if `UPDATE_EXPECT=1` is set. A labelled
//! metric is exposed only while it has a series, so the test uses each feature until its metrics
//! appear. Values are never recorded, so the page does not depend on timing.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, TcpListener};
use std::process::{Child, Command, Stdio};

use expect_test::expect_file;

use crate::operations_docs::run_script;
use crate::{Dev, KELD};

const INTRODUCTION: &str = "\
# Metrics reference

<!-- Generated from a running node by `UPDATE_EXPECT=1 cargo test -p keld reference`. -->

These are the metrics that a node serves at `/metrics`.
A metric with labels is absent while it has no series, for example on a node without cluster links.
[Key metrics](key-metrics.md) explains which ones to watch, and the Kafka-compatible names at `/metrics/kafka`.

| Metric | Type | Labels | Description |
|---|---|---|---|
";

/// The end of the page: metrics that are not on a node's endpoint. Update it by hand.
const OTHER_ENDPOINTS: &str = "
## Schema Registry

The registry serves these at `/metrics` on `keld.registry.listeners`.

| Metric | Type | Labels | Description |
|---|---|---|---|
| `keld_registry_id_conflicts` | gauge |  | Schema IDs that other registries assigned twice. |
| `keld_registry_subjects` | gauge |  | Subjects, including soft-deleted ones. |
| `keld_registry_unreadable_records` | gauge |  | Records of `_schemas` that were skipped as unreadable. |
| `keld_registry_versions` | gauge |  | Versions of all subjects. |

## Stream applications

The HTTP server of a [`keld-streams` application](../applications/stream-processing-in-rust.md) serves these at `/metrics`.

| Metric | Type | Labels | Description |
|---|---|---|---|
| `keld_streams_dead_records_total` | counter |  | Records sent to the dead-letter topic. |
| `keld_streams_lag_records` | gauge | `part`, `partition`, `topic` | Consumer lag of a partition, by subtopology. |
| `keld_streams_late_records_total` | counter |  | Records that arrived after their window closed. |
| `keld_streams_read_records_total` | counter |  | Records read from topics. |
| `keld_streams_skipped_records_total` | counter |  | Failed records that the error handler skipped. |
| `keld_streams_state_bytes` | gauge |  | Memory used by state stores. |
| `keld_streams_step_records_total` | counter | `part`, `step` | Records emitted by an operator. |
";

/// Metrics that appear only during a fault, with object topics or once a restore point is known. A
/// scrape that has them replaces their descriptions.
const CONDITIONAL_METRICS: &str = r#"# TYPE keld_remote_faults gauge
# HELP keld_remote_faults Current faults of the object store and of tiered partitions.
keld_remote_faults{kind=""} 0
# TYPE keld_health_findings gauge
# HELP keld_health_findings Findings of the last cluster health check.
keld_health_findings{kind="",severity=""} 0
# TYPE keld_health_check_success gauge
# HELP keld_health_check_success 1 if the last cluster health check was complete.
keld_health_check_success 1
# TYPE keld_remote_restorable_timestamp_seconds gauge
# HELP keld_remote_restorable_timestamp_seconds Time up to which the object store has all tiered and copied topics.
keld_remote_restorable_timestamp_seconds{store=""} 0
# TYPE keld_object_uncovered_partitions gauge
# HELP keld_object_uncovered_partitions Led partitions of an object topic whose acknowledged records a restore could lack.
keld_object_uncovered_partitions{topic=""} 0
# TYPE keld_object_mixed_transactions gauge
# HELP keld_object_mixed_transactions 1 if an object topic recently shared a transaction with another kind of topic.
keld_object_mixed_transactions{topic=""} 0
# TYPE keld_object_rounds_stalled gauge
# HELP keld_object_rounds_stalled 1 while object topics refuse writes because a round cannot be stored.
keld_object_rounds_stalled{store=""} 0
# TYPE keld_object_sweep_blocked gauge
# HELP keld_object_sweep_blocked 1 while the deletion of old rounds is overdue.
keld_object_sweep_blocked{store=""} 0
# TYPE keld_object_rounds counter
# HELP keld_object_rounds Rounds of object topics that this broker stored.
keld_object_rounds_total{store=""} 0
# TYPE keld_object_round_download_errors counter
# HELP keld_object_round_download_errors Rounds that this follower could not download, and fetched from the leader.
keld_object_round_download_errors_total{store=""} 0
# TYPE keld_object_round_bytes counter
# HELP keld_object_round_bytes Size of the rounds that this broker stored.
keld_object_round_bytes_total{store=""} 0
"#;

/// The number of scrapes after which a missing metric fails the test.
const SCRAPES_MAX: usize = 600;

#[derive(Default)]
struct Metric {
    kind: String,
    help: String,
    /// The label names of the metric. `None` until a scrape has shown one of its series.
    labels: Option<BTreeSet<String>>,
}

/// The metrics of all scrapes so far, by OpenMetrics family name.
#[derive(Default)]
struct Catalog(BTreeMap<String, Metric>);

impl Catalog {
    fn add(&mut self, exposition: &str) {
        let mut family = "";
        for line in exposition.lines() {
            if let Some(comment) = line.strip_prefix("# ") {
                let fields: Vec<&str> = comment.splitn(3, ' ').collect();
                let [keyword, name, value] = fields[..] else { continue };
                family = name;
                let metric = self.0.entry(name.to_owned()).or_default();
                match keyword {
                    "HELP" => value.clone_into(&mut metric.help),
                    "TYPE" => value.clone_into(&mut metric.kind),
                    _ => {}
                }
                continue;
            }
            // No label value in this test contains a comma.
            let pairs = line.split_once('{').into_iter().flat_map(|(_, pairs)| pairs.split(','));
            let names = pairs.filter_map(|pair| pair.split_once('=')).map(|(name, _)| name);
            let metric = self.0.get_mut(family).expect("a TYPE line before the series");
            let labels = metric.labels.get_or_insert_default();
            labels.extend(names.filter(|name| *name != "le").map(str::to_owned));
        }
    }

    /// Runs `script` and scrapes the metrics of `node`, until each of the metric `families` has
    /// appeared with at least one time series.
    fn collect(&mut self, node: &Dev, script: &str, families: &[&str]) {
        let mut missing = families.to_vec();
        for _ in 0..SCRAPES_MAX {
            run_at(node, script);
            self.add(&node.answer("/metrics").1);
            missing.retain(|name| self.0.get(*name).is_none_or(|metric| metric.labels.is_none()));
            if missing.is_empty() {
                return;
            }
        }
        panic!("no series of {missing:?}");
    }

    fn page(&self) -> String {
        let rows = self.0.iter().map(|(name, Metric { kind, help, labels })| {
            let suffix = if kind == "counter" { "_total" } else { "" };
            let labels = labels.iter().flatten().map(|label| format!("`{label}`"));
            let labels = labels.collect::<Vec<_>>().join(", ");
            let help = help.trim_end_matches('.').replace('|', "\\|");
            format!("| `{name}{suffix}` | {kind} | {labels} | {help}. |\n")
        });
        format!("{INTRODUCTION}{}{OTHER_ENDPOINTS}", rows.collect::<String>())
    }
}

/// A group member that subscribes to `orders` and never commits, until it is dropped.
struct StuckConsumer(Child);

impl StuckConsumer {
    fn start(node: &Dev) -> Self {
        let child = Command::new(KELD)
            .args(["consume", "orders", "-g", "stuck", "-X", "enable.auto.commit=false"])
            .env("KELD_BOOTSTRAP_SERVERS", &node.address)
            .stdout(Stdio::null())
            .spawn();
        Self(child.expect("keld runs"))
    }
}

impl Drop for StuckConsumer {
    fn drop(&mut self) {
        // An error means that it has already exited.
        self.0.kill().and_then(|()| self.0.wait()).ok();
    }
}

fn run_at(node: &Dev, script: &str) {
    run_script(&format!("set -eu\nexport KELD_BOOTSTRAP_SERVERS={}\n{script}", node.address));
}

#[test]
fn the_metrics_reference_is_current() {
    let directory = tempfile::tempdir().expect("temporary directory");
    // It never responds. The exporter's counters exist as soon as an endpoint is set.
    let collector = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
    let certs = directory.path().join("certs").display().to_string();
    run_script(&format!("keld cert --dir {certs}"));
    let options = [
        &format!("ssl.keystore.location={certs}/node.pem"),
        &format!("keld.otlp.endpoint=http://{}", collector.local_addr().expect("an address")),
        &format!("keld.audit.file={}", directory.path().join("audit.log").display()),
        "leader.replication.throttled.rate=1000000",
    ];
    let node = Dev::start_with(&directory.path().join("node"), &options);
    let source = Dev::start(&directory.path().join("source"));
    run_at(&source, "keld produce mirrored <<< record");
    let setup = format!(
        "keld topic create orders -c keld.producer.byte.rate=1000000
         keld produce orders --transactional-id load <<< record
         keld consume orders -g billing -o beginning -e
         keld pipe create samples -c source=generate -c source.count=10
         keld link create west --from {} --topics mirrored",
        source.address
    );
    run_at(&node, &setup);
    let _consumer = StuckConsumer::start(&node);

    let mut catalog = Catalog::default();
    catalog.add(CONDITIONAL_METRICS);
    // Quota metrics exist only while the quota is in use.
    let families = [
        "keld_audit_dropped",
        "keld_audit_events",
        "keld_certificate_expiry_timestamp_seconds",
        "keld_directory_online",
        "keld_group_lag_records",
        "keld_group_lag_seconds",
        "keld_group_uncommitted_end_offsets",
        "keld_groups",
        "keld_mirror_bytes",
        "keld_mirror_lag_records",
        "keld_mirror_lag_seconds",
        "keld_otlp_sent",
        "keld_pipe_events",
        "keld_pipe_failed",
        "keld_quota_limit",
        "keld_quota_used_ratio",
        "keld_throttled_replication_bytes",
        "keld_throttled_replication_limit_bytes_per_second",
        "keld_transactions",
    ];
    catalog.collect(&node, "keld produce orders <<< record", &families);
    run_at(&node, "keld link promote west mirrored --timeout 120");
    catalog.collect(&node, "keld topic list", &["keld_mirror_failover_seconds"]);

    let store = directory.path().join("store");
    std::fs::create_dir(&store).expect("created");
    let location = format!("keld.remote.location={}", store.display());
    let tiered = Dev::start_with(&directory.path().join("tiered"), &[&location]);
    run_at(&tiered, "keld topic create archive -p 1 -c remote.storage.enable=true");
    let families = ["keld_remote_requests", "keld_remote_segments"];
    catalog.collect(&tiered, "keld produce archive <<< record", &families);
    expect_file![concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/metrics.md")]
        .assert_eq(&catalog.page());
}
