//! Applies committed batches to the image, making metadata transactions (KIP-868) atomic.

use crate::delta::{ClusterDelta, ReplayError};
use crate::image::{ClusterImage, Provenance};
use crate::record::{MetadataRecord, VersionedRecord};

/// Builds the metadata image from the committed log.
///
/// Records after `BeginTransaction` become visible only at `EndTransaction`, and `AbortTransaction`
/// discards them. A transaction may span batches.
#[derive(Clone, Debug)]
pub struct ImageLoader {
    image: ClusterImage,
    transaction: Option<Vec<MetadataRecord>>,
}

/// The metadata change made by one batch or snapshot.
#[derive(Clone, Debug)]
pub struct LoadedDelta {
    /// The metadata image before the batch or snapshot was applied.
    pub before: ClusterImage,
    /// The metadata image after the batch or snapshot was applied.
    pub after: ClusterImage,
    /// The topics, partitions, brokers and other entities that the batch or snapshot changed.
    pub delta: ClusterDelta,
}

impl LoadedDelta {
    /// Creates the metadata change from the empty image to `image`. A node applies this change at
    /// startup.
    pub fn from_empty(image: &ClusterImage) -> Self {
        let before = ClusterImage::empty();
        let mut delta = ClusterDelta::new(&before);
        delta.replace_image(image);
        Self { before, after: image.clone(), delta }
    }

    /// Creates the metadata change from the image `before` to a snapshot's image `after`.
    /// Everything in `after` counts as changed, and anything that is only in `before` counts as
    /// removed.
    pub fn between(before: ClusterImage, after: &ClusterImage) -> Self {
        let mut delta = ClusterDelta::new(&before);
        delta.replace_image(after);
        let gone = before.topics.values().filter(|topic| !after.topics.contains_key(&topic.id));
        delta.deleted_topics = gone.map(|topic| (topic.id, topic.name.clone())).collect();
        delta.changed_configs.extend(before.configs.keys().cloned());
        delta.changed_brokers.extend(before.brokers.keys().copied());
        Self { before, after: after.clone(), delta }
    }
}

impl ImageLoader {
    /// Creates a metadata loader that starts from `image`, which is either the empty metadata image
    /// or one read from a snapshot.
    pub const fn new(image: ClusterImage) -> Self {
        Self { image, transaction: None }
    }

    /// Returns the current metadata image, without the records of an open metadata transaction.
    pub const fn image(&self) -> &ClusterImage {
        &self.image
    }

    /// Whether a metadata transaction is open. No snapshot may be taken meanwhile.
    pub const fn in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// Applies the records of a committed metadata batch to the metadata image. `provenance` gives
    /// the log position of the batch's last record.
    pub fn load<'a>(
        &mut self,
        records: impl IntoIterator<Item = &'a VersionedRecord>,
        provenance: Provenance,
    ) -> Result<LoadedDelta, ReplayError> {
        let before = self.image.clone();
        let mut delta = ClusterDelta::new(&self.image);
        for versioned in records {
            self.load_record(&versioned.record, &mut delta)?;
        }
        self.image = delta.finish(provenance);
        Ok(LoadedDelta { before, after: self.image.clone(), delta })
    }

    fn load_record(
        &mut self,
        record: &MetadataRecord,
        delta: &mut ClusterDelta,
    ) -> Result<(), ReplayError> {
        let out_of_place = |record, problem| Err(ReplayError::Transaction { record, problem });
        match (record, &mut self.transaction) {
            (MetadataRecord::BeginTransaction(_), Some(_)) => {
                out_of_place("BeginTransaction", "within a transaction")
            }
            (MetadataRecord::BeginTransaction(_), None) => {
                self.transaction = Some(Vec::new());
                Ok(())
            }
            (MetadataRecord::EndTransaction(_), None) => {
                out_of_place("EndTransaction", "without a transaction")
            }
            (MetadataRecord::EndTransaction(_), Some(_)) => {
                let records = self.transaction.take().unwrap_or_default();
                records.iter().try_for_each(|record| delta.replay(record))
            }
            (MetadataRecord::AbortTransaction(_), None) => {
                out_of_place("AbortTransaction", "without a transaction")
            }
            (MetadataRecord::AbortTransaction(_), Some(_)) => {
                self.transaction = None;
                Ok(())
            }
            (record, Some(pending)) => {
                pending.push(record.clone());
                Ok(())
            }
            (record, None) => delta.replay(record),
        }
    }
}
