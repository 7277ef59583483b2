//! Where a command reads and writes: the process's streams, or buffers in tests.

use std::io::{self, BufRead, IsTerminal, Write};
use std::sync::{Arc, Mutex, PoisonError};

use keld_env::Env;
use serde_json::Value;
use tokio::sync::oneshot;

/// Shared bytes that a test can read while a command writes them.
#[derive(Clone, Debug, Default)]
pub struct Buffer(Arc<Mutex<Vec<u8>>>);

impl Buffer {
    /// What was written so far, as text.
    pub fn text(&self) -> String {
        let bytes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

impl Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Standard output, shared with the thread that writes what may take long.
struct Output {
    stream: Box<dyn Write + Send>,
    failure: Option<io::Error>,
}

impl Output {
    fn write(&mut self, bytes: &[u8]) {
        if self.failure.is_none() {
            self.failure = self.stream.write_all(bytes).err();
        }
    }

    fn flush(&mut self) {
        if self.failure.is_none() {
            self.failure = self.stream.flush().err();
        }
    }
}

/// The three streams of a command.
pub struct Console {
    out: Arc<Mutex<Output>>,
    /// Ends when another thread has written what it was given.
    writing: Option<oneshot::Receiver<()>>,
    err: Box<dyn Write + Send + Sync>,
    input: Option<Box<dyn BufRead + Send + Sync>>,
    /// Standard input is a terminal: prompts make sense.
    pub is_interactive: bool,
    /// A write to standard output failed: nothing gets there any more.
    pub is_closed: bool,
    /// Standard error is a terminal: somebody watches.
    pub(crate) is_watched: bool,
    /// Columns of the terminal that standard output is; texts for people are wrapped there.
    pub(crate) columns: Option<usize>,
    /// A line is drawn there that goes when something else is written.
    has_status: bool,
    /// What was answered in JSON, for a program in this process: it need not be written and read.
    values: Option<Vec<Value>>,
}

/// Columns of a terminal that does not tell.
const COLUMNS_DEFAULT: usize = 80;

impl std::fmt::Debug for Console {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Console").field("is_closed", &self.is_closed).finish_non_exhaustive()
    }
}

impl Console {
    /// The process's own streams.
    pub fn process() -> Self {
        let input = io::BufReader::with_capacity(64 * 1024, io::stdin());
        Self {
            is_interactive: io::stdin().is_terminal(),
            is_watched: io::stderr().is_terminal(),
            columns: terminal_size::terminal_size_of(io::stdout())
                .map(|(width, _)| usize::from(width.0)),
            ..Self::new(io::BufWriter::with_capacity(64 * 1024, io::stdout()), io::stderr(), input)
        }
    }

    /// Buffers, for tests: standard output, standard error.
    pub fn buffers(input: impl Into<Vec<u8>>) -> (Self, Buffer, Buffer) {
        let (out, err) = (Buffer::default(), Buffer::default());
        (Self::new(out.clone(), err.clone(), io::Cursor::new(input.into())), out, err)
    }

    /// Any streams.
    pub(crate) fn new(
        out: impl Write + Send + 'static,
        err: impl Write + Send + Sync + 'static,
        input: impl BufRead + Send + Sync + 'static,
    ) -> Self {
        Self {
            out: Arc::new(Mutex::new(Output { stream: Box::new(out), failure: None })),
            writing: None,
            err: Box::new(err),
            input: Some(Box::new(input)),
            is_interactive: false,
            is_closed: false,
            is_watched: false,
            columns: None,
            has_status: false,
            values: None,
        }
    }

    /// Draws a line on the terminal in place of the one drawn before; without a terminal nothing.
    pub(crate) fn status(&mut self, text: &str) {
        if !self.is_watched {
            return;
        }
        let width = terminal_size::terminal_size_of(io::stderr())
            .map_or(COLUMNS_DEFAULT, |(width, _)| usize::from(width.0));
        // A line that wraps could not be drawn over.
        let text: String = text.chars().take(width.saturating_sub(1)).collect();
        self.flush();
        self.tell(&format!("\r{text}\x1b[K"));
        self.has_status = true;
    }

    /// Takes the drawn line away, so that something else can stand there.
    pub(crate) fn clear_status(&mut self) {
        if std::mem::take(&mut self.has_status) {
            self.tell("\r\x1b[K");
        }
    }

    fn tell(&mut self, text: &str) {
        // Nothing can be done if even standard error is gone.
        self.err.write_all(text.as_bytes()).ok();
        self.err.flush().ok();
    }

    /// Uses standard output, unless it is closed or another thread has not finished with it.
    fn with_output(&mut self, act: impl FnOnce(&mut Output)) {
        if self.is_closed || self.writing.is_some() {
            return;
        }
        let mut out = self.out.lock().unwrap_or_else(PoisonError::into_inner);
        act(&mut out);
        self.is_closed = out.failure.is_some();
    }

    /// Writes text as it is.
    pub fn print(&mut self, text: impl AsRef<str>) {
        self.write(text.as_ref().as_bytes());
    }

    /// Writes a line.
    pub fn line(&mut self, text: impl AsRef<str>) {
        self.write(text.as_ref().as_bytes());
        self.write(b"\n");
    }

    /// Answers in JSON.
    pub(crate) fn json(&mut self, value: Value) {
        match &mut self.values {
            Some(values) => values.push(value),
            None => self.line(format!("{value:#}")),
        }
    }

    /// Keeps answers in JSON as they are from now on.
    pub(crate) fn keep_values(&mut self) {
        self.values = Some(Vec::new());
    }

    /// The answers that were kept.
    pub(crate) fn take_values(&mut self) -> Vec<Value> {
        self.values.take().unwrap_or_default()
    }

    /// Writes bytes.
    pub fn write(&mut self, bytes: &[u8]) {
        self.clear_status();
        self.with_output(|out| out.write(bytes));
    }

    /// Brings everything written to its reader.
    pub fn flush(&mut self) {
        self.with_output(Output::flush);
    }

    /// Writes bytes to their reader, who may take its time: other tasks go on meanwhile. When this
    /// is given up, [`delivered`](Self::delivered) tells of its end.
    pub(crate) async fn deliver(&mut self, env: &Env, bytes: Vec<u8>) {
        if self.is_closed {
            return;
        }
        self.clear_status();
        let out = Arc::clone(&self.out);
        let (done, writing) = oneshot::channel();
        let work = move || {
            let mut out = out.lock().unwrap_or_else(PoisonError::into_inner);
            out.write(&bytes);
            out.flush();
            drop(out);
            // The command may have given up on its reader.
            done.send(()).ok();
        };
        self.writing = Some(writing);
        // The work runs on although nobody waits for its end here.
        drop(env.spawn.blocking("write output", Box::new(work)));
        self.delivered().await;
    }

    /// Whether something was handed to another thread that it may not have written yet.
    pub(crate) fn is_delivering(&self) -> bool {
        self.writing.is_some()
    }

    /// Waits until nothing is being delivered.
    pub(crate) async fn delivered(&mut self) {
        if let Some(writing) = &mut self.writing {
            // An error is the end as well: of a thread that panicked.
            writing.await.ok();
            self.writing = None;
            self.flush();
        }
    }

    /// Writes nothing more to standard output, whose reader does not take what is there.
    pub(crate) fn give_up_output(&mut self) {
        self.is_closed = true;
    }

    /// Why standard output takes no more, told once.
    pub(crate) fn take_failure(&mut self) -> Option<io::Error> {
        if self.writing.is_some() {
            let reason = "its reader does not take what is there";
            return Some(io::Error::new(io::ErrorKind::BrokenPipe, reason));
        }
        self.out.lock().unwrap_or_else(PoisonError::into_inner).failure.take()
    }

    /// Writes a line to standard error, after what was written to standard output.
    pub fn error(&mut self, text: impl AsRef<str>) {
        self.flush();
        self.clear_status();
        self.tell(&format!("{}\n", text.as_ref()));
    }

    /// Takes standard input, for a task that reads it beside this one. `None` the second time.
    pub fn take_input(&mut self) -> Option<Box<dyn BufRead + Send + Sync>> {
        self.input.take()
    }
}
