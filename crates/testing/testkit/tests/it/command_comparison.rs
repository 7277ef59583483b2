//! Command lines that tests run with both Kafka's and Keld's tools in order to compare the output.

use keld_testkit::{ToolOutput, eventually};

/// A command line to run against both Kafka and Keld. `T` identifies the tool, and `C` says how the
/// outputs are compared.
#[derive(Clone, Debug)]
pub(crate) struct Step<T, C> {
    pub(crate) tool: T,
    /// The command line, with placeholders for values specific to each run.
    pub(crate) line: String,
    pub(crate) stdin: &'static str,
    pub(crate) compare: C,
    /// If set, the command is repeated until its output contains this text.
    until: Option<&'static str>,
}

impl<T, C> Step<T, C> {
    pub(crate) fn new(tool: T, line: &str, compare: C) -> Self {
        Self { tool, line: line.to_owned(), stdin: "", compare, until: None }
    }

    pub(crate) fn input(mut self, text: &'static str) -> Self {
        self.stdin = text;
        self
    }

    pub(crate) fn by(mut self, compare: C) -> Self {
        self.compare = compare;
        self
    }

    pub(crate) fn until(mut self, text: &'static str) -> Self {
        self.until = Some(text);
        self
    }

    /// Splits the command line into arguments, and expands their placeholders. Each entry of `own`
    /// is a placeholder and its value.
    pub(crate) fn arguments(&self, own: &[(&str, &str)]) -> Vec<String> {
        let replaced = |word: &str| {
            own.iter().fold(word.to_owned(), |word, (name, value)| word.replace(name, value))
        };
        self.line.split_whitespace().map(replaced).collect()
    }

    /// Runs the command by calling `once`. If the field `until` is set, it repeats the command
    /// until the output contains that text.
    pub(crate) fn run(&self, mut once: impl FnMut() -> ToolOutput) -> ToolOutput {
        let Some(wanted) = self.until else { return once() };
        eventually(&format!("{wanted} by {}", self.line), || {
            let output = once();
            if output.stdout.contains(wanted) { Ok(output) } else { Err(format!("{output:?}")) }
        })
    }
}
