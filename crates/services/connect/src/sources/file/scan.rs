//! One scan: confirms where each generation is, and finds the files that need to be identified. All
//! functions do blocking I/O.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::candidate::{Candidate, Role};
use super::catalog::{
    Catalog, Generation, GenerationId, Growth, IgnoreReason, LogKey, Now, Progress,
};
use super::content::{Content, Inode, Stat};
use super::directories::{Directories, link_target};
use super::fingerprint::{Comparison, HEAD_BYTES};
use super::identify::Suspects;
use super::patterns::{Entry, Severity};
use super::reading::READERS_MAX;
use super::relatives::Search;
use super::rotated_names::{directory_of, is_rotated_name, log_path, name_of};

const SCAN_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The time between scans for each file, which bounds the CPU use of an idle pipe.
const SCAN_INTERVAL_PER_FILE: Duration = Duration::from_micros(200);

/// A pipe that has not scanned for this much longer than its interval may have missed a change.
const UNSEEN_AFTER_MS: i64 = 10_000;

/// How many scans in a row may leave a log alone because its directory is changing.
const RETRIES_MAX: u32 = 3;

impl Catalog {
    pub(super) fn scan_interval(&self) -> Duration {
        let files = u32::try_from(self.scanned).unwrap_or(u32::MAX);
        (SCAN_INTERVAL_PER_FILE * files).max(SCAN_INTERVAL_MIN)
    }

    pub(super) fn scan(&mut self, now: Now) {
        let mut directories = Directories::default();
        self.problems.clear();
        self.needs_scan = false;
        let entries = self.patterns.find(&mut directories, &mut self.problems);
        let files = entries.len();
        let mut named: HashMap<_, _> = entries.into_iter().map(|it| (it.stat.inode, it)).collect();

        if self.skipped.is_some() {
            self.realign(&named, &directories, now);
        }
        let mut logs = BTreeSet::new();
        let mut filled = HashMap::new();
        let mut known = self.locate_all(&mut named, &mut logs, &mut filled, now);
        for log in self.searches.keys().cloned().collect::<Vec<_>>() {
            self.skip_appended_copies(&log);
        }
        self.review_ignored(&mut logs);
        known.extend(self.ignored.keys());
        named.retain(|inode, _| !known.contains(inode));
        logs.extend(self.rotated_logs(&known, &directories));

        let candidates = self.candidates(named, logs, &known, &mut directories);
        let mut groups: BTreeMap<LogKey, Vec<Candidate>> =
            self.searches.keys().map(|log| (log.clone(), Vec::new())).collect();
        for candidate in candidates.into_values().chain(filled.into_values()) {
            groups.entry(candidate.log.clone()).or_default().push(candidate);
        }

        // A search ends only after a scan at its deadline. Identification may extend it.
        self.searches.retain(|_, until| *until > now.monotonic);
        let mut suspects = Suspects::default();
        for (log, group) in groups {
            // A listing in the middle of a rotation may lack a generation.
            let is_changing = self.retries < RETRIES_MAX
                && self.generations_of(&log).next().is_some()
                && group
                    .iter()
                    .filter_map(|it| it.entry.path.parent())
                    .any(|it| directories.has_changed(it));
            self.needs_scan |= is_changing;
            let is_settled = !is_changing && {
                let is_complete = self.identify_all(&log, group, &mut suspects, now);
                self.find_middle_generations(
                    &log,
                    is_complete,
                    &mut directories,
                    &mut suspects,
                    now,
                )
            };
            if is_settled {
                self.dismiss_deletions(&log);
            } else {
                self.searches.entry(log).or_insert(now.monotonic);
            }
        }

        self.retries = if self.needs_scan { self.retries + 1 } else { 0 };
        self.needs_scan &= self.retries <= RETRIES_MAX;
        self.enqueue();
        if !self.needs_scan {
            self.skipped = None;
        }
        let lost: Vec<_> = self.losses(now).map(|(id, _)| id).collect();
        lost.into_iter().for_each(|id| self.search_for(id, now.monotonic));
        self.expire(now);
        self.looked_ms = now.wall_ms;
        self.scanned = files.max(directories.names);
    }

    /// Gives each generation the path under which the patterns now match its log, which may be a
    /// symbolic link instead of its target, or the reverse.
    fn realign(&mut self, named: &HashMap<Inode, Entry>, directories: &Directories, now: Now) {
        if self.generations.is_empty() {
            return;
        }
        let paths = named.values().map(|it| &it.path).chain(&directories.dangling);
        let by_target: HashMap<_, _> = paths
            .map(|path| {
                let shown = path.display().to_string();
                (link_target(path).unwrap_or_else(|| shown.clone()), shown)
            })
            .collect();

        for id in self.generations.keys().copied().collect::<Vec<_>>() {
            let Some(generation) = self.generations.get_mut(&id) else { continue };
            let (log, real_log) =
                (generation.log.path(), log_path(generation.position.real_path()));
            let alias = by_target.get(&real_log).or_else(|| by_target.get(&log));
            let path = match alias.filter(|_| by_target.get(&log) != Some(&log)) {
                Some(alias) if log_path(alias) != log => Some(alias.clone()),
                _ if self.patterns.matches(&generation.position.path) => None,
                _ => [log, real_log].into_iter().find(|it| self.patterns.matches(it)),
            };
            let Some(path) = path else { continue };

            let log = LogKey::new(&log_path(&path));
            let position = &mut generation.position;
            position.at = Some(position.real_path().to_owned()).filter(|it| *it != path);
            position.is_rotated |= is_rotated_name(name_of(&position.path));
            (position.path, position.log) = (path, None);
            self.unsaved.insert(id);
            self.assign(id, &log);
            self.search_for(id, now.monotonic);
        }
    }

    /// The logs that have a new rotated file in a listed directory. They may have no current file.
    fn rotated_logs(&self, known: &HashSet<Inode>, directories: &Directories) -> Vec<LogKey> {
        let mut logs = Vec::new();
        // The margin is for a file system's coarse clock.
        let since_ns = (self.looked_ms - 2000).saturating_mul(1_000_000);
        for (directory, listing) in directories.modified_since(since_ns) {
            let names = listing.names.iter().filter(|name| !known.contains(&name.inode));
            let rotated = names.filter(|name| is_rotated_name(&name.text.to_string_lossy()));
            let paths = rotated.map(|name| log_path(&directory.join(&name.text).to_string_lossy()));
            logs.extend(paths.filter(|it| self.patterns.matches(it)).map(|it| LogKey::new(&it)));
        }
        logs
    }

    /// Confirms the file of each generation, and returns their inodes. Adds the logs that have
    /// changed to `logs`, and the files that are no longer empty to `filled`.
    fn locate_all(
        &mut self,
        named: &mut HashMap<Inode, Entry>,
        logs: &mut BTreeSet<LogKey>,
        filled: &mut HashMap<Inode, Candidate>,
        now: Now,
    ) -> HashSet<Inode> {
        let is_first = self.skipped.is_some();
        let interval_ms = i64::try_from(self.scan_interval().as_millis()).unwrap_or(0);
        let is_unseen = is_first || now.wall_ms - self.looked_ms > interval_ms + UNSEEN_AFTER_MS;
        if is_unseen {
            self.watched_since_ms = now.wall_ms;
        }
        // An export is routinely replaced by the next one.
        let may_lose_files = is_unseen && self.format.rows.is_none();
        let newest = if may_lose_files { self.newest_generations() } else { Vec::new() };

        for generation in self.generations.values_mut().filter(|it| it.growth == Growth::Unscanned)
        {
            generation.growth = Growth::Scanned;
        }

        let mut known = HashSet::with_capacity(named.len());
        for id in self.generations.keys().copied().collect::<Vec<_>>() {
            let Some(generation) = self.generations.get(&id) else { continue };
            let (position, log) = (&generation.position, generation.log.clone());
            if position.gone_ms.is_some() {
                if generation.is_suspect {
                    self.lose(id, true, false, now);
                } else if is_first && self.has_just_gone(position) {
                    self.search_for(id, now.monotonic);
                }
                continue;
            }

            let found = self.locate(id, named).filter(|(it, _)| !known.contains(&it.stat.inode));
            let Some((entry, is_named)) = found else {
                self.lose(id, false, is_unseen, now);
                continue;
            };
            let is_changed = generation.is_suspect || !position.stat.is_unchanged(&entry.stat);
            if is_changed || is_first {
                logs.insert(log.clone());
            }
            let last = generation.location.as_deref().unwrap_or_else(|| match is_named {
                true => Path::new(&position.path),
                false => Path::new(position.real_path()),
            });
            // A log that was empty may have been filled and truncated any number of times.
            let may_be_rotated = entry.path != last
                || !is_named && generation.is_current
                || is_unseen && is_changed && position.is_blank();
            if is_first && position.current_until.is_some() {
                self.searches.entry(log.clone()).or_insert(now.monotonic);
            }
            if may_be_rotated {
                self.note_rotation(id, now);
            }

            let Some(Generation { position, .. }) = self.generations.get(&id) else { continue };
            if position.is_blank() && entry.stat.size > 0 {
                // A copy starts empty too, so the file's first bytes are identified like a new file.
                let role = if is_named { Role::Named } else { Role::Rotated };
                let path =
                    if is_named { entry.path.display().to_string() } else { position.path.clone() };
                let (entry, blank) = (entry.clone(), Some(id));
                let inode = entry.stat.inode;
                filled
                    .insert(inode, Candidate { entry, log, path, role, fits_scheme: false, blank });
            } else if is_changed && !self.confirm(id, &entry) {
                self.lose(id, true, is_unseen, now);
                if is_named {
                    named.insert(entry.stat.inode, entry);
                }
                continue;
            } else if is_named
                && self
                    .generations
                    .get(&id)
                    .is_some_and(|it| it.location.as_ref() != Some(&entry.path))
            {
                // The log's directory may have been renamed.
                let path = entry.path.to_string_lossy();
                if name_of(&path) == log.name()
                    && self.generations.get(&id).is_some_and(|it| it.position.path != path)
                {
                    self.assign(id, &LogKey::new(&path));
                }
            }
            known.insert(entry.stat.inode);
            self.bind(id, &entry, is_named, now);
        }
        self.note_deletions(newest);
        known
    }

    /// The file that last had the generation `id`, and whether it matches a pattern.
    fn locate(&self, id: GenerationId, named: &mut HashMap<Inode, Entry>) -> Option<(Entry, bool)> {
        let generation = self.generations.get(&id)?;
        let position = &generation.position;
        // Only the content can confirm a file that may have reused the inode.
        let is_own = |it: &Entry| {
            let has_path = it.path == Path::new(&position.path);
            it.stat.is_same_file(&position.stat) || has_path && !position.is_blank()
        };
        if named.get(&position.stat.inode).is_some_and(is_own) {
            return named.remove(&position.stat.inode).map(|entry| (entry, true));
        }
        if !self.patterns.matches(&position.path) {
            return None;
        }

        let at = |path: PathBuf| {
            let stat = Stat::at(&path).filter(|it| it.is_same_file(&position.stat))?;
            Some((Entry { path, stat }, false))
        };
        let last = generation.location.clone().filter(|_| !generation.is_named);
        at(last.unwrap_or_else(|| position.real_path().into())).or_else(|| {
            let path = self.readers.get(&id)?.content.as_ref()?.current_path()?;
            self.patterns.folders.check(&path).ok().and_then(|()| at(path))
        })
    }

    /// The file that has the generation `id`, as it is now. `None` if it has moved or cannot be
    /// opened.
    pub(super) fn open_generation(&self, id: GenerationId, path: Option<&Path>) -> Option<Content> {
        let generation = self.generations.get(&id)?;
        let mut content = match self.readers.get(&id).and_then(|it| it.content.as_ref()) {
            Some(content) => content.reopen(self.patterns.ratio_max).ok()?,
            None => {
                let path = path.or(generation.location.as_deref())?;
                self.patterns.open(path, generation.position.stat.inode).ok()??
            }
        };
        content.allow(generation.position.length());
        Some(content)
    }

    /// Whether the changed file `entry` still has the generation `id`. If that is unknown, the
    /// generation's reader finds the reason.
    fn confirm(&mut self, id: GenerationId, entry: &Entry) -> bool {
        let content = self.open_generation(id, Some(&entry.path));
        let Some(generation) = self.generations.get_mut(&id) else { return false };
        let position = &mut generation.position;
        let is_intact = content.and_then(|mut content| {
            position.is_archive = content.is_archive();
            let (print, reach) = (&position.print, position.reach());
            let comparison = match generation.is_suspect {
                true => print.compare_whole(&mut content, reach),
                false if content.is_archive() => {
                    return Some(print.has_head(&content.read(0, HEAD_BYTES).ok()?));
                }
                false => print.compare(&mut content, reach),
            };
            Some(comparison.ok()? == Comparison::Covers)
        });

        if is_intact != Some(false) && std::mem::take(&mut generation.is_suspect) {
            generation.progress = Progress::Unread;
            self.readers.remove(&id);
        }
        is_intact != Some(false)
    }

    /// Forgets the ignored files that have changed, or that a missing generation may need.
    fn review_ignored(&mut self, logs: &mut BTreeSet<LogKey>) {
        let mut ignored = std::mem::take(&mut self.ignored);
        ignored.retain(|_, file| {
            let is_valid = match &file.reason {
                IgnoreReason::CopyOf(id) => self.generations.get(id).is_some_and(|generation| {
                    self.is_readable(*id, generation)
                        || !self.searches.contains_key(&generation.log)
                }),
                IgnoreReason::Unrelated => !self.searches.contains_key(&file.log),
                IgnoreReason::Refused(_) => true,
            };
            let is_kept = is_valid
                && Stat::at(&file.entry.path).is_some_and(|it| it.is_unchanged(&file.entry.stat));
            if !is_kept {
                logs.insert(file.log.clone());
            }
            is_kept
        });
        self.ignored = ignored;
    }

    /// The `named` files that have no generation yet, and the rotated files of their logs and of
    /// `logs`.
    fn candidates(
        &self,
        named: HashMap<Inode, Entry>,
        logs: BTreeSet<LogKey>,
        known: &HashSet<Inode>,
        directories: &mut Directories,
    ) -> HashMap<Inode, Candidate> {
        let logs = logs.into_iter().chain(self.searches.keys().cloned());
        let mut logs: BTreeMap<_, Vec<PathBuf>> = logs.map(|log| (log, Vec::new())).collect();
        for link in &directories.dangling {
            let log = LogKey::new(&log_path(&link.to_string_lossy()));
            logs.entry(log).or_default().push(link.clone());
        }
        let mut candidates = HashMap::with_capacity(named.len());
        for (inode, entry) in named {
            let path = entry.path.display().to_string();
            let log = LogKey::new(&log_path(&path));
            logs.entry(log.clone()).or_default().push(entry.path.clone());
            let (role, fits_scheme) = (Role::Named, false);
            candidates
                .insert(inode, Candidate { entry, log, path, role, fits_scheme, blank: None });
        }

        for (log, new) in &logs {
            for found in (Search { catalog: self, log, known }).run(new, directories) {
                let is_rotation = found.is_rotation();
                let inode = found.entry.stat.inode;
                match candidates.get_mut(&inode) {
                    // A pattern may match the `olddir` too.
                    Some(other) if other.role == Role::Named => {
                        let is_elsewhere = directory_of(&other.path) != directory_of(&log.path());
                        if found.role == Role::Rotated && is_elsewhere {
                            other.log = found.log;
                        }
                    }
                    Some(other) if other.role == Role::Rotated || !is_rotation => {}
                    _ => drop(candidates.insert(inode, found)),
                }
            }
        }
        candidates
    }

    /// Queues the generations that need a reader.
    fn enqueue(&mut self) {
        // An open file is polled more often, and can still be read after its deletion.
        let in_sight =
            self.generations.values().filter(|it| it.location.is_some() && !it.position.is_archive);
        let opens_all = self.skipped.is_some() && in_sight.count() <= READERS_MAX;
        for (id, generation) in &self.generations {
            let is_due = generation.progress != Progress::Read
                || opens_all && !generation.position.is_archive;
            let is_refused =
                generation.problem.as_ref().is_some_and(|it| it.severity == Severity::Refusal);
            if is_due
                && !is_refused
                && generation.location.is_some()
                && !self.readers.contains_key(id)
            {
                self.queue.insert(*id);
            }
        }
    }
}
