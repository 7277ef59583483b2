//! Backup copies of compacted partitions in the object store. Tiered storage does not cover such
//! partitions.
//!
//! A copy is a series of objects (chunks) that hold record batches. The chunks form generations. A
//! generation starts with a full copy of the compacted log and continues with the batches appended
//! later. The full copy lacks records that compaction had removed. So a generation cannot
//! accurately restore the log as it was before the full copy was taken.
//!
//! A truncation, as in a failback, gives offsets to other records. The next generation is then a
//! *fork*, marked by an empty chunk. A fork and the generations up to the next one are one history.

use std::collections::BTreeMap;
use std::ops::Range;

/// One object in the backup copy of a compacted partition. The object's name encodes all fields
/// except `bytes`, in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Chunk {
    /// The start time of the full backup that this backup object is part of or continues, in Unix
    /// milliseconds.
    pub generation_ms: i64,
    /// The first offset of the full backup that this backup object is part of or continues.
    pub base: i64,
    /// The compacted partition's high watermark at the time of the full backup that this backup
    /// object is part of or continues.
    pub valid_from: i64,
    /// The first offset that this backup object covers.
    pub start: i64,
    /// The offset after the last batch in this backup object.
    pub end: i64,
    /// When this backup object was written, in Unix milliseconds.
    pub written_ms: i64,
    /// The object's size.
    pub bytes: u64,
}

impl Chunk {
    /// Returns the name of this backup object, relative to the compacted partition's directory in
    /// the object store.
    pub fn name(&self) -> String {
        let Self { generation_ms, base, valid_from, start, end, written_ms, .. } = self;
        format!("{generation_ms}-{base}-{valid_from}-{start}-{end}-{written_ms}.log")
    }

    /// Parses the name of one object in a compacted partition's backup. `bytes` is the object's
    /// size, which the name does not hold.
    pub fn parse(name: &str, bytes: u64) -> Option<Self> {
        let fields = name.strip_suffix(".log")?.split('-').map(|field| field.parse().ok());
        let fields: Vec<i64> = fields.collect::<Option<_>>()?;
        let [generation_ms, base, valid_from, start, end, written_ms] = fields.try_into().ok()?;
        Some(Self { generation_ms, base, valid_from, start, end, written_ms, bytes })
    }
}

/// One full backup of a compacted partition, together with the incremental backups of later
/// appends. Each backup consists of objects (chunks). If a chunk is missing, the later ones are
/// left out.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Generation {
    /// When this generation's full copy of the log began, in Unix milliseconds.
    pub started_ms: i64,
    /// The lowest offset up to which this backup of a compacted partition can be restored
    /// accurately. A restore to a lower offset may lack records, because compaction had removed
    /// them before the full backup was taken.
    pub valid_from: i64,
    /// The offset range that the backup objects in `chunks` cover.
    pub offsets: Range<i64>,
    /// The backup's objects, in offset order. After a leader change their offset ranges can
    /// overlap.
    pub chunks: Vec<Chunk>,
    /// If an object of the backup is missing, the first offset of the next object that exists.
    pub resumes_at: Option<i64>,
    /// Whether the log was truncated below the end of the previous generation.
    pub is_fork: bool,
}

impl Generation {
    /// Whether the full copy of the log, with which this backup generation starts, was finished.
    pub fn is_complete(&self) -> bool {
        self.offsets.end >= self.valid_from
    }
}

/// Groups the chunks of a compacted partition's backup into generations, oldest first. A generation
/// is a full copy of the log plus later appends.
pub fn generations(mut chunks: Vec<Chunk>) -> Vec<Generation> {
    chunks.sort();
    let mut all = BTreeMap::new();
    for chunk in chunks {
        let Chunk { generation_ms, base, valid_from, .. } = chunk;
        let generation = all.entry((generation_ms, base, valid_from)).or_insert(Generation {
            started_ms: generation_ms,
            valid_from,
            offsets: base..base,
            chunks: Vec::new(),
            resumes_at: None,
            is_fork: false,
        });
        generation.is_fork |= chunk.start == chunk.end;
        if chunk.start > generation.offsets.end {
            generation.resumes_at.get_or_insert(chunk.start);
        } else if chunk.end > generation.offsets.end {
            generation.offsets.end = chunk.end;
            generation.chunks.push(chunk);
        }
    }
    all.into_values().collect()
}

/// Chooses the backup generation (a full copy of the log plus later appends) from which to restore
/// a compacted partition up to offset `end`. A generation qualifies if its full copy is complete
/// and it reaches `end`. Returns the newest one that was started at or before offset `end`, or else
/// the oldest. Only the newest history that has such a generation counts.
pub fn generation_for(generations: &[Generation], end: i64) -> Option<&Generation> {
    generations.chunk_by(|_, next| !next.is_fork).rev().find_map(|history| {
        let mut usable = history.iter().filter(|it| it.is_complete() && it.offsets.end >= end);
        usable.clone().rfind(|it| it.valid_from <= end).or_else(|| usable.next())
    })
}

/// The generations of the history that the log had at `time_ms`.
pub fn history_at(generations: &[Generation], time_ms: i64) -> &[Generation] {
    let mut histories = generations.chunk_by(|_, next| !next.is_fork);
    let first = histories.next().unwrap_or_default();
    histories.rfind(|it| it.first().is_some_and(|fork| fork.started_ms <= time_ms)).unwrap_or(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(names: &[&str]) -> Vec<Generation> {
        let chunk = |name: &&str| {
            let chunk = Chunk::parse(&format!("{name}-0.log"), 1).unwrap();
            assert_eq!(chunk.name(), format!("{name}-0.log"));
            chunk
        };
        generations(names.iter().map(chunk).collect())
    }

    #[test]
    fn a_generation_ends_at_a_missing_chunk() {
        let all = parse(&["1-0-5-0-5", "1-0-5-5-9", "1-0-5-5-12", "1-0-5-20-30"]);
        assert_eq!((all[0].offsets.clone(), all[0].resumes_at), (0..12, Some(20)));
        assert!(!parse(&["1-0-9-5-9"])[0].is_complete());
    }

    #[test]
    fn a_fork_takes_precedence_over_the_truncated_history() {
        let all = parse(&["1-0-5-0-40", "7-0-30-0-0", "7-0-30-0-30"]);
        let started = |end| generation_for(&all, end).map(|it| it.started_ms);
        assert_eq!([25, 30, 40].map(started), [Some(7), Some(7), Some(1)]);
        assert_eq!([6, 7].map(|time_ms| history_at(&all, time_ms)), [&all[..1], &all[1..]]);
    }

    #[test]
    fn a_restore_uses_a_generation_that_was_taken_before_its_end() {
        let all = parse(&["1-0-5-0-5", "1-0-5-5-20", "2-0-20-0-25", "3-0-40-0-30"]);
        let started = |end| generation_for(&all, end).map(|it| it.started_ms);
        assert_eq!([3, 19, 20, 25, 26].map(started), [Some(1), Some(1), Some(2), Some(2), None]);
    }
}
