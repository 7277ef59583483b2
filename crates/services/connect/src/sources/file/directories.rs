//! The directory listings of one scan. All functions do blocking I/O.

use std::cell::OnceCell;
use std::collections::HashMap;
use std::ffi::OsString;
use std::io;
use std::os::unix::fs::DirEntryExt as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::content::{Inode, Stat};

/// A directory with more subdirectories than this is not searched for an `olddir`.
const NEIGHBOURS_MAX: usize = 64;

/// In a directory with more names than this, a copy of a log must start with the log's stem.
pub(super) const NAMES_MAX: usize = 1000;

pub(super) struct Name {
    pub(super) text: OsString,
    pub(super) inode: Inode,
    pub(super) is_directory: bool,
    pub(super) is_link: bool,
}

#[derive(Default)]
pub(super) struct Listing {
    /// Sorted by name.
    pub(super) names: Vec<Name>,
    pub(super) error: Option<io::Error>,
    subdirectories: Vec<PathBuf>,
    stat: Stat,
    by_inode: OnceCell<HashMap<Inode, usize>>,
}

impl Listing {
    fn read(directory: &Path) -> io::Result<Self> {
        let stat = Stat::of(&directory.metadata()?);
        let mut listing = Self { stat, ..Self::default() };
        for entry in directory.read_dir()? {
            let entry = entry?;
            let Ok(kind) = entry.file_type() else { continue };
            listing.subdirectories.extend(kind.is_dir().then(|| entry.path()));
            listing.names.push(Name {
                text: entry.file_name(),
                inode: Inode(stat.inode.0, entry.ino()),
                is_directory: kind.is_dir(),
                is_link: kind.is_symlink(),
            });
        }
        listing.names.sort_unstable_by(|left, right| left.text.cmp(&right.text));
        Ok(listing)
    }

    pub(super) fn starting_with<'a>(&'a self, start: &'a str) -> impl Iterator<Item = &'a Name> {
        let start = start.as_bytes();
        let first = self.names.partition_point(|it| it.text.as_encoded_bytes() < start);
        let rest = self.names.get(first..).unwrap_or_default().iter();
        rest.take_while(move |it| it.text.as_encoded_bytes().starts_with(start))
    }

    pub(super) fn with_inode(&self, inode: Inode) -> Option<&Name> {
        let indexes = || self.names.iter().map(|it| it.inode).zip(0..).collect();
        self.names.get(*self.by_inode.get_or_init(indexes).get(&inode)?)
    }
}

/// Lists each directory once.
#[derive(Default)]
pub(super) struct Directories {
    listings: HashMap<PathBuf, Rc<Listing>>,
    /// The number of names in all listings.
    pub(super) names: usize,
    /// The symbolic links that match a pattern and have no target.
    pub(super) dangling: Vec<PathBuf>,
}

/// The real path to which `path` leads, if it is a symbolic link. The target need not exist.
pub(super) fn link_target(path: &Path) -> Option<String> {
    let target = path.parent()?.join(path.read_link().ok()?);
    let beside = || Some(target.parent()?.canonicalize().ok()?.join(target.file_name()?));
    Some(target.canonicalize().ok().or_else(beside)?.display().to_string())
}

impl Directories {
    pub(super) fn list(&mut self, directory: &Path) -> Rc<Listing> {
        if let Some(listing) = self.listings.get(directory) {
            return Rc::clone(listing);
        }
        let failed = |error| Listing { error: Some(error), ..Listing::default() };
        let listing = Rc::new(Listing::read(directory).unwrap_or_else(failed));
        self.names += listing.names.len();
        self.listings.insert(directory.to_owned(), Rc::clone(&listing));
        listing
    }

    /// The subdirectories of `directory`, or none if there are too many to search.
    pub(super) fn below(&mut self, directory: &Path) -> Vec<PathBuf> {
        let listing = self.list(directory);
        let is_few = listing.subdirectories.len() <= NEIGHBOURS_MAX;
        if is_few { listing.subdirectories.clone() } else { Vec::new() }
    }

    /// The listed directories that were modified at `since_ns` or later.
    pub(super) fn modified_since(
        &self,
        since_ns: i64,
    ) -> impl Iterator<Item = (&PathBuf, &Rc<Listing>)> {
        self.listings.iter().filter(move |(_, listing)| listing.stat.modified >= since_ns)
    }

    /// Whether a file in `directory` has been created, renamed or deleted since it was listed.
    pub(super) fn has_changed(&self, directory: &Path) -> bool {
        let listing = self.listings.get(directory).filter(|it| it.error.is_none());
        listing.is_some_and(|listing| {
            directory.metadata().is_ok_and(|it| Stat::of(&it).modified != listing.stat.modified)
        })
    }
}
