//! The health check of the pipes and views for which retention waits.

use std::collections::BTreeMap;

use keld_diagnostics::{ReaderName, RetentionWait};

use super::finding::{Area, Finding};
use crate::severity::Severity;
use crate::text_formatting::{human_bytes, plural};

/// One finding for each reader that makes a partition keep expired records.
pub(super) fn diagnose(waits: Vec<RetentionWait>) -> Vec<Finding> {
    let mut by_reader: BTreeMap<Option<ReaderName>, BTreeMap<String, u64>> = BTreeMap::new();
    for RetentionWait { partition, reader, bytes } in waits {
        *by_reader.entry(reader).or_default().entry(partition).or_default() += bytes;
    }
    by_reader.into_iter().map(|(reader, partitions)| finding(reader.as_ref(), partitions)).collect()
}

fn finding(reader: Option<&ReaderName>, partitions: BTreeMap<String, u64>) -> Finding {
    let kept = match partitions.values().sum::<u64>() {
        0 => "expired tombstones".to_owned(),
        bytes => format!("{} of expired records", human_bytes(bytes)),
    };
    let kept = format!("{kept} in {}", plural(partitions.len(), "partition"));
    let limits = "keld.retention.hold.ms and keld.retention.hold.bytes limit the wait";

    let (what, remedy) = match reader {
        Some(reader) => (
            format!("retention waits for {reader}, which has not read {kept}"),
            format!("let it catch up, or delete it; {limits}"),
        ),
        None => (
            format!("retention keeps {kept}, because a broker cannot read the pipes and views"),
            format!("the broker's log has the cause; {limits}"),
        ),
    };
    let area = if matches!(reader, Some(ReaderName::View(_))) { Area::Views } else { Area::Pipes };
    Finding::new(Severity::Warning, what, remedy)
        .about(partitions.into_keys().collect())
        .in_area(area)
}
