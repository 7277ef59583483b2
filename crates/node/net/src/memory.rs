//! The memory that requests, and answers that nobody takes, may hold in all connections together.
//!
//! Every connection has [`FREE_BYTES`] that nobody counts, so that short requests never come here.
//! For more it has an [`Account`], which it raises before it reads on. Where too little is left it
//! waits and reads nothing: its bytes stay in the socket, bounded by TCP. Who waits first has those
//! asked to give way that have held memory for longest; a connection that is asked and sends or takes
//! too slowly ends, any other one keeps what it needs at that moment and stands behind the others.

use crate::phase::Phases;
use crate::stats::ServerStats;
use bytes::BytesMut;
use keld_env::{BoxFuture, Clock, Monotonic};
use keld_transport::Receive;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

/// What each connection may hold without a question: the first buffer, and a short request in it.
pub(crate) const FREE_BYTES: usize = 16 * 1024;
/// What is read at once where there is no memory for more and no request has begun.
const SMALL_BYTES: usize = 8 * 1024;
/// Accounts grow by as much, so that a growing one asks seldom.
const STEP_BYTES: usize = 64 * 1024;
/// The part of all memory that the requests in flight of one connection may hold, a quarter.
const SHARE_PART: usize = 4;
/// Nobody is asked to give way who has held memory for less.
pub(crate) const GRACE: Duration = Duration::from_secs(1);
/// How long whoever waits first waits before others are asked again.
const AGAIN: Duration = Duration::from_millis(100);
/// Whoever waits first and does not ask in this time has something else to wait for.
const FIRST_MAX: Duration = Duration::from_millis(500);

/// See the module's documentation.
#[derive(Debug)]
pub(crate) struct Memory {
    bytes_max: usize,
    clock: Arc<dyn Clock>,
    phases: Arc<Phases>,
    stats: Arc<ServerStats>,
    book: Mutex<Book>,
}

#[derive(Debug, Default)]
struct Book {
    /// Bytes of all accounts, without what is free.
    held: usize,
    /// Accounts that hold more than what is free, by the time since when.
    holders: BTreeMap<(Monotonic, u64), Holder>,
    /// Connections that wait, in the order in which they came, and when each was last heard of.
    waiting: VecDeque<(u64, Monotonic)>,
}

#[derive(Debug)]
struct Holder {
    bytes: usize,
    is_asked: Arc<AtomicBool>,
}

/// What one connection holds.
#[derive(Debug)]
pub struct Account {
    memory: Arc<Memory>,
    connection: u64,
    /// What may be held without another question.
    allowed: usize,
    /// What is held outside of the read buffer.
    busy: usize,
    /// Its place among the holders, if it has one.
    since: Option<Monotonic>,
    is_asked: Arc<AtomicBool>,
    is_waiting: bool,
    again: Again,
}

/// What came of asking for more.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Raised {
    Yes,
    /// Others may give way.
    NotYet,
    /// Others wait before it.
    Behind,
}

/// Wakes the connection to ask again.
#[derive(Default)]
struct Again(Option<BoxFuture<()>>);

impl std::fmt::Debug for Again {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Again").field(&self.0.is_some()).finish()
    }
}

impl Memory {
    pub(crate) fn new(
        bytes_max: usize,
        clock: Arc<dyn Clock>,
        phases: Arc<Phases>,
        stats: Arc<ServerStats>,
    ) -> Self {
        Self { bytes_max, clock, phases, stats, book: Mutex::default() }
    }

    fn book(&self) -> MutexGuard<'_, Book> {
        self.book.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Raises an account, if there is enough and nobody waits before it; else it `waits`, or not. Alone, a
    /// connection may have more than there is: it would wait for ever.
    fn raise(&self, account: &mut Account, allowed: usize, waits: bool) -> Raised {
        let now = self.clock.monotonic();
        let mut book = self.book();
        let more = allowed.saturating_sub(account.allowed);
        let is_first = book.is_first(account.connection, now);
        let fits = book.held + more <= self.bytes_max || book.held == account.counted();
        if is_first && fits {
            if std::mem::take(&mut account.is_waiting) {
                book.leave(account.connection);
            }
            self.set(&mut book, account, allowed, account.since.unwrap_or(now));
            self.wake_first(book, now);
            return Raised::Yes;
        }
        if !waits {
            return Raised::NotYet;
        }
        account.is_waiting = true;
        match book.waiting.iter_mut().find(|(waiting, _)| *waiting == account.connection) {
            Some((_, heard_of)) => *heard_of = now,
            None => book.waiting.push_back((account.connection, now)),
        }
        if !is_first {
            return Raised::Behind;
        }
        let asked = book.ask(account.connection, more, now);
        drop(book);
        asked.into_iter().for_each(|connection| self.phases.wake(connection));
        Raised::NotYet
    }

    /// Raises an account for what is there already.
    fn owe(&self, account: &mut Account, allowed: usize) {
        let now = self.clock.monotonic();
        let mut book = self.book();
        self.set(&mut book, account, allowed, account.since.unwrap_or(now));
        let missing = book.held.saturating_sub(self.bytes_max);
        let asked = book.ask(account.connection, missing, now);
        drop(book);
        asked.into_iter().for_each(|connection| self.phases.wake(connection));
    }

    fn set(&self, book: &mut Book, account: &mut Account, allowed: usize, since: Monotonic) {
        if let Some(since) = account.since.take() {
            book.holders.remove(&(since, account.connection));
        }
        book.held -= account.counted();
        account.allowed = allowed.max(FREE_BYTES);
        let bytes = account.counted();
        book.held += bytes;
        if bytes > 0 {
            let holder = Holder { bytes, is_asked: Arc::clone(&account.is_asked) };
            book.holders.insert((since, account.connection), holder);
            account.since = Some(since);
        }
        self.stats.request_memory_bytes.store(book.held, Ordering::Relaxed);
    }

    /// Has whoever waits first look again.
    fn wake_first(&self, mut book: MutexGuard<'_, Book>, now: Monotonic) {
        let first = book.waiting.front_mut().map(|(connection, heard_of)| {
            *heard_of = now;
            *connection
        });
        drop(book);
        first.into_iter().for_each(|connection| self.phases.wake(connection));
    }
}

impl Book {
    /// Whether nobody waits before a connection.
    fn is_first(&mut self, connection: u64, now: Monotonic) -> bool {
        while let Some((first, heard_of)) = self.waiting.front() {
            if *first == connection {
                return true;
            }
            if now.saturating_sub(*heard_of) <= FIRST_MAX {
                return false;
            }
            self.waiting.pop_front();
            if let Some((_, heard_of)) = self.waiting.front_mut() {
                *heard_of = now;
            }
        }
        true
    }

    fn leave(&mut self, connection: u64) {
        self.waiting.retain(|(waiting, _)| *waiting != connection);
    }

    /// Asks those to give way that have held memory for longest, until what they hold is enough.
    fn ask(&self, by: u64, bytes: usize, now: Monotonic) -> Vec<u64> {
        let mut missing = bytes;
        let mut asked = Vec::new();
        for ((since, connection), holder) in &self.holders {
            if missing == 0 || now.saturating_sub(*since) < GRACE {
                break;
            }
            if *connection == by {
                continue;
            }
            missing = missing.saturating_sub(holder.bytes);
            if !holder.is_asked.swap(true, Ordering::AcqRel) {
                asked.push(*connection);
            }
        }
        asked
    }
}

impl Account {
    /// Of a connection that holds nothing yet. `is_asked` becomes true when it should give way; it is
    /// woken then.
    pub(crate) fn new(memory: &Arc<Memory>, connection: u64, is_asked: Arc<AtomicBool>) -> Self {
        Self {
            memory: Arc::clone(memory),
            connection,
            allowed: FREE_BYTES,
            busy: 0,
            since: None,
            is_asked,
            is_waiting: false,
            again: Again::default(),
        }
    }

    fn counted(&self) -> usize {
        self.allowed - FREE_BYTES
    }

    /// Where the next bytes of the peer go, and at most how many, as soon as there is memory for them.
    #[inline]
    pub fn poll_room<'a>(
        &mut self,
        receive: &'a mut Receive,
        context: &mut Context<'_>,
    ) -> Poll<(&'a mut BytesMut, usize)> {
        let mut target = receive.target();
        if self.busy + target > self.allowed {
            target = ready!(self.poll_raise(receive.filled(), target, context));
        }
        Poll::Ready(receive.room_up_to(target))
    }

    #[cold]
    #[inline(never)]
    fn poll_raise(
        &mut self,
        filled: usize,
        target: usize,
        context: &mut Context<'_>,
    ) -> Poll<usize> {
        let memory = Arc::clone(&self.memory);
        loop {
            let allowed = (self.busy + target).next_multiple_of(STEP_BYTES);
            let patience = match memory.raise(self, allowed, filled > 0) {
                Raised::Yes => {
                    self.again = Again::default();
                    return Poll::Ready(target);
                }
                // It would be for bytes that may never come.
                _ if filled == 0 => return Poll::Ready(target.min(SMALL_BYTES)),
                Raised::NotYet => AGAIN,
                // It is woken when it is the first.
                Raised::Behind => FIRST_MAX * 2,
            };
            let mut again = memory.clock.sleep_until(memory.clock.monotonic() + patience);
            if again.as_mut().poll(context).is_pending() {
                self.again = Again(Some(again));
                return Poll::Pending;
            }
        }
    }

    /// Whether the connection waits for memory: then it is not the peer's fault that nothing comes.
    pub(crate) fn is_waiting(&self) -> bool {
        self.is_waiting
    }

    /// Whether all connections together hold more than they may.
    pub(crate) fn is_overdrawn(&self) -> bool {
        self.memory.stats.request_memory_bytes.load(Ordering::Relaxed) > self.memory.bytes_max
    }

    /// Whether others need what it holds.
    #[inline]
    pub(crate) fn is_asked(&self) -> bool {
        self.is_asked.load(Ordering::Relaxed)
    }

    /// Whether the connection's requests in flight hold as much as they may.
    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.busy > self.memory.bytes_max / SHARE_PART
    }

    /// Counts bytes outside of the read buffer.
    #[inline]
    pub(crate) fn occupy(&mut self, bytes: usize) {
        self.busy += bytes;
    }

    /// Bytes outside of the read buffer are gone.
    #[inline]
    pub(crate) fn free(&mut self, bytes: usize) {
        self.busy = self.busy.saturating_sub(bytes);
    }

    /// Counts what is held beyond what is allowed: it cannot be undone.
    pub(crate) fn owe(&mut self) {
        if self.busy > self.allowed {
            let memory = Arc::clone(&self.memory);
            memory.owe(self, self.busy.next_multiple_of(STEP_BYTES));
        }
    }

    /// Gives back what is not held at this moment, and stands behind all others.
    pub(crate) fn rest(&mut self, buffer_bytes: usize) {
        self.is_asked.store(false, Ordering::Release);
        if self.since.is_some() {
            let memory = Arc::clone(&self.memory);
            let held = (self.busy + buffer_bytes).min(self.allowed);
            let now = memory.clock.monotonic();
            let mut book = memory.book();
            memory.set(&mut book, self, held, now);
            memory.wake_first(book, now);
        }
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        if self.since.is_none() && !self.is_waiting {
            return;
        }
        let memory = Arc::clone(&self.memory);
        let now = memory.clock.monotonic();
        let mut book = memory.book();
        if self.is_waiting {
            book.leave(self.connection);
        }
        memory.set(&mut book, self, 0, now);
        memory.wake_first(book, now);
    }
}
