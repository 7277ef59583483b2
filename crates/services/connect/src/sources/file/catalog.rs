//! The generations that a `file` source knows, each with its position and the file that has it now.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use keld_env::Monotonic;
use serde_json::Value;

use super::content::Inode;
use super::fingerprint::{Fingerprint, HEAD_BYTES};
use super::patterns::{Entry, Patterns, Problem, Severity};
use super::position::{FilePosition, ROTATED, load};
use super::reader::Reader;
use super::record_format::RecordFormat;
use super::rotated_names::{NameAge, is_rotated_name, log_path, name_of};
use crate::pipe_offsets::BEGUN;
use crate::source_offsets::{Position, to_value};

/// The value of [`BEGUN`]. Earlier releases stored `true`.
const BY_CONTENT: &str = "content";

/// The key of the time at which the pipe first ran.
const SINCE: &str = "since";

/// How long the position of a file that is out of sight is kept, in milliseconds.
const RETENTION_MS: i64 = 30 * 24 * 3_600_000;

/// How many such positions are kept, except for those of the last hour.
const GONE_MAX: usize = 200_000;

/// How long the surroundings of a log are searched after one of its files has gone.
const SEARCH_PERIOD: Duration = Duration::from_secs(10);

/// The number of a generation. A log's older ones have the smaller numbers.
pub(super) type GenerationId = u64;

/// The path of a log with its components reversed, so that logs of one name sort together.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct LogKey(Arc<str>);

impl LogKey {
    pub(super) fn new(path: &str) -> Self {
        Self(path.rsplit('/').collect::<Vec<_>>().join("/").into())
    }

    pub(super) fn path(&self) -> String {
        self.0.rsplit('/').collect::<Vec<_>>().join("/")
    }

    pub(super) fn name(&self) -> &str {
        self.0.split('/').next().unwrap_or_default()
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Now {
    pub(super) monotonic: Monotonic,
    pub(super) wall_ms: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Progress {
    /// The file may have records that are not written yet.
    Unread,
    /// Only its last line or event is not written, because more of that may follow.
    Incomplete,
    Read,
}

/// Whether a file has grown since it was found. A log that has only its banner looks the same after
/// `copytruncate`, so its first growth is read after a scan has looked for a copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Growth {
    None,
    Unscanned,
    Scanned,
}

/// The content of one file, from its creation to its deletion or truncation. A rename, a copy or a
/// compression moves it to another file. A file that is never rotated is a log with one generation.
pub(super) struct Generation {
    pub(super) position: FilePosition,
    pub(super) log: LogKey,
    /// The path at which the last scan has found the generation.
    pub(super) location: Option<PathBuf>,
    /// Whether `location` matches `source.paths`.
    pub(super) is_named: bool,
    /// Whether the file has the name of its log, which makes it the newest generation.
    pub(super) is_current: bool,
    pub(super) progress: Progress,
    /// Whether the file may have other content now. It is not read until a scan has checked that.
    pub(super) is_suspect: bool,
    pub(super) growth: Growth,
    /// Whether the file's next bytes are a copy of a later generation, and so are not read.
    pub(super) awaits_successor: bool,
    /// When the pipe last saw the file change.
    pub(super) changed_at: Monotonic,
    /// When the file was found, first had content, or went out of sight.
    pub(super) moved_at: Monotonic,
    pub(super) problem: Option<Problem>,
    /// The key under which the position is stored.
    saved_key: Option<String>,
}

impl Generation {
    /// Whether the file was empty at the last scan, which must see its first bytes before it is read.
    pub(super) fn is_unidentified(&self) -> bool {
        self.position.is_blank() && self.location.is_some()
    }

    /// Whether the file is in sight, and does not have the name of its log.
    pub(super) fn is_rotated_file(&self) -> bool {
        self.location.is_some() && !self.is_current
    }
}

/// A file that is not read, and is not examined again until it changes.
pub(super) struct Ignored {
    pub(super) entry: Entry,
    pub(super) log: LogKey,
    pub(super) reason: IgnoreReason,
}

pub(super) enum IgnoreReason {
    /// The file has the beginning of this generation, and nothing else.
    CopyOf(GenerationId),
    /// The file is only near a log, or is an archive that the pipe does not read.
    Unrelated,
    Refused(Problem),
}

/// The files that count as read when the first scan finds them without a position.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Skipped {
    /// All, with `source.from=end`.
    pub(super) all: bool,
    /// The gzip files up to this modification time, which an earlier release skipped by default.
    /// Their lines were read before the compression.
    pub(super) gzip_until_ms: Option<i64>,
    /// The same for the formats that earlier releases could not read.
    pub(super) others_until_ms: Option<i64>,
}

pub(super) struct Catalog {
    pub(super) patterns: Patterns,
    pub(super) format: Arc<RecordFormat>,
    pub(super) generations: BTreeMap<GenerationId, Generation>,
    pub(super) by_log: BTreeSet<(LogKey, GenerationId)>,
    pub(super) readers: BTreeMap<GenerationId, Reader>,
    /// The generations that wait for a reader.
    pub(super) queue: BTreeSet<GenerationId>,
    /// Where the next pass over the queue and over the readers begins.
    pub(super) turns: (GenerationId, GenerationId),
    pub(super) ignored: HashMap<Inode, Ignored>,
    /// The logs whose surroundings are searched, and until when.
    pub(super) searches: BTreeMap<LogKey, Monotonic>,
    /// The problems of the last scan.
    pub(super) problems: Vec<Problem>,
    /// A warning about a new file whose name suggests another `source.format`.
    pub(super) hint: Option<String>,
    /// `Some` until the first scan is complete.
    pub(super) skipped: Option<Skipped>,
    /// Whether a file has moved or changed its content since the last scan.
    pub(super) needs_scan: bool,
    /// How many scans in a row have met a rotation in progress.
    pub(super) retries: u32,
    /// When the pipe last looked at its files, in milliseconds since the epoch.
    pub(super) looked_ms: i64,
    /// Since when it has looked at them without a pause, in milliseconds since the epoch.
    pub(super) watched_since_ms: i64,
    /// When the pipe first ran, in nanoseconds since the epoch.
    pub(super) since: i64,
    /// The number of files and directory entries of the last scan.
    pub(super) scanned: usize,
    pub(super) next_id: GenerationId,
    pub(super) unsaved: BTreeSet<GenerationId>,
    /// The keys of removed generations, and the pipe's own keys.
    changes: Vec<Position>,
}

impl Catalog {
    /// The catalog of the `stored` positions, which last changed at `stored_ms`.
    ///
    /// `is_from_end` is for `source.from=end`, and `has_default_gzip` for a pipe without
    /// `source.gzip`.
    pub(super) fn new(
        patterns: Patterns,
        format: Arc<RecordFormat>,
        (mut stored, stored_ms): (BTreeMap<String, Value>, i64),
        (is_from_end, has_default_gzip): (bool, bool),
        now: Now,
    ) -> Self {
        let mut changes =
            Vec::from_iter(stored.contains_key(ROTATED).then(|| (ROTATED.to_owned(), None)));
        let begun = stored.remove(BEGUN);
        let since = stored.remove(SINCE).and_then(|it| it.as_i64()).unwrap_or_else(|| {
            let since_ms = if begun.is_some() { stored_ms + 1 } else { now.wall_ms };
            let since = since_ms.saturating_mul(1_000_000);
            changes.push((SINCE.to_owned(), Some(since.into())));
            since
        });

        let mut positions = load(stored, stored_ms);
        let is_migrated = begun.as_ref().is_some_and(|it| *it != BY_CONTENT)
            || positions.iter().any(|(_, it)| it.number == 0);
        let has_skipped_gzip = has_default_gzip
            && (begun == Some(Value::Bool(true)) || positions.iter().any(|(_, it)| !it.knows_gzip));
        let skipped = Skipped {
            all: is_from_end && begun.is_none(),
            gzip_until_ms: has_skipped_gzip.then_some(stored_ms),
            others_until_ms: is_migrated.then_some(stored_ms),
        };
        if begun.is_none_or(|it| it != BY_CONTENT) {
            changes.push((BEGUN.to_owned(), Some(BY_CONTENT.into())));
        }

        let mut catalog = Self {
            patterns,
            format,
            generations: BTreeMap::new(),
            by_log: BTreeSet::new(),
            readers: BTreeMap::new(),
            queue: BTreeSet::new(),
            turns: (0, 0),
            ignored: HashMap::new(),
            searches: BTreeMap::new(),
            problems: Vec::new(),
            hint: None,
            skipped: Some(skipped),
            needs_scan: true,
            retries: 0,
            looked_ms: stored_ms,
            watched_since_ms: now.wall_ms,
            since,
            scanned: 0,
            next_id: 1 + positions.iter().map(|(_, it)| it.number).max().unwrap_or(0),
            unsaved: BTreeSet::new(),
            changes,
        };
        positions.sort_by_cached_key(|(key, it)| {
            (it.number == 0).then(|| key.as_ref().map(|_| NameAge::of(name_of(&it.path))))
        });
        for (key, position) in positions {
            catalog.insert(position, key, now);
        }
        catalog
    }

    /// Adds a generation that is not located yet.
    pub(super) fn insert(
        &mut self,
        mut position: FilePosition,
        key: Option<String>,
        now: Now,
    ) -> GenerationId {
        if position.number == 0 || self.generations.contains_key(&position.number) {
            position.number = self.next_id;
            self.next_id += 1;
            self.unsaved.insert(position.number);
        }
        position.knows_gzip = true;

        let (id, log) = (position.number, LogKey::new(&position.log_path()));
        self.by_log.insert((log.clone(), id));
        let generation = Generation {
            progress: if position.unread > 0 { Progress::Unread } else { Progress::Read },
            position,
            log,
            location: None,
            is_named: false,
            is_current: false,
            is_suspect: false,
            growth: Growth::None,
            awaits_successor: false,
            changed_at: now.monotonic,
            moved_at: now.monotonic,
            problem: None,
            saved_key: key,
        };
        self.generations.insert(id, generation);
        id
    }

    pub(super) fn remove(&mut self, id: GenerationId) {
        let Some(generation) = self.generations.remove(&id) else { return };
        self.by_log.remove(&(generation.log, id));
        self.readers.remove(&id);
        self.changes.extend(generation.saved_key.map(|key| (key, None)));
    }

    /// Makes the generation `id`, which has no reader, the last of its log.
    pub(super) fn renumber(&mut self, id: GenerationId) {
        let Some(mut generation) = self.generations.remove(&id) else { return };
        let number = self.next_id;
        self.next_id += 1;
        generation.position.number = number;
        self.by_log.remove(&(generation.log.clone(), id));
        self.by_log.insert((generation.log.clone(), number));
        self.generations.insert(number, generation);
        self.unsaved.insert(number);
    }

    /// The generations of `log`, in the order in which they were found.
    pub(super) fn generations_of<'a>(
        &'a self,
        log: &LogKey,
    ) -> impl DoubleEndedIterator<Item = (GenerationId, &'a Generation)> + use<'a> {
        let ids = self.by_log.range((log.clone(), 0)..=(log.clone(), GenerationId::MAX));
        ids.filter_map(|(_, id)| Some((*id, self.generations.get(id)?)))
    }

    /// Moves the generation `id` to `log`.
    pub(super) fn assign(&mut self, id: GenerationId, log: &LogKey) {
        let Some(generation) = self.generations.get_mut(&id).filter(|it| it.log != *log) else {
            return;
        };
        self.by_log.remove(&(std::mem::replace(&mut generation.log, log.clone()), id));
        self.by_log.insert((log.clone(), id));
    }

    /// Notes that the file `entry` has the generation `id`.
    pub(super) fn bind(&mut self, id: GenerationId, entry: &Entry, is_named: bool, now: Now) {
        let Some(generation) = self.generations.get_mut(&id) else { return };
        let position = &mut generation.position;
        let is_same_file = position.stat.inode == entry.stat.inode;
        if generation.location.as_ref() != Some(&entry.path)
            || generation.is_named != is_named
            || !is_same_file
        {
            let path = entry.path.to_string_lossy();
            let known = if is_named { position.path.as_str() } else { position.real_path() };
            let log = generation.log.path();
            generation.is_current = is_named && path == log;
            if path != known
                || !is_same_file
                || position.gone_ms.is_some()
                || position.stat.size == 0
            {
                let (name, former) = (name_of(&path), name_of(&position.path));
                // A moved directory or a backup keeps the name, or adds to it.
                let is_kept = name == former
                    || !is_named && name.starts_with(former) && !is_rotated_name(name);
                position.is_rotated = !generation.is_current && (position.is_rotated || !is_kept);
                if is_named {
                    position.path = path.into_owned();
                }
                let real = entry.path.canonicalize().unwrap_or_else(|_| entry.path.clone());
                position.at = Some(real.display().to_string()).filter(|it| *it != position.path);
                position.log = Some(log).filter(|it| *it != log_path(&position.path));
                position.gone_ms = None;
                (position.awaits_copy, position.went_unseen) = (false, false);
                (position.is_continued, position.is_reported) = (false, false);
                (position.newest_until, position.has_archive) = (None, false);
                generation.problem = None;
                if position.unread > 0 {
                    generation.progress = Progress::Unread;
                }
                self.unsaved.insert(id);
            }
            (generation.location, generation.is_named) = (Some(entry.path.clone()), is_named);
        }

        if !position.stat.is_unchanged(&entry.stat) {
            if is_same_file && !position.is_archive && !position.is_blank() {
                let former = position.stat.size.max(position.length());
                position.unread += entry.stat.size.saturating_sub(former);
            }
            position.stat = entry.stat;
            (generation.changed_at, generation.problem) = (now.monotonic, None);
            let is_finished = position.finished == Some(entry.stat.size);
            generation.progress = if is_finished { Progress::Read } else { Progress::Unread };
            self.unsaved.insert(id);
        }
        let is_open =
            |it: &Reader| it.content.as_ref().is_some_and(|it| it.stat.inode == entry.stat.inode);
        if self.readers.get(&id).is_some_and(|reader| !is_open(reader)) {
            self.readers.remove(&id);
            generation.progress = Progress::Unread;
        }
    }

    /// Notes that no file in sight has the generation `id`. An open file is still read for a while.
    pub(super) fn lose(&mut self, id: GenerationId, is_replaced: bool, is_unseen: bool, now: Now) {
        self.note_rotation(id, now);
        let Some(generation) = self.generations.get_mut(&id) else { return };
        let position = &mut generation.position;
        let was_written = position.was_written();
        // A file that was empty at the last scan may have got lines, which its archive has too. A log
        // is fingerprinted so that the archive is known as its copy. Any other may be a copy itself.
        if position.is_blank() && !is_replaced {
            let content = self.readers.get_mut(&id).and_then(|it| it.content.as_mut());
            match content.filter(|_| was_written).map(|it| it.read(0, HEAD_BYTES)) {
                Some(Ok(head)) if head.is_empty() => {}
                Some(Ok(head)) => position.print = Fingerprint::of_start(&head),
                _ => drop(self.readers.remove(&id)),
            }
        }

        let reader = self.readers.get_mut(&id);
        position.went_unseen |= is_unseen
            && (is_replaced || reader.is_none())
            && was_written
            && !position.is_blank()
            && self.format.rows.is_none();
        // Removing a refused file is how the user goes on.
        if generation.problem.as_ref().is_some_and(|it| it.severity == Severity::Refusal) {
            position.unread = 0;
        } else if reader.is_some() {
            generation.progress = Progress::Unread;
        }
        position.awaits_copy |= is_replaced;
        position.gone_ms = Some(now.wall_ms);
        if let Some(reader) = reader.filter(|_| is_replaced) {
            reader.detach();
        }

        (generation.location, generation.problem) = (None, None);
        (generation.is_named, generation.is_current, generation.is_suspect) = (false, false, false);
        generation.moved_at = now.monotonic;
        self.unsaved.insert(id);
        self.search_for(id, now.monotonic);
    }

    /// Makes the next scans look for a file with the generation `id`.
    pub(super) fn search_for(&mut self, id: GenerationId, now: Monotonic) {
        if let Some(generation) = self.generations.get(&id) {
            self.searches.insert(generation.log.clone(), now + SEARCH_PERIOD);
        }
    }

    /// Whether the generation is in sight or open.
    pub(super) fn is_readable(&self, id: GenerationId, generation: &Generation) -> bool {
        generation.location.is_some()
            || self.readers.get(&id).is_some_and(|it| it.content.is_some())
    }

    /// Forgets the positions that have been out of sight for longest.
    pub(super) fn expire(&mut self, now: Now) {
        let copied = self.ignored.values().filter_map(|it| match it.reason {
            IgnoreReason::CopyOf(id) => Some(id),
            _ => None,
        });
        let kept: HashSet<_> = copied.chain(self.losses(now).map(|(id, _)| id)).collect();
        let gone = self
            .generations
            .iter()
            .filter_map(|(id, it)| Some((now.wall_ms - it.position.gone_ms?, *id)));
        let mut gone: Vec<_> =
            gone.filter(|(age, id)| *age > 3_600_000 && !kept.contains(id)).collect();
        if gone.len() > GONE_MAX {
            gone.select_nth_unstable(GONE_MAX);
        }
        for (number, (age, id)) in gone.into_iter().enumerate() {
            if age > RETENTION_MS || number >= GONE_MAX {
                self.remove(id);
            }
        }
    }

    /// The positions that have changed since the last call.
    pub(super) fn take_changes(&mut self) -> Vec<Position> {
        // The deletions come first, because another generation may have taken a key.
        let mut changes = std::mem::take(&mut self.changes);
        let mut values = Vec::new();
        for id in std::mem::take(&mut self.unsaved) {
            let Some(generation) = self.generations.get_mut(&id) else { continue };
            let key = generation.position.key();
            let former = generation.saved_key.replace(key.clone()).filter(|former| *former != key);
            changes.extend(former.map(|former| (former, None)));
            values.push((key, Some(to_value(&generation.position))));
        }
        changes.append(&mut values);
        changes
    }
}
