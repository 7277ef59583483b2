//! A node's tiered storage settings.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use super::roles::ProcessRoles;
use crate::definition::Scope;
use crate::definitions_parser::definition;
use crate::error::ConfigError;
use crate::parsed_values::Parsed;
use crate::properties::Properties;
use crate::remote_store::{
    LOCATION, RemoteBackend, RemoteStoreOptions, parse_remote_options, translate_aiven_options,
};
use crate::support_level::{Support, Warning};
use crate::topic_tiering::validate_local_retention;

const SYSTEM_SWITCH: &str = "remote.log.storage.system.enable";
const FOLLOWER_START: &str = "follower.fetch.last.tiered.offset.enable";

/// A broker's tiered storage settings.
#[derive(Clone, PartialEq, Debug)]
pub struct TieringOptions {
    /// The address and credentials of the object store that holds the tiered segments.
    pub store: RemoteStoreOptions,
    /// The settings with which `__remote_log_metadata` is created.
    pub metadata_topic: RemoteMetadataTopic,
    /// `remote.log.manager.task.interval.ms`: the interval at which each tiered partition is
    /// checked for segments to upload or delete.
    pub task_interval_ms: u64,
    /// `remote.log.manager.task.retry.backoff.ms`: the first backoff after a failure.
    pub retry_backoff: Duration,
    /// `remote.log.manager.task.retry.backoff.max.ms`: the longest backoff.
    pub retry_backoff_max: Duration,
    /// `remote.log.manager.task.retry.jitter`: the random part of a backoff, as a fraction.
    pub retry_jitter: f64,
    /// `remote.log.manager.copier.thread.pool.size`: the maximum number of concurrent uploads.
    pub uploads_max: u64,
    /// `remote.log.manager.expiration.thread.pool.size`: the maximum number of partitions that
    /// delete remote segments concurrently.
    pub deletions_max: u64,
    /// `keld.remote.upload.part.bytes`: the size of each part of a multipart upload.
    pub part_bytes: u64,
    /// The broker's rate limit for uploads to tiered storage
    /// (`remote.log.manager.copy.max.bytes.per.second`), with the window over which the rate is
    /// measured.
    pub copy_quota: RemoteQuota,
    /// The broker's rate limit for reads from tiered storage
    /// (`remote.log.manager.fetch.max.bytes.per.second`), with the window over which the rate is
    /// measured.
    pub fetch_quota: RemoteQuota,
    /// `remote.fetch.max.wait.ms`: how long a fetch waits for remote data.
    pub fetch_max_wait_ms: u64,
    /// `remote.list.offsets.request.timeout.ms`: how long ListOffsets waits for remote data.
    pub list_offsets_timeout_ms: u64,
    /// `remote.log.reader.threads`: the maximum number of concurrent downloads.
    pub reader_threads: u64,
    /// `remote.log.reader.max.pending.tasks`: the maximum number of queued downloads.
    pub reader_pending_max: u64,
    /// `remote.log.index.file.cache.total.size.bytes`: the size limit of cached indexes.
    pub index_cache_bytes: u64,
    /// `keld.remote.cache.bytes`: the size limit of the disk cache.
    pub cache_bytes: u64,
    /// `keld.remote.cache.dir`: the directory of the disk cache, if set.
    pub cache_dir: Option<PathBuf>,
    /// `keld.remote.cache.chunk.bytes`: the size of each download from a segment in tiered storage.
    pub chunk_bytes: u64,
    /// `keld.remote.read.ahead.bytes`: how far downloads run ahead of a consumer.
    pub read_ahead_bytes: u64,
    /// `follower.fetch.last.tiered.offset.enable`: whether an empty follower of a tiered topic
    /// copies only the records that have not been uploaded yet. It is `true` if the option is not
    /// set.
    pub follower_starts_at_pending_upload: bool,
    /// `keld.remote.audit.bytes`: the bytes of remote segments that each audit verifies.
    pub audit_bytes: u64,
    /// `keld.remote.delete.delay.ms`: how long the objects of expired segments stay in the store.
    pub delete_delay_ms: i64,
    /// The number of obsolete records from which a metadata partition is rewritten. 0 is never.
    pub metadata_obsolete_records_max: i64,
}

/// A rate limit of tiered storage (KIP-956).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RemoteQuota {
    /// The broker-wide limit on tiered storage uploads or downloads, in bytes per second.
    pub bytes_per_second: u64,
    /// The time window over which the tiered storage upload or download rate is averaged.
    pub window: Duration,
}

/// The settings with which the topic `__remote_log_metadata` is created
/// (`rlmm.config.remote.log.metadata.topic.*`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RemoteMetadataTopic {
    /// The number of partitions.
    pub partitions: i32,
    /// The replication factor of `__remote_log_metadata`. `None` selects three, or the number of
    /// brokers if that is lower.
    pub replication_factor: Option<i16>,
    /// The `min.insync.replicas` of `__remote_log_metadata`, if set.
    pub min_isr: Option<i16>,
    /// The `retention.ms` of `__remote_log_metadata`.
    pub retention_ms: i64,
}

/// Whether tiered storage is enabled, so that topics may use it. A controller needs only this flag,
/// and no object store settings.
pub(super) fn is_enabled(parsed: &Parsed, given: &Properties) -> bool {
    match given.contains(SYSTEM_SWITCH) {
        true => parsed.boolean(SYSTEM_SWITCH),
        false => !parsed.text(LOCATION).is_empty(),
    }
}

/// Whether the option `name` has the prefix of the options that Kafka passes to its tiered storage
/// plugins, such as `rsm.config.`.
pub(super) fn is_plugin_option(given: &Properties, name: &str) -> bool {
    let storage = given.get("remote.log.storage.manager.impl.prefix").unwrap_or("rsm.config.");
    name.starts_with(storage.trim()) || name.starts_with(metadata_prefix(given))
}

fn metadata_prefix(given: &Properties) -> &str {
    given.get("remote.log.metadata.manager.impl.prefix").unwrap_or("rlmm.config.").trim()
}

impl TieringOptions {
    /// Reads the node's tiered storage settings. Returns `None` if tiered storage is off or the
    /// node is not a broker.
    pub(super) fn new(
        parsed: &Parsed,
        given: &Properties,
        roles: ProcessRoles,
        warnings: &mut Vec<Warning>,
    ) -> Result<Option<Self>, ConfigError> {
        if !is_enabled(parsed, given) {
            warnings.extend(unused_options(parsed, given));
            return Ok(None);
        }
        if !roles.broker {
            return Ok(None);
        }
        if parsed.text("remote.log.metadata.manager.class.name").rsplit('.').next()
            != Some("TopicBasedRemoteLogMetadataManager")
        {
            let name = "remote.log.metadata.manager.class.name";
            return Err(ConfigError::Refused {
                name: name.to_owned(),
                value: parsed.text(name).to_owned(),
                reason: "Keld keeps segment metadata only in __remote_log_metadata".to_owned(),
            });
        }
        let (translated, mut ignored) = translate_aiven_options(given)?;
        warnings.append(&mut ignored);
        let own = parse_remote_options(&translated)?;
        let store = RemoteStoreOptions::new(&own)?.ok_or_else(|| {
            ConfigError::Invalid(format!(
                "{SYSTEM_SWITCH}=true, but tiered storage has no store; set {LOCATION} to a bucket \
                 or a directory"
            ))
        })?;
        let long = |name: &str| parsed.long(name).unsigned_abs();
        let int = |name: &str| u64::from(parsed.int(name).unsigned_abs());
        let quota = |kind: &str| RemoteQuota {
            bytes_per_second: long(&format!("remote.log.manager.{kind}.max.bytes.per.second")),
            window: Duration::from_secs(
                int(&format!("remote.log.manager.{kind}.quota.window.num"))
                    * int(&format!("remote.log.manager.{kind}.quota.window.size.seconds")),
            ),
        };
        let backoff = |name: &str| Duration::from_millis(long(name));
        let cache_dir = own.text("keld.remote.cache.dir");
        Ok(Some(Self {
            store,
            metadata_topic: RemoteMetadataTopic::new(given, warnings)?,
            task_interval_ms: long("remote.log.manager.task.interval.ms"),
            retry_backoff: backoff("remote.log.manager.task.retry.backoff.ms"),
            retry_backoff_max: backoff("remote.log.manager.task.retry.backoff.max.ms"),
            retry_jitter: parsed.double("remote.log.manager.task.retry.jitter"),
            uploads_max: int("remote.log.manager.copier.thread.pool.size"),
            deletions_max: int("remote.log.manager.expiration.thread.pool.size"),
            part_bytes: own.long("keld.remote.upload.part.bytes").unsigned_abs(),
            copy_quota: quota("copy"),
            fetch_quota: quota("fetch"),
            fetch_max_wait_ms: int("remote.fetch.max.wait.ms"),
            list_offsets_timeout_ms: long("remote.list.offsets.request.timeout.ms"),
            reader_threads: int("remote.log.reader.threads"),
            reader_pending_max: int("remote.log.reader.max.pending.tasks"),
            index_cache_bytes: long("remote.log.index.file.cache.total.size.bytes"),
            cache_bytes: own.long("keld.remote.cache.bytes").unsigned_abs(),
            cache_dir: (!cache_dir.is_empty()).then(|| cache_dir.into()),
            chunk_bytes: own.long("keld.remote.cache.chunk.bytes").unsigned_abs(),
            read_ahead_bytes: own.long("keld.remote.read.ahead.bytes").unsigned_abs(),
            follower_starts_at_pending_upload: !given.contains(FOLLOWER_START)
                || parsed.boolean(FOLLOWER_START),
            audit_bytes: parsed.long("keld.remote.audit.bytes").unsigned_abs(),
            delete_delay_ms: parsed.long("keld.remote.delete.delay.ms"),
            metadata_obsolete_records_max: parsed.long("keld.remote.metadata.obsolete.records.max"),
        }))
    }

    /// Checks that an object store on the file system is not inside one of `log_dirs`, and that the
    /// topic defaults' local retention does not exceed their total retention.
    pub(super) fn check(
        &self,
        log_dirs: &[PathBuf],
        topic_defaults: &BTreeMap<String, String>,
    ) -> Result<(), ConfigError> {
        if let RemoteBackend::Directory(path) = &self.store.backend
            && let Some(log_dir) = log_dirs.iter().find(|log_dir| path.starts_with(log_dir))
        {
            let reason = format!("it is inside the log directory {}", log_dir.display());
            return Err(ConfigError::value(LOCATION, path.display(), reason));
        }
        validate_local_retention(&Parsed::new(Scope::Topic, topic_defaults)?)
    }
}

impl RemoteMetadataTopic {
    fn new(given: &Properties, warnings: &mut Vec<Warning>) -> Result<Self, ConfigError> {
        let mut topic =
            Self { partitions: 50, replication_factor: None, min_isr: None, retention_ms: -1 };
        for (name, value) in given.iter() {
            let Some(option) = name.strip_prefix(metadata_prefix(given)) else { continue };
            let invalid = || ConfigError::value(name, value, "expected a positive number");
            let count = || value.trim().parse::<i16>().ok().filter(|n| *n > 0).ok_or_else(invalid);
            match option.strip_prefix("remote.log.metadata.topic.") {
                Some("num.partitions") => topic.partitions = count()?.into(),
                Some("replication.factor") => topic.replication_factor = Some(count()?),
                Some("min.isr") => topic.min_isr = Some(count()?),
                Some("retention.ms") => {
                    let ms = value.trim().parse().ok().filter(|ms| *ms >= -1);
                    topic.retention_ms = ms.ok_or_else(invalid)?;
                }
                _ => warnings.push(Warning {
                    name: name.to_owned(),
                    message: "has no effect: brokers read and write __remote_log_metadata over \
                              their inter-broker connections"
                        .to_owned(),
                }),
            }
        }
        Ok(topic)
    }
}

/// Warns of the tiered storage options that are set although tiered storage is off.
fn unused_options(parsed: &Parsed, given: &Properties) -> Vec<Warning> {
    let reason = match parsed.text(LOCATION).is_empty() {
        true => format!("tiered storage is off; set {LOCATION} to turn it on"),
        false => format!("{SYSTEM_SWITCH} is false"),
    };
    let prefixes = ["keld.remote.", "remote.", "log.remote.", "log.local.", FOLLOWER_START];
    let is_unused = |name: &str, value: &str| {
        let is_changed = || {
            definition(Scope::Broker, name).is_some_and(|row| {
                row.support == Support::Honoured && row.default.unwrap_or_default() != value.trim()
            })
        };
        let is_tiering = prefixes.iter().any(|prefix| name.starts_with(prefix));
        is_plugin_option(given, name) || (is_tiering && name != SYSTEM_SWITCH && is_changed())
    };
    let unused = given.iter().filter(|(name, value)| is_unused(name, value));
    let warning = |(name, _): (&str, &str)| Warning {
        name: name.to_owned(),
        message: format!("has no effect: {reason}"),
    };
    unused.map(warning).collect()
}

#[cfg(test)]
mod tests;
