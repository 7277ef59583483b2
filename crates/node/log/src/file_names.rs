//! Kafka's file and directory names.
//!
//! A partition's directory is `topic-N`. It becomes `topic-N.<32 hex>-delete` when pending
//! deletion, `-future` while it is the target of a copy, and `-stray` if its topic is unknown.
//! Segment files are named after their base offset in 20 digits.

use keld_types::{Offset, PartitionIndex, TopicName, TopicPartition};
use std::path::{Path, PathBuf};

/// Maximum file name length on common file systems.
const NAME_LENGTH_MAX: usize = 255;
/// The number of digits to which the base offset in a segment's file name is padded with zeros.
const OFFSET_DIGITS: usize = 20;

/// The name of a log directory's lock file. The constants after it name the directory's other
/// files.
pub(crate) const LOCK: &str = ".lock";
pub(crate) const META_PROPERTIES: &str = "meta.properties";
pub(crate) const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";
pub(crate) const MANIFEST: &str = ".keld-manifest";
pub(crate) const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";
pub(crate) const HIGH_WATERMARKS: &str = "replication-offset-checkpoint";
pub(crate) const LOG_STARTS: &str = "log-start-offset-checkpoint";
pub(crate) const CLEANER_OFFSETS: &str = "cleaner-offset-checkpoint";
/// The name of the file in a partition directory that stores the topic ID.
pub(crate) const PARTITION_METADATA: &str = "partition.metadata";
pub(crate) const LEADER_EPOCHS: &str = "leader-epoch-checkpoint";

/// The role of a partition directory, encoded in its name suffix.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum DirectoryKind {
    /// The directory of the replica that the broker serves.
    Current,
    /// The directory of a future replica, a copy that replaces the current replica when the
    /// partition moves between log directories.
    Future,
    /// A partition directory that is marked for deletion.
    Delete,
    /// A directory whose topic is not in the metadata. It is never served or deleted automatically.
    Stray,
}

impl DirectoryKind {
    fn suffix(self) -> &'static str {
        match self {
            Self::Current => "",
            Self::Future => "-future",
            Self::Delete => "-delete",
            Self::Stray => "-stray",
        }
    }
}

/// The name of a partition's directory. `unique` is a name suffix of 32 hexadecimal digits, unused
/// for `DirectoryKind::Current`.
pub(crate) fn directory_name(
    partition: &TopicPartition,
    kind: DirectoryKind,
    unique: &str,
) -> String {
    match kind {
        DirectoryKind::Current => partition.to_string(),
        DirectoryKind::Future => format!("{partition}.{unique}{}", kind.suffix()),
        DirectoryKind::Delete | DirectoryKind::Stray => {
            // Truncate the topic name if the full name would exceed the file system's limit.
            let rest = format!("-{}.{unique}{}", partition.partition, kind.suffix());
            let topic = partition.topic.as_str();
            let length = topic.len().min(NAME_LENGTH_MAX.saturating_sub(rest.len()));
            let topic = topic.get(..length).unwrap_or(topic);
            format!("{topic}{rest}")
        }
    }
}

/// Parses a partition directory name. Returns `None` for any other name.
pub(crate) fn parse_directory_name(name: &str) -> Option<(TopicPartition, DirectoryKind)> {
    let kinds = [DirectoryKind::Future, DirectoryKind::Delete, DirectoryKind::Stray];
    let marked = kinds.into_iter().find_map(|kind| {
        let (base, unique) = name.strip_suffix(kind.suffix())?.rsplit_once('.')?;
        let is_unique = !unique.is_empty() && !unique.contains(['-', ' ']);
        is_unique.then_some((base, kind))
    });
    let (base, kind) = marked.unwrap_or((name, DirectoryKind::Current));
    let (topic, partition) = base.rsplit_once('-')?;
    let digits = !partition.is_empty() && partition.bytes().all(|b| b.is_ascii_digit());
    let partition = partition.parse::<i32>().ok().filter(|_| digits)?;
    // A truncated name identifies no real partition, but its directory must still be deleted.
    let topic = topic.parse::<TopicName>().ok()?;
    Some((TopicPartition::new(topic, PartitionIndex::new(partition)), kind))
}

/// The types of file in a partition directory whose names are an offset, such as a segment's `.log`
/// and `.index` files.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum SegmentFile {
    /// The `.log` file, which holds the record batches.
    Log,
    /// The `.index` file, which maps offsets to positions in the `.log` file.
    OffsetIndex,
    /// The `.timeindex` file, which maps timestamps to offsets.
    TimeIndex,
    /// The `.txnindex` file, which lists aborted transactions.
    TxnIndex,
    /// The `.snapshot` file, which holds the producer state as of the offset in its name.
    Snapshot,
}

impl SegmentFile {
    /// The types of file that are deleted together with a segment, in deletion order. The `.log`
    /// comes first, so a crash can leave an orphaned index but never a `.log` without its indexes.
    pub(crate) const OF_SEGMENT: [Self; 4] =
        [Self::Log, Self::OffsetIndex, Self::TimeIndex, Self::TxnIndex];

    pub(crate) fn extension(self) -> &'static str {
        match self {
            Self::Log => ".log",
            Self::OffsetIndex => ".index",
            Self::TimeIndex => ".timeindex",
            Self::TxnIndex => ".txnindex",
            Self::Snapshot => ".snapshot",
        }
    }

    /// The path in `dir` of this type of file for the segment at `base_offset`.
    pub(crate) fn path(self, dir: &Path, base_offset: Offset) -> PathBuf {
        dir.join(self.name(base_offset))
    }

    /// The name of this type of file for the segment at `base_offset`.
    pub(crate) fn name(self, base_offset: Offset) -> String {
        format!("{:0width$}{}", base_offset.get(), self.extension(), width = OFFSET_DIGITS)
    }
}

/// The suffix that marks a segment file as part of an unfinished operation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum FileMark {
    /// No suffix: the segment file is in normal use.
    None,
    /// The `.cleaned` suffix: the segment file is compaction output that is not yet complete and
    /// committed.
    Cleaned,
    /// The `.swap` suffix: the segment file is committed compaction output, which replaces the old
    /// segments in its offset range.
    Swap,
    /// The `.deleted` suffix: the segment file is waiting to be removed.
    Deleted,
    /// The `.fetched` suffix: the segment is being copied from remote storage.
    Fetched,
}

impl FileMark {
    pub(crate) fn suffix(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Cleaned => ".cleaned",
            Self::Swap => ".swap",
            Self::Deleted => ".deleted",
            Self::Fetched => ".fetched",
        }
    }
}

/// Parses a file name in a partition directory. Returns `None` if it is not named after an offset.
pub(crate) fn parse_file_name(name: &str) -> Option<(Offset, SegmentFile, FileMark)> {
    let marks = [FileMark::Cleaned, FileMark::Swap, FileMark::Deleted, FileMark::Fetched];
    let (rest, mark) = marks
        .into_iter()
        .find_map(|mark| name.strip_suffix(mark.suffix()).map(|rest| (rest, mark)))
        .unwrap_or((name, FileMark::None));
    let (digits, _) = rest.split_once('.')?;
    let kinds = [
        SegmentFile::Log,
        SegmentFile::OffsetIndex,
        SegmentFile::TimeIndex,
        SegmentFile::TxnIndex,
        SegmentFile::Snapshot,
    ];
    let kind = kinds.into_iter().find(|kind| rest.get(digits.len()..) == Some(kind.extension()))?;
    let numeric = !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit());
    let offset = digits.parse::<i64>().ok().filter(|_| numeric)?;
    Some((Offset::new(offset), kind, mark))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(topic: &str, partition: i32) -> TopicPartition {
        TopicPartition::new(TopicName::new(topic), PartitionIndex::new(partition))
    }

    #[test]
    fn directory_names_round_trip() {
        let unique = "0123456789abcdef0123456789abcdef";
        for kind in [
            DirectoryKind::Current,
            DirectoryKind::Future,
            DirectoryKind::Delete,
            DirectoryKind::Stray,
        ] {
            let name = directory_name(&partition("a-b.c", 17), kind, unique);
            assert_eq!(parse_directory_name(&name), Some((partition("a-b.c", 17), kind)), "{name}");
        }
        let long = directory_name(&partition(&"x".repeat(249), 17), DirectoryKind::Delete, unique);
        assert_eq!(long.len(), 255);
    }

    #[test]
    fn a_topic_name_ending_in_delete_is_parsed_as_a_current_directory() {
        let name = "a-delete-3";
        assert_eq!(
            parse_directory_name(name),
            Some((partition("a-delete", 3), DirectoryKind::Current))
        );
    }

    #[test]
    fn other_directories_are_not_partitions() {
        for name in ["lost+found", "meta", "a-", "a-+3", "-3", "a-99999999999", "a b-1"] {
            assert_eq!(parse_directory_name(name), None, "{name}");
        }
    }

    #[test]
    fn file_names_round_trip() {
        let offset = Offset::new(42);
        let name = SegmentFile::Log.name(offset);
        assert_eq!(name, "00000000000000000042.log");
        assert_eq!(
            parse_file_name(&format!("{name}.deleted")),
            Some((offset, SegmentFile::Log, FileMark::Deleted))
        );
        let snapshot = SegmentFile::Snapshot.name(offset);
        assert_eq!(
            parse_file_name(&snapshot),
            Some((offset, SegmentFile::Snapshot, FileMark::None))
        );
        for name in ["leader-epoch-checkpoint", "x.log", "-1.log", "00000000000000000042.logs"] {
            assert_eq!(parse_file_name(name), None, "{name}");
        }
        // KRaft metadata snapshots are not log files.
        assert_eq!(parse_file_name("00000000000000000042-0000000001.checkpoint"), None);
    }
}
