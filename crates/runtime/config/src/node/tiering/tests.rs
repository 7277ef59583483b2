//! Tests of the broker's and the topics' tiered storage options.

use super::*;
use crate::node::NodeConfig;
use crate::topic::TopicConfig;
use crate::topic_overrides::validate_topic_override;

const NODE: &str = "process.roles=broker,controller\nnode.id=1\n\
    controller.quorum.voters=1@localhost:9093\n\
    listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\n\
    controller.listener.names=CONTROLLER\nlog.dirs=/data\n";

const AIVEN: &str = "remote.log.storage.system.enable=true\n\
    remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager\n\
    rsm.config.storage.backend.class=io.aiven.kafka.tieredstorage.storage.s3.S3Storage\n\
    rsm.config.storage.s3.bucket.name=events\nrsm.config.key.prefix=prod/eu/\n\
    rsm.config.storage.aws.access.key.id=id\nrsm.config.storage.aws.secret.access.key=hunter2\n";

fn read(more: &str) -> Result<NodeConfig, String> {
    let properties = Properties::parse(&format!("{NODE}{more}")).unwrap();
    NodeConfig::from_properties(&properties).map_err(|error| error.to_string())
}

fn overrides(text: &str) -> BTreeMap<String, String> {
    Properties::parse(&text.replace(' ', "\n")).unwrap().as_map().clone()
}

#[test]
fn the_location_alone_turns_tiering_on() {
    let config = read("keld.remote.location=/bucket").unwrap();
    assert!(config.is_tiering_enabled);
    assert_eq!(config.warnings, []);
    assert_eq!(config.tiering.unwrap().store.backend, RemoteBackend::Directory("/bucket".into()));

    let off = read("keld.remote.location=/bucket\nremote.log.storage.system.enable=false").unwrap();
    assert_eq!((off.tiering, off.warnings.len()), (None, 1));
    let off = read("log.local.retention.ms=5\nrsm.config.chunk.size=5").unwrap();
    assert_eq!(off.warnings.len(), 2);
}

#[test]
fn aivens_options_are_synonyms() {
    let more = "rsm.config.compression.enabled=true\n\
        rlmm.config.remote.log.metadata.topic.num.partitions=3";
    let config = read(&format!("{AIVEN}{more}")).unwrap();
    assert!(!format!("{config:?}").contains("hunter2"));
    let names: Vec<&str> = config.warnings.iter().map(|warning| warning.name.as_str()).collect();
    assert_eq!(names, ["rsm.config.compression.enabled"]);
    let tiering = config.tiering.unwrap();
    assert_eq!(tiering.store.location(), "s3://events/prod/eu");
    assert_eq!(tiering.store.secret_key.unwrap().reveal(), "hunter2");
    assert_eq!(tiering.metadata_topic.partitions, 3);
}

#[test]
fn aivens_options_without_keys_select_the_default_identity() {
    use crate::remote_store::RemoteCredentials::{DefaultChain, Static};

    let store = |options: &str| {
        let plugin = AIVEN.lines().take(2).map(str::to_owned);
        let options = options.split(' ').map(|it| format!("rsm.config.storage.{it}"));
        read(&plugin.chain(options).collect::<Vec<_>>().join("\n")).unwrap().tiering.unwrap().store
    };
    let s3 = store("backend.class=S3Storage s3.bucket.name=b s3.storage.class=STANDARD_IA");
    assert_eq!(
        (s3.credentials, s3.s3.storage_class.as_deref()),
        (DefaultChain, Some("STANDARD_IA"))
    );
    for (options, expected) in [
        ("GcsStorage gcs.bucket.name=b gcs.credentials.default=true", DefaultChain),
        ("GcsStorage gcs.bucket.name=b gcs.credentials.path=/key", Static),
        ("AzureBlobStorage azure.container.name=b azure.account.name=a", DefaultChain),
        ("AzureBlobStorage azure.container.name=b azure.account.key=k", Static),
    ] {
        assert_eq!(store(&format!("backend.class={options}")).credentials, expected, "{options}");
    }
}

#[test]
fn unusable_stores_are_refused_without_showing_secrets() {
    for (options, expected) in [
        ("keld.remote.location=s3:/bucket", "expected s3://BUCKET/PREFIX"),
        ("keld.remote.location=s3://", "bucket name"),
        ("keld.remote.location=s3://b/../x", "the prefix has"),
        ("keld.remote.location=https://host/b", "keld.remote.endpoint"),
        ("keld.remote.location=s3://id:hunter2@b", "no credentials"),
        ("keld.remote.location=/data/remote", "inside the log directory"),
        ("keld.remote.location=/b\nkeld.remote.secret.access.key=hunter2", "no effect"),
        ("keld.remote.location=s3://b\nkeld.remote.secret.access.key=hunter2", "access.key.id"),
        ("keld.remote.location=s3://b\nkeld.remote.endpoint=host:9000", "http://"),
        ("keld.remote.location=s3://b\nkeld.remote.credentials=sas", "another kind of store"),
        ("keld.remote.location=gs://b\nkeld.remote.credentials=container", "another kind of store"),
        (
            "keld.remote.location=gs://b\nkeld.remote.credentials=workload-identity\n\
             keld.remote.secret.access.key=hunter2",
            "selects a role",
        ),
        ("keld.remote.location=/b\nlog.local.retention.ms=-1", "must not be -1"),
        (&format!("{AIVEN}rsm.config.encryption.enabled=true"), "encrypted segments"),
        (&format!("{AIVEN}rsm.config.key.prefix=prod-"), "end with a slash"),
        (&format!("{AIVEN}remote.log.storage.manager.class.name=my.Store"), "Java classes"),
    ] {
        let message = read(options).expect_err(options);
        assert!(message.contains(expected) && !message.contains("hunter2"), "{message}");
    }
}

#[test]
fn topic_options_are_validated_as_in_kafka() {
    let node = read("keld.remote.location=/bucket").unwrap();
    let tiered = overrides("remote.storage.enable=TRUE");
    let check = |options: &str| {
        let options = overrides(&format!("remote.storage.enable=true {options}"));
        validate_topic_override(&node, &tiered, &options).map_err(|error| error.to_string())
    };
    for valid in [
        "cleanup.policy=",
        "retention.ms=-1 local.retention.ms=5 remote.copy.lag.ms=5",
        "remote.log.copy.disable=true",
        "remote.storage.enable=false remote.log.delete.on.disable=true",
    ] {
        assert_eq!(check(valid), Ok(()), "{valid}");
    }
    for (options, expected) in [
        ("cleanup.policy=compact,delete", "only supports topics with cleanup.policy=delete"),
        ("retention.ms=5 local.retention.ms=6", "more than retention.ms property value: 5"),
        ("retention.bytes=5 local.retention.bytes=-1", "as retention.bytes value is set as 5."),
        ("retention.ms=5 remote.copy.lag.ms=6", "local.retention.ms (effective value: 5)"),
        ("remote.log.copy.disable=true local.retention.ms=5", "identical value"),
        ("remote.storage.enable=false", "without deleting remote data"),
    ] {
        let message = check(options).expect_err(options);
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn a_tiered_topic_is_never_compacted_and_resolves_its_limits() {
    let node = read("keld.remote.location=/bucket\nlog.cleanup.policy=compact").unwrap();
    let options = overrides("remote.storage.enable=true retention.bytes=9 local.retention.ms=7");
    let topic = TopicConfig::resolve(&node, &options);
    assert!(!topic.cleanup_policy.compact);
    let tiering = topic.tiering;
    assert_eq!((tiering.local_retention_ms, tiering.local_retention_bytes), (7, 9));
    assert_eq!((tiering.copy_lag_ms, tiering.copy_lag_bytes), (0, 9));
}
