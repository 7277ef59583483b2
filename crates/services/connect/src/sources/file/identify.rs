//! Gives each file that a scan has found its generation: a known one, or a new one. All functions do
//! blocking I/O.

use std::collections::{BTreeSet, HashMap};
use std::io;

use keld_config::{InvalidText, other_format};

use super::candidate::{Candidate, Role};
use super::catalog::{Catalog, GenerationId, IgnoreReason, Ignored, LogKey, Now, Progress};
use super::content::{Compression, Inode, START_BYTES, refusal, slice};
use super::decoder::Cursor;
use super::fingerprint::{Fingerprint, HEAD_BYTES, head_sum};
use super::matching::{Relation, Unknown};
use super::patterns::{Entry, Problem, Severity};
use super::position::FilePosition;
use super::rotated_names::{NameAge, directory_of, log_name, name_of, uncompressed};

/// With how many generations of one name, and with how many of one beginning, a file is compared.
const SAME_NAME_MAX: usize = 64;
const SAME_HEAD_MAX: usize = 8;

/// An archive above this size is not examined while it is being written.
const SMALL_ARCHIVE_BYTES: u64 = 1 << 20;

/// Indexes of the generations, which a scan builds only if it has a file to identify.
#[derive(Default)]
pub(super) struct Suspects {
    is_built: bool,
    by_head: BTreeSet<(u64, LogKey, GenerationId)>,
    missing_by_inode: HashMap<Inode, GenerationId>,
}

enum Outcome {
    Done,
    /// The file is examined again by the next scan.
    Retry,
    /// The same, and the log's newer files wait for it.
    Wait,
}

/// Whether `start` has the magic bytes of a POSIX or GNU tar header.
fn is_tar(start: &[u8]) -> bool {
    let magic = slice(start, 257, 265);
    magic.starts_with(b"ustar\0") || magic == b"ustar  \0"
}

/// Sorts a log's files from the oldest to the newest.
fn sort(group: &mut [Candidate]) {
    // Some libraries count upwards, but a late compression may change the modification time.
    let is_compressed = |it: &&Candidate| uncompressed(&it.name()) != it.name();
    let archives = group.iter().filter(is_compressed).count();
    let trusts_times =
        archives == 0 || archives == group.iter().filter(|it| it.is_rotation()).count();
    group.sort_by_cached_key(|it| {
        let age = NameAge::of(&it.name());
        let time = if trusts_times && matches!(age, NameAge::Index(_)) {
            it.entry.stat.modified
        } else {
            0
        };
        (!it.is_rotation(), time, age, it.entry.path.clone())
    });
}

impl Catalog {
    /// Identifies the files of `log`. Returns whether that is complete.
    pub(super) fn identify_all(
        &mut self,
        log: &LogKey,
        mut group: Vec<Candidate>,
        suspects: &mut Suspects,
        now: Now,
    ) -> bool {
        if group.len() > 1 {
            self.build(suspects);
            sort(&mut group);
            // A renamed file takes its own generation before a copy can.
            group.sort_by_key(|it| !self.is_renamed(it, suspects));
        }

        let first_new = self.next_id;
        let since = self.generations_of(log).map(|(_, it)| it.position.since).max();
        let is_complete = self.identify_each(&group, suspects, now);
        if group.iter().any(|it| it.role == Role::Rotated) {
            self.drop_copied_files(log, first_new, since.unwrap_or(self.since));
            self.drop_late_archives(log, first_new);
        }
        is_complete
    }

    fn build(&self, suspects: &mut Suspects) {
        if std::mem::replace(&mut suspects.is_built, true) {
            return;
        }
        for (id, generation) in &self.generations {
            suspects.by_head.insert((generation.position.print.sum, generation.log.clone(), *id));
            if generation.location.is_none() {
                suspects.missing_by_inode.insert(generation.position.stat.inode, *id);
            }
        }
    }

    /// Identifies `candidates` in their order. Returns whether that is complete.
    pub(super) fn identify_each(
        &mut self,
        candidates: &[Candidate],
        suspects: &mut Suspects,
        now: Now,
    ) -> bool {
        let mut is_complete = true;
        for candidate in candidates {
            self.build(suspects);
            match self.identify(candidate, suspects, now) {
                Ok(Outcome::Done) => {}
                Ok(Outcome::Retry) => is_complete = false,
                Ok(Outcome::Wait) => {
                    is_complete = false;
                    break;
                }
                Err(_) if candidate.role == Role::Relative => {
                    self.ignore(candidate, IgnoreReason::Unrelated);
                }
                Err(problem) if problem.severity == Severity::Refusal => {
                    self.ignore(candidate, IgnoreReason::Refused(problem));
                }
                Err(problem) => {
                    is_complete &= candidate.role == Role::Named;
                    self.problems.push(problem);
                }
            }
        }
        is_complete
    }

    fn is_renamed(&self, candidate: &Candidate, suspects: &Suspects) -> bool {
        let stat = &candidate.entry.stat;
        let generation =
            suspects.missing_by_inode.get(&stat.inode).and_then(|id| self.generations.get(id));
        generation.is_some_and(|it| {
            let position = &it.position;
            position.stat.is_same_file(stat) && !position.awaits_copy && !position.is_blank()
        })
    }

    /// Drops the new files that no pattern matches, if they were copied with a log that has not
    /// been rotated. Its copy is followed since a later time than `since`.
    fn drop_copied_files(&mut self, log: &LogKey, first_new: GenerationId, since: i64) {
        let known = || self.generations_of(log).filter(move |(id, _)| *id < first_new);
        let is_copied = known().any(|(_, it)| it.is_current && it.position.since > since);
        if !is_copied || known().any(|(_, it)| it.position.current_until.is_some()) {
            return;
        }
        let copied = self.generations_of(log).filter(|(id, it)| *id >= first_new && !it.is_named);
        for id in copied.map(|(id, _)| id).collect::<Vec<_>>() {
            self.remove(id);
        }
    }

    /// Drops the new archives that no pattern matches and that are older than a known generation.
    /// They are from before the pipe, and only their compression is recent.
    fn drop_late_archives(&mut self, log: &LogKey, first_new: GenerationId) {
        let in_sight = || self.generations_of(log).filter(|(_, it)| it.location.is_some());
        let known = in_sight().filter(|(id, it)| *id < first_new && it.position.is_rotated);
        // Indexes may count upwards, unless a plain file has a lower one than an archive.
        let plain = in_sight().filter(|(_, it)| it.position.is_rotated && !it.position.is_archive);
        let newest_plain = plain.map(|(_, it)| NameAge::of(name_of(it.position.real_path()))).max();
        let ages = known.filter_map(|(_, generation)| {
            let age = NameAge::of(name_of(generation.position.real_path()));
            let is_ordered = !generation.position.is_archive
                || matches!(age, NameAge::Serial(_))
                || newest_plain.as_ref().is_some_and(|it| *it > age);
            is_ordered.then_some(age)
        });
        let Some(oldest) = ages.min() else { return };

        let late = in_sight().filter(|(id, generation)| {
            let age = NameAge::of(name_of(generation.position.real_path()));
            let is_comparable = std::mem::discriminant(&age) == std::mem::discriminant(&oldest);
            *id >= first_new
                && !generation.is_named
                && generation.position.is_archive
                && is_comparable
                && age < oldest
        });
        for id in late.map(|(id, _)| id).collect::<Vec<_>>() {
            self.remove(id);
        }
    }

    fn ignore(&mut self, candidate: &Candidate, reason: IgnoreReason) {
        candidate.blank.into_iter().for_each(|id| self.remove(id));
        let ignored =
            Ignored { entry: candidate.entry.clone(), log: candidate.log.clone(), reason };
        self.ignored.insert(candidate.entry.stat.inode, ignored);
    }

    fn identify(
        &mut self,
        candidate: &Candidate,
        suspects: &mut Suspects,
        now: Now,
    ) -> Result<Outcome, Problem> {
        let Entry { path, stat } = &candidate.entry;
        let Some(mut content) = self.patterns.open(path, stat.inode)? else {
            self.needs_scan = true;
            return Ok(Outcome::Wait);
        };
        let failed = |error: io::Error| Problem::of(path, &error);
        let start = content.read(0, START_BYTES).map_err(failed)?;
        let mut file = Unknown { candidate, name: candidate.name(), content, start };

        // A compressor creates its file before it writes to it.
        let is_compressed = file.content.is_archive() || uncompressed(&file.name) != file.name;
        let is_unready = file.content.is_incomplete()
            || !file.content.is_archive() && file.start.len() < 10
            || file.content.is_archive() && stat.size > SMALL_ARCHIVE_BYTES;
        let original = path.with_file_name(uncompressed(&file.name));
        let has_original = || original != *path && original.exists();
        let is_cut = file.start.is_empty() || file.content.is_incomplete();
        if is_compressed && is_unready && (file.is_being_written(now) || is_cut && has_original()) {
            // An archive that is alone may have the rest of a missing generation.
            let is_alone = !has_original() && self.searches.contains_key(&candidate.log);
            return Ok(if is_alone { Outcome::Wait } else { Outcome::Retry });
        }
        if file.start.is_empty() && file.content.is_incomplete() {
            return Err(failed(incomplete_archive()));
        }
        if file.start.is_empty() && (is_compressed || candidate.role == Role::Relative) {
            self.ignore(candidate, IgnoreReason::Unrelated);
            return Ok(Outcome::Done);
        }
        // One error replaces a dead letter for each line. Some of those lines would also be valid
        // text by chance, and become events.
        let tar = is_tar(&file.start).then_some(InvalidText::Other("a tar archive"));
        if let Some(error) = tar.or_else(|| other_format(&file.start, self.format.encoding)) {
            let reason = format!("{error}: convert it, or leave it out of source.paths");
            return Err(failed(refusal(reason)));
        }

        let mut best = None;
        for id in self.suspects_of(&file, suspects) {
            let relation = self.relation(&mut file, id, now).map_err(failed)?;
            // Of equal generations, the one that went last, and of those the oldest.
            let gone_ms = self.generations.get(&id).and_then(|it| it.position.gone_ms);
            best = best.max(relation.map(|it| (it, gone_ms, std::cmp::Reverse(id))));
        }
        if file.content.is_incomplete() && (file.is_being_written(now) || has_original()) {
            return Ok(Outcome::Retry);
        }

        let best = best.map(|((_, relation), _, id)| (relation, id.0));
        let directory = |catalog: &Self| {
            let generation = catalog.generations.get(&best?.1)?;
            Some(directory_of(generation.position.real_path()).to_owned())
        };
        let former = directory(self);
        let moved = match best {
            Some((Relation::Undecided, _)) => return Ok(Outcome::Wait),
            Some((Relation::Copy | Relation::Stale, id)) => {
                self.note_copy(id, &file);
                // A truncation may replace the part of the log that is not read yet, and leave no
                // trace.
                let is_ahead = self
                    .generations
                    .get(&id)
                    .is_some_and(|it| it.is_current && stat.size > it.position.reach());
                if is_ahead && !file.content.is_archive() && self.format.rows.is_none() {
                    self.ignored.remove(&stat.inode);
                    return Ok(Outcome::Retry);
                }
                None
            }
            Some((relation, id)) => {
                let is_shortened = relation == Relation::Shortened;
                self.continue_in(id, &mut file, is_shortened, now).map_err(failed)?;
                Some(id)
            }
            None if self.is_being_refilled(&file, now) => return Ok(Outcome::Wait),
            None => self.adopt(&mut file, now).map_err(failed)?,
        };
        if let Some((id, generation)) = moved.and_then(|id| self.generations.get_key_value(&id)) {
            suspects.by_head.insert((generation.position.print.sum, generation.log.clone(), *id));
        }

        // The new directory may have later generations, which the scan has not looked for.
        if candidate.role == Role::Relative && directory(self) != former {
            self.needs_scan = true;
            return Ok(Outcome::Wait);
        }
        Ok(Outcome::Done)
    }

    /// The generations that `file` may have. Their number is bounded, and those with the most similar
    /// paths are taken.
    fn suspects_of(&self, file: &Unknown, suspects: &Suspects) -> BTreeSet<GenerationId> {
        let mut ids = BTreeSet::new();
        if file.start.is_empty() {
            return ids;
        }

        let log = &file.candidate.log;
        let key = (log.clone(), GenerationId::MAX);
        let is_namesake = |(other, _): &&(LogKey, GenerationId)| other.name() == log.name();
        let before = self.by_log.range(..key.clone()).rev().take_while(is_namesake);
        let before = before
            .zip(0..SAME_NAME_MAX)
            .take_while(|((other, _), number)| other == log || *number < SAME_HEAD_MAX);
        let after = self.by_log.range(key..).take_while(is_namesake).take(SAME_HEAD_MAX);
        ids.extend(before.map(|(it, _)| it).chain(after).map(|(_, id)| *id));

        // The second sum is that of a file of which nothing has been written.
        let sums =
            [head_sum(slice(&file.start, 0, HEAD_BYTES)), Fingerprint::of_start(&file.start).sum];
        for sum in sums {
            let key = (sum, log.clone(), GenerationId::MAX);
            let before = suspects.by_head.range(..key.clone()).rev().take(SAME_HEAD_MAX);
            let after = suspects.by_head.range(key..).take(SAME_HEAD_MAX);
            ids.extend(before.chain(after).filter(|it| it.0 == sum).map(|it| it.2));
        }
        ids.extend(suspects.missing_by_inode.get(&file.content.stat.inode));
        ids
    }

    fn note_copy(&mut self, id: GenerationId, file: &Unknown) {
        // A log that was compressed and deleted is read through its descriptor for a while, because
        // its writer may not have reopened it.
        if let Some(generation) = self.generations.get_mut(&id)
            && generation.location.is_none()
            && file.content.is_archive()
        {
            if !std::mem::replace(&mut generation.position.is_rotated, true) {
                generation.position.at = Some(file.candidate.entry.path.display().to_string());
            }
            generation.position.has_archive = true;
            self.unsaved.insert(id);
        }
        self.ignore(file.candidate, IgnoreReason::CopyOf(id));
    }

    /// Moves the generation `id` to `file`.
    fn continue_in(
        &mut self,
        id: GenerationId,
        file: &mut Unknown,
        is_shortened: bool,
        now: Now,
    ) -> io::Result<()> {
        let (candidate, stat) = (file.candidate, file.content.stat);
        let is_skipped = self.is_skipped_archive(file);
        let Some(generation) = self.generations.get_mut(&id) else { return Ok(()) };
        let position = &mut generation.position;
        let is_same_file = stat.is_same_file(&position.stat)
            && !position.awaits_copy
            && position.is_archive == file.content.is_archive();
        let is_log = candidate.role == Role::Named && !candidate.is_rotation();
        position.current_until = position.current_until.filter(|_| !is_log);
        let mut lost = None;

        if !is_same_file {
            let length = file.content.length()?;
            let missed = position.length().saturating_sub(length.max(position.reach()));
            if (is_shortened || position.awaits_copy)
                && stat.inode != position.stat.inode
                && missed > 0
            {
                let FilePosition { path, gone_ms, since, .. } = position.clone();
                let cursor = Cursor::at(length.max(position.reach()));
                lost = Some(FilePosition {
                    path,
                    cursor,
                    gone_ms,
                    since,
                    unread: missed,
                    is_rotated: true,
                    ..FilePosition::default()
                });
            }
            if is_shortened {
                if length < position.reach() {
                    position.cursor = Cursor::at(length);
                }
                position.print = Fingerprint::of(&mut file.content, position.reach())?;
            }

            // An earlier release may have read the rest of a log that it had seen go.
            let was_read = position.finished == Some(stat.size)
                || is_skipped && position.stat.size == 0 && position.gone_ms < Some(now.wall_ms);
            let is_read =
                was_read || length <= position.cursor.end() && !file.content.is_incomplete();
            position.is_archive = file.content.is_archive();
            position.finished = (position.is_archive && is_read).then_some(stat.size);
            position.unread =
                if is_read { 0 } else { length.saturating_sub(position.cursor.end()) };
            position.stat = stat;
            // The files that were copied with a log are not its new generations.
            if is_log && !position.is_rotated && position.reach() > 0 {
                position.since = position.since.max(now.wall_ms.saturating_mul(1_000_000));
            }
            generation.progress =
                if position.finished.is_some() { Progress::Read } else { Progress::Unread };
            (generation.changed_at, generation.is_suspect) = (now.monotonic, false);
            // So that `bind` records the new place.
            position.gone_ms.get_or_insert(now.wall_ms);
            self.readers.remove(&id);
        }

        let is_followed = self.patterns.matches(&position.path);
        if !is_followed {
            position.path.clone_from(&candidate.path);
        }
        let is_elsewhere =
            directory_of(&candidate.log.path()) != directory_of(&generation.log.path());
        generation.location = None;
        if !is_followed || is_elsewhere && log_name(&file.name) == file.name {
            self.assign(id, &candidate.log);
        }
        candidate.blank.into_iter().for_each(|id| self.remove(id));
        self.bind(
            id,
            &Entry { path: candidate.entry.path.clone(), stat },
            candidate.role == Role::Named,
            now,
        );
        if let Some(lost) = lost {
            self.insert(lost, None, now);
        }
        Ok(())
    }

    /// Whether `file` is an archive whose lines an earlier release has read before the compression.
    fn is_skipped_archive(&self, file: &Unknown) -> bool {
        let until_ms = self.skipped.and_then(|skipped| match file.content.compression()? {
            Compression::Gzip if self.patterns.names_archive(&file.candidate.path) => None,
            Compression::Gzip => skipped.gzip_until_ms,
            _ => skipped.others_until_ms,
        });
        until_ms.is_some_and(|until| file.content.stat.modified / 1_000_000 <= until)
    }

    /// Makes `file` a new generation, if it is to be read.
    fn adopt(&mut self, file: &mut Unknown, now: Now) -> io::Result<Option<GenerationId>> {
        let (candidate, stat, is_archive) =
            (file.candidate, file.content.stat, file.content.is_archive());
        let is_named = candidate.role == Role::Named;
        let is_unwanted = is_archive
            && !self.patterns.reads_all_archives
            && is_named
            && !self.patterns.names_archive(&candidate.path);
        if is_unwanted || candidate.role == Role::Relative {
            if is_unwanted && self.generations.is_empty() {
                let warning = format!("{} is not read: set source.gzip=all", candidate.path);
                self.problems.push(Problem::warning(warning));
            }
            self.ignore(candidate, IgnoreReason::Unrelated);
            return Ok(None);
        }

        let is_skipped = self.skipped.is_some_and(|it| it.all) || self.is_skipped_archive(file);
        let end =
            if is_skipped && !is_archive { stat.size } else { self.skip_moved_lines(file, now)? };
        let mut position = FilePosition {
            path: candidate.path.clone(),
            log: Some(candidate.log.path()),
            cursor: Cursor::at(end),
            print: match end {
                0 => Fingerprint::of_start(&file.start),
                _ => Fingerprint::of(&mut file.content, end)?,
            },
            stat,
            unread: if is_skipped { 0 } else { stat.size - end },
            since: self
                .generations_of(&candidate.log)
                .next_back()
                .map_or(self.since, |(_, it)| it.position.since),
            finished: (is_skipped && is_archive).then_some(stat.size),
            is_archive,
            is_rotated: candidate.fits_scheme,
            // So that `bind` records the place.
            gone_ms: Some(now.wall_ms),
            ..FilePosition::default()
        };
        if is_named && !(self.format.rows.is_some() && file.start.is_empty()) {
            self.supersede(candidate);
        }
        if let Some(blank) = candidate.blank.and_then(|id| self.generations.get(&id)) {
            position.is_rotated = blank.position.is_rotated;
            position.current_until = blank.position.current_until;
        }
        candidate.blank.into_iter().for_each(|id| self.remove(id));

        let is_finished = position.finished.is_some();
        let id = self.insert(position, None, now);
        self.bind(id, &Entry { path: candidate.entry.path.clone(), stat }, is_named, now);
        if let Some(generation) = self.generations.get_mut(&id).filter(|_| !is_finished) {
            generation.progress = Progress::Unread;
        }
        Ok(Some(id))
    }

    /// Notes that a new generation has taken the path of the log's earlier ones.
    fn supersede(&mut self, candidate: &Candidate) {
        let recent = self.generations_of(&candidate.log).rev().take(SAME_NAME_MAX);
        let earlier = recent.filter(|(_, generation)| {
            !generation.is_named
                && !generation.position.is_rotated
                && generation.position.path == candidate.path
        });
        for id in earlier.map(|(id, _)| id).collect::<Vec<_>>() {
            if let Some(generation) = self.generations.get_mut(&id) {
                generation.position.is_rotated = true;
                self.unsaved.insert(id);
            }
        }
    }
}

/// The error of an archive that lacks its end.
pub(super) fn incomplete_archive() -> io::Error {
    refusal("the archive is incomplete: restore it, or remove it".to_owned())
}
