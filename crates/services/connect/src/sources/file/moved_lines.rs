//! Finds lines that were read at another offset of a file: in a log whose first lines were removed,
//! and in a file to which a log was appended. All functions do blocking I/O.

use std::collections::HashMap;
use std::io;
use std::sync::LazyLock;

use regex::bytes::Regex;

use super::candidate::Role;
use super::catalog::{Catalog, Generation, GenerationId, LogKey, Now, Progress};
use super::content::{Content, READ_BYTES, index, slice};
use super::decoder::Cursor;
use super::fingerprint::{Comparison, Fingerprint, HEAD_BYTES, SAMPLE_BYTES, line_sum, line_sums};
use super::matching::Unknown;
use super::position::FilePosition;
use super::reader::Reader;

/// How many of a log's last generations are compared.
const RECENT_MAX: usize = 8;

/// How much of the end of a file is compared with its successor.
const END_BYTES_MAX: u64 = 1 << 20;

/// For how long a truncated log may get its last lines back, in milliseconds.
const REFILL_MS: i64 = 3000;

/// This many equal lines with times are not written twice by chance.
const TIMED_LINES: usize = 4;

/// The same for lines without milliseconds that follow a changed line.
const LATE_TIMED_LINES: usize = 16;

/// A time of day or a Unix time. A group matches if it has milliseconds.
static TIME: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?-u)(?:[0-2][0-9]:[0-5][0-9]:[0-6][0-9]|\b[12][0-9]{9})([.,]?[0-9]{3})?";
    Regex::new(pattern).expect("a valid expression")
});

/// Reads the complete lines before `limit`.
struct LineScanner {
    chunk: Vec<u8>,
    /// The byte position of `chunk`, and the next line's index in it.
    first: u64,
    next: usize,
    limit: u64,
    /// The limit once an overlap is found. An edit may have made the lines longer.
    overlap_limit: u64,
}

impl LineScanner {
    fn new(first: u64, limit: u64) -> Self {
        Self { chunk: Vec::new(), first, next: 0, limit, overlap_limit: limit }
    }

    /// The next line and the byte position after it. A long line may lack its start.
    fn read(&mut self, content: &mut Content) -> io::Result<Option<(&[u8], u64)>> {
        loop {
            let start = self.next;
            if let Some(at) = self.chunk.iter().skip(start).position(|it| *it == b'\n') {
                self.next = start + at + 1;
                let end = self.next as u64;
                return Ok(Some((slice(&self.chunk, start as u64, end), self.first + end)));
            }

            let fetched = self.first + self.chunk.len() as u64;
            let more = content.read(fetched, self.limit.min(fetched + READ_BYTES))?;
            if more.is_empty() {
                return Ok(None);
            }
            let dropped = start.max(self.chunk.len().saturating_sub(index(SAMPLE_BYTES)));
            self.chunk.drain(..dropped);
            self.chunk.extend(more);
            (self.first, self.next) = (self.first + dropped as u64, 0);
        }
    }
}

/// Consecutive lines of a file that are among the last lines of a generation, in their order.
#[derive(Clone, Copy, Default, Debug)]
struct Overlap {
    /// Whether the first of them is the first line that was scanned.
    is_at_start: bool,
    /// Whether they follow other lines, and lack the generation's first line that is compared.
    is_late: bool,
    /// The indexes of the first line and after the last one, among those of the generation.
    first: usize,
    next: usize,
    lines: usize,
    /// How many occur only once in the generation, and how many of those have a time.
    unique: usize,
    timed: usize,
    has_milliseconds: bool,
    /// Whether they end with the generation's last line.
    is_complete: bool,
    /// The byte position after them.
    end: u64,
}

impl Overlap {
    /// Whether a program is unlikely to have written these lines again. `known` is the number of
    /// the generation's lines that are compared.
    fn is_distinctive(&self, known: usize) -> bool {
        if self.is_late {
            return self.timed
                >= if self.has_milliseconds { TIMED_LINES } else { LATE_TIMED_LINES };
        }
        let is_suffix = self.is_complete && (self.is_at_start || self.lines == known);
        let is_exact = self.is_at_start && self.lines == self.next - self.first;
        self.timed >= TIMED_LINES
            || is_suffix && (self.timed >= 2 || self.has_milliseconds)
            || is_suffix && is_exact && self.unique >= 3
    }
}

/// Finds the lines with the checksums `sums` among those of `scanner`. The bytes before them can
/// be compared too if the lines are the last ones of `print`.
fn find_overlap(
    content: &mut Content,
    mut scanner: LineScanner,
    sums: &[u32],
    print: Option<&Fingerprint>,
) -> io::Result<Option<Overlap>> {
    let mut known = HashMap::with_capacity(sums.len());
    for (at, sum) in sums.iter().enumerate() {
        known.entry(*sum).and_modify(|it: &mut (usize, bool)| it.1 = false).or_insert((at, true));
    }

    let (mut run, mut found): (Option<Overlap>, Option<Overlap>) = (None, None);
    let (mut number, mut changed) = (0_usize, 0_usize);
    while !sums.is_empty()
        && found.is_none_or(|it| it.next < sums.len())
        && let Some((line, end)) = scanner.read(content)?
    {
        number += 1;
        let sum = line_sum(line);
        let Some(&(first, is_unique)) = known.get(&sum) else {
            run = run.filter(|_| found.is_some());
            changed += 1;
            continue;
        };
        let time = TIME.captures(line).filter(|_| is_unique);

        // Any lines may have been deleted. A changed line takes the place of a known one.
        let edits = std::mem::take(&mut changed);
        let continued = run.filter(|_| edits == 0 || time.is_some()).and_then(|run| {
            let skipped = sums.get(run.next..)?.iter().position(|it| *it == sum)?;
            (skipped >= edits).then_some(Overlap { next: run.next + skipped + 1, ..run })
        });
        // The first line may be cut. The lines above one that has moved down may be new.
        let is_late = number > 2 && first > 0 && found.is_none();
        let is_at_start = number == 1;
        let started =
            Overlap { is_at_start, is_late, first, next: first + 1, ..Overlap::default() };
        run = continued.or((!is_late || number <= first + 1).then_some(started));
        let Some(run) = &mut run else { continue };

        run.lines += 1;
        run.unique += usize::from(is_unique);
        run.timed += usize::from(time.is_some());
        run.has_milliseconds |= time.is_some_and(|it| it.get(1).is_some());
        (run.is_complete, run.end) = (sums.last() == Some(&sum), end);

        // A stack trace has its time only in its first line.
        let tail = match print.filter(|_| run.is_complete && run.unique > 0) {
            Some(print) => print.tail_before(content, end)?,
            None => None,
        };
        if run.is_distinctive(sums.len()) || tail.is_some_and(|it| TIME.is_match(&it)) {
            found = Some(*run);
            scanner.limit = scanner.overlap_limit;
        }
    }
    Ok(found)
}

/// Whether `content`, which has the generation at `host`, continues at that position with a copy
/// of the generation at `copied`.
fn has_copy_next(host: &FilePosition, content: &mut Content, copied: &FilePosition) -> bool {
    let offset = host.reach();
    let Ok(start) = content.read(offset, offset + HEAD_BYTES) else { return false };
    if offset == 0 || copied.print.head == 0 || copied.is_continued {
        return false;
    }

    // A program may write the same lines to a renamed log and to its successor, but not to a copy.
    let is_copy = host.stat.created > copied.stat.created && copied.reach() > 0;
    let is_timed = TIME.is_match(slice(&start, 0, copied.print.head));
    match copied.print.compare_from(content, offset, copied.reach()) {
        Ok(Comparison::Covers) => is_copy || is_timed,
        Ok(Comparison::Shorter(verified)) => {
            is_copy && verified > 0 || is_timed && verified >= HEAD_BYTES
        }
        Ok(Comparison::Differs) | Err(_) => false,
    }
}

/// The byte position near the end of `content` at which the generation at `copied` starts.
fn find_start(content: &mut Content, copied: &FilePosition) -> io::Result<Option<u64>> {
    let length = content.length()?;
    let from = length.saturating_sub(copied.length() + END_BYTES_MAX);
    let mut scanner = LineScanner::new(from, length);
    while let Some((line, end)) = scanner.read(content)? {
        let start = end - line.len() as u64;
        if start > 0
            && copied.print.has_first_sample(line)
            && TIME.is_match(slice(line, 0, copied.print.head))
            && copied.print.compare_from(content, start, 0)? == Comparison::Covers
        {
            return Ok(Some(start));
        }
    }
    Ok(None)
}

impl Catalog {
    /// The generation that has last left the name of `log`, if that was recent.
    fn predecessor(&self, log: &LogKey) -> Option<(GenerationId, &Generation)> {
        let mut recent = self.generations_of(log).rev().take(RECENT_MAX);
        recent.find(|(_, it)| it.position.current_until.is_some() && !it.position.is_blank())
    }

    /// Whether `file` was just truncated, and grows so fast that its last lines may be coming back.
    pub(super) fn is_being_refilled(&self, file: &Unknown, now: Now) -> bool {
        let is_just_truncated = |(_, Generation { position, .. }): (GenerationId, &Generation)| {
            position.awaits_copy && position.gone_ms.is_some_and(|it| now.wall_ms - it < REFILL_MS)
        };
        file.content.stat.size >= READ_BYTES
            && file.is_being_written(now)
            && self.predecessor(&file.candidate.log).is_some_and(is_just_truncated)
    }

    /// The length of the start of the new `file` that its log's last generation has too.
    pub(super) fn skip_moved_lines(&mut self, file: &mut Unknown, now: Now) -> io::Result<u64> {
        if self.format.rows.is_some() || file.content.is_archive() || file.start.is_empty() {
            return Ok(0);
        }
        let Some((id, generation)) = self.predecessor(&file.candidate.log) else { return Ok(0) };
        let (position, size) = (&generation.position, file.content.stat.size);
        let is_log = file.candidate.role == Role::Named && !file.candidate.is_rotation();

        if self.is_readable(id, generation) {
            return if is_log { self.skip_lines_of_readable(id, file, now) } else { Ok(0) };
        }

        // A rotated file has the lines if the log was appended to it.
        let limit = match is_log {
            true => position.reach().saturating_sub(1),
            false if position.awaits_copy && !position.is_continued => size,
            false => 0,
        };
        let print = &position.print;
        let scanner = LineScanner { overlap_limit: size, ..LineScanner::new(0, limit.min(size)) };
        let Some(overlap) = find_overlap(&mut file.content, scanner, &print.lines, Some(print))?
        else {
            return Ok(0);
        };
        if overlap.is_complete {
            self.hand_over(id, size - overlap.end);
        } else if let Some(generation) = self.generations.get_mut(&id) {
            generation.position.went_unseen = false;
            self.unsaved.insert(id);
        }
        Ok(overlap.end)
    }

    /// Like [`Self::skip_moved_lines`], if the former file is in sight or open. It is read to its end,
    /// so the new one is compared with that.
    fn skip_lines_of_readable(
        &mut self,
        id: GenerationId,
        file: &mut Unknown,
        now: Now,
    ) -> io::Result<u64> {
        let former = self.open_generation(id, None).filter(|it| !it.is_archive());
        let (Some(mut former), Some(generation)) = (former, self.generations.get_mut(&id)) else {
            return Ok(0);
        };
        let position = &mut generation.position;
        let (length, size) = (former.stat.size, file.content.stat.size);
        let is_rotated = generation.location.is_some() || position.is_rotated;
        let compared = if is_rotated { size + SAMPLE_BYTES } else { length };
        let from = length.saturating_sub(compared.min(END_BYTES_MAX));
        let last = former.read(from, length)?;

        let limit = size.min(length.saturating_sub(1));
        let overlap_limit = if is_rotated { limit } else { size };
        let scanner = LineScanner { overlap_limit, ..LineScanner::new(0, limit) };
        let sums = line_sums(&last, from > 0, usize::MAX);
        let is_proven = |it: &Overlap| !is_rotated || it.is_complete && it.timed >= TIMED_LINES;
        let overlap = find_overlap(&mut file.content, scanner, &sums, None)?;
        let Some(Overlap { end, .. }) = overlap.filter(is_proven) else { return Ok(0) };

        // A deleted file does not survive a restart, so the new one takes over its unread lines.
        let unread = slice(&last, position.reach().saturating_sub(from), length - from);
        let start = end.saturating_sub(unread.len() as u64);
        let takes_over = !is_rotated
            && position.reach() >= from
            && position.reach() == position.cursor.end()
            && file.content.read(start, end)? == unread;
        if !takes_over {
            return Ok(end);
        }
        position.print = Fingerprint::of(&mut former, length)?;
        (position.cursor, position.unread) = (Cursor::at(length), 0);
        self.readers.remove(&id);
        self.unsaved.insert(id);
        let reader = Reader::open(former, position, &self.format, now.monotonic);
        self.readers.extend(reader.ok().flatten().map(|reader| (id, reader)));
        Ok(start)
    }

    /// Notes that another generation has the next `bytes` after the position of the missing `id`.
    fn hand_over(&mut self, id: GenerationId, bytes: u64) {
        let Some(Generation { position, progress, .. }) = self.generations.get_mut(&id) else {
            return;
        };
        let pending = position.reach() - position.cursor.end();
        position.unread = position.unread.saturating_sub(bytes + pending);
        (position.is_continued, position.went_unseen) = (true, false);
        *progress = Progress::Read;
        self.readers.remove(&id);
        self.unsaved.insert(id);
    }

    /// Whether the next bytes of the open, rotated file `id` are a copy of a later generation. The
    /// file then waits until that generation is missing.
    pub(super) fn awaits_successor(&mut self, id: GenerationId) -> bool {
        let (Some(generation), Some(reader)) =
            (self.generations.get(&id), self.readers.get_mut(&id))
        else {
            return false;
        };
        let may_have_copy = generation.is_rotated_file()
            && self.format.rows.is_none()
            && reader.has_more()
            && reader.fetched() == generation.position.reach();
        let Some(content) = reader.content.as_mut().filter(|it| may_have_copy && !it.is_archive())
        else {
            return false;
        };

        let later = self
            .by_log
            .range((generation.log.clone(), id + 1)..=(generation.log.clone(), GenerationId::MAX));
        let mut later = later.rev().take(RECENT_MAX).filter_map(|(_, id)| self.generations.get(id));
        later.any(|it| has_copy_next(&generation.position, content, &it.position))
    }

    /// Lets the rotated files of `log` skip the lines that were read before they were appended.
    pub(super) fn skip_appended_copies(&mut self, log: &LogKey) {
        if self.format.rows.is_some() {
            return;
        }
        let recent = self.generations_of(log).rev().take(RECENT_MAX).filter(|(id, it)| {
            !self.is_readable(*id, it) && !it.position.is_continued && !it.position.is_blank()
        });
        let missing: Vec<_> = recent.map(|(id, _)| id).collect();

        for id in missing.into_iter().rev() {
            let hosts = self.generations_of(log).rev();
            let hosts = hosts.filter(|(host, it)| *host < id && it.is_rotated_file());
            let hosts: Vec<_> = hosts.take(RECENT_MAX).map(|(host, _)| host).collect();
            // The reader of a file reports its errors.
            for host in hosts {
                if self.skip_appended_copy(host, id).unwrap_or(false) {
                    break;
                }
            }
        }
    }

    /// Returns whether the file of `host` has a copy of the missing generation `id`.
    fn skip_appended_copy(&mut self, host: GenerationId, id: GenerationId) -> io::Result<bool> {
        let (Some(own), Some(copied)) = (self.generations.get(&host), self.generations.get(&id))
        else {
            return Ok(false);
        };
        let (own, copied) = (&own.position, &copied.position);
        // A host with a backlog reads on into a copy of which no line has been written.
        let may_be_ahead =
            copied.reach() == 0 && !own.is_archive && own.stat.modified >= copied.stat.modified;
        let is_possible = own.unread > 0 || may_be_ahead && copied.unread > 0;
        let Some(mut content) = is_possible.then(|| self.open_generation(host, None)).flatten()
        else {
            return Ok(false);
        };
        let (offset, length) = (own.reach(), content.length()?);

        let (start, end) = if has_copy_next(own, &mut content, copied) {
            // Lines that are only in the reader's memory are written first.
            if self.readers.get(&id).is_some_and(|it| offset + it.fetched() > length) {
                return Ok(true);
            }
            (offset, length.min(offset + copied.reach()))
        } else if may_be_ahead {
            let Some(start) = find_start(&mut content, copied)? else { return Ok(false) };
            (start, offset)
        } else if offset > 0 && copied.print.has_head(&content.read(offset, offset + HEAD_BYTES)?) {
            // The copy lacks the last lines that were read, and another copy follows it.
            let scanner = LineScanner::new(offset, offset + copied.reach());
            match find_overlap(&mut content, scanner, &copied.print.lines, None)? {
                Some(overlap) if overlap.timed > 0 => (offset, overlap.end),
                _ => return Ok(false),
            }
        } else {
            return Ok(false);
        };
        let rest = length.saturating_sub(start + copied.reach());

        if end > offset {
            let print = Fingerprint::of(&mut content, end)?;
            let Some(generation) = self.generations.get_mut(&host) else { return Ok(false) };
            let position = &mut generation.position;
            (position.cursor, position.print) = (Cursor::at(end), print);
            (position.stat, position.unread) = (content.stat, length - end);
            (generation.progress, generation.awaits_successor) = (Progress::Unread, false);
            self.readers.remove(&host);
            self.unsaved.insert(host);
        }
        self.hand_over(id, rest);
        Ok(true)
    }
}
