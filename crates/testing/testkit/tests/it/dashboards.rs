//! Tests that `/metrics/kafka` and `/metrics` expose the metrics that dashboards query.

use crate::console::{ask, http, keld};
use crate::links::{shell, stored};
use keld_testkit::{TestNode, setup};
use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

/// The metrics that a node exposes for Strimzi's broker and quorum dashboards, and for Confluent's
/// cluster, topic and quorum dashboards.
const GIVEN: &str = "
    jvm_gc_collection_seconds_count jvm_gc_collection_seconds_sum jvm_memory_used_bytes
    jvm_threads_current process_cpu_seconds_total process_open_fds
    kafka_cluster_partition_atminisr kafka_cluster_partition_replicascount
    kafka_cluster_partition_underminisr
    kafka_controller_controllerstats_uncleanleaderelections_total
    kafka_controller_controllerstats_uncleanleaderelectionspersec
    kafka_controller_kafkacontroller_activebrokercount
    kafka_controller_kafkacontroller_activecontrollercount
    kafka_controller_kafkacontroller_fencedbrokercount
    kafka_controller_kafkacontroller_globalpartitioncount
    kafka_controller_kafkacontroller_globaltopiccount
    kafka_controller_kafkacontroller_offlinepartitionscount
    kafka_controller_kafkacontroller_preferredreplicaimbalancecount
    kafka_coordinator_group_groupmetadatamanager_numgroups
    kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance
    kafka_coordinator_group_groupmetadatamanager_numgroupsdead
    kafka_coordinator_group_groupmetadatamanager_numgroupsempty
    kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance
    kafka_coordinator_group_groupmetadatamanager_numgroupsstable
    kafka_log_log_logendoffset kafka_log_log_logstartoffset kafka_log_log_size
    kafka_network_requestmetrics_localtimems kafka_network_requestmetrics_remotetimems
    kafka_network_requestmetrics_requestspersec kafka_network_requestmetrics_totaltimems
    kafka_server_brokertopicmetrics_bytesin_total kafka_server_brokertopicmetrics_bytesinpersec
    kafka_server_brokertopicmetrics_messagesin_total
    kafka_server_brokertopicmetrics_messagesinpersec
    kafka_server_kafkaserver_brokerstate
    kafka_server_raft_metrics_current_epoch kafka_server_raft_metrics_current_leader
    kafka_server_raft_metrics_high_watermark
    kafka_server_raftmetrics_current_epoch kafka_server_raftmetrics_current_leader
    kafka_server_raftmetrics_current_state kafka_server_raftmetrics_high_watermark
    kafka_server_raftmetrics_log_end_offset kafka_server_raftmetrics_current_vote
    kafka_server_raftmetrics_commit_latency_avg kafka_server_raftchannelmetrics_incoming_byte_total
    kafka_server_replicamanager_isrexpandspersec kafka_server_replicamanager_isrshrinkspersec
    kafka_server_replicamanager_leadercount kafka_server_replicamanager_partitioncount
    kafka_server_replicamanager_underreplicatedpartitions
    kafka_server_socket_server_metrics_connection_count
    kafka_server_socketservermetrics_connection_count
    kafka_network_requestmetrics_errorspersec kafka_network_requestmetrics_responsequeuetimems
    kafka_network_socketserver_networkprocessoravgidle_percent
    kafka_server_brokertopicmetrics_bytesout_total kafka_server_brokertopicmetrics_bytesoutpersec
    kafka_server_brokertopicmetrics_failedfetchrequests_total
    kafka_server_brokertopicmetrics_failedproducerequests_total
    kafka_server_brokertopicmetrics_totalfetchrequests_total
    kafka_server_brokertopicmetrics_totalproducerequests_total
    kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent
    kafka_server_kafkaserver_linux_disk_read_bytes kafka_server_kafkaserver_linux_disk_write_bytes
    kafka_server_raftmetrics_append_records_rate kafka_server_raftmetrics_fetch_records_rate
    kafka_server_replicafetchermanager_maxlag";

/// The metrics that Strimzi's and Confluent's dashboards query but a Keld node does not expose.
/// `docs/reference/key-metrics.md` lists the affected panels.
const LACKING: [&str; 2] = [
    // There is no request queue: the thread that reads a request also handles it.
    "kafka_network_requestmetrics_requestqueuetimems",
    // Only responses to slow clients are timed, so percentiles would be misleading.
    "kafka_network_requestmetrics_responsesendtimems",
];

pub(crate) fn scrape(address: &str, path: &str) -> String {
    let (status, text) = ask(address, &format!("GET {path} HTTP/1.0\r\nHost: {address}"), "");
    assert!(status.contains("200"), "{status}\n{text}");
    text
}

fn names(text: &str) -> BTreeSet<&str> {
    let series = text.lines().filter(|line| !line.starts_with('#'));
    series.filter_map(|line| line.split(['{', ' ']).next()).collect()
}

#[test]
fn metrics_used_by_kafka_and_keld_dashboards_are_exported() {
    let node = TestNode::keld().expect("a node");
    let (bootstrap, address) = (node.bootstrap(), http(&node));
    keld(&bootstrap, &["topic", "create", "orders", "-p", "2"], "");
    keld(&bootstrap, &["topic", "create", "keyed", "-c", "cleanup.policy=compact"], "");
    let group = ["group", "reset", "billing", "orders", "--to", "earliest", "--execute"];
    keld(&bootstrap, &group, "");
    scrape(&address, "/metrics/kafka");
    keld(&bootstrap, &["produce", "orders", "-p", "0"], "one\ntwo\nthree\n");
    let read = stored(&bootstrap, "orders", 0, 0).expect("records").len();
    assert!(stored(&bootstrap, "orders", 0, 99).is_err());
    shell("! echo 'no key' | keld produce keyed -b $AT", &[("AT", &bootstrap)]);
    keld(&bootstrap, &["topic", "create", "later"], "");
    let text = scrape(&address, "/metrics/kafka");
    let given = names(&text);
    let absent: Vec<_> = GIVEN.split_whitespace().filter(|it| !given.contains(it)).collect();
    assert!(absent.is_empty(), "{absent:?} not in\n{text}");
    let there: Vec<_> = LACKING.iter().filter(|it| given.contains(**it)).collect();
    assert!(there.is_empty(), "{there:?} are there: say so");
    let came = "kafka_server_brokertopicmetrics_messagesin_total{topic=\"orders\"} 3";
    assert!(text.lines().any(|line| line == came), "{text}");
    let of = |name: &str| -> f64 {
        let value =
            |line: &str| line.strip_prefix("kafka_")?.strip_prefix(name)?.trim().parse().ok();
        text.lines().find_map(value).unwrap_or_else(|| panic!("no {name} in\n{text}"))
    };
    let topic = |name: &str, topic: &str| {
        of(&format!("server_brokertopicmetrics_{name}_total{{topic=\"{topic}\"}}")) as usize
    };
    assert_eq!(topic("bytesout", "orders"), read);
    assert_eq!(
        [topic("totalfetchrequests", "orders"), topic("failedfetchrequests", "orders")],
        [3, 0]
    );
    assert!(topic("totalproducerequests", "orders") > 0);
    assert_eq!(["orders", "keyed"].map(|it| topic("failedproducerequests", it)), [0, 1]);
    for labels in [
        r#"request="Fetch",error="OFFSET_OUT_OF_RANGE""#,
        r#"request="Produce",error="INVALID_RECORD""#,
    ] {
        assert_eq!(of(&format!("network_requestmetrics_errors_total{{{labels}}}")) as usize, 1);
    }
    assert!(of("server_raftmetrics_append_records_rate") > 0.0, "a topic was made");
    let idle = of("network_socketserver_networkprocessoravgidle_percent");
    assert!((0.0..1.0).contains(&idle), "{idle}");
    let few = scrape(&address, "/metrics/kafka?partitions=false");
    assert!(!few.contains("partition=\"") && few.contains("_leadercount "), "{few}");

    let own = scrape(&address, "/metrics");
    let own = names(&own);
    let path = setup::tests_directory().join("../packaging/grafana/keld.json");
    let dashboard = fs::read_to_string(path).expect("our dashboard");
    let words = dashboard.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let asked: BTreeSet<_> = words.filter(|word| word.starts_with("keld_")).collect();
    // Mirror metrics exist only on a node with a cluster link.
    let unknown: Vec<_> = asked.difference(&own).filter(|it| !it.contains("_mirror_")).collect();
    assert!(asked.len() > 10 && unknown.is_empty(), "{unknown:?} in none of {own:?}");

    let folder = setup::tests_directory().join("../packaging/prometheus");
    let alerts = fs::read_to_string(folder.join("alerts.yml")).expect("our alerts");
    let words = alerts.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let asked: BTreeSet<_> = words.filter(|word| word.starts_with("keld_")).collect();
    // Audit metrics exist only if the audit log is enabled, and certificate metrics only with TLS.
    // Uncommitted offsets need a running consumer, which the test of the metrics reference has.
    // Health is first checked some time after a scrape.
    let conditional = ["_health_", "_mirror_", "_audit_", "_certificate_", "_uncommitted_"];
    let is_always = |name: &&&str| !conditional.iter().any(|it| name.contains(it));
    let unknown: Vec<_> = asked.difference(&own).filter(is_always).collect();
    assert!(asked.len() > 8 && unknown.is_empty(), "{unknown:?} in none of {own:?}");
}

#[test]
fn prometheus_alert_rules_pass_their_promtool_tests() {
    let promtool = setup::promtool().expect("promtool");
    let folder = setup::tests_directory().join("../packaging/prometheus");
    let output = Command::new(promtool)
        .current_dir(folder)
        .args(["test", "rules", "alerts.test.yml"])
        .output()
        .expect("promtool runs");
    let said = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&said));
}
