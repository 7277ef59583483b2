//! Looks for the generations that a log has had between the one that the pipe last saw under its
//! name and the current one. All functions do blocking I/O.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::candidate::{Candidate, Role};
use super::catalog::{Catalog, Generation, GenerationId, IgnoreReason, LogKey, Now};
use super::content::Stat;
use super::directories::{Directories, link_target};
use super::identify::Suspects;
use super::patterns::Entry;
use super::position::Gap;
use super::rotated_names::{NameAge, directory_of, is_rotated_name, name_of, uncompressed};
use super::rotation_scheme::{Fit, RotationScheme, numbered_namesakes};

/// How many of a log's last generations show how it rotates.
const EXAMPLES_MAX: usize = 8;

/// For how long a program may write to a log after its successor was created, in nanoseconds.
const REOPEN_DELAY_MAX_NS: i64 = 60_000_000_000;

/// How many files a failure names.
const UNCERTAIN_MAX: usize = 8;

/// A log that a generation has left.
struct Rotation {
    log: LogKey,
    /// The path for the records of its generations.
    path: String,
    /// The log's path without symbolic links.
    real_path: String,
    /// When the pipe last saw that generation under the log's name, in nanoseconds since the epoch.
    seen: i64,
    /// The file that has the name now.
    current: Option<Stat>,
    /// Whether the log was empty, so that no content shows where its next lines went.
    was_empty: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Verdict {
    Generation,
    Uncertain,
    Foreign,
}

fn is_archive(path: &Path) -> bool {
    path.to_str().is_some_and(|it| uncompressed(it) != it)
}

impl Rotation {
    /// A generation is created after its predecessor was last seen, and is complete before the
    /// current file is created, or truncated.
    fn judge_by_times(&self, Entry { path, stat }: &Entry) -> Verdict {
        let end =
            self.current.map(|it| if it.created > self.seen { it.created } else { it.modified });
        match end {
            _ if stat.created == 0 => Verdict::Uncertain,
            _ if stat.created < self.seen => Verdict::Foreign,
            _ if is_archive(path) => Verdict::Generation,
            Some(end) if stat.created > end || stat.modified - end > REOPEN_DELAY_MAX_NS => {
                Verdict::Foreign
            }
            Some(end) if stat.modified <= end => Verdict::Generation,
            _ => Verdict::Uncertain,
        }
    }
}

impl Catalog {
    /// Notes that the generation `id` may have left the name of its log since the last scan.
    pub(super) fn note_rotation(&mut self, id: GenerationId, now: Now) {
        let Some(generation) = self.generations.get_mut(&id).filter(|it| it.position.was_written())
        else {
            return;
        };
        let mut seen = self.looked_ms.saturating_mul(1_000_000);
        if self.looked_ms < self.watched_since_ms {
            seen = seen.min(generation.position.stat.modified);
        }
        generation.position.current_until.get_or_insert(seen);
        self.searches.entry(generation.log.clone()).or_insert(now.monotonic);
        self.unsaved.insert(id);
    }

    /// Identifies the middle generations of `log`, and notes those that are gone or uncertain.
    /// `is_complete` is whether its other files are identified. Returns whether it is settled.
    pub(super) fn find_middle_generations(
        &mut self,
        log: &LogKey,
        is_complete: bool,
        directories: &mut Directories,
        suspects: &mut Suspects,
        now: Now,
    ) -> bool {
        let has_left = |(_, it): &(GenerationId, &Generation)| it.position.current_until.is_some();
        let Some((_, generation)) = self.generations_of(log).find(has_left) else {
            return is_complete;
        };
        let seen = generation.position.current_until.unwrap_or(0).max(generation.position.since);

        let rotation = self.rotation(generation, seen);
        let (mut is_complete, mut gap) = (is_complete, None);
        if let Some(rotation) = &rotation {
            let (candidates, uncertain) = self.judge(rotation, directories);
            for candidate in &candidates {
                self.ignored.remove(&candidate.entry.stat.inode);
            }
            let first_new = self.next_id;
            is_complete &= self.identify_each(&candidates, suspects, now);
            self.reorder(log, first_new);
            gap = (!uncertain.is_empty()).then_some(Gap::Uncertain(uncertain));
        }
        let mut ids: Vec<_> = self.generations_of(log).filter(has_left).map(|(id, _)| id).collect();
        let Some(&first) = ids.first().filter(|_| is_complete && !self.needs_scan) else {
            return false;
        };

        // The oldest rotated file keeps the gap, which is judged again for as long as that is in
        // sight.
        let oldest = self.generations_of(log).find(|(id, it)| {
            it.is_rotated_file() && (*id == first || it.position.stat.modified >= seen)
        });
        let oldest = oldest.map(|(id, _)| id);
        if seen < self.watched_since_ms.saturating_mul(1_000_000) {
            let deleted = || self.deleted_generation(rotation.as_ref()?, oldest?, directories);
            gap = gap.or_else(deleted);
        }
        ids.extend(oldest);

        let has_current = self.generations_of(log).any(|(_, it)| it.is_current);
        let is_searched = self.searches.contains_key(log);
        for id in ids {
            let Some(Generation { position, location, .. }) = self.generations.get_mut(&id) else {
                continue;
            };
            let before = (position.current_until.take(), position.gap.clone());
            if location.is_some() || position.is_blank() || position.gap.is_none() {
                position.gap = gap.clone().filter(|_| id == oldest.unwrap_or(first));
                let is_open =
                    position.gap.is_some() || !has_current || location.is_none() && is_searched;
                position.current_until = is_open.then(|| before.0.unwrap_or(seen));
            }
            if before != (position.current_until, position.gap.clone()) {
                position.is_reported &= location.is_none();
                self.unsaved.insert(id);
            }
        }
        gap.is_none()
    }

    /// Numbers the generations from `first_new` on, and the newer ones that the scan has found
    /// before them, by their age.
    fn reorder(&mut self, log: &LogKey, first_new: GenerationId) {
        let age = |it: &Generation| (it.is_current, it.position.stat.modified);
        let Some(oldest) = self.generations.get(&first_new).map(age) else { return };
        let newer = self.generations_of(log).filter(|(id, it)| {
            let is_unopened = it.location.is_some() && !self.readers.contains_key(id);
            is_unopened && (*id >= first_new || age(it) > oldest)
        });
        let mut newer: Vec<_> = newer.map(|(id, it)| (age(it), id)).collect();
        newer.sort_unstable();
        newer.into_iter().for_each(|(_, id)| self.renumber(id));
    }

    /// `None` if the log is not followed any more, or none of its files has moved.
    fn rotation(&self, generation: &Generation, seen: i64) -> Option<Rotation> {
        let (log, path) = (generation.log.clone(), generation.log.path());
        let has_moved = self.generations_of(&log).any(|(_, it)| it.position.real_path() != path);
        let was_empty = generation.position.is_blank() || generation.is_current;
        if !has_moved && !was_empty || !self.patterns.matches(&generation.position.path) {
            return None;
        }

        let beside = || directory_of(&path).canonicalize().ok().map(|it| it.join(log.name()));
        let real_path = link_target(Path::new(&path))
            .or_else(|| beside().map(|it| it.display().to_string()))
            .unwrap_or_else(|| path.clone());
        let current = Stat::at(Path::new(&path));
        let path =
            if self.patterns.matches(&path) { path } else { generation.position.path.clone() };
        Some(Rotation { log, path, real_path, seen, current, was_empty })
    }

    /// The unknown files that have changed since the log was last seen, and whose paths are like
    /// those of its rotated files.
    fn lookalikes(&self, rotation: &Rotation, directories: &mut Directories) -> Vec<(Entry, Fit)> {
        let mut fits: BTreeMap<PathBuf, Fit> = BTreeMap::new();
        for (_, generation) in self.generations_of(&rotation.log).rev().take(EXAMPLES_MAX) {
            let example = generation.position.real_path();
            let scheme = RotationScheme::new(&rotation.real_path, example);
            // The former target of a symbolic link may lie among the logs of other programs.
            let is_example = !generation.is_current
                && example != rotation.real_path
                && (scheme.has_log_name()
                    || generation.location.is_some() && rotation.current.is_some());
            if is_example {
                for (path, fit) in scheme.files(directories) {
                    fits.entry(path).and_modify(|it| *it = fit.max(*it)).or_insert(fit);
                }
            }
        }
        let has_example = self.generations_of(&rotation.log).any(|(_, it)| it.is_rotated_file());
        if rotation.was_empty && !has_example {
            for path in numbered_namesakes(&rotation.real_path, directories) {
                fits.entry(path).or_insert(Fit::Similar);
            }
        }

        let is_unknown = |Entry { path, stat }: &Entry| {
            let has_it =
                |it: &Generation| it.location.is_some() && it.position.stat.inode == stat.inode;
            let ignored = self.ignored.get(&stat.inode);
            stat.modified >= rotation.seen
                && rotation.current.is_none_or(|it| it.inode != stat.inode)
                && ignored.is_none_or(|it| matches!(it.reason, IgnoreReason::Unrelated))
                && !self.generations_of(&rotation.log).any(|(_, it)| has_it(it))
                && !self.patterns.matches(&path.to_string_lossy())
                && !self.generations.values().any(has_it)
                && self.patterns.may_search(path)
        };
        let entry =
            |(path, fit): (PathBuf, Fit)| Some((Entry { stat: Stat::at(&path)?, path }, fit));
        fits.into_iter().filter_map(entry).filter(|(entry, _)| is_unknown(entry)).collect()
    }

    /// The files that are generations of the log, from the oldest, and the paths of those that may
    /// be.
    fn judge(
        &self,
        rotation: &Rotation,
        directories: &mut Directories,
    ) -> (Vec<Candidate>, Vec<String>) {
        let mut files = self.lookalikes(rotation, directories);
        files.sort_by_cached_key(|(Entry { path, stat }, _)| {
            (stat.modified, stat.created, NameAge::of(name_of(&path.to_string_lossy())))
        });

        // Two generations are not written at the same time.
        let known = self.generations_of(&rotation.log).map(|(_, it)| it);
        let known = known.filter(|it| it.is_rotated_file() && !it.position.is_archive);
        let new = files.iter().filter(|(entry, fit)| {
            *fit > Fit::Similar
                && !is_archive(&entry.path)
                && rotation.judge_by_times(entry) == Verdict::Generation
        });
        let periods: Vec<_> =
            known.map(|it| it.position.stat).chain(new.map(|(it, _)| it.stat)).collect();
        let overlaps = |file: &Stat| {
            let mut others = periods.iter().filter(|it| it.inode != file.inode);
            others.any(|it| it.created < file.modified && file.created < it.modified)
        };

        let (mut candidates, mut uncertain) = (Vec::new(), Vec::new());
        for (entry, fit) in files {
            let is_alone = is_archive(&entry.path) || !overlaps(&entry.stat);
            let verdict = match (fit, rotation.judge_by_times(&entry)) {
                (Fit::Certain, _) => Verdict::Generation,
                (Fit::Ambiguous, Verdict::Generation) if is_alone => Verdict::Generation,
                (_, Verdict::Foreign) => Verdict::Foreign,
                _ => Verdict::Uncertain,
            };
            if verdict == Verdict::Generation {
                candidates.push(Candidate {
                    entry,
                    log: rotation.log.clone(),
                    path: rotation.path.clone(),
                    role: Role::Rotated,
                    fits_scheme: true,
                    blank: None,
                });
            } else if verdict == Verdict::Uncertain && entry.stat.size > 0 {
                uncertain.push(entry.path.display().to_string());
            }
        }
        uncertain.truncate(UNCERTAIN_MAX);
        (candidates, uncertain)
    }

    /// A generation after `oldest` that the indexes of the rotated files imply, and that the pipe
    /// has never seen.
    fn deleted_generation(
        &self,
        rotation: &Rotation,
        oldest: GenerationId,
        directories: &mut Directories,
    ) -> Option<Gap> {
        let example = self.generations.get(&oldest)?.position.real_path();
        let scheme = RotationScheme::new(&rotation.real_path, example);
        let own =
            scheme.index(example).filter(|_| !is_rotated_name(name_of(&rotation.real_path)))?;
        let present = scheme.indexes(directories);
        let index = |it: &Generation| scheme.index(it.position.real_path());
        let generations = || self.generations_of(&rotation.log);
        let later = || generations().filter(|(id, _)| *id > oldest).map(|(_, it)| it);

        // Most programs shift their files, so that the newest is 1. Others count upwards.
        let indexes = || later().filter(|it| it.is_rotated_file()).filter_map(index);
        let implied = match indexes().max() {
            Some(newest) if indexes().all(|it| it > own) => own..newest,
            Some(_) => 1..own,
            None => {
                let counts_upwards = present.iter().any(|it| *it < own)
                    || own > 2 && generations().any(|(_, it)| index(it) == Some(own - 1));
                let is_index = own < 10 || present.contains(&(own + 1));
                1..if is_index && !counts_upwards { own } else { 1 }
            }
        };
        let gone = later().filter(|it| it.location.is_none()).count();
        let deleted = implied.filter(|it| !present.contains(it)).nth(gone)?;
        scheme.path(deleted).map(Gap::Deleted)
    }
}
