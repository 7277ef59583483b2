//! Reads the text of a plain or compressed file. All functions do blocking I/O.

use std::fs::{File, Metadata};
use std::io::{self, BufReader, Read};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use liblzma::stream::{CONCATENATED, Stream};
use rustix::fs::{Mode, OFlags};
use serde::{Deserialize, Serialize};

/// The first bytes of every gzip file.
pub(super) const GZIP_MARK: &[u8] = b"\x1f\x8b";

/// The maximum number of bytes read from one file in one pass over all files.
pub(super) const READ_BYTES: u64 = 256 * 1024;

/// How many leading bytes of a file show its format and layout.
pub(super) const START_BYTES: u64 = 16 * 1024;

/// An archive with less text than this is read whatever its compression ratio.
const SMALL_TEXT_BYTES: u64 = 64 << 20;

/// The memory for one xz decoder. The strongest preset needs 65 MiB.
const XZ_MEMORY_MAX: u64 = 128 << 20;

/// A file's device and inode numbers.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(super) struct Inode(pub(super) u64, pub(super) u64);

/// The metadata of a file. Times are in nanoseconds since the epoch.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Stat {
    pub(super) inode: Inode,
    pub(super) size: u64,
    pub(super) modified: i64,
    /// 0 if the file system does not record it.
    pub(super) created: i64,
}

impl Stat {
    pub(super) fn of(metadata: &Metadata) -> Self {
        let created = metadata.created().ok().and_then(|it| it.duration_since(UNIX_EPOCH).ok());
        #[cfg(test)]
        let created = super::tests::simulated_creation(metadata).or(created);
        let seconds = metadata.mtime().saturating_mul(1_000_000_000);
        Self {
            inode: Inode(metadata.dev(), metadata.ino()),
            size: metadata.len(),
            modified: seconds.saturating_add(metadata.mtime_nsec()),
            created: created.and_then(|it| i64::try_from(it.as_nanos()).ok()).unwrap_or(0),
        }
    }

    /// The metadata of the regular file at `path`, after symbolic links.
    pub(super) fn at(path: &Path) -> Option<Self> {
        path.metadata().ok().filter(Metadata::is_file).map(|it| Self::of(&it))
    }

    /// Whether `other` is this file, and not a later one that reuses its inode.
    pub(super) fn is_same_file(&self, other: &Self) -> bool {
        self.inode == other.inode
            && (self.created == other.created || self.created == 0 || other.created == 0)
    }

    pub(super) fn is_unchanged(&self, other: &Self) -> bool {
        (self.inode, self.size, self.modified) == (other.inode, other.size, other.modified)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Compression {
    Gzip,
    Zstd,
    Xz,
    Bzip2,
}

impl Compression {
    fn of(start: &[u8]) -> Option<Self> {
        match start {
            [0x1f, 0x8b, ..] => Some(Self::Gzip),
            // `pzstd` begins with a skippable frame.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50, 0x2a, 0x4d, 0x18, ..] => Some(Self::Zstd),
            [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => Some(Self::Xz),
            [b'B', b'Z', b'h', b'1'..=b'9', rest @ ..]
                if rest.starts_with(b"1AY&SY") || rest.starts_with(b"\x17rE8P\x90") =>
            {
                Some(Self::Bzip2)
            }
            _ => None,
        }
    }

    fn decoder(self, file: &Arc<File>) -> io::Result<Box<dyn Read + Send>> {
        let input = FileReader { file: Arc::clone(file), position: 0 };
        let input = BufReader::with_capacity(32 * 1024, input);
        Ok(match self {
            Self::Gzip => Box::new(flate2::bufread::MultiGzDecoder::new(input)),
            Self::Zstd => Box::new(zstd::Decoder::with_buffer(input)?),
            Self::Bzip2 => Box::new(bzip2::bufread::MultiBzDecoder::new(input)),
            Self::Xz => {
                let stream = Stream::new_stream_decoder(XZ_MEMORY_MAX, CONCATENATED)?;
                Box::new(liblzma::bufread::XzDecoder::new_stream(input, stream))
            }
        })
    }
}

struct FileReader {
    file: Arc<File>,
    position: u64,
}

impl Read for FileReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read_at(buffer, self.position)?;
        self.position += length as u64;
        Ok(length)
    }
}

/// The text of an open file. Positions count uncompressed bytes.
pub(super) struct Content {
    file: Arc<File>,
    pub(super) stat: Stat,
    archive: Option<Archive>,
}

struct Archive {
    compression: Compression,
    /// The setting `source.gzip.ratio.max`.
    ratio_max: u64,
    /// How much text the archive may have in addition, because it was seen before the compression.
    allowance: u64,
    decoder: Option<Box<dyn Read + Send>>,
    /// How much text `decoder` has returned.
    position: u64,
    /// The text before `position`. A decoder only moves forward.
    recent: Vec<u8>,
    start: Vec<u8>,
    /// The length of the text, once it is measured.
    length: Option<u64>,
    /// Whether the file ends before its compressed stream does.
    is_incomplete: bool,
}

impl Archive {
    /// Appends up to `length` bytes to `recent`, and returns how many.
    fn inflate(&mut self, file: &Arc<File>, length: u64) -> io::Result<u64> {
        let mut decoder = match self.decoder.take() {
            Some(decoder) => decoder,
            None => self.compression.decoder(file)?,
        };
        let before = self.recent.len();
        let result = decoder.by_ref().take(length).read_to_end(&mut self.recent);
        let added = (self.recent.len() - before) as u64;
        self.position += added;

        match result {
            Ok(_) => self.decoder = Some(decoder),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                self.is_incomplete = true;
                self.decoder = Some(Box::new(io::empty()));
            }
            Err(error) => {
                self.rewind();
                if error.raw_os_error().is_some() {
                    return Err(error);
                }
                return Err(refusal(format!(
                    "the archive is damaged ({error}): restore it, or remove it"
                )));
            }
        }
        Ok(added)
    }

    fn rewind(&mut self) {
        (self.decoder, self.position) = (None, 0);
        self.recent.clear();
    }

    /// Decompresses up to `end`, and keeps the text from `from` on, and some before it.
    fn advance(&mut self, file: &Arc<File>, from: u64, end: u64) -> io::Result<()> {
        while self.position < end {
            let kept = self.position.saturating_sub(from) + START_BYTES;
            let dropped = (self.recent.len() as u64).saturating_sub(kept);
            self.recent.drain(..index(dropped));
            if self.inflate(file, (end - self.position).min(READ_BYTES))? == 0 {
                break;
            }
        }
        Ok(())
    }

    fn read(&mut self, file: &Arc<File>, from: u64, end: u64) -> io::Result<Vec<u8>> {
        if end <= START_BYTES {
            return Ok(slice(&self.start, from, end).to_vec());
        }
        if from < self.position - self.recent.len() as u64 {
            self.rewind();
        }
        self.advance(file, from, end)?;
        let first = self.position - self.recent.len() as u64;
        Ok(slice(&self.recent, from - first, end - first).to_vec())
    }

    /// Decompresses all text, so that no line of a damaged or oversized archive is written.
    fn measure(&mut self, file: &Arc<File>, size: u64) -> io::Result<u64> {
        let ratio_max = self.ratio_max;
        let text_max = size.saturating_mul(ratio_max).max(SMALL_TEXT_BYTES);
        let limit = text_max.saturating_add(self.allowance);
        self.advance(file, u64::MAX, limit.saturating_add(1))?;
        if self.position > limit {
            return Err(refusal(format!(
                "its {size} bytes hold more than {text_max} bytes of text: raise \
                 source.gzip.ratio.max above {ratio_max} to read it"
            )));
        }
        Ok(*self.length.insert(self.position))
    }
}

/// An error that recurs until the file changes.
pub(super) fn refusal(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// A byte count as an index into memory.
pub(super) fn index(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

/// The part of `bytes` between `from` and `end` that exists.
pub(super) fn slice(bytes: &[u8], from: u64, end: u64) -> &[u8] {
    bytes.get(index(from)..index(end).min(bytes.len())).unwrap_or_default()
}

impl Content {
    /// Opens the file at `path`. Returns `None` if `inode` is no longer there.
    pub(super) fn open(path: &Path, inode: Inode, ratio_max: u64) -> io::Result<Option<Self>> {
        // Without `NONBLOCK`, a FIFO that has taken the path would block the thread.
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = match rustix::fs::open(path, flags, Mode::empty()) {
            Ok(descriptor) => File::from(descriptor),
            Err(rustix::io::Errno::NOENT) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        if Stat::of(&file.metadata()?).inode != inode {
            return Ok(None);
        }
        Self::of(Arc::new(file), ratio_max).map(Some)
    }

    /// The current text of the same file.
    pub(super) fn reopen(&self, ratio_max: u64) -> io::Result<Self> {
        Self::of(Arc::clone(&self.file), ratio_max)
    }

    fn of(file: Arc<File>, ratio_max: u64) -> io::Result<Self> {
        let mut content = Self { stat: Stat::of(&file.metadata()?), file, archive: None };
        let Some(compression) = Compression::of(&content.read(0, 10)?) else { return Ok(content) };

        let mut archive = Archive {
            compression,
            ratio_max,
            allowance: 0,
            decoder: None,
            position: 0,
            recent: Vec::new(),
            start: Vec::new(),
            length: None,
            is_incomplete: false,
        };
        archive.advance(&content.file, 0, START_BYTES)?;
        archive.start.clone_from(&archive.recent);
        content.archive = Some(archive);
        Ok(content)
    }

    pub(super) fn compression(&self) -> Option<Compression> {
        self.archive.as_ref().map(|it| it.compression)
    }

    pub(super) fn is_archive(&self) -> bool {
        self.archive.is_some()
    }

    /// Whether an archive lacks its end. That is known once its length is.
    pub(super) fn is_incomplete(&self) -> bool {
        self.archive.as_ref().is_some_and(|it| it.is_incomplete)
    }

    /// Lets an archive have `bytes` more text than its size allows.
    pub(super) fn allow(&mut self, bytes: u64) {
        if let Some(archive) = &mut self.archive {
            archive.allowance = archive.allowance.max(bytes);
        }
    }

    /// Updates `stat`, and returns whether the file has changed.
    pub(super) fn refresh(&mut self) -> io::Result<bool> {
        let stat = Stat::of(&self.file.metadata()?);
        Ok(!std::mem::replace(&mut self.stat, stat).is_unchanged(&stat))
    }

    /// The path that the file has now, if the system tells it.
    pub(super) fn current_path(&self) -> Option<std::path::PathBuf> {
        let descriptor = std::os::fd::AsRawFd::as_raw_fd(&*self.file);
        std::fs::read_link(format!("/proc/self/fd/{descriptor}")).ok()
    }

    /// The length of the text. The first call decompresses an archive.
    pub(super) fn length(&mut self) -> io::Result<u64> {
        match &mut self.archive {
            None => Ok(self.stat.size),
            Some(Archive { length: Some(length), .. }) => Ok(*length),
            Some(archive) => archive.measure(&self.file, self.stat.size),
        }
    }

    /// Reads the text from `from` to `end`, or less at its end.
    pub(super) fn read(&mut self, from: u64, end: u64) -> io::Result<Vec<u8>> {
        if from >= end {
            return Ok(Vec::new());
        }
        if let Some(archive) = &mut self.archive {
            return archive.read(&self.file, from, end);
        }

        let mut bytes = vec![0; index(end - from)];
        let mut length = 0;
        while let Some(free) = bytes.get_mut(length..).filter(|free| !free.is_empty()) {
            match self.file.read_at(free, from + length as u64) {
                Ok(0) => break,
                Ok(added) => length += added,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        bytes.truncate(length);
        Ok(bytes)
    }
}
