//! Looks for the rotated files of one log, whether or not a pattern matches them. All functions do
//! blocking I/O.

use std::collections::{BTreeMap, HashSet};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use super::candidate::{COPY_AGE_MAX_NS, Candidate, Role};
use super::catalog::{Catalog, LogKey};
use super::content::{Inode, Stat};
use super::directories::{Directories, NAMES_MAX, link_target};
use super::patterns::Entry;
use super::position::FilePosition;
use super::rotated_names::{
    NameAge, directory_of, extends, is_rotated_name, log_name, name_of, shape, stem, uncompressed,
};

/// The directories to search, each with a name that the log has there. The value is whether a file
/// with a rotated form of that name belongs to the log.
type Homes = BTreeMap<(PathBuf, String), bool>;

pub(super) struct Search<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) log: &'a LogKey,
    /// The files that need no identification.
    pub(super) known: &'a HashSet<Inode>,
}

/// A summary of a log's known generations, used to classify its other files.
struct History<'a> {
    /// The generations that may be in a file which is not known yet.
    missing: Vec<&'a FilePosition>,
    /// The inodes of all generations.
    inodes: HashSet<Inode>,
    /// A path of the log that matches a pattern.
    path: String,
    since: i64,
}

impl Search<'_> {
    /// The files that may continue a generation of the log, or be an unread one. `new` has the log's
    /// files that match a pattern and are not known yet.
    pub(super) fn run(&self, new: &[PathBuf], directories: &mut Directories) -> Vec<Candidate> {
        let Self { catalog, log, .. } = *self;
        let log_path = log.path();
        let is_searched = catalog.searches.contains_key(log);
        let mut homes = Homes::new();
        homes.insert((directory_of(&log_path).to_owned(), log.name().to_owned()), true);
        let mut add_home = |path: &str| {
            let name = log_name(name_of(path));
            let is_own = name == log.name() || !is_rotated_name(name_of(path));
            *homes.entry((directory_of(path).to_owned(), name)).or_default() |= is_own;
        };

        let mut history = History {
            missing: Vec::new(),
            inodes: HashSet::new(),
            path: log_path.clone(),
            since: 0,
        };
        let (mut targets, mut is_wide) = (Vec::new(), false);
        for (_, generation) in catalog.generations_of(log) {
            let position = &generation.position;
            history.since = history.since.max(position.since);
            history.inodes.insert(position.stat.inode);
            let is_missing = generation.location.is_none()
                && (is_searched && catalog.has_just_gone(position)
                    || position.unread > 0
                    || position.went_unseen
                    || position.newest_until.is_some()
                    || !position.is_rotated && !new.is_empty());
            if is_missing {
                history.missing.push(position);
            }
            if is_missing || generation.location.is_some() {
                is_wide |= is_missing || position.is_blank();
                add_home(position.real_path());
                targets.extend(position.at.as_deref());
                if !catalog.patterns.matches(&history.path) {
                    history.path.clone_from(&position.path);
                }
            }
        }
        if history.since == 0 {
            history.since = catalog.since;
        }

        let links: Vec<_> = new.iter().filter_map(|path| link_target(path)).collect();
        links.iter().for_each(|target| add_home(target));
        if !catalog.patterns.matches(&history.path) {
            let Some(path) = new.first() else { return Vec::new() };
            history.path = path.display().to_string();
        }

        if is_wide {
            self.widen(&mut homes, directories);
        }
        let mut found = Vec::new();
        for ((directory, name), is_own) in &homes {
            self.search(
                &history,
                (directory.as_path(), name.as_str()),
                *is_own,
                directories,
                &mut found,
            );
        }
        for target in &links {
            let former = targets.iter().rev().find(|it| directory_of(it) == directory_of(target));
            found.extend(
                former.into_iter().flat_map(|it| self.between(&history, it, target, directories)),
            );
        }
        found
    }

    /// Adds the directories around each home, where logrotate's `olddir` usually is.
    fn widen(&self, homes: &mut Homes, directories: &mut Directories) {
        for ((home, name), is_own) in homes.clone() {
            if !self.catalog.patterns.may_search(&home) {
                continue;
            }
            for directory in directories.below(&home) {
                let deeper = directories.below(&directory).into_iter();
                for directory in deeper.chain([directory]) {
                    homes.entry((directory, name.clone())).or_insert(is_own);
                }
            }
            let parent = home.parent().filter(|it| it.parent().is_some());
            if let Some(parent) = parent.filter(|it| self.catalog.patterns.may_search(it)) {
                for directory in directories.below(parent) {
                    homes.entry((directory, name.clone())).or_insert(false);
                }
            }
        }
    }

    /// Adds the files in `directory` that may belong to a log called `log` to `found`.
    fn search(
        &self,
        history: &History,
        (directory, log): (&Path, &str),
        is_own: bool,
        directories: &mut Directories,
        found: &mut Vec<Candidate>,
    ) {
        let listing = directories.list(directory);
        for position in &history.missing {
            let renamed = listing.with_inode(position.stat.inode);
            let entry = renamed.and_then(|name| self.entry(directory, &name.text));
            let entry = entry.filter(|it| it.stat.is_same_file(&position.stat));
            // A log that was empty has only its inode to show, which another file may have reused.
            let is_log = position.is_blank()
                && position.current_until.is_some()
                && (position.stat.created != 0
                    || renamed.is_some_and(|it| it.text.to_string_lossy().contains(stem(log))));
            let role = if is_log { Role::Rotated } else { Role::Relative };
            found.extend(entry.map(|entry| self.candidate(entry, &history.path, role)));
        }

        // The rotated files beside another log of the same name are that one's.
        let namesake = listing.starting_with(log).next().filter(|name| name.text == log);
        let is_foreign = directory != directory_of(&self.log.path())
            && namesake.is_some_and(|it| self.is_other_log(history, &directory.join(&it.text)));
        let oldest = history.missing.iter().map(|it| it.stat.modified - COPY_AGE_MAX_NS).min();
        let is_log_named = self.catalog.patterns.matches(&self.log.path());
        let is_loose = listing.names.len() <= NAMES_MAX
            && history.missing.iter().any(|it| it.went_unseen || it.unread > 0 || it.awaits_copy);

        for name in listing.starting_with(if is_loose { "" } else { stem(log) }) {
            let file = name.text.to_string_lossy();
            let is_related = extends(&file, stem(log)) || is_loose && file.contains(stem(log));
            if is_foreign || !is_related || self.known.contains(&name.inode) {
                continue;
            }
            let is_rotation = file != log && log_name(&file) == log;
            let may_be_unread = is_rotation && is_own;
            if !may_be_unread && oldest.is_none() {
                continue;
            }
            let Some(entry) = self.entry(directory, &name.text) else { continue };

            // A pattern may also name the file as it was before its compression.
            let plain = directory.join(uncompressed(&file)).display().to_string();
            let is_plain_named = self.catalog.patterns.matches(&plain);
            let path = if is_plain_named { &plain } else { &history.path };
            let modified = entry.stat.modified;
            if may_be_unread && (is_log_named || is_plain_named) && modified > history.since {
                found.push(self.candidate(entry, path, Role::Rotated));
            } else if oldest.is_some_and(|oldest| modified >= oldest) {
                found.push(self.candidate(entry, path, Role::Relative));
            }
        }
    }

    fn is_other_log(&self, history: &History, path: &Path) -> bool {
        let inode = Stat::at(path).map(|it| it.inode);
        let current = Stat::at(Path::new(&self.log.path())).map(|it| it.inode);
        inode.is_some_and(|it| !history.inodes.contains(&it)) && inode != current
    }

    /// The targets that a symbolic link has had between `former` and `target`.
    fn between(
        &self,
        history: &History,
        former: &str,
        target: &str,
        directories: &mut Directories,
    ) -> Vec<Candidate> {
        let directory = directory_of(target);
        let (former, target) = (name_of(former), name_of(target));
        let (form, ages) = (shape(target), NameAge::of(former)..NameAge::of(target));
        if shape(former) != form {
            return Vec::new();
        }

        let listing = directories.list(directory);
        let names = listing.names.iter().filter(|name| {
            let name = name.text.to_string_lossy();
            shape(&name) == form && ages.contains(&NameAge::of(&name))
        });
        names
            .filter_map(|name| self.entry(directory, &name.text))
            .filter(|entry| entry.stat.modified > history.since)
            .map(|entry| self.candidate(entry, &history.path, Role::Rotated))
            .collect()
    }

    fn entry(&self, directory: &Path, name: &OsStr) -> Option<Entry> {
        let path = directory.join(name);
        let stat = Stat::at(&path).filter(|it| !self.known.contains(&it.inode))?;
        Some(Entry { path, stat })
    }

    fn candidate(&self, entry: Entry, path: &str, role: Role) -> Candidate {
        let (log, path) = (self.log.clone(), path.to_owned());
        Candidate { entry, log, path, role, fits_scheme: false, blank: None }
    }
}
