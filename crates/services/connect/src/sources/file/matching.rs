//! Decides whether a file has a generation that is known. All functions do blocking I/O.
//!
//! Equal bytes alone decide only if they are distinctive. A banner, a header row or `ok` can be in
//! any number of files, so then the names must be related too.

use std::io;

use super::candidate::{COPY_AGE_MAX_NS, Candidate, Role};
use super::catalog::{Catalog, Generation, GenerationId, Now};
use super::content::{Content, READ_BYTES, START_BYTES, Stat, index, slice};
use super::fingerprint::{Comparison, HEAD_BYTES, SAMPLE_BYTES};
use super::position::FilePosition;
use super::rotated_names::{
    directory_of, extends, is_rotated_name, log_name, name_of, uncompressed,
};

/// This many equal bytes are distinctive even without a time.
const DISTINCTIVE_BYTES: u64 = 64 * 1024;

/// A file that was modified this recently may be a copy in progress, in milliseconds.
const COPYING_MS: i64 = 2000;

/// A program creates its logs within this time, in nanoseconds.
const STARTUP_NS: i64 = 1_000_000_000;

/// For how long a rotation may still bring the file of a missing generation, in milliseconds.
const JUST_GONE_MS: i64 = 60_000;

/// A file that is being identified.
pub(super) struct Unknown<'a> {
    pub(super) candidate: &'a Candidate,
    pub(super) name: String,
    pub(super) content: Content,
    /// Its first bytes, after decompression.
    pub(super) start: Vec<u8>,
}

/// How a file matches a generation. Among matches of the same length, a later variant is preferred.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Relation {
    /// The file is a copy of a missing generation from before the position, and may yet catch up.
    Stale,
    /// The file is the copy of a truncated log that lacks the last lines which were read.
    Shortened,
    /// The file has the beginning of a generation that another file still has.
    Copy,
    /// The generation continues in the file.
    Continues,
    /// The relation is not known yet.
    Undecided,
}

impl Unknown<'_> {
    /// Whether the first `length` bytes are unlikely to be in another file by chance.
    pub(super) fn is_distinctive(&self, length: u64) -> bool {
        let is_time = |bytes: &[u8]| {
            matches!(
                bytes,
                [
                    b'0'..=b'2',
                    b'0'..=b'9',
                    b':',
                    b'0'..=b'5',
                    b'0'..=b'9',
                    b':',
                    b'0'..=b'6',
                    b'0'..=b'9'
                ]
            )
        };
        length >= DISTINCTIVE_BYTES
            || length >= HEAD_BYTES && slice(&self.start, 0, length).windows(8).any(is_time)
    }

    pub(super) fn is_being_written(&self, now: Now) -> bool {
        (now.wall_ms - self.content.stat.modified / 1_000_000).abs() < COPYING_MS
    }

    /// Whether the file has a name that a rotation or a backup would give to `generation`.
    fn is_named_after(&self, generation: &Generation) -> bool {
        let position = &generation.position;
        let names = [name_of(&position.path), name_of(position.real_path())];
        let has_rotated_name = self.candidate.fits_scheme && self.candidate.log == generation.log
            || is_rotated_name(&self.name)
                && names.iter().any(|name| log_name(name) == log_name(&self.name));
        let is_rotation = has_rotated_name
            && (position.is_rotated || !is_rotated_name(names[0]) || self.content.is_archive());
        is_rotation || names.iter().any(|name| extends(&self.name, name))
    }

    fn has_time_of(&self, position: &FilePosition) -> bool {
        self.content.stat.modified / 1_000_000_000 == position.stat.modified / 1_000_000_000
    }
}

/// Whether two files have the same first `length` bytes. Only tables are compared in full.
fn agree(left: &mut Content, right: &mut Content, length: u64, is_table: bool) -> io::Result<bool> {
    let first = if is_table { 0 } else { length.saturating_sub(SAMPLE_BYTES) };
    for from in (first..length).step_by(index(READ_BYTES)) {
        let end = length.min(from + READ_BYTES);
        if left.read(from, end)? != right.read(from, end)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether two files were created together and then both written, as `error.log` and `combined.log`
/// are. A copy is created after its content was written, and is complete soon after its creation.
fn are_written_together(left: &Stat, right: &Stat) -> bool {
    let both_written = left.modified.min(right.modified) - left.created.max(right.created);
    left.created != 0
        && (left.created - right.created).abs() < STARTUP_NS
        && both_written > if left.size == right.size { 0 } else { STARTUP_NS }
}

impl Catalog {
    /// Whether the file went within a minute of the last look at it.
    pub(super) fn has_just_gone(&self, position: &FilePosition) -> bool {
        position.gone_ms.is_some_and(|it| it >= self.looked_ms - JUST_GONE_MS)
    }

    /// Returns the shared bytes and the relation of `file` and the generation `id`, if they are
    /// related.
    pub(super) fn relation(
        &self,
        file: &mut Unknown,
        id: GenerationId,
        now: Now,
    ) -> io::Result<Option<(u64, Relation)>> {
        let Some(generation) = self.generations.get(&id) else { return Ok(None) };
        if generation.position.print.head == 0 || !generation.position.print.may_match(&file.start)
        {
            return Ok(None);
        }

        file.content.allow(generation.position.length());
        if self.is_readable(id, generation) {
            self.relation_to_readable(file, id, generation, now)
        } else {
            self.relation_to_missing(file, id, generation, now)
        }
    }

    /// Whether `file` is where the generation would be after a move of its directory, or a
    /// replacement.
    fn has_taken_over(&self, file: &Unknown, generation: &Generation, shared: u64) -> bool {
        let position = &generation.position;
        let is_same_name =
            file.candidate.role == Role::Named && file.name == name_of(&position.path);
        is_same_name
            && !position.is_rotated
            && (file.candidate.path == position.path
                || shared >= HEAD_BYTES
                || file.content.stat.modified == position.stat.modified
                || !self.patterns.matches(&position.path))
    }

    /// Whether `file` has the inode or the name of the missing `generation`.
    fn is_related(&self, file: &Unknown, generation: &Generation, shared: u64) -> bool {
        let position = &generation.position;
        let has_moved = !self.patterns.matches(&position.path) || file.has_time_of(position);
        let is_rotation = file.is_named_after(generation)
            && (file.candidate.log == generation.log
                || has_moved
                || file.candidate.entry.path.parent() == Some(directory_of(position.real_path())))
            && (!position.is_rotated
                || position.awaits_copy
                || position.unread > 0
                || position.went_unseen
                || position.newest_until.is_some()
                || self.has_just_gone(position)
                || has_moved);
        is_rotation
            || file.content.stat.is_same_file(&position.stat) && !position.awaits_copy
            || self.has_taken_over(file, generation, shared)
    }

    fn relation_to_missing(
        &self,
        file: &mut Unknown,
        id: GenerationId,
        generation: &Generation,
        now: Now,
    ) -> io::Result<Option<(u64, Relation)>> {
        let position = &generation.position;
        let (reach, stat) = (position.reach(), file.content.stat);
        if position.finished.is_some() && stat.is_unchanged(&position.stat) {
            return Ok(Some((u64::MAX, Relation::Continues)));
        }
        // An export that returns to an earlier state is news.
        let is_table = self.format.rows.is_some();
        let is_superseded = is_table
            && position.is_rotated
            && file.candidate.path == position.path
            && file.name == name_of(&position.path)
            && !is_rotated_name(&file.name);
        let shared = reach.max(position.print.head);
        let is_backup = position.is_continued && file.candidate.role == Role::Relative;
        if is_superseded
            || is_backup
            || !self.is_related(file, generation, shared) && !file.is_distinctive(shared)
        {
            return Ok(None);
        }

        let comparison = position.print.compare_whole(&mut file.content, reach)?;
        if comparison == Comparison::Differs {
            return Ok(None);
        }
        // Lines that are only in the reader's memory are written first.
        let length = file.content.length()?;
        let is_held = self.readers.get(&id).is_some_and(|it| it.fetched() > length);
        let Comparison::Shorter(verified) = comparison else {
            let is_same_file = stat.is_same_file(&position.stat) && !position.awaits_copy;
            let relation = if is_held && stat.inode != position.stat.inode {
                Relation::Undecided
            } else {
                Relation::Continues
            };
            return Ok(Some((if is_same_file { u64::MAX } else { shared }, relation)));
        };

        // The end of a shorter file cannot be compared, so its time must fit too. A copy is complete
        // before the lines that it lacks are written.
        let age = position.stat.modified.saturating_sub(stat.modified);
        let is_earlier = (0..COPY_AGE_MAX_NS).contains(&age);
        let is_rotation = !is_table
            && file.is_named_after(generation)
            && file.candidate.role != Role::Relative
            && (file.content.is_archive() || !is_rotated_name(name_of(position.real_path())));
        // Without that, the copy of a truncated log must not be a later generation: the pipe saw the
        // truncation after it, several lines with times agree, or a compressor has hidden its time.
        let line_breaks = slice(&file.start, 0, verified).iter().filter(|it| **it == b'\n').count();
        let is_awaited = verified > 0
            && position.awaits_copy
            && self.has_just_gone(position)
            && (!position.went_unseen && position.gone_ms >= Some(stat.modified / 1_000_000)
                || line_breaks >= 4 && file.is_distinctive(verified)
                || file.content.is_archive() && stat.modified >= stat.created);
        let is_alike = verified > 0
            && (self.has_taken_over(file, generation, verified) || file.is_distinctive(verified));
        let relation = match () {
            () if is_rotation && (is_earlier || is_awaited) && is_held => Relation::Undecided,
            () if is_rotation && (is_earlier || is_awaited) => Relation::Shortened,
            () if is_alike && age > 0 => Relation::Stale,
            () if is_alike && file.is_being_written(now) => Relation::Undecided,
            () => return Ok(None),
        };
        Ok(Some((verified, relation)))
    }

    fn relation_to_readable(
        &self,
        file: &mut Unknown,
        id: GenerationId,
        generation: &Generation,
        now: Now,
    ) -> io::Result<Option<(u64, Relation)>> {
        let position = &generation.position;
        if generation.location.is_none() && file.content.stat.inode == position.stat.inode {
            return Ok(Some((u64::MAX, Relation::Continues)));
        }
        // The copy of a log appears before its truncation, and an archive before its original goes.
        let original = name_of(position.real_path());
        let is_copying = file.candidate.log == generation.log
            && file.is_named_after(generation)
            && (!position.is_rotated && !is_rotated_name(original)
                || uncompressed(&file.name) == original
                || file.content.is_archive() && generation.location.is_none())
            || extends(&file.name, original);
        // A scan that finds a log and its copy at once takes the copy first.
        let is_original = file.candidate.log == generation.log
            && !is_rotated_name(&file.name)
            && is_rotated_name(original)
            && !position.is_archive
            && position.reach() == 0
            && position.stat.created >= file.content.stat.created;
        let has_left = |file: &Unknown, shared| {
            !generation.is_named && self.has_taken_over(file, generation, shared)
        };
        let is_long = file.start.len() as u64 == START_BYTES;
        let most = if is_long { u64::MAX } else { file.start.len() as u64 };
        if !is_copying && !is_original && !has_left(file, most) && !file.is_distinctive(most) {
            return Ok(None);
        }

        let undecided = Ok(Some((u64::MAX, Relation::Undecided)));
        let Some(mut other) = self.open_generation(id, None) else {
            let stat = generation.location.as_deref().and_then(Stat::at);
            let has_moved = stat.is_none_or(|it| it.inode != position.stat.inode);
            return if has_moved { undecided } else { Ok(None) };
        };
        let Ok(other_start) = other.read(0, START_BYTES) else { return Ok(None) };
        let is_alike = file.start.starts_with(&other_start) || other_start.starts_with(&file.start);
        let mut lengths = None;
        if is_alike
            && position.print.compare(&mut file.content, position.reach())? != Comparison::Differs
        {
            let Ok(other_length) = other.length() else { return Ok(None) };
            let length = file.content.length()?;
            let is_table = self.format.rows.is_some();
            let is_equal =
                agree(&mut file.content, &mut other, length.min(other_length), is_table)?;
            lengths = is_equal.then_some((length, other_length));
        }
        // Last, because the log may have been truncated since the scan confirmed it.
        let is_intact = other.is_archive()
            || position.print.compare(&mut other, position.reach()).ok()
                == Some(Comparison::Covers);
        if !is_intact {
            return undecided;
        }

        let Some((length, other_length)) = lengths else { return Ok(None) };
        let is_other_log = file.candidate.role == Role::Named
            && generation.is_named
            && file.candidate.log != generation.log
            && directory_of(&file.candidate.path) == directory_of(&position.path)
            && !is_copying
            && !extends(original, &file.name)
            && !file.content.is_archive()
            && !other.is_archive();
        if is_other_log && are_written_together(&file.content.stat, &other.stat) {
            return Ok(None);
        }
        let shared = length.min(other_length);
        let (is_distinctive, has_left) = (file.is_distinctive(shared), has_left(file, shared));
        let is_older = file.content.stat.modified < other.stat.modified;
        let is_newer = file.content.stat.modified > other.stat.modified;
        let relation = match () {
            () if length > other_length && (is_distinctive || has_left || is_original) => {
                Relation::Continues
            }
            () if length == other_length && is_original && !is_newer => Relation::Continues,
            () if length > other_length => return Ok(None),
            () if is_distinctive || is_copying => Relation::Copy,
            () if has_left && (length == other_length || is_older) => Relation::Copy,
            () if has_left && file.is_being_written(now) => Relation::Undecided,
            () => return Ok(None),
        };
        Ok(Some((shared, relation)))
    }
}
