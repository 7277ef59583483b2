//! Computes the [`Digest`] of a local replica from disk, with each batch's CRC computed again.

use keld_links::{Digest, DigestQuery, DigestedBatch};
use keld_log::ReadBounds;
use keld_record::stored_batches;
use keld_replication::Partition;
use keld_types::Offset;

/// The number of bytes per log read when computing a digest of a replica's batch checksums. The
/// reads do not hold the partition's lock.
const LOOK_BYTES: usize = 8 << 20;
/// The maximum number of log reads for one query of a replica's checksum digest, so that even a
/// slow disk finishes before the client times out.
const LOOKS_MAX: usize = 32;

/// Computes a digest of the batch checksums in the queried offset range of a replica. Stops early
/// at the size limit of one response. Blocks.
pub(super) fn digest(partition: &Partition, query: &DigestQuery) -> Digest {
    let mut digest = Digest::new(query.from, query.each);
    for _ in 0..LOOKS_MAX {
        if digest.is_full() || digest.next >= query.to {
            break;
        }
        match look(partition, query.to, &mut digest) {
            Ok(true) => {}
            Ok(false) => break,
            Err(words) => {
                digest.damage = Some(words);
                break;
            }
        }
    }
    digest
}

/// Reads the next chunk of the log below offset `to` and adds its batches to `digest`. Returns
/// whether more batches may follow.
fn look(partition: &Partition, to: Offset, digest: &mut Digest) -> Result<bool, String> {
    let found = partition.with_log(|log| {
        let bounds = ReadBounds {
            offset_max: log.high_watermark().min(to),
            bytes_max: LOOK_BYTES,
            min_one_batch: true,
            with_aborted: false,
        };
        log.read(digest.next.max(log.log_start_offset()), &bounds)
    });
    let found = found.ok_or("the log directory is offline")?.map_err(|error| error.to_string())?;
    let bytes = found.read_all().map_err(|error| error.to_string())?;
    let before = digest.next;
    // The last batch may be incomplete.
    for batch in stored_batches(bytes).map_while(Result::ok) {
        let header = batch.header();
        if header.base_offset >= to {
            return Ok(false);
        }
        digest.add(&DigestedBatch {
            first: header.base_offset,
            last: header.last_offset(),
            records: header.record_count,
            noted: header.crc,
            computed: batch.computed_crc(),
        });
    }
    if digest.next == before && found.length > 0 {
        return Err("incomplete batch".to_owned());
    }
    Ok(found.has_more)
}
