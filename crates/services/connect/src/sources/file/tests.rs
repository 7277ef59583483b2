//! Runs the source's catalog on real files, with a simulated clock and without a cluster.

mod failures;
mod identity;
mod moved_lines;
mod retention;
mod rotation;
mod tables;
mod unusual_names;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::Write as _;
use std::ops::RangeInclusive;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use keld_pipes::{Pipe, PipeDirection};
use serde_json::Value;

use super::catalog::{Catalog, Now};
use super::decoder::Batch;
use super::patterns::{Glob, Patterns};
use super::record_format::RecordFormat;
use crate::connector_types::KINDS;
use crate::worker_context::AllowedDirectories;

const START: Duration = Duration::from_secs(1_800_000_000);
const STEP: Duration = Duration::from_millis(250);

thread_local! {
    /// The creation times of the test's files on the simulated clock, by inode.
    static CREATED: RefCell<BTreeMap<u64, Duration>> = const { RefCell::new(BTreeMap::new()) };
}

/// Replaces the creation time of a file, which a test cannot set.
pub(super) fn simulated_creation(metadata: &Metadata) -> Option<Duration> {
    CREATED.with_borrow(|it| it.get(&metadata.ino()).copied())
}

/// Numbered log lines.
fn lines(numbers: RangeInclusive<usize>) -> String {
    numbers.map(|it| format!("2026-12-24 12:00:00 INFO shop.Cart - order {it:05}\n")).collect()
}

struct Source {
    root: tempfile::TempDir,
    pattern: &'static str,
    settings: Vec<(&'static str, &'static str)>,
    /// `None` while the source is stopped.
    catalog: Option<Catalog>,
    stored: BTreeMap<String, Value>,
    stored_ms: i64,
    clock: Duration,
    records: Vec<Value>,
}

impl Source {
    /// A stopped source for `pattern`, which is relative to a directory that has `logs`.
    fn new(pattern: &'static str) -> Self {
        let root = tempfile::tempdir().expect("a directory");
        fs::create_dir(root.path().join("logs")).expect("created");
        Self {
            root,
            pattern,
            settings: Vec::new(),
            catalog: None,
            stored: BTreeMap::new(),
            stored_ms: 0,
            clock: Duration::ZERO,
            records: Vec::new(),
        }
    }

    fn now(&self) -> Now {
        let wall_ms = i64::try_from((START + self.clock).as_millis()).expect("a time");
        Now { monotonic: self.clock, wall_ms }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join("logs").join(name)
    }

    fn write_to(&mut self, mut file: &File, bytes: &[u8]) {
        self.clock += Duration::from_millis(5);
        file.write_all(bytes).expect("written");
        file.set_modified(UNIX_EPOCH + START + self.clock).expect("set");
        self.clock += Duration::from_millis(5);
    }

    fn open(&self, name: &str) -> File {
        let path = self.path(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("created");
        let is_new = !path.exists();
        let file = File::options().create(true).append(true).open(path).expect("opened");
        if is_new {
            let inode = file.metadata().expect("metadata").ino();
            CREATED.with_borrow_mut(|it| it.insert(inode, START + self.clock));
        }
        file
    }

    fn append(&mut self, name: &str, text: impl AsRef<[u8]>) {
        self.write_to(&self.open(name), text.as_ref());
    }

    fn overwrite(&mut self, name: &str, text: impl AsRef<[u8]>) {
        self.open(name).set_len(0).expect("truncated");
        self.append(name, text);
    }

    fn copy(&mut self, from: &str, to: &str) {
        self.overwrite(to, fs::read(self.path(from)).expect("read"));
    }

    /// Gives `name` a new file, as `sed -i` does.
    fn replace(&mut self, name: &str, text: impl AsRef<[u8]>) {
        self.append("t", text);
        self.rename("t", name);
    }

    fn append_and_truncate(&mut self, from: &str, to: &str) {
        self.append(to, fs::read(self.path(from)).expect("read"));
        self.overwrite(from, "");
    }

    fn rename(&self, from: &str, to: &str) {
        fs::create_dir_all(self.path(to).parent().expect("a parent")).expect("created");
        fs::rename(self.path(from), self.path(to)).expect("renamed");
    }

    fn remove(&self, name: &str) {
        fs::remove_file(self.path(name)).expect("removed");
    }

    /// Replaces the file `from` with the archive `to`, which keeps its modification time.
    fn compress(&mut self, from: &str, to: &str) {
        let modified = self.path(from).metadata().and_then(|it| it.modified()).expect("a time");
        self.overwrite(to, compressed(to, &fs::read(self.path(from)).expect("read")));
        self.open(to).set_modified(modified).expect("set");
        self.remove(from);
    }

    fn stop(&mut self) {
        self.catalog = None;
    }

    fn start(&self) -> Catalog {
        let root = self.root.path().display();
        let globs: Vec<_> = self.pattern.split(',').map(|it| format!("{root}/{it}")).collect();
        let paths = globs.join(",");
        let own = [("source", "file"), ("source.paths", paths.as_str()), ("source.zone", "UTC")];
        let settings = own.into_iter().chain(self.settings.iter().copied());
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let pipe = Pipe::parse("logs", &settings, KINDS).expect("valid");
        let PipeDirection::In { options, .. } = &pipe.way else { panic!("no source") };

        let format = Arc::new(RecordFormat::new(options, &[]).expect("valid"));
        let patterns = Patterns {
            globs: globs.iter().map(|it| Glob::parse(it).expect("valid")).collect(),
            folders: AllowedDirectories::Below(vec![self.root.path().to_owned()]),
            reads_all_archives: true,
            ratio_max: format.ratio_max,
        };
        let stored = (self.stored.clone(), self.stored_ms);
        Catalog::new(patterns, format, stored, (options.text("from") == "end", false), self.now())
    }

    /// Runs the source for `steps` quarters of a second, and starts it if it is stopped.
    fn step(&mut self, steps: u32) {
        let mut catalog = self.catalog.take().unwrap_or_else(|| self.start());
        for _ in 0..steps {
            let now = self.now();
            if catalog.needs_scan || now.wall_ms - catalog.looked_ms >= 1000 {
                catalog.scan(now);
            }
            let now_ns = now.wall_ms * 1_000_000;
            let mut batch = Batch { now: now.monotonic, now_ns, ..Batch::default() };
            catalog.read(now);
            catalog.emit(&mut batch);

            let parse =
                |bytes: bytes::Bytes| serde_json::from_slice::<Value>(&bytes).expect("JSON");
            self.records.extend(batch.items.iter().map(|it| parse(it.bytes().expect("a value"))));
            for (key, value) in catalog.take_changes() {
                self.stored_ms = now.wall_ms;
                match value {
                    Some(value) => self.stored.insert(key, value),
                    None => self.stored.remove(&key),
                };
            }
            self.clock += STEP;
        }
        self.catalog = Some(catalog);
    }

    fn run(&mut self, seconds: u32) {
        self.step(seconds * 4);
    }

    fn messages(&self) -> Vec<&str> {
        self.records.iter().map(|it| it["msg"].as_str().expect("a message")).collect()
    }

    /// The numbers of the numbered lines that have been written.
    fn numbers(&self) -> Vec<usize> {
        let number = |it: &str| it.split_once("order ")?.1.parse().ok();
        self.messages().into_iter().filter_map(number).collect()
    }

    fn failure(&self) -> Option<String> {
        self.catalog.as_ref().expect("running").failure("logs", self.now())
    }

    /// Does what the pipe does for a loss, and then for `keld pipe resume --accept-gaps`.
    fn accept_gaps(&mut self) {
        let now = self.now();
        for is_accepted in [false, true] {
            self.catalog.as_mut().expect("running").settle_losses(is_accepted, now);
        }
    }

    /// Checks that the lines 1 to `last` arrive once and in order, also after a restart.
    #[track_caller]
    fn expect(&mut self, last: usize, what: &str) {
        for seconds in [45, 5] {
            self.run(seconds);
            assert_eq!(self.numbers(), Vec::from_iter(1..=last), "{what}");
            assert_eq!(self.failure(), None, "{what}");
            self.stop();
        }
    }
}

/// `text` in the format that the extension of `name` stands for.
fn compressed(name: &str, text: &[u8]) -> Vec<u8> {
    let mut encoder: Box<dyn std::io::Read + '_> = match name.rsplit('.').next() {
        Some("zst") => Box::new(zstd::stream::read::Encoder::new(text, 1).expect("an encoder")),
        Some("xz") => Box::new(liblzma::read::XzEncoder::new(text, 0)),
        Some("bz2") => Box::new(bzip2::read::BzEncoder::new(text, bzip2::Compression::fast())),
        _ => Box::new(flate2::read::GzEncoder::new(text, flate2::Compression::fast())),
    };
    let mut bytes = Vec::new();
    encoder.read_to_end(&mut bytes).expect("compressed");
    bytes
}
