//! Redraws the demo's screen in place, if the terminal is large enough.

use std::io::{self, Write as _};

/// The width of the demo's live view in columns, chosen to fit a standard 80x24 terminal.
pub(crate) const WIDTH: usize = 80;
pub(crate) const HEIGHT: usize = 24;

/// Draws the demo's live view on standard output, one screenful (frame) at a time.
#[derive(Debug)]
pub(crate) struct Painter {
    is_live: bool,
    /// The number of terminal lines drawn last time, which the next draw overwrites.
    drawn: usize,
}

impl Painter {
    /// Creates the painter of the demo's live view. It draws nothing unless standard output is a
    /// terminal of at least 80x24.
    pub(crate) fn new() -> Self {
        let size = terminal_size::terminal_size_of(io::stdout());
        let fits = |(width, height): (terminal_size::Width, terminal_size::Height)| {
            usize::from(width.0) >= WIDTH && usize::from(height.0) >= HEIGHT
        };
        Self { is_live: size.is_some_and(fits), drawn: 0 }
    }

    pub(crate) fn is_live(&self) -> bool {
        self.is_live
    }

    /// Draws `lines` on the terminal over those drawn last time.
    pub(crate) fn draw(&mut self, lines: &[String]) {
        if !self.is_live {
            return;
        }
        // Disable line wrapping, so that wide characters cannot push text to the next line.
        let mut text = String::from("\x1b[?7l");
        if self.drawn > 0 {
            text += &format!("\x1b[{}A", self.drawn);
        }
        for line in lines {
            text += &format!("\r{line}\x1b[K\n");
        }
        text += "\x1b[J\x1b[?7h";
        self.drawn = lines.len();
        let mut out = io::stdout();
        // Write errors are ignored: the terminal is gone.
        out.write_all(text.as_bytes()).and_then(|()| out.flush()).ok();
    }
}

/// Pads or truncates `text` to `width` columns.
pub(crate) fn column(text: &str, width: usize) -> String {
    let text: String = text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    if text.chars().count() <= width {
        return format!("{text:<width$}");
    }
    let cut: String = text.chars().take(width.saturating_sub(1)).collect();
    format!("{cut}…")
}

/// Renders a horizontal text bar that fills the fraction `part / all` of `width` columns. A
/// non-zero `part` gets at least one column.
pub(crate) fn bar(part: u64, all: u64, width: usize) -> String {
    let length = match all {
        0 => 0,
        _ => (part as f64 / all as f64 * width as f64).round() as usize,
    };
    "█".repeat(length.min(width).max(usize::from(part > 0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_and_bars_have_their_width() {
        assert_eq!(column("a\tb", 5), "a b  ");
        assert_eq!(column("größer", 4), "grö…");
        assert_eq!(bar(1, 1_000, 10), "█");
        assert_eq!(bar(5, 10, 10).chars().count(), 5);
        assert_eq!(bar(0, 0, 10), "");
    }
}
