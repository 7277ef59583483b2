//! Finds and reads the files of the `file` source. All functions do blocking I/O.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use keld_config::{InvalidText, Text};
use keld_env::{Disk, File, FileKind, OpenMode};
use regex::Regex;

use crate::pipe_error::PipeError;
use crate::worker_context::AllowedDirectories;

/// The maximum number of bytes read from one tailed file in one pass over all files.
const READ_BYTES: usize = 256 * 1024;

/// A pass over the tailed files ends once this many bytes have been read in total.
const ROUND_BYTES: usize = 4 << 20;

/// The number of leading bytes that fingerprint a file, to detect inode reuse.
pub(super) const HEAD_BYTES: usize = 256;

/// The maximum number of files that one `file` source tails, which bounds its open file
/// descriptors.
const FILES_MAX: usize = 1000;

/// The identity of a file, which survives a rename.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct FileId {
    device: u64,
    inode: u64,
}

impl fmt::Display for FileId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.device, self.inode)
    }
}

impl FileId {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (device, inode) = text.split_once('-')?;
        Some(Self { device: device.parse().ok()?, inode: inode.parse().ok()? })
    }

    #[allow(clippy::unnecessary_cast, reason = "`st_dev` is an `i32` on macOS")]
    fn of(stat: rustix::fs::Stat) -> Self {
        Self { device: stat.st_dev as u64, inode: stat.st_ino }
    }
}

/// A path pattern with `*` and `?` wildcards in any component.
#[derive(Clone, Debug)]
pub(super) struct Glob(Vec<Component>);

/// One file or directory name of a [`Glob`].
#[derive(Clone, Debug)]
struct Component {
    text: String,
    /// The matcher for this component of a path pattern. `None` if the component has no wildcard.
    matcher: Option<Regex>,
}

impl Glob {
    pub(super) fn parse(text: &str) -> Result<Self, PipeError> {
        let parts = text.strip_prefix('/');
        let parts = parts.ok_or_else(|| {
            PipeError::config(format!("source.paths: {text} is not an absolute path"))
        })?;
        if parts.split('/').any(|part| matches!(part, "" | "." | "..")) {
            return Err(PipeError::config(format!(
                "source.paths: {text} must not have empty, `.` or `..` components"
            )));
        }
        let parts = parts.split('/').map(Component::parse).collect::<Result<_, _>>();
        parts.map(Self).map_err(|error| PipeError::config(format!("source.paths: {error}")))
    }

    fn find(&self, disk: &dyn Disk) -> Vec<PathBuf> {
        let mut found = vec![PathBuf::from("/")];
        for part in &self.0 {
            if part.matcher.is_none() {
                found.iter_mut().for_each(|path| path.push(&part.text));
                continue;
            }
            let below = |directory: &PathBuf| {
                // Skip directories that cannot be listed.
                let entries = disk.list(directory).unwrap_or_default().into_iter();
                let named = entries.filter(|entry| part.matches(&entry.name));
                named.map(|entry| directory.join(entry.name)).collect::<Vec<_>>()
            };
            found = found.iter().flat_map(below).take(FILES_MAX * 10).collect();
        }
        found
    }
}

impl Component {
    fn parse(text: &str) -> Result<Self, regex::Error> {
        if !text.contains(['*', '?']) {
            return Ok(Self { text: text.to_owned(), matcher: None });
        }
        // Not `globset`: its `?` matches one byte, and so no non-ASCII letter.
        let pattern = regex::escape(text).replace(r"\*", ".*").replace(r"\?", ".");
        Ok(Self { text: text.to_owned(), matcher: Some(Regex::new(&format!("(?s)^{pattern}$"))?) })
    }

    /// Whether the file or directory `name` matches this glob component. Hidden files match only a
    /// pattern that starts with a dot.
    fn matches(&self, name: &str) -> bool {
        (!name.starts_with('.') || self.text.starts_with('.'))
            && self.matcher.as_ref().map_or(self.text == name, |matcher| matcher.is_match(name))
    }
}

/// A file that the `file` source has found in a scan and is not tailing yet.
#[derive(Clone, Debug)]
pub(super) struct NewFile {
    pub(super) id: FileId,
    pub(super) path: String,
    pub(super) file: Arc<dyn File>,
    pub(super) length: u64,
    pub(super) head: Vec<u8>,
    /// Whether the file's path matches a pattern in the pipe setting `source.paths`.
    pub(super) is_named: bool,
}

/// The result of scanning for files.
#[derive(Debug, Default)]
pub(super) struct ScanResult {
    /// The current paths of files that are already being tailed.
    pub(super) paths: BTreeMap<FileId, String>,
    pub(super) new: Vec<NewFile>,
    pub(super) problems: Vec<String>,
}

/// Scans for the files that a pipe should tail. `known` lists the files already being tailed.
/// `lost` lists the last paths of files from the previous run, whose directories are searched in
/// case the files were renamed.
pub(super) fn scan(
    disk: &dyn Disk,
    globs: &[Glob],
    folders: &AllowedDirectories,
    known: BTreeMap<FileId, String>,
    lost: Vec<(FileId, String)>,
) -> ScanResult {
    let mut found = ScanResult::default();
    let named = globs.iter().flat_map(|glob| glob.find(disk)).map(|path| (path, true));
    let beside = lost.iter().filter_map(|(id, path)| {
        let folder = Path::new(path).parent()?;
        let mut entries = disk.list(folder).ok()?.into_iter().map(|entry| folder.join(entry.name));
        entries.find(|path| rustix::fs::stat(path).is_ok_and(|stat| FileId::of(stat) == *id))
    });
    for (path, is_named) in named.chain(beside.map(|path| (path, false))) {
        let shown = path.display().to_string();
        let Ok(stat) = rustix::fs::stat(&path) else { continue };
        let id = FileId::of(stat);
        if known.contains_key(&id) {
            found.paths.entry(id).or_insert(shown);
            continue;
        }
        if found.new.iter().any(|new| new.id == id) {
            continue;
        }
        if known.len() + found.new.len() >= FILES_MAX {
            found.problems.push(format!(
                "source.paths matches more than {FILES_MAX} files: {shown} is not read"
            ));
            break;
        }
        match open(disk, &path, folders) {
            Ok(Some((file, length, head))) => {
                found.new.push(NewFile { id, path: shown, file, length, head, is_named });
            }
            Ok(None) => {}
            Err(problem) => found.problems.push(problem.to_string()),
        }
    }
    found
}

/// An open file with its length and its first bytes.
type Opened = (Arc<dyn File>, u64, Vec<u8>);

/// An open file and the position from which to read.
pub(super) type ReadRequest = (Arc<dyn File>, u64);

/// Opens the file at `path` for tailing. Returns `None` if it is not a regular file or does not
/// contain text.
fn open(
    disk: &dyn Disk,
    path: &Path,
    folders: &AllowedDirectories,
) -> Result<Option<Opened>, PipeError> {
    if !matches!(disk.stat(path), Ok(Some((FileKind::File, _)))) {
        return Ok(None);
    }
    folders.check(path)?;
    let file = disk.open(path, OpenMode::Read)?;
    let head = head(&*file)?;
    if let Err(InvalidText::Other(what)) = Text::decode(head.clone()) {
        // Typically a compressed rotated log, whose lines were read before it was compressed.
        tracing::debug!(path = %path.display(), "skipped a file that is {what}");
        return Ok(None);
    }
    let length = file.len()?;
    Ok(Some((file, length, head)))
}

/// The result of reading a file: new bytes, a truncation, or an error.
#[derive(Debug)]
pub(super) enum ReadResult {
    More(Vec<u8>),
    Truncated,
    Failed(io::Error),
}

/// Reads each tailed file from its position, until `ROUND_BYTES` bytes have been read in total. The
/// remaining files are left for the next call.
pub(super) fn read(wanted: Vec<(FileId, ReadRequest)>) -> Vec<(FileId, ReadResult)> {
    let mut taken = 0;
    let read = |file: &dyn File, position: u64| {
        let length = file.len()?;
        if length < position {
            return Ok(ReadResult::Truncated);
        }
        let left = usize::try_from(length - position).unwrap_or(usize::MAX);
        let mut buffer = vec![0; left.min(READ_BYTES)];
        let filled = file.read_at(&mut buffer, position)?;
        buffer.truncate(filled);
        Ok(ReadResult::More(buffer))
    };
    let each = wanted.into_iter().map_while(|(id, (file, position))| {
        let bytes = (taken < ROUND_BYTES).then(|| read(&*file, position))?;
        let bytes = bytes.unwrap_or_else(ReadResult::Failed);
        taken += if let ReadResult::More(bytes) = &bytes { bytes.len() } else { 0 };
        Some((id, bytes))
    });
    each.collect()
}

/// Reads the first bytes of a file, which are its fingerprint.
pub(super) fn head(file: &dyn File) -> io::Result<Vec<u8>> {
    let mut head = vec![0; HEAD_BYTES];
    let read = file.read_at(&mut head, 0)?;
    head.truncate(read);
    Ok(head)
}

#[cfg(test)]
mod tests {
    use keld_env::os::OsDisk;

    use super::*;

    #[test]
    fn wildcards_match_within_one_name() {
        for (pattern, name, expected) in [
            ("*.log", "a.log", true),
            ("*.log", "a.log.1", false),
            ("*a*b", "xaaxbb", true),
            ("a?c", "abc", true),
            ("a?c", "ac", false),
            ("a?c", "aéc", true),
            ("a??c", "aéc", false),
            ("*", ".hidden", false),
            (".*", ".hidden", true),
            ("a", "a", true),
            ("[a]{b,c}**", "[a]{b,c}.log", true),
            (r"a\*", r"a\b", true),
            (r"a\?", "a?", false),
            ("", "a", false),
        ] {
            assert_eq!(
                Component::parse(pattern).expect("valid").matches(name),
                expected,
                "{pattern} {name}"
            );
        }
        assert!(Glob::parse("relative/*.log").is_err() && Glob::parse("/a/../b").is_err());
    }

    #[test]
    fn only_text_files_in_allowed_directories_are_found() {
        let root = tempfile::tempdir().expect("a folder");
        for (name, text) in
            [("a/x.log", &b"one\n"[..]), ("b/x.log", b"two\n"), ("b/y.log", b"\x1f\x8b\x08")]
        {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().expect("a parent")).expect("made");
            std::fs::write(path, text).expect("written");
        }
        let glob = Glob::parse(&format!("{}/*/*.log", root.path().display())).expect("valid");
        let folders = AllowedDirectories::Below(vec![root.path().join("b")]);
        let found = scan(&OsDisk, &[glob], &folders, BTreeMap::new(), Vec::new());
        let names: Vec<&str> = found.new.iter().map(|new| &*new.path).collect();
        assert_eq!(names, [root.path().join("b/x.log").to_str().expect("text")]);
        assert!(found.problems[0].contains("keld.pipes.folders"), "{:?}", found.problems);
    }
}
