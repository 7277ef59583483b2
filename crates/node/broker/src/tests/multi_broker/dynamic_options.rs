//! Every option that `docs/reference/configuration.md` lists as dynamic and honoured must take
//! effect at run time.
//!
//! A check changes options over the wire, and then finds the new value in the component that uses
//! it (`Node::applied_settings`). An option without a check
//! fails `every_dynamic_option_has_a_check`.

use super::{Cluster, host};
use crate::tests::support::{eligible_replicas_on, formatted};
use keld_config::{
    DEFINITIONS, Definition, Scope, Support, UpdateMode, definition, group_synonym, link_option,
    topic_synonyms,
};
use keld_env::{Disk as _, OpenMode};
use keld_types::ErrorCode;
use keld_wire::messages::IncrementalAlterConfigsRequest;
use keld_wire::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use std::io::IoSlice;
use std::path::Path;

/// A self-signed certificate and its key. Every broker has it as `/a.pem` and `/b.pem`.
const PEM: &str = include_str!("node.pem");

/// A test case for a dynamic option: config changes as `name=value` pairs separated by `|`, and
/// text that must appear in the node's applied settings only after those changes.
type Check = (&'static str, &'static str);

/// Test cases for dynamic topic configs. Each also runs for the broker options that provide the
/// config's default.
#[rustfmt::skip]
const TOPIC: &[Check] = &[
    ("cleanup.policy=compact", "delete: false, compact: true"),
    ("compression.type=snappy", "codec: Snappy"),
    ("compression.type=gzip|compression.gzip.level=2", "codec: Gzip, level: 2"),
    ("compression.type=lz4|compression.lz4.level=3", "codec: Lz4, level: 3"),
    ("compression.type=zstd|compression.zstd.level=4", "codec: Zstd, level: 4"),
    ("delete.retention.ms=11", "delete_retention_ms: 11,"),
    ("file.delete.delay.ms=12", "file_delete_delay_ms: 12,"),
    ("flush.messages=13", "flush_messages: 13,"),
    ("flush.ms=14", "flush_ms: 14,"),
    ("follower.replication.throttled.replicas=*", "throttled_following: All"),
    ("index.interval.bytes=15", "index_interval_bytes: 15,"),
    ("keld.conditional.append.enable=true", "is_conditional: true"),
    ("keld.consumer.byte.rate=16", "topic quotas: [None, Some(16.0)]"),
    ("keld.producer.byte.rate=17", "topic quotas: [Some(17.0)"),
    ("keld.durability=replicated", "ack_policy: Appended"),
    ("keld.schema.validation=structure", "is_decoded: true"),
    ("keld.key.subject.name.strategy=record", "key: Some(Record)"),
    ("keld.value.subject.name.strategy=topic-record", "value: Some(TopicRecord)"),
    ("keld.write.fence=moved", r#"write_fence: Some("moved")"#),
    ("leader.replication.throttled.replicas=*", "throttled_leading: All"),
    ("max.compaction.lag.ms=900000", "max_compaction_lag_ms: 900000,"),
    ("max.decompressed.message.bytes=18", "max_decompressed_message_bytes: 18"),
    ("max.message.bytes=19", "max_message_bytes: 19,"),
    ("message.timestamp.after.max.ms=20", "timestamp_after_max_ms: 20,"),
    ("message.timestamp.before.max.ms=21", "timestamp_before_max_ms: 21,"),
    ("message.timestamp.type=LogAppendTime", "timestamp_type: LogAppendTime"),
    ("min.cleanable.dirty.ratio=0.25", "min_cleanable_dirty_ratio: 0.25,"),
    ("min.compaction.lag.ms=22", "min_compaction_lag_ms: 22,"),
    ("min.insync.replicas=2", "min_insync_replicas: 2,"),
    ("preallocate=true", "preallocate: true"),
    ("retention.bytes=23", "retention_bytes: 23,"),
    ("retention.ms=24000", " retention_ms: 24000,"),
    ("segment.bytes=2000000", "segment_bytes: 2000000,"),
    ("internal.segment.bytes=2500", "segment_bytes: 2500,"),
    ("segment.index.bytes=2600", "segment_index_bytes: 2600,"),
    ("segment.jitter.ms=27", "segment_jitter_ms: 27,"),
    ("segment.ms=28000", "segment_ms: 28000,"),
    ("keld.mirror.link=west", r#"link: "west", is_following: false"#),
    ("keld.mirror.source.id=qJ8oL0l0RkCkKmSvbSjSZQ", "is_following: true"),
    ("keld.mirror.epoch=29", "mirror epoch: Some(29)"),
];

/// Test cases for dynamic group configs. Each also runs for the dynamic broker option that provides
/// its default, if there is one.
#[rustfmt::skip]
const GROUP: &[Check] = &[
    ("consumer.assignment.interval.ms=31", "assignment_interval_ms: 31"),
    ("consumer.heartbeat.interval.ms=5032", "heartbeat_interval_ms: 5032"),
    ("consumer.session.timeout.ms=45033", "session_timeout_ms: 45033"),
    ("errors.deadletterqueue.topic.name=dlq.g", "dlq.g"),
    ("errors.deadletterqueue.copy.record.enable=true", "copies_records: true"),
    ("share.assignment.interval.ms=34", "assignment_interval_ms: 34"),
    ("share.auto.offset.reset=earliest", "offset_reset: Earliest"),
    ("share.deliver.at.enable=true", "delays_delivery: true"),
    ("share.delivery.count.limit=7", "deliveries_max: 7"),
    ("share.heartbeat.interval.ms=5035", "heartbeat_interval_ms: 5035"),
    ("share.isolation.level=read_committed", "isolation: ReadCommitted"),
    ("share.ordering=key", "keeps_order: true"),
    ("share.partition.max.record.locks=236", "locks_max: 236"),
    ("share.record.lock.duration.ms=37000", "lock: 37s"),
    ("share.renew.acknowledge.enable=false", "allows_renewal: false"),
    ("share.retry.backoff.ms=38", "retry_pause: 38ms"),
    ("share.session.timeout.ms=45039", "session_timeout_ms: 45039"),
    ("streams.acceptable.recovery.lag=40", "acceptable_recovery_lag: 40"),
    ("streams.assignment.interval.ms=41", "assignment_interval_ms: 41"),
    ("streams.heartbeat.interval.ms=5042", "heartbeat_interval_ms: 5042"),
    ("streams.initial.rebalance.delay.ms=43", "initial_delay_ms: 43"),
    ("streams.num.standby.replicas=2", "standby_replicas: 2"),
    ("streams.rack.aware.assignment.tags=zone", r#"tags: ["zone"]"#),
    ("streams.session.timeout.ms=45044", "session_timeout_ms: 45044"),
    ("streams.task.offset.interval.ms=60045", "task_offset_interval_ms: 60045"),
];

/// Test cases for dynamic broker options. `{pem}` stands for a certificate with its key.
#[rustfmt::skip]
const BROKER: &[Check] = &[
    ("log.cleaner.backoff.ms=3600000", "backoff_ms: 3600000"),
    ("log.cleaner.dedupe.buffer.size=5000001", "dedupe_buffer_size: 5000001"),
    ("log.cleaner.io.buffer.load.factor=0.52", "io_buffer_load_factor: 0.52"),
    ("log.cleaner.io.buffer.size=500003", "io_buffer_size: 500003"),
    ("log.cleaner.io.max.bytes.per.second=54", "io_max_bytes_per_second: 54.0"),
    ("log.cleaner.threads=2", "threads: 2"),
    ("cordoned.log.dirs=/data", r#"cordoned: ["/data"]"#),
    ("num.replica.fetchers=2", "fetchers: 2"),
    ("keld.balancer.state.moves=t:0:1,t:1:2|keld.balancer.state.rate=66", r#"("follower", Some(66))"#),
    ("keld.balancer.state.moves=t:2:1", "throttled_following: Some({PartitionIndex(2)})"),
    // The operator's rate takes precedence over the balancer's.
    ("follower.replication.throttled.rate=55", r#"("follower", Some(55))"#),
    ("leader.replication.throttled.rate=56", r#"("leader", Some(56))"#),
    ("replica.alter.log.dirs.io.max.bytes.per.second=57", r#"("log_dirs", Some(57))"#),
    ("max.connection.creation.rate=5800", "creation_rate: 5800"),
    ("max.connections=5900", "connections_max: 5900"),
    ("max.connections.per.ip=6000", "connections_per_ip_max: 6000"),
    ("max.connections.per.ip.overrides=10.9.8.7:61", "10.9.8.7: 61"),
    ("keld.max.connections.per.principal=6200", "connections_per_principal_max: 6200"),
    ("producer.id.expiration.ms=65", "producer_id_expiration_ms: 65,"),
    ("keld.disk.free.min.bytes=63", "free_bytes_min: 63,"),
    ("keld.log.slow.requests.ms=64", "slow requests: 64000000"),
    ("listener.name.inner.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", r#"["PLAIN", "SCRAM-SHA-256"]"#),
    ("listener.name.inner.scram-sha-256.sasl.jaas.config=ScramLoginModule required username=a password=b;",
        r#""SCRAM-SHA-256": [hidden]"#),
    ("sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256", r#"mechanism: "SCRAM-SHA-256""#),
    ("listener.name.inner.sasl.kerberos.principal.to.local.rules=RULE:[1:$1]", r#"kerberos_rules: ["RULE:[1:$1]"]"#),
    ("sasl.kerberos.service.name=keld", r#"sasl.kerberos.service.name=\"keld\";"#),
    ("listener.name.inner.ssl.endpoint.identification.algorithm=https", "checks_host_names: true"),
    ("listener.name.inner.ssl.cipher.suites=TLS_AES_256_GCM_SHA384", "TLS_AES_256_GCM_SHA384"),
    ("listener.name.inner.ssl.client.auth=requested", "client_auth: Requested"),
    ("listener.name.inner.ssl.enabled.protocols=TLSv1.3", r#"protocols: ["TLSv1.3"]"#),
    ("listener.name.inner.ssl.keystore.location=/b.pem", r#"keystore: StoreOptions { location: Some("/b.pem")"#),
    ("listener.name.inner.ssl.keystore.password=x", r#"Some("/b.pem"), password: Some("#),
    ("listener.name.inner.ssl.key.password=x", "key_password: Some("),
    ("listener.name.inner.ssl.truststore.password=x", r#"Some("/a.pem"), password: Some("#),
    ("listener.name.inner.ssl.truststore.location=/b.pem", r#"truststore: StoreOptions { location: Some("/b.pem")"#),
    ("listener.name.inner.ssl.truststore.location=|listener.name.inner.ssl.truststore.certificates={pem}",
        "certificates: Some([hidden]), key: None"),
    ("listener.name.inner.ssl.keystore.location=|listener.name.inner.ssl.keystore.key={pem}\
        |listener.name.inner.ssl.keystore.certificate.chain={pem}", "certificates: Some([hidden]), key: Some("),
];

/// Test cases for the dynamic broker options that are read from the node's configuration on every
/// use.
#[rustfmt::skip]
const READ_ON_USE: &[Check] = &[
    ("errors.deadletterqueue.auto.create.topics.enable=true", "dead_letters_auto_create: true"),
    ("errors.deadletterqueue.topic.name.prefix=dead.", r#"dead_letters_prefix: "dead.""#),
    ("keld.auto.create.topics.exclude=gone", r#"auto_create_exclude: ["gone"]"#),
    ("keld.balancer.mode=on", "mode: On, interval"),
    ("keld.balancer.interval.ms=71000", "interval: 71s"),
    ("keld.balancer.settle.ms=72000", "settle: 72s"),
    ("keld.balancer.dead.broker.ms=73000", "dead_after: 73s"),
    ("keld.balancer.tolerance.percent=74", "tolerance_percent: 74"),
    ("keld.balancer.min.bytes=75", "bytes_min: 75, rate_max"),
    ("keld.balancer.max.rate=7600", "rate_max: 7600"),
    ("keld.balancer.drained.brokers=77", "drained: {BrokerId(77)}"),
    ("keld.balancer.demoted.brokers=78", "demoted: {BrokerId(78)}"),
    ("keld.metrics.lag.max.series=66", "lag_series_max: 66"),
    ("keld.producer.ids.per.minute=70", "producer_ids_per_minute: 70"),
    ("keld.retention.hold.bytes=64", "retention_hold_bytes: 64"),
    ("keld.retention.hold.ms=65", "retention_hold_ms: 65"),
    ("keld.scrub.bytes.per.second=68", "scrub_bytes_per_second: 68"),
    ("keld.scrub.interval.ms=69000", "scrub_interval_ms: 69000"),
    ("keld.topic.delete.grace.ms=67", "delete_grace_ms: 67"),
    ("keld.topic.purged.ids=MkU3OEVBNTcwNTJENDM2Qg", r#"purged_ids: ["MkU3OEVBNTcwNTJENDM2Qg"]"#),
    ("num.recovery.threads.per.data.dir=3", "num_recovery_threads_per_data_dir: 3"),
    ("transaction.partition.verification.enable=false", "partition_verification_enable: false"),
    ("unclean.leader.election.enable=true", "unclean_leader_election_enable: true"),
];

/// Test cases for the topic configs that tiered storage reads anew for each round of its work.
#[rustfmt::skip]
const TIERED_TOPIC: &[Check] = &[
    ("remote.storage.enable=true", "tiered: true"),
    ("local.retention.ms=81", "local_retention_ms: 81,"),
    ("local.retention.bytes=82", "local_retention_bytes: 82,"),
    ("remote.copy.lag.ms=8", "copy_lag_ms: 8,"),
    ("remote.copy.lag.bytes=9", "copy_lag_bytes: 9,"),
    ("keld.remote.roll.ms=85", "roll_ms: 85 "),
    ("remote.log.delete.on.disable=true", "delete_on_disable: true"),
    ("remote.log.copy.disable=true|local.retention.ms=-2|local.retention.bytes=-2", "copy_disabled: true"),
];

/// Test cases for the dynamic broker options that tiered storage reads on every use.
#[rustfmt::skip]
const TIERED_BROKER: &[Check] = &[
    ("follower.fetch.last.tiered.offset.enable=false", "follower_starts_at_pending_upload: false"),
    ("keld.remote.audit.bytes=90", "audit_bytes: 90,"),
    ("keld.remote.delete.delay.ms=99", "delete_delay_ms: 99"),
    ("keld.remote.roll.ms=95", "roll_ms: 95 "),
    ("keld.remote.round.ms=96", "round_ms: 96"),
    ("log.local.retention.bytes=92", "local_retention_bytes: 92,"),
    ("log.local.retention.ms=91", "local_retention_ms: 91,"),
    ("log.remote.copy.lag.bytes=7", "copy_lag_bytes: 7,"),
    ("log.remote.copy.lag.ms=6", "copy_lag_ms: 6,"),
    ("remote.fetch.max.wait.ms=96", "fetch_max_wait_ms: 96,"),
    ("remote.list.offsets.request.timeout.ms=97", "list_offsets_timeout_ms: 97,"),
    ("remote.log.index.file.cache.total.size.bytes=98", "index_cache_bytes: 98,"),
    ("remote.log.manager.copier.thread.pool.size=11", "uploads_max: 11,"),
    ("remote.log.manager.copy.max.bytes.per.second=93", "bytes_per_second: 93,"),
    ("remote.log.manager.expiration.thread.pool.size=12", "deletions_max: 12,"),
    ("remote.log.manager.fetch.max.bytes.per.second=94", "bytes_per_second: 94,"),
    ("remote.log.reader.threads=13", "reader_threads: 13,"),
];

/// Turns tiered storage on. The store never opens, because its credentials are missing.
const UNOPENED_STORE: &[(&str, &str)] = &[
    ("keld.remote.location", "s3://unused"),
    ("keld.remote.endpoint", "http://127.0.0.1:9"),
    ("keld.remote.credentials.file", "/missing"),
];

#[rustfmt::skip]
const LINK: &[Check] = &[
    ("bootstrap.servers=source:9092", r#"host: "source""#),
    ("acls=User:anna", r#"acls: ["User:anna"]"#),
    ("cluster.id=MkU3OEVBNTcwNTJENDM2Qg", "MkU3OEVBNTcwNTJENDM2Qg"),
    ("configs.exclude=segment.ms", r#"configs_exclude: ["segment.ms"]"#),
    ("groups=a", r#"groups: ["a"]"#),
    ("groups.exclude=b", r#"groups_exclude: ["b"]"#),
    ("paused=true", "is_paused: true"),
    ("prefix=west.", r#"prefix: "west.""#),
    ("replication.factor=2", "replication_factor: 2"),
    ("topics=c", r#"topics: ["c"]"#),
    ("topics.exclude=d", r#"topics_exclude: ["d"]"#),
];

/// Broker options that Kafka marks as dynamic but that Keld refuses to change, each with the
/// expected error message.
#[rustfmt::skip]
const REFUSED: &[Check] = &[
    ("config.providers=env", "only in server.properties"),
    ("listeners=PLAINTEXT://node1:9099,INNER://node1:9094", "cannot be changed at run time"),
    ("listener.security.protocol.map=PLAINTEXT:SSL,INNER:SASL_SSL,CONTROLLER:PLAINTEXT", "cannot be changed at run time"),
];

/// Dynamic options that are read from the cluster metadata on every use and so have no check here.
/// Each entry names the file of the test that covers it.
#[rustfmt::skip]
const TESTED_ELSEWHERE: &[(Scope, &str, &str)] = &[
    (Scope::Topic, "errors.deadletterqueue.group.enable", "src/tests/shares/dead_letters.rs"),
    (Scope::Broker, "keld.balancer.state.saved.throttles", "../../keld/tests/it/multi_node_dev.rs"),
    (Scope::Broker, "keld.shutdown.state.queue", "../../../tests/python/operations/chart_rollouts.py"),
    (Scope::Broker, "keld.users.state.deleted", "../../tools/sql/tests/it/view_owners.rs"),
    (Scope::Topic, "keld.leader.rack", "../controller/scenarios/49-leader-rack.txt"),
    (Scope::Topic, "keld.mirror.losses", "../../keld/tests/it/link_losses.rs"),
    (Scope::Topic, "keld.remote.origin", "../../testing/testkit/tests/it/tiering/restore.rs"),
    (Scope::Topic, "unclean.leader.election.enable", "../controller/scenarios/20-unclean-election-turned-on.txt"),
    (Scope::Link, "pipes", "../../testing/testkit/tests/it/pipes/link_failover.rs"),
    (Scope::ClientMetrics, "interval.ms", "src/request_handling/apis/cluster/telemetry.rs"),
    (Scope::ClientMetrics, "match", "src/request_handling/apis/cluster/telemetry.rs"),
    (Scope::ClientMetrics, "metrics", "src/request_handling/apis/cluster/telemetry.rs"),
];

/// Options whose change cannot be observed, with the reason.
const UNOBSERVABLE: &[(Scope, &str, &str)] = &[
    (Scope::Broker, "ssl.keystore.type", "the format is detected from the file"),
    (Scope::Broker, "ssl.truststore.type", "the format is detected from the file"),
    (Scope::Group, "streams.assignor.name", "there is one assignor, and other names are rejected"),
    (Scope::Link, "acls.carried", "the link records its own state in it"),
];

/// The brokers replicate over a listener with TLS and SASL.
const SECURED: &[(&str, &str)] = &[
    ("listeners", "PLAINTEXT://{host}:9092,INNER://{host}:9094"),
    ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,INNER:SASL_SSL,CONTROLLER:PLAINTEXT"),
    ("inter.broker.listener.name", "INNER"),
    ("sasl.enabled.mechanisms", "PLAIN"),
    ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
    (
        "listener.name.inner.plain.sasl.jaas.config",
        "PlainLoginModule required username=a password=b user_a=b;",
    ),
    ("listener.name.controller.gssapi.sasl.jaas.config", "Krb5LoginModule required;"),
    ("ssl.keystore.location", "/a.pem"),
    ("ssl.truststore.location", "/a.pem"),
    ("ssl.endpoint.identification.algorithm", ""),
];

/// The type and name of a config resource.
type Resource = (i8, &'static str);
const OF_TOPIC: Resource = (2, "t");
const OF_BROKER: Resource = (4, "1");
const OF_CLUSTER: Resource = (4, "");
const OF_GROUP: Resource = (32, "g");

type Changes = Vec<(String, String)>;

fn parse(changes: &str) -> Changes {
    let pairs = changes.split('|').map(|pair| pair.split_once('=').unwrap());
    pairs.map(|(name, value)| (name.to_owned(), value.replace("{pem}", PEM))).collect()
}

fn is_dynamic(option: &Definition) -> bool {
    option.update_mode != UpdateMode::ReadOnly && option.support == Support::Honoured
}

/// The topic and group checks, rewritten for the dynamic broker options that provide the defaults.
fn checks_of_defaults() -> Vec<(Changes, &'static str)> {
    let of_topic: fn(&str) -> Option<&'static str> =
        |name| topic_synonyms(name).first().map(|(name, _)| *name);
    let topics = TOPIC.iter().map(|check| (check, of_topic));
    let groups = GROUP.iter().map(|check| (check, group_synonym as _));
    let rewritten = topics.chain(groups).filter_map(|((changes, expected), synonym)| {
        let rename = |(name, value): (String, String)| {
            let option = definition(Scope::Broker, synonym(&name)?).filter(|it| is_dynamic(it))?;
            Some((option.name.to_owned(), value))
        };
        Some((parse(changes).into_iter().map(rename).collect::<Option<_>>()?, *expected))
    });
    rewritten.collect()
}

/// Starts two brokers. Broker 1 leads partition 0 of `t`, and follows partitions 1 and 2.
fn start() -> Cluster {
    start_with(secured, |_| Vec::new())
}

fn secured(id: i32) -> Vec<(&'static str, String)> {
    SECURED.iter().map(|(name, value)| (*name, value.replace("{host}", &host(id)))).collect()
}

fn start_with(options: super::Options, of_controller: super::Options) -> Cluster {
    let mut cluster = Cluster::with_controller(0, options, of_controller);
    for id in [1, 2] {
        let disk = formatted(id);
        for path in ["/a.pem", "/b.pem"] {
            let file = disk.open(Path::new(path), OpenMode::Truncate).unwrap();
            file.write_all_at(&mut [IoSlice::new(PEM.as_bytes())], 0).unwrap();
        }
        cluster.start(id, disk);
    }
    cluster.wait("both brokers are active", |cluster| cluster.active() == [1, 2]);
    // Dead-letter topics need this feature level.
    let mut update = eligible_replicas_on();
    update.feature_updates[0].feature = "share.version".into();
    update.feature_updates[0].max_version_level = 2;
    assert_eq!(cluster.ask(1, update, 2).error_code, ErrorCode::NONE);
    cluster.create(1, &[&[1, 2], &[2, 1], &[2, 1]]);
    cluster.run_for(1_000);
    cluster
}

/// Applies `changes`, and returns the error message if they are refused.
fn alter(cluster: &Cluster, (resource_type, name): Resource, changes: &Changes) -> Option<String> {
    let set = |(name, value): &(String, String)| AlterableConfig {
        name: name.as_str().into(),
        value: Some(value.as_str().into()),
        ..Default::default()
    };
    let resources = vec![AlterConfigsResource {
        resource_type,
        resource_name: name.into(),
        configs: changes.iter().map(set).collect(),
        ..Default::default()
    }];
    let response =
        cluster.ask(1, IncrementalAlterConfigsRequest { resources, ..Default::default() }, 1);
    let result = &response.responses[0];
    cluster.run_for(200);
    (result.error_code != ErrorCode::NONE).then(|| format!("{result:?}"))
}

/// Applies the config changes of each check to `resource`, in order. A check passes if its expected
/// text appears in the output of `observe` only after the changes. Panics with a list of all failed
/// checks.
fn assert_effects(
    cluster: &Cluster,
    resource: Resource,
    checks: impl IntoIterator<Item = (Changes, &'static str)>,
    observe: fn(&Cluster) -> String,
) {
    let mut failures = Vec::new();
    for (changes, expected) in checks {
        let was_there = observe(cluster).contains(expected);
        let error = alter(cluster, resource, &changes);
        if was_there || error.is_some() || !observe(cluster).contains(expected) {
            failures.push(format!("{changes:?}: `{expected}`, before: {was_there}, {error:?}"));
        }
    }
    assert!(failures.is_empty(), "{}\n{}", failures.join("\n"), observe(cluster));
}

fn applied(cluster: &Cluster) -> String {
    cluster.node(1).applied_settings("t", "g")
}

fn parsed(checks: &[Check]) -> impl Iterator<Item = (Changes, &'static str)> {
    checks.iter().map(|(changes, expected)| (parse(changes), *expected))
}

#[test]
fn topic_group_and_link_options_take_effect() {
    let cluster = start();
    assert_effects(&cluster, OF_TOPIC, parsed(TOPIC), applied);
    assert_effects(&cluster, OF_GROUP, parsed(GROUP), applied);
    let of_link = |(changes, expected): (Changes, _)| {
        let changes = changes.into_iter().map(|(name, value)| (link_option("east", &name), value));
        (changes.collect(), expected)
    };
    assert_effects(&cluster, OF_CLUSTER, parsed(LINK).map(of_link), applied);
}

#[test]
fn cluster_wide_defaults_take_effect() {
    let cluster = start();
    assert_effects(&cluster, OF_CLUSTER, checks_of_defaults(), applied);
    let config = |cluster: &Cluster| format!("{:?}", cluster.node(1).config());
    assert_effects(&cluster, OF_CLUSTER, parsed(READ_ON_USE), config);
}

#[test]
fn tiered_storage_options_take_effect() {
    let of_broker = |id| {
        let store = UNOPENED_STORE.iter().map(|(name, value)| (*name, (*value).to_owned()));
        secured(id).into_iter().chain(store).collect()
    };
    let of_controller = |_| vec![("remote.log.storage.system.enable", "true".to_owned())];
    let cluster = start_with(of_broker, of_controller);
    let of_topic = |cluster: &Cluster| {
        let (node, image) = (cluster.node(1).config(), cluster.node(1).image());
        let overrides = image.config(&keld_metadata::ConfigResource::topic("t"));
        let topic = overrides.map(|overrides| keld_config::TopicConfig::resolve(&node, overrides));
        format!("{} {:?}", applied(cluster), topic.map(|topic| topic.tiering))
    };
    assert_effects(&cluster, OF_TOPIC, parsed(TIERED_TOPIC), of_topic);
    let config = |cluster: &Cluster| format!("{:?}", cluster.node(1).config());
    assert_effects(&cluster, OF_CLUSTER, parsed(TIERED_BROKER), config);
}

#[test]
fn broker_options_take_effect_or_are_refused() {
    let cluster = start();
    for (changes, expected) in parsed(REFUSED) {
        let error = alter(&cluster, OF_BROKER, &changes).unwrap_or_default();
        assert!(error.contains(expected), "{changes:?}: {error}");
        let documentation = definition(Scope::Broker, &changes[0].0).unwrap().documentation;
        assert!(documentation.contains("at run time"), "{documentation}");
    }
    assert_effects(&cluster, OF_BROKER, parsed(BROKER), applied);
}

#[test]
fn every_dynamic_option_has_a_check() {
    let defaults = checks_of_defaults().into_iter().map(|(changes, _)| (Scope::Broker, changes));
    let tables = [
        (Scope::Topic, TOPIC),
        (Scope::Topic, TIERED_TOPIC),
        (Scope::Broker, TIERED_BROKER),
        (Scope::Group, GROUP),
        (Scope::Link, LINK),
        (Scope::Broker, BROKER),
        (Scope::Broker, READ_ON_USE),
        (Scope::Broker, REFUSED),
    ];
    let changes = tables
        .into_iter()
        .flat_map(|(scope, checks)| parsed(checks).map(move |(changes, _)| (scope, changes)));
    let mut checked: Vec<(Scope, String)> = Vec::new();
    for (scope, changes) in changes.chain(defaults) {
        for (name, _) in changes {
            let name = name.trim_start_matches("listener.name.inner.");
            checked.push((scope, name.trim_start_matches("scram-sha-256.").to_owned()));
        }
    }
    for (_, name, path) in TESTED_ELSEWHERE {
        let test = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path));
        assert!(test.unwrap().contains(name), "{path} does not set {name}");
    }
    let others = TESTED_ELSEWHERE.iter().chain(UNOBSERVABLE);
    checked.extend(others.map(|(scope, name, _)| (*scope, (*name).to_owned())));
    let unchecked = DEFINITIONS.iter().filter(|option| {
        is_dynamic(option) && !checked.contains(&(option.scope, option.name.to_owned()))
    });
    let unchecked: Vec<&str> = unchecked.map(|option| option.name).collect();
    assert!(unchecked.is_empty(), "add a check that these take effect at run time: {unchecked:?}");
}
