//! Shares a few open files among all logs, and writes each log's generations in their order.

use std::io;
use std::path::Path;
use std::time::Duration;

use keld_env::Monotonic;

use super::catalog::{Catalog, Generation, GenerationId, Growth, Now, Progress};
use super::decoder::{Batch, Supply};
use super::fingerprint::HEAD_BYTES;
use super::identify::incomplete_archive;
use super::patterns::Problem;
use super::reader::{Change, Reader};
use super::row_format::format_hint;

/// The maximum number of open files.
pub(super) const READERS_MAX: usize = 128;

/// The maximum number of open archives, whose decoders need much memory.
const ARCHIVES_MAX: usize = 4;

/// A pass over the open files ends once this many bytes have been read in total.
const ROUND_BYTES: usize = 4 << 20;

/// How long a file with a backlog stays open while others wait.
const TURN: Duration = Duration::from_secs(2);

/// How long a file must be idle before a last line or row without a line break is written.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The same if the file ends at a block boundary, where a buffered writer stops within a line.
const BUFFERED_IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const BLOCK_BYTES: u64 = 4096;

/// How long a new file waits for the incomplete last line of its predecessor, or for its mirror.
const SUCCESSOR_TIMEOUT: Duration = Duration::from_secs(7);

/// How long a deleted file is still read, since the program that writes it may still have it open.
const DELETION_GRACE: Duration = Duration::from_secs(30);

/// How many of a log's earlier generations are checked for unread lines. Each of those waits for
/// its own predecessors.
const PREDECESSORS_MAX: usize = 32;

/// A longer file is not taken for a banner.
const BANNER_BYTES_MAX: u64 = 64 * 1024;

impl Generation {
    fn fail(&mut self, error: &io::Error) {
        self.problem = Some(Problem::of(Path::new(self.position.real_path()), error));
    }

    fn supply(&self, reader: &Reader, now: Monotonic) -> Supply {
        let is_buffered = self.is_named && reader.fetched().is_multiple_of(BLOCK_BYTES);
        let timeout = if is_buffered { BUFFERED_IDLE_TIMEOUT } else { IDLE_TIMEOUT };
        match reader.content.as_ref().filter(|it| it.is_archive()) {
            _ if reader.has_more() => Supply::More,
            Some(archive) if archive.is_incomplete() => Supply::Paused,
            Some(_) => Supply::Ended,
            None if self.is_suspect || now < self.changed_at + timeout => Supply::Paused,
            None if self.is_named || !reader.has_pending() => Supply::Idle,
            None => Supply::Ended,
        }
    }
}

impl Catalog {
    /// Whether an earlier generation of the log has lines to write first.
    fn is_blocked(&self, id: GenerationId, now: Monotonic) -> bool {
        let Some(generation) = self.generations.get(&id) else { return false };
        let last = if generation.is_current { GenerationId::MAX } else { id };
        let earlier =
            self.by_log.range((generation.log.clone(), 0)..(generation.log.clone(), last));
        let is_new = now < generation.moved_at + SUCCESSOR_TIMEOUT;
        // `rsync` keeps the modification time, and brings a log before its rotated files.
        let stat = generation.position.stat;
        let is_mirror = stat.modified < stat.created && !generation.position.is_archive;
        earlier.rev().take(PREDECESSORS_MAX).any(|(_, other_id)| {
            let Some(other) = self.generations.get(other_id) else { return false };
            let may_arrive = other.location.is_none() && other.position.current_until.is_some();
            if is_new && is_mirror && may_arrive && *other_id != id {
                return true;
            }
            let has_lines = match other.progress {
                Progress::Unread => true,
                Progress::Incomplete => is_new,
                Progress::Read => false,
            };
            has_lines
                && *other_id != id
                && !other.is_current
                && !other.awaits_successor
                && other.problem.is_none()
                && (other.location.is_some() || self.readers.contains_key(other_id))
        })
    }

    /// Reads the next bytes of the open files, and opens others. It does blocking I/O.
    ///
    /// Returns whether it has opened a file or read bytes.
    pub(super) fn read(&mut self, now: Now) -> bool {
        let has_opened = self.open_readers(now.monotonic);

        // Newest first: a line in a successor was written after all lines of its predecessor.
        let ids: Vec<_> = self.readers.keys().copied().collect();
        for id in ids.iter().rev() {
            self.poll(*id, now.monotonic);
        }

        let mut taken = 0;
        for id in self.readers_in_turn() {
            let awaits_successor = self.awaits_successor(id);
            let has_new_successor = self.needs_scan && self.has_unidentified_successor(id);
            let (Some(generation), Some(reader)) =
                (self.generations.get_mut(&id), self.readers.get_mut(&id))
            else {
                continue;
            };
            generation.awaits_successor = awaits_successor;
            if awaits_successor {
                self.searches.entry(generation.log.clone()).or_insert(now.monotonic);
                continue;
            }
            let awaits_scan = generation.is_suspect
                || generation.is_unidentified()
                || generation.growth == Growth::Unscanned;
            if taken >= ROUND_BYTES || awaits_scan || has_new_successor {
                continue;
            }
            match reader.fetch(&generation.position.print, generation.changed_at) {
                Ok(Some(bytes)) => taken += bytes,
                Ok(None) => (generation.is_suspect, self.needs_scan) = (true, true),
                Err(error) => self.close_after(id, &error),
            }
        }
        has_opened || taken > 0
    }

    /// Whether the log's empty file has got lines, which may also have been appended to `id`.
    fn has_unidentified_successor(&self, id: GenerationId) -> bool {
        let last =
            self.generations.get(&id).and_then(|it| self.generations_of(&it.log).next_back());
        last.is_some_and(|(_, it)| it.is_unidentified() && it.progress == Progress::Unread)
    }

    fn readers_in_turn(&self) -> Vec<GenerationId> {
        let (later, earlier) =
            (self.readers.range(self.turns.1..), self.readers.range(..self.turns.1));
        later.chain(earlier).map(|(id, _)| *id).collect()
    }

    fn close_after(&mut self, id: GenerationId, error: &io::Error) {
        self.readers.remove(&id);
        if let Some(generation) = self.generations.get_mut(&id) {
            generation.progress = Progress::Unread;
            generation.fail(error);
        }
    }

    fn poll(&mut self, id: GenerationId, now: Monotonic) {
        let (Some(generation), Some(reader)) =
            (self.generations.get_mut(&id), self.readers.get_mut(&id))
        else {
            return;
        };
        if generation.is_suspect {
            return;
        }
        let change = match reader.poll(&generation.position, now) {
            Ok(Change::None) => return,
            Ok(change) => change,
            Err(error) => return self.close_after(id, &error),
        };

        (generation.changed_at, generation.progress) = (now, Progress::Unread);
        let may_be_banner = self.format.rows.is_none()
            && (1..=BANNER_BYTES_MAX).contains(&generation.position.reach());
        if generation.growth == Growth::None && may_be_banner {
            generation.growth = Growth::Unscanned;
            self.searches.entry(generation.log.clone()).or_insert(now);
        }
        if change == Change::Replaced {
            (generation.is_suspect, self.needs_scan) = (true, true);
        } else if generation.is_unidentified() {
            self.needs_scan = true;
        } else if let Some(content) = reader.content.as_ref().filter(|_| reader.is_spent) {
            let reopened = content.reopen(self.patterns.ratio_max);
            match reopened
                .and_then(|it| Reader::open(it, &mut generation.position, &self.format, now))
            {
                Ok(Some(reopened)) => *reader = reopened,
                Ok(None) => (generation.is_suspect, self.needs_scan) = (true, true),
                Err(error) => self.close_after(id, &error),
            }
        }
    }

    /// Opens queued files, in place of those that have been idle for longest.
    fn open_readers(&mut self, now: Monotonic) -> bool {
        if self.queue.is_empty() {
            return false;
        }
        let (mut idle, mut busy) = (Vec::new(), Vec::new());
        for (id, reader) in &self.readers {
            let Some(generation) = self.generations.get(id) else { continue };
            let is_in_sight = generation.location.is_some();
            if generation.progress == Progress::Read
                || is_in_sight && generation.progress == Progress::Incomplete
            {
                idle.push((std::cmp::Reverse(generation.changed_at), *id));
            } else if is_in_sight
                && !generation.position.is_archive
                && now >= reader.opened_at + TURN
            {
                busy.push(*id);
            }
        }
        idle.sort_unstable();
        let is_archive = |it: &&Reader| it.content.as_ref().is_some_and(|it| it.is_archive());
        let mut archives = self.readers.values().filter(is_archive).count();

        // The oldest come first because others may wait for them. The rest take turns.
        let oldest = self.queue.iter().take(READERS_MAX);
        let in_turn = self.queue.range(self.turns.0..).take(READERS_MAX);
        let ids: Vec<_> = oldest.chain(in_turn.clone()).copied().collect();
        self.turns.0 = in_turn.last().map_or(0, |last| last + 1);

        let mut has_opened = false;
        for id in ids {
            let generation =
                self.generations.get(&id).filter(|it| it.location.is_some() && !it.is_suspect);
            let Some(generation) =
                generation.filter(|_| self.queue.contains(&id) && !self.readers.contains_key(&id))
            else {
                self.queue.remove(&id);
                continue;
            };
            let is_archive = generation.position.is_archive;
            if is_archive && (archives >= ARCHIVES_MAX || self.is_blocked(id, now)) {
                continue;
            }
            if self.readers.len() >= READERS_MAX {
                let closed = idle.pop().map(|(_, id)| id);
                let closed =
                    closed.or_else(|| (!self.is_blocked(id, now)).then(|| busy.pop()).flatten());
                let Some(closed) = closed else { continue };
                self.close(closed, now);
            }

            self.queue.remove(&id);
            let is_open = self.open_reader(id, now);
            archives += usize::from(is_open && is_archive);
            has_opened |= is_open;
        }
        has_opened
    }

    fn open_reader(&mut self, id: GenerationId, now: Monotonic) -> bool {
        let Some(generation) = self.generations.get_mut(&id) else { return false };
        let Some(path) = &generation.location else { return false };
        let mut content = match self.patterns.open(path, generation.position.stat.inode) {
            Ok(Some(content)) => content,
            Ok(None) => {
                self.needs_scan = true;
                return false;
            }
            Err(problem) => {
                generation.problem = Some(problem);
                return false;
            }
        };
        if generation.is_unidentified() && content.stat.size > 0 {
            self.needs_scan = true;
            return false;
        }

        if self.hint.is_none() && self.format.rows.is_none() {
            let start = content.read(0, HEAD_BYTES).unwrap_or_default();
            self.hint = format_hint(&generation.position.path, &start);
        }
        if !content.stat.is_unchanged(&generation.position.stat) {
            generation.changed_at = now;
        }
        match Reader::open(content, &mut generation.position, &self.format, now) {
            Ok(Some(reader)) => {
                (generation.progress, generation.problem) = (Progress::Unread, None);
                self.readers.insert(id, reader);
                return true;
            }
            Ok(None) => (generation.is_suspect, self.needs_scan) = (true, true),
            Err(error) => generation.fail(&error),
        }
        false
    }

    fn close(&mut self, id: GenerationId, now: Monotonic) {
        self.readers.remove(&id);
        if let Some(generation) = self.generations.get_mut(&id).filter(|it| it.location.is_none()) {
            if std::mem::take(&mut generation.position.has_archive) {
                self.unsaved.insert(id);
            }
            self.search_for(id, now);
        }
    }

    /// Adds the records that have been read to `batch`, and advances their positions.
    pub(super) fn emit(&mut self, batch: &mut Batch) {
        let now = batch.now;
        for id in self.readers_in_turn() {
            let Some(generation) = self.generations.get(&id) else { continue };
            if batch.is_full() {
                self.turns.1 = id;
                return;
            }
            if generation.progress == Progress::Read {
                let is_over =
                    now >= generation.changed_at.max(generation.moved_at) + DELETION_GRACE;
                if generation.location.is_none() && (is_over || !self.is_readable(id, generation)) {
                    self.close(id, now);
                }
            } else if !self.is_blocked(id, now) {
                self.emit_generation(id, batch);
            }
        }
    }

    fn emit_generation(&mut self, id: GenerationId, batch: &mut Batch) {
        let Some(mut reader) = self.readers.remove(&id) else { return };
        let Some(generation) = self.generations.get(&id) else { return };
        let supply = generation.supply(&reader, batch.now);
        reader.decoder.follow(|| {
            let others = self.generations_of(&generation.log).rev();
            let earlier = others.filter(|(other, _)| *other < id || generation.is_current);
            earlier.take(PREDECESSORS_MAX).find_map(|(_, it)| it.position.cursor.table())
        });

        let later = self
            .by_log
            .range((generation.log.clone(), id + 1)..=(generation.log.clone(), GenerationId::MAX));
        let next_id = later.map(|(_, id)| *id).next().filter(|next| {
            !generation.is_current
                && self.generations.get(next).is_some_and(|it| it.position.reach() == 0)
        });
        let next = next_id.and_then(|next| self.readers.get_mut(&next));
        reader.decoder.emit(
            &generation.position.path,
            supply,
            next.map(|it| &mut it.decoder),
            batch,
        );
        if let Some(next_id) = next_id
            && let (Some(generation), Some(next)) =
                (self.generations.get_mut(&next_id), self.readers.get_mut(&next_id))
            && !generation.is_unidentified()
            && next.store(&mut generation.position, Supply::More)
        {
            self.unsaved.insert(next_id);
        }

        let Some(generation) = self.generations.get_mut(&id) else { return };
        reader.is_behind = batch.is_full();
        reader.is_spent |= supply == Supply::Ended;
        if !generation.is_unidentified() && reader.store(&mut generation.position, supply) {
            self.unsaved.insert(id);
        }
        let is_settled =
            supply == Supply::Ended || supply == Supply::Idle && self.format.rows.is_some();
        generation.progress = match () {
            () if reader.is_behind || supply == Supply::More || generation.is_suspect => {
                Progress::Unread
            }
            () if is_settled || !reader.has_pending() => Progress::Read,
            () => Progress::Incomplete,
        };

        let archive = reader.content.as_ref().filter(|it| it.is_archive());
        match archive.filter(|_| generation.progress != Progress::Unread) {
            Some(archive)
                if archive.is_incomplete() && batch.now >= generation.changed_at + IDLE_TIMEOUT =>
            {
                // The number of missing bytes is unknown. A restart searches for them again.
                generation.position.unread = generation.position.unread.max(1);
                generation.progress = Progress::Unread;
                generation.fail(&incomplete_archive());
                self.unsaved.insert(id);
            }
            Some(archive) if !archive.is_incomplete() => {
                generation.position.finished = Some(archive.stat.size);
                self.unsaved.insert(id);
            }
            Some(_) => {
                generation.progress = Progress::Incomplete;
                self.readers.insert(id, reader);
            }
            None => drop(self.readers.insert(id, reader)),
        }
    }
}
