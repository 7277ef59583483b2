//! Collects the panic messages of failed tests for the summary, because CI systems often keep only
//! the end of a long log.

/// The lines kept per panic: its location and the start of its message.
const LINES_PER_PANIC_MAX: usize = 8;

/// The lines kept in total, so that the summary stays readable when many tests fail.
const LINES_MAX: usize = 64;

/// The characters kept per line. An assertion can print a whole data structure.
const LINE_CHARS_MAX: usize = 500;

/// The starts of the lines that follow a panic message. An empty line can be a part of it.
const MESSAGE_ENDS: [&str; 4] = ["stack backtrace:", "note: run with", "---- ", "failures:"];

/// The first lines of each panic in the output of `cargo test`.
#[derive(Default)]
pub(super) struct PanicExcerpts {
    pub(super) lines: Vec<String>,
    /// How many more lines of the current panic are kept.
    remaining: usize,
}

impl PanicExcerpts {
    /// Reads one line of standard output, where the harness prints only the panics of failed tests.
    pub(super) fn read(&mut self, line: &str) {
        if line.starts_with("thread '") && line.contains(" panicked at ") {
            self.remaining = LINES_PER_PANIC_MAX;
        } else if MESSAGE_ENDS.iter().any(|end| line.starts_with(end)) {
            self.remaining = 0;
        }
        if self.remaining > 0 && !line.is_empty() && self.lines.len() < LINES_MAX {
            self.remaining -= 1;
            self.lines.push(line.chars().take(LINE_CHARS_MAX).collect());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCATION: &str = "thread 'a::b' (71) panicked at tests/it/a.rs:44:5:";

    fn excerpts(output: &str) -> Vec<String> {
        let mut excerpts = PanicExcerpts::default();
        output.lines().for_each(|line| excerpts.read(line));
        excerpts.lines
    }

    #[test]
    fn the_location_and_message_are_kept_without_other_output() {
        let output = format!(
            "---- a::b stdout ----\nnode 1 started\n\n{LOCATION}\nassertion failed\n\n  left: 1\n\
             stack backtrace:\n   0: main\n\nfailures:\n"
        );
        assert_eq!(excerpts(&output), [LOCATION, "assertion failed", "  left: 1"]);
    }

    #[test]
    fn long_and_numerous_messages_are_cut() {
        let panic = format!("{LOCATION}\n{}", format!("{}\n", "é".repeat(900)).repeat(20));
        let lines = excerpts(&panic);
        assert_eq!(lines.len(), LINES_PER_PANIC_MAX);
        assert_eq!(lines[1].chars().count(), LINE_CHARS_MAX);
        assert_eq!(excerpts(&panic.repeat(100)).len(), LINES_MAX);
    }
}
