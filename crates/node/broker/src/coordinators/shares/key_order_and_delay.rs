//! Per-record delivery constraints: ordering by key and delayed delivery
//! (`docs/applications/queues.md`).

use super::read::StoredBatch;
use keld_env::Monotonic;
use keld_record::{Record, RecordBatch, RecordError};
use keld_shares::{BatchPayload, RecordConstraints};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

/// The header with a record's earliest delivery time, as decimal milliseconds since the Unix epoch.
const DELIVER_AT: &[u8] = b"keld-deliver-at";

/// The optional delivery features that a share group enables: ordering by key and delayed delivery.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct DeliveryFeatures {
    /// Whether records with the same key are delivered in order (`share.ordering=key`).
    pub(crate) keeps_order: bool,
    /// Whether a record is held back until the time in its `keld-deliver-at` header
    /// (`share.deliver.at.enable`).
    pub(crate) delays_delivery: bool,
}

impl DeliveryFeatures {
    /// Whether ordering by key or delayed delivery is enabled, so that each record must be
    /// inspected.
    pub(super) const fn any(self) -> bool {
        self.keeps_order || self.delays_delivery
    }
}

/// Extracts the delivery constraints (key hash and earliest delivery time) of each deliverable
/// record in `batches`.
pub(super) fn record_constraints(
    batches: &[StoredBatch],
    features: DeliveryFeatures,
    now: Monotonic,
    wall_ms: i64,
) -> Result<Vec<RecordConstraints>, RecordError> {
    let mut record_constraints = Vec::new();
    for stored in batches.iter().filter(|stored| stored.batch.holds == BatchPayload::Records) {
        let batch = RecordBatch::parse(&stored.bytes).map_err(|_| RecordError::Structure)?;
        for record in batch.records()? {
            let record = record?;
            let key = record.key.as_ref().filter(|_| features.keeps_order).map(|key| {
                let mut hasher = DefaultHasher::new();
                key.hash(&mut hasher);
                hasher.finish()
            });
            let wait_ms =
                if features.delays_delivery { time_of(&record).saturating_sub(wall_ms) } else { 0 };
            let wait = Duration::from_millis(u64::try_from(wait_ms).unwrap_or(0));
            let not_before = if wait.is_zero() { Duration::ZERO } else { now.saturating_add(wait) };
            record_constraints.push(RecordConstraints { offset: record.offset, key, not_before });
        }
    }
    Ok(record_constraints)
}

/// Returns a record's earliest delivery time, in Unix milliseconds, from its `keld-deliver-at`
/// header. A missing or invalid header means no delay.
fn time_of(record: &Record) -> i64 {
    let header = record.headers.iter().rfind(|header| header.key == DELIVER_AT);
    let text = header.and_then(|header| std::str::from_utf8(header.value.as_deref()?).ok());
    text.and_then(|text| text.trim().parse().ok()).unwrap_or(i64::MIN)
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_record::{BatchBuilder, Compression, Header};
    use keld_shares::Batch;
    use keld_types::Offset;

    #[test]
    fn delivery_time_and_key_are_read_from_each_record() {
        let at = |text: &'static str| [Header::new("keld-deliver-at", text.as_bytes())];
        let mut builder = BatchBuilder::new(Compression::Lz4);
        for (key, headers) in [
            (Some(&b"a"[..]), &at("5000")[..]),
            (Some(b"a"), &at("soon")),
            (None, &at("900")),
            (Some(b"b"), &[]),
        ] {
            builder.append(0, key, None, headers).expect("small");
        }
        let bytes = builder.finish().expect("a batch");
        let batch =
            Batch { first: Offset::new(0), last: Offset::new(3), holds: BatchPayload::Records };
        let stored = [StoredBatch { batch, bytes, records: 4 }];
        let now = Duration::from_secs(7);
        let both = DeliveryFeatures { keeps_order: true, delays_delivery: true };
        let found = record_constraints(&stored, both, now, 1_000).expect("readable");
        let times: Vec<Duration> = found.iter().map(|single| single.not_before).collect();
        assert_eq!(
            times,
            [Duration::from_secs(11), Duration::ZERO, Duration::ZERO, Duration::ZERO]
        );
        let keys: Vec<Option<u64>> = found.iter().map(|single| single.key).collect();
        assert!(keys[0].is_some() && keys[0] == keys[1] && keys[2].is_none() && keys[3] != keys[0]);
    }
}
