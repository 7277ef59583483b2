//! Checksums by which content that was read is recognized in any file.

use std::io;

use flate2::Crc;
use serde::{Deserialize, Serialize};

use super::content::{Content, READ_BYTES, index, slice};

/// How many leading bytes [`Fingerprint::sum`] covers at most.
pub(super) const HEAD_BYTES: u64 = 256;

/// The most bytes that one sample covers.
pub(super) const SAMPLE_BYTES: u64 = 4096;

/// The number of samples from the start. The last one ends at 1 MiB.
const SAMPLES_MAX: usize = 17;

/// How many of the last lines have their own checksums.
const LINES_MAX: usize = 16;

/// The checksums of the content before a position.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Fingerprint {
    /// How many leading bytes `sum` covers. They may reach beyond the position.
    pub(super) head: u64,
    pub(super) sum: u64,
    /// The checksums of the bytes before the offsets 16, 32, 64 and so on, which a copy has even if
    /// it ends before the position.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    samples: Vec<u32>,
    /// The bytes just before the position, which tell files with equal beginnings apart.
    #[serde(skip_serializing_if = "Option::is_none")]
    tail: Option<Tail>,
    /// The checksums of the last lines of `tail`, which find the position after earlier lines were
    /// removed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) lines: Vec<u32>,
    /// The checksum of all bytes before the position, for a table. An export may change one cell
    /// and keep its length, while a log only grows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) whole: Option<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Tail {
    from: u64,
    length: u64,
    crc: u32,
}

/// How a file compares with a [`Fingerprint`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Comparison {
    Differs,
    /// The file ends before the position, and agrees with the checksums of this many bytes.
    Shorter(u64),
    /// The file has all the content.
    Covers,
}

/// The FNV-1a hash of `bytes`.
pub(super) fn head_sum(bytes: &[u8]) -> u64 {
    let step = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}

fn crc(bytes: &[u8]) -> u32 {
    let mut crc = Crc::new();
    crc.update(bytes);
    crc.sum()
}

/// The checksum of the end of `line`, which is all of a usual one.
pub(super) fn line_sum(line: &[u8]) -> u32 {
    let length = line.len() as u64;
    crc(slice(line, length.saturating_sub(SAMPLE_BYTES), length))
}

/// The checksums of the last `count` lines of `bytes`. If those are cut from a longer file, their
/// first line counts only if it is the only one.
pub(super) fn line_sums(bytes: &[u8], is_cut: bool, count: usize) -> Vec<u32> {
    let mut lines = bytes.split_inclusive(|it| *it == b'\n');
    if is_cut && lines.clone().nth(1).is_some() {
        lines.next();
    }
    let mut sums: Vec<_> = lines.rev().take(count).map(line_sum).collect();
    sums.reverse();
    sums
}

/// The checksum of all content before `end`.
pub(super) fn whole_crc(content: &mut Content, end: u64) -> io::Result<Crc> {
    let mut crc = Crc::new();
    for from in (0..end).step_by(index(READ_BYTES)) {
        crc.update(&content.read(from, end.min(from + READ_BYTES))?);
    }
    Ok(crc)
}

fn sample_range(number: usize) -> (u64, u64) {
    let end = 16_u64 << number.min(SAMPLES_MAX);
    (if number == 0 { 0 } else { end - SAMPLE_BYTES.min(end / 2) }, end)
}

impl Fingerprint {
    /// The fingerprint of a file that begins with `start`, and of which nothing has been written.
    pub(super) fn of_start(start: &[u8]) -> Self {
        // A writer may overwrite the closing bracket of an array, and space that it has reserved.
        let head = slice(start, 0, HEAD_BYTES);
        let last = head.iter().rposition(|byte| !b"] \t\r\n\0".contains(byte));
        let head = slice(head, 0, last.unwrap_or(0) as u64 + 1);

        let mut print = Self { sum: head_sum(&[]), ..Self::default() };
        print.advance(head, 0, head.len() as u64);
        Self { tail: None, lines: Vec::new(), ..print }
    }

    /// The fingerprint of `content` before `end`.
    pub(super) fn of(content: &mut Content, end: u64) -> io::Result<Self> {
        let start = content.read(0, HEAD_BYTES)?;
        let mut print = Self::of_start(&start);
        print.advance(&start, 0, end.min(start.len() as u64));
        while print.samples.len() < SAMPLES_MAX {
            let (from, sample_end) = sample_range(print.samples.len());
            if sample_end > end {
                break;
            }
            print.samples.push(crc(&content.read(from, sample_end)?));
        }

        let from = end.saturating_sub(SAMPLE_BYTES);
        print.advance(&content.read(from, end)?, from, end);
        Ok(print)
    }

    /// Whether the fingerprint has all that [`Self::of`] would give it for the position `end`.
    pub(super) fn is_complete(&self, end: u64) -> bool {
        let has_samples =
            self.samples.len() >= SAMPLES_MAX || sample_range(self.samples.len()).1 > end;
        has_samples && self.tail.map_or(0, |it| it.from.saturating_add(it.length)) == end
    }

    /// Moves the position to `end`. `window` is content that starts at the byte `first`.
    pub(super) fn advance(&mut self, window: &[u8], first: u64, end: u64) {
        if end <= first || end - first > window.len() as u64 {
            return;
        }
        if first == 0 && self.head < end.min(HEAD_BYTES) {
            self.head = end.min(HEAD_BYTES);
            self.sum = head_sum(slice(window, 0, self.head));
        }
        while self.samples.len() < SAMPLES_MAX {
            let (from, sample_end) = sample_range(self.samples.len());
            if from < first || sample_end > end {
                break;
            }
            self.samples.push(crc(slice(window, from - first, sample_end - first)));
        }

        let from = end.saturating_sub(SAMPLE_BYTES).max(first);
        let tail = slice(window, from - first, end - first);
        self.tail = Some(Tail { from, length: end - from, crc: crc(tail) });
        self.lines = line_sums(tail, from > 0, LINES_MAX);
    }

    /// The bytes of `content` before `end`, if they are those before the position.
    pub(super) fn tail_before(
        &self,
        content: &mut Content,
        end: u64,
    ) -> io::Result<Option<Vec<u8>>> {
        let Some(tail) = self.tail.filter(|it| it.from > 0 && it.length <= end) else {
            return Ok(None);
        };
        Ok(Some(content.read(end - tail.length, end)?).filter(|it| crc(it) == tail.crc))
    }

    pub(super) fn has_first_sample(&self, start: &[u8]) -> bool {
        self.samples.first() == Some(&crc(slice(start, 0, sample_range(0).1)))
    }

    /// Whether a file that begins with `start` has the head.
    pub(super) fn has_head(&self, start: &[u8]) -> bool {
        let head = slice(start, 0, self.head);
        self.head == 0 || head.len() as u64 == self.head && head_sum(head) == self.sum
    }

    /// Whether a file that begins with `start` may have this content, or its beginning.
    pub(super) fn may_match(&self, start: &[u8]) -> bool {
        (start.len() as u64) < self.head || self.has_head(start)
    }

    /// Compares `content` with the samples of the content before `end`.
    pub(super) fn compare(&self, content: &mut Content, end: u64) -> io::Result<Comparison> {
        self.compare_from(content, 0, end)
    }

    /// Like [`Self::compare`], for the bytes of `content` from `offset` on.
    pub(super) fn compare_from(
        &self,
        content: &mut Content,
        offset: u64,
        end: u64,
    ) -> io::Result<Comparison> {
        let start = content.read(offset, offset + HEAD_BYTES)?;
        if !self.may_match(&start) {
            return Ok(Comparison::Differs);
        }

        let mut verified = if self.has_head(&start) { self.head } else { 0 };
        for (number, sum) in self.samples.iter().enumerate() {
            let (from, sample_end) = sample_range(number);
            let bytes = content.read(offset + from, offset + sample_end)?;
            if (bytes.len() as u64) < sample_end - from {
                return Ok(Comparison::Shorter(verified));
            }
            if crc(&bytes) != *sum {
                return Ok(Comparison::Differs);
            }
            verified = verified.max(sample_end);
        }

        let tail_end = self.tail.map_or(0, |it| it.from.saturating_add(it.length));
        if content.length()?.saturating_sub(offset) < end.max(tail_end).max(self.head) {
            return Ok(Comparison::Shorter(verified));
        }
        match self.tail {
            Some(tail)
                if crc(&content.read(offset + tail.from, offset.saturating_add(tail_end))?)
                    != tail.crc =>
            {
                Ok(Comparison::Differs)
            }
            _ => Ok(Comparison::Covers),
        }
    }

    /// Like [`Self::compare`], but reads all of a table.
    pub(super) fn compare_whole(&self, content: &mut Content, end: u64) -> io::Result<Comparison> {
        match (self.compare(content, end)?, self.whole) {
            (Comparison::Covers, Some(whole)) if whole_crc(content, end)?.sum() != whole => {
                Ok(Comparison::Differs)
            }
            (comparison, _) => Ok(comparison),
        }
    }
}
