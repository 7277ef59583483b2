//! A remote segment's metadata, and the keys of its objects.

use keld_types::{BrokerId, LeaderEpoch, Offset, TopicId, TopicIdPartition, TopicName, Uuid};

use crate::codec::{Reader, put_nullable_bytes, put_tagged_field, put_varint};

/// The tag of `object_key` in the custom metadata of Aiven's plugin.
const OBJECT_KEY_TAG: usize = 2;

/// The number of an empty tagged field that Keld adds to a remote segment's custom metadata. It
/// flags a segment that a restore reused from another cluster, so that its objects are not deleted
/// with the restored topic.
const BORROWED_TAG: usize = 100;

/// The length of a UUID in base64.
const UUID_CHARS: usize = 22;

/// A partition with both its topic's name and ID, as `__remote_log_metadata` records and object
/// keys identify it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct RemotePartition {
    /// The topic's name.
    pub topic: TopicName,
    /// The topic's ID and the partition's number.
    pub id: TopicIdPartition,
}

impl RemotePartition {
    /// The directory of the partition's objects: `TOPIC-TOPIC_ID/PARTITION`.
    pub fn directory(&self) -> String {
        format!("{}-{}/{}", self.topic, self.id.topic_id, self.id.partition)
    }
}

/// Parses the name of a topic's directory, `TOPIC-TOPIC_ID`.
pub fn parse_directory(name: &str) -> Option<(TopicName, TopicId)> {
    let (topic, id) = name.split_at_checked(name.len().checked_sub(UUID_CHARS)?)?;
    Some((topic.strip_suffix('-')?.parse().ok()?, TopicId::new(id.parse().ok()?)))
}

/// The state of a remote segment. States only advance, and a failed copy skips `CopyFinished`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SegmentState {
    /// The segment's upload has begun. Each of its objects may or may not exist yet.
    CopyStarted = 0,
    /// The object store has confirmed all of the segment's objects. Only segments in this state are
    /// read.
    CopyFinished = 1,
    /// The segment's objects are being deleted from the object store.
    DeleteStarted = 2,
    /// The segment's objects have been deleted from the object store.
    DeleteFinished = 3,
}

/// One of the three objects that the object store holds for each remote segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ObjectKind {
    /// The `.log` object, which holds the segment's record batches.
    Log,
    /// The `.indexes` object: the segment's index files, concatenated.
    Indexes,
    /// The `.rsm-manifest` object, which describes the segment's chunks and indexes.
    Manifest,
}

/// Kafka's `RemoteLogSegmentMetadata`, without the partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RemoteSegment {
    /// The remote segment's ID. Every upload attempt gets a new one.
    pub id: Uuid,
    /// The segment's base offset.
    pub start_offset: Offset,
    /// The segment's last offset, inclusive.
    pub end_offset: Offset,
    /// The largest record timestamp.
    pub max_timestamp_ms: i64,
    /// The time of the last state change. For a delayed deletion, the end of the delay.
    pub event_timestamp_ms: i64,
    /// The broker that made the last state change.
    pub broker: BrokerId,
    /// The size of the segment's batches in bytes, before any compression by Aiven's tiered storage
    /// plugin.
    pub size_bytes: u32,
    /// The segment's leader epochs with their first offsets, in ascending order.
    pub epochs: Box<[(LeaderEpoch, Offset)]>,
    /// Custom metadata in the format of Aiven's tiered storage plugin. It can hold the key of the
    /// segment's objects, which then overrides the default key.
    pub custom_metadata: Option<Box<[u8]>>,
    /// The state of the segment's upload or deletion.
    pub state: SegmentState,
    /// Whether the segment is known to have no aborted transaction.
    pub txn_index_empty: bool,
}

impl RemoteSegment {
    /// Returns the object store key of this segment's log, indexes or manifest. `partition` is the
    /// partition that the segment belongs to.
    pub fn key(&self, partition: &RemotePartition, kind: ObjectKind) -> String {
        let suffix = match kind {
            ObjectKind::Log => "log",
            ObjectKind::Indexes => "indexes",
            ObjectKind::Manifest => "rsm-manifest",
        };
        format!("{}.{suffix}", self.key_stem(partition))
    }

    /// Returns segment metadata with which another partition can use this segment's objects without
    /// copying them. The result records the objects' key in the directory of `owner`, the segment's
    /// current partition.
    pub fn adopted_from(&self, owner: &RemotePartition) -> Self {
        let (mut key, mut custom) = (Vec::new(), Vec::new());
        put_nullable_bytes(&mut key, Some(self.key_stem(owner).as_bytes()));
        put_tagged_field(&mut custom, Some((OBJECT_KEY_TAG, &key)));
        Self { custom_metadata: Some(custom.into()), ..self.clone() }
    }

    /// Like [`Self::adopted_from`], but for restoring a segment that another, lost cluster
    /// uploaded. The returned segment is flagged so that its objects are not deleted with the
    /// restored topic. The restore can therefore be repeated.
    pub fn borrowed_from(&self, owner: &RemotePartition) -> Self {
        let (mut key, mut custom) = (Vec::new(), Vec::new());
        put_nullable_bytes(&mut key, Some(self.key_stem(owner).as_bytes()));
        for number in [2, OBJECT_KEY_TAG, key.len()] {
            put_varint(&mut custom, number);
        }
        custom.extend(key);
        for number in [BORROWED_TAG, 0] {
            put_varint(&mut custom, number);
        }
        Self { custom_metadata: Some(custom.into()), ..self.clone() }
    }

    /// Whether this segment's objects were uploaded by another cluster and reused by a restore
    /// ([`Self::borrowed_from`]). Such objects are not deleted with the restored topic.
    pub fn is_borrowed(&self) -> bool {
        let custom = self.custom_metadata.as_deref();
        custom.is_some_and(|it| matches!(Reader(it).tagged_field(BORROWED_TAG), Ok(Some(_))))
    }

    /// Whether the segment was taken over from another partition, that is, whether its objects lie
    /// outside the directory of `partition`.
    pub fn is_adopted(&self, partition: &RemotePartition) -> bool {
        self.named_directory().is_some_and(|directory| directory != partition.directory())
    }

    /// The segment's newest leader epoch.
    pub fn last_epoch(&self) -> LeaderEpoch {
        self.epochs.last().map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch)
    }

    fn file_stem(&self) -> String {
        format!("{:020}-{}", self.start_offset.get(), self.id)
    }

    fn key_stem(&self, partition: &RemotePartition) -> String {
        let directory = self.named_directory().map_or_else(|| partition.directory(), str::to_owned);
        format!("{directory}/{}", self.file_stem())
    }

    /// Returns the object store directory that the segment's custom metadata (`object_key`) names
    /// as the location of its objects. The key must be this segment's own file name inside a
    /// partition directory. Any other key is ignored, so that a metadata record cannot point at
    /// arbitrary objects.
    fn named_directory(&self) -> Option<&str> {
        let field =
            Reader(self.custom_metadata.as_deref()?).tagged_field(OBJECT_KEY_TAG).ok()??;
        let (directory, file) = Reader(field).string().ok()?.rsplit_once('/')?;
        let (topic, partition) = directory.split_once('/')?;
        let is_partition = parse_directory(topic).is_some() && partition.parse::<u32>().is_ok();
        (is_partition && file == self.file_stem()).then_some(directory)
    }
}
