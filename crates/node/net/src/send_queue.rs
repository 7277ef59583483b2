//! A connection's queue of unsent responses.
//!
//! In-memory parts and small file ranges are sent together in one `writev`, and large ranges with
//! `sendfile`. A range is read only when it is about to be sent, so queued responses hold no
//! copies. Data missing from the page cache is first read on a blocking thread.

use crate::frame::{Frame, Part};
use bytes::{Buf, Bytes};
use keld_env::{BoxFuture, ColdReads, File, Stream};
use smallvec::SmallVec;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

/// File ranges smaller than this are copied and sent with their header in one `writev`, which wakes
/// the client once instead of twice.
///
/// Measured on loopback with one request at a time, a 64 KiB response costs the broker 16-18 µs and
/// the client 8-9 µs at 18,000 responses/s. With `sendfile` it costs 14-17 µs and 14-16 µs at
/// 11,000 responses/s. The two are even at 96 KiB, and `sendfile` is cheaper from 128 KiB.
///
/// The header of a larger range is sent on its own. Holding it back with `MSG_MORE` wakes the
/// client later and costs 1.5 times as much.
const COPIED_BYTES_MAX: usize = 96 * 1024;
/// The send queue stops adding response parts to one `writev` call once the call has this many
/// bytes.
const GATHERED_BYTES_MAX: usize = 256 * 1024;
const SLICES_MAX: usize = 64;
/// Bytes of a file range that are checked and loaded into the page cache ahead of sending.
const WINDOW_BYTES: usize = 1024 * 1024;
/// Bytes that are read ahead at a time for a consumer whose data is not in the page cache.
const READ_AHEAD_BYTES: u64 = 4 * 1024 * 1024;

thread_local! {
    /// Scratch buffer for small file ranges that are sent with `writev`.
    static COPIES: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

#[derive(Default)]
pub(crate) struct SendQueue {
    parts: VecDeque<Part>,
    bytes: usize,
    /// Bytes sent since the last `take_sent`.
    sent: usize,
    /// Loads file data that is not in the page cache without blocking the worker thread. If `None`,
    /// disk reads block the worker thread.
    cold: Option<Arc<ColdReads>>,
    /// The byte range of a file that is known to be in the page cache. The file is the next one
    /// from which the send queue will send data.
    warm: Range<u64>,
    warming: Option<BoxFuture<io::Result<()>>>,
    /// The file positions that were last read ahead. A send that reaches them starts the next read
    /// ahead, so that a consumer that reads on does not wait for the disk again.
    read_ahead: Range<u64>,
}

/// The location of the bytes for one slice of the next `writev` call.
#[derive(Clone, Copy)]
enum Piece {
    /// The data for this `writev` slice is a response part that is already in memory.
    Held,
    /// The data for this `writev` slice is a small file range that was copied into the `COPIES`
    /// scratch buffer. Holds its length in bytes.
    Copied(usize),
}

impl SendQueue {
    pub(crate) fn new(cold: Arc<ColdReads>) -> Self {
        Self { cold: Some(cold), ..Self::default() }
    }

    /// Queues a response with its length prefix. A response too large for a frame is a handler bug
    /// and closes the connection.
    pub(crate) fn push(&mut self, frame: Frame) -> io::Result<()> {
        let length = i32::try_from(frame.length()).map_err(|_| {
            io::Error::other(format!(
                "a response of {} bytes exceeds the maximum frame size",
                frame.length()
            ))
        })?;
        if !frame.has_prefix() {
            self.parts.push_back(Part::Bytes(Bytes::copy_from_slice(&length.to_be_bytes())));
        }
        self.bytes += 4 + frame.length();
        self.parts.extend(frame.into_parts());
        Ok(())
    }

    /// Returns the bytes written to the socket since the last call.
    pub(crate) fn take_sent(&mut self) -> usize {
        std::mem::take(&mut self.sent)
    }

    /// The number of queued response bytes that have not been sent yet.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether sending is blocked on a disk read rather than on the client.
    pub(crate) fn is_reading(&self) -> bool {
        self.warming.is_some()
    }

    /// Unsent bytes held in memory, excluding file ranges.
    pub(crate) fn bytes_in_memory(&self) -> usize {
        let lengths = self.parts.iter().map(|part| match part {
            Part::Bytes(bytes) => bytes.len(),
            Part::File { .. } => 0,
        });
        lengths.sum()
    }

    /// Sends until the queue is empty, the socket is full, or a disk read is needed.
    pub(crate) fn poll_send(
        &mut self,
        stream: &mut dyn Stream,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            if let Some(warming) = &mut self.warming {
                let warmed = ready!(warming.as_mut().poll(context));
                self.warming = None;
                warmed?;
            }
            let Some(front) = self.parts.front() else { return Poll::Ready(Ok(())) };
            let sent = match front {
                Part::File { file, position, length } if *length >= COPIED_BYTES_MAX => {
                    let (file, position, length) = (Arc::clone(file), *position, *length);
                    let ready_bytes = match self.ready_bytes(&file, position, length) {
                        Some(ready_bytes) => ready_bytes,
                        None => continue,
                    };
                    ready!(stream.poll_send_file(context, &file, position, ready_bytes))?
                }
                Part::Bytes(_) | Part::File { .. } => {
                    match COPIES
                        .with_borrow_mut(|copies| self.poll_gathered(stream, context, copies))
                    {
                        Poll::Ready(Ok(Some(sent))) => sent,
                        Poll::Ready(Ok(None)) => continue,
                        Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                        Poll::Pending => return Poll::Pending,
                    }
                }
            };
            if sent == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.advance(sent);
            self.sent += sent;
            self.bytes = self.bytes.saturating_sub(sent);
        }
    }

    /// Returns how many bytes of the given file range can be sent without a disk read. Returns
    /// `None` if a disk read had to be started.
    fn ready_bytes(&mut self, file: &Arc<dyn File>, position: u64, length: usize) -> Option<usize> {
        if self.warm.contains(&position) {
            let ready = usize::try_from(self.warm.end - position).unwrap_or(usize::MAX);
            return Some(ready.min(length));
        }
        let window = length.min(WINDOW_BYTES);
        self.continue_read_ahead(file, position);
        // Only a connection that has missed the cache before pays for checking every page.
        let is_cached = || match self.read_ahead.is_empty() {
            true => file.is_in_memory(position, window),
            false => ColdReads::is_loaded(file.as_ref(), position, window),
        };
        if self.cold.is_none() || is_cached() {
            self.warm = position..position + window as u64;
            return Some(window);
        }
        self.warm_up(file, position, window);
        None
    }

    /// Starts loading a file range into the page cache. Afterwards it prefetches the bytes that
    /// follow, which a consumer is likely to fetch next.
    fn warm_up(&mut self, file: &Arc<dyn File>, position: u64, length: usize) {
        let Some(cold) = self.cold.clone() else { return };
        let (read, next) = (Arc::clone(file), Arc::clone(file));
        let end = position + length as u64;
        self.warm = position..end;
        let is_read_ahead = (end..=end + 2 * READ_AHEAD_BYTES).contains(&self.read_ahead.end);
        if !is_read_ahead {
            self.read_ahead = end..end + READ_AHEAD_BYTES;
        }
        self.warming = Some(Box::pin(async move {
            cold.warm(read, position, length).await?;
            if !is_read_ahead {
                cold.prefetch(next, end, READ_AHEAD_BYTES as usize);
            }
            Ok(())
        }));
    }

    /// Reads further ahead in `file` if a send at `position` has reached the last read ahead.
    fn continue_read_ahead(&mut self, file: &Arc<dyn File>, position: u64) {
        if let Some(cold) = self.cold.as_ref().filter(|_| self.read_ahead.contains(&position)) {
            let start = self.read_ahead.end;
            self.read_ahead = start..start + READ_AHEAD_BYTES;
            cold.prefetch(Arc::clone(file), start, READ_AHEAD_BYTES as usize);
        }
    }

    /// Sends the in-memory response parts and small file ranges at the front of the send queue in
    /// one `writev` call. Returns `None` if the first part must be read from disk.
    fn poll_gathered(
        &mut self,
        stream: &mut dyn Stream,
        context: &mut Context<'_>,
        copies: &mut Vec<u8>,
    ) -> Poll<io::Result<Option<usize>>> {
        let mut pieces = SmallVec::<Piece, SLICES_MAX>::new();
        let mut copied = 0;
        let mut gathered = 0;
        let mut cold = None;
        for part in self.parts.iter().take(SLICES_MAX) {
            let piece = match part {
                Part::Bytes(_) => Piece::Held,
                Part::File { length, .. } if *length >= COPIED_BYTES_MAX => break,
                Part::File { file, position, length } => {
                    if copies.len() < copied + length {
                        copies.resize(copied + length, 0);
                    }
                    let copy = copies.get_mut(copied..copied + length).unwrap_or_default();
                    let known =
                        self.cold.is_none() || (pieces.is_empty() && self.warm.contains(position));
                    let read = if known {
                        file.read_at(copy, *position)
                    } else {
                        file.read_at_now(copy, *position)
                    };
                    match read {
                        Ok(read) if read < *length => {
                            return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
                        }
                        Ok(_) => {}
                        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                            cold = Some((Arc::clone(file), *position, *length));
                            break;
                        }
                        Err(error) => return Poll::Ready(Err(error)),
                    }
                    copied += length;
                    Piece::Copied(*length)
                }
            };
            pieces.push(piece);
            gathered += part.length();
            if gathered >= GATHERED_BYTES_MAX {
                break;
            }
        }
        if pieces.is_empty()
            && let Some((file, position, length)) = cold
        {
            self.warm_up(&file, position, length);
            return Poll::Ready(Ok(None));
        }
        let mut rest: &[u8] = copies;
        let slices: SmallVec<IoSlice<'_>, SLICES_MAX> = pieces
            .iter()
            .zip(&self.parts)
            .map(|(piece, part)| match (piece, part) {
                (Piece::Held, Part::Bytes(bytes)) => IoSlice::new(bytes),
                (Piece::Copied(length), _) => {
                    let (copy, behind) = rest.split_at((*length).min(rest.len()));
                    rest = behind;
                    IoSlice::new(copy)
                }
                (Piece::Held, Part::File { .. }) => IoSlice::new(&[]),
            })
            .collect();
        let sent = ready!(stream.poll_write(context, &slices))?;
        Poll::Ready(Ok(Some(sent)))
    }

    fn advance(&mut self, sent: usize) {
        let mut rest = sent;
        while rest > 0
            && let Some(front) = self.parts.front_mut()
        {
            let taken = rest.min(front.length());
            rest -= taken;
            match front {
                Part::Bytes(bytes) => bytes.advance(taken),
                Part::File { position, length, .. } => {
                    *position += taken as u64;
                    *length -= taken;
                }
            }
            if front.length() == 0 {
                if matches!(front, Part::File { .. }) {
                    self.warm = 0..0;
                }
                self.parts.pop_front();
            }
        }
    }
}

impl std::fmt::Debug for SendQueue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Output").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}
