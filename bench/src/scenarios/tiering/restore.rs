//! Restores a partition with many remote segments into a new cluster.

use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};
use keld_tiering::{Manifest, ObjectKind, RemoteSegment};
use keld_types::{Offset, Uuid};

use super::tiered_node::{TieredNode, wait_until};
use super::{KELD, TOPIC};
use crate::metric::Metrics;
use crate::scenarios::startup::rest;
use crate::scenarios::support::put;
use crate::server_process::now;
use crate::testbed::Testbed;

const BATCH_RECORDS: usize = 1000;
const CHUNK_BYTES: u32 = 4 << 20;

/// Measures `keld restore` for `segments` segments of one record each.
pub(super) fn measure(testbed: &Testbed, segments: u64) -> anyhow::Result<Metrics> {
    let segments = i64::try_from(testbed.plan().amount(segments))?;
    let store = tempfile::tempdir_in(&testbed.tools().scratch)?;
    let location = store.path().display().to_string();
    // Each round visits every segment, so the other cases' interval would keep the broker busy.
    let options = [
        ("keld.remote.location", location.as_str()),
        ("remote.log.manager.task.interval.ms", "5000"),
    ];

    upload_two_segments(&TieredNode::on_directory(testbed.tools(), KELD, &options)?, segments)?;
    split_first_segment(store.path())?;
    rustix::fs::sync();

    let mut node = TieredNode::on_directory(testbed.tools(), KELD, &options)?;
    let mut metrics = Metrics::new();
    let began = now();
    node.keld(&["restore", "--take-over"])?;
    node.client()?.wait_for_first_record(TOPIC)?;
    put(&mut metrics, "seconds", began.elapsed());
    ensure!(node.remote_segments(TOPIC) == Some(segments), "not all segments are restored");

    rest(&|| node.server.cpu())?;
    let memory = node.server.footprint()?.memory;
    metrics.insert("peak_rss_mb".to_owned(), memory.peak as f64 / 1e6);
    metrics.insert("rss_mb".to_owned(), memory.resident as f64 / 1e6);

    node.server.stop()?;
    node.server.start_again()?;
    wait_until("the segments are loaded", || Ok(node.remote_segments(TOPIC) == Some(segments)))?;
    rest(&|| node.server.cpu())?;
    let resident = node.server.footprint()?.memory.resident;
    metrics.insert("restarted_rss_mb".to_owned(), resident as f64 / 1e6);
    Ok(metrics)
}

/// Stores a catalog and `records` records, of which the last has a segment of its own.
fn upload_two_segments(node: &TieredNode, records: i64) -> anyhow::Result<()> {
    node.create(TOPIC, &[("remote.storage.enable", "true"), ("retention.ms", "-1")])?;
    let mut client = node.client()?;
    for count in [usize::try_from(records)? - 1, 1] {
        for values in vec![Vec::new(); count].chunks(BATCH_RECORDS) {
            client.produce_values(TOPIC, values)?;
        }
        node.keld(&["restore", "--flush"])?;
    }
    Ok(())
}

/// Replaces the first segment in `store` with a copy of the last one for each of its offsets.
/// Uploading that many segments would take minutes.
fn split_first_segment(store: &Path) -> anyhow::Result<()> {
    let topic = fs::read_dir(store)?
        .flatten()
        .find(|entry| entry.file_name().to_string_lossy().starts_with(TOPIC));
    let directory = topic.context("nothing was uploaded")?.path().join("0");
    let mut objects: Vec<_> = fs::read_dir(directory)?.flatten().map(|it| it.path()).collect();
    objects.sort();
    ensure!(objects.len() == 6, "expected the objects of two segments: {objects:?}");

    let manifest = Manifest::parse(&fs::read(&objects[5])?)?;
    let (partition, last) = manifest.segment().context("the manifest names no segment")?;
    let indexes = fs::read(store.join(last.key(&partition, ObjectKind::Indexes)))?;
    let indexes = manifest.split_indexes(&indexes.into())?;
    let mut batch = fs::read(store.join(last.key(&partition, ObjectKind::Log)))?;
    for path in &objects[..3] {
        fs::remove_file(path)?;
    }

    for number in 0..last.start_offset.get() {
        let offset = Offset::new(number);
        let segment = RemoteSegment {
            id: Uuid::from_parts(7, number.unsigned_abs()),
            start_offset: offset,
            end_offset: offset,
            epochs: [(last.last_epoch(), offset)].into(),
            ..last.clone()
        };
        // A batch's checksum does not cover its base offset.
        batch[..8].copy_from_slice(&number.to_be_bytes());
        let (manifest, indexes) = Manifest::build(&partition, &segment, &indexes, CHUNK_BYTES);

        let path = |kind| store.join(segment.key(&partition, kind));
        fs::write(path(ObjectKind::Log), &batch)?;
        fs::write(path(ObjectKind::Indexes), indexes)?;
        fs::write(path(ObjectKind::Manifest), manifest.encode())?;
    }
    Ok(())
}
