//! The sections on the object store in `keld topic describe`.

use std::collections::{BTreeMap, BTreeSet};

use keld_ops::text_formatting::human_bytes;
use keld_ops::topics::PartitionInfo;
use keld_ops::topics::tiering::store_activity;
use keld_terminal::output::{OutputFormat, ReportTable};
use keld_terminal::stdio::Terminal;
use serde_json::json;

const COLUMNS: [&str; 7] =
    ["topic", "partition", "local_start", "local_size", "remote_size", "segments", "upload_lag"];

/// Prints for each object topic whether it is covered.
pub(super) fn print_coverage(terminal: &mut Terminal, partitions: &[PartitionInfo]) {
    let topics = partitions.iter().filter_map(|it| Some((&it.topic, it.coverage.as_ref()?)));
    let topics = BTreeMap::from_iter(topics);
    if !topics.is_empty() {
        terminal.line("\nObject durability:");
    }
    for (topic, coverage) in topics {
        terminal.line(format!("{topic}: {}", coverage.summary));
    }
}

/// Prints the sizes of the tiered partitions, then each leader's use of the object store, then any
/// tiering problems. Prints nothing if no partition is tiered.
pub(super) fn print(terminal: &mut Terminal, partitions: &[PartitionInfo]) {
    let mut rows = ReportTable::new(&COLUMNS);
    let (mut stores, mut problems) = (BTreeMap::new(), BTreeSet::new());
    for PartitionInfo { topic, partition, tiering, .. } in partitions {
        let Some(tiering) = tiering else { continue };
        let size = |bytes: Option<u64>| json!(bytes.map(human_bytes));
        rows.push(vec![
            json!(topic),
            json!(partition),
            json!(tiering.local_start),
            size(tiering.local_bytes),
            size(tiering.remote_bytes),
            json!(tiering.remote_segments),
            size(tiering.upload_lag_bytes),
        ]);
        stores.extend(tiering.store.as_ref().map(|store| (store.broker, &store.status)));
        problems.extend(tiering.unknown.as_ref().map(|it| format!("some sizes are unknown: {it}")));
        let fault = tiering.fault.as_ref();
        let name = format!("{topic}-{partition}: ");
        problems.extend(fault.map(|it| format!("{name}{}", it.message.trim_start_matches(&name))));
    }
    if rows.is_empty() {
        return;
    }
    terminal.line("\nTiered storage:");
    rows.print(terminal, OutputFormat::Table);
    for (broker, store) in stores {
        terminal.line(format!("broker {broker}: {}: {}", store.location, store_activity(&[store])));
        problems.extend(store.fault.as_ref().map(|it| format!("broker {broker}: {}", it.message)));
    }
    problems.iter().for_each(|problem| terminal.error(problem));
}
