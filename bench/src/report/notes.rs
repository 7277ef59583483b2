//! Reads `notes.md`, the hand-written commentary on the results.
//!
//! Each section starts with a `##` heading that names its destination: `overview`, a scenario ID
//! (`p1`) or a profile (`p1-flame`).

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Context;

/// The notes file, in the same directory as the raw results.
const FILE: &str = "notes.md";

/// Section texts by destination.
#[derive(Debug, Default)]
pub(super) struct Notes(BTreeMap<String, String>);

impl Notes {
    /// Reads the notes in `directory`. A missing file means no notes.
    pub(super) fn read(directory: &Path) -> anyhow::Result<Self> {
        let path = directory.join(FILE);
        match std::fs::read_to_string(&path) {
            Ok(text) => Ok(Self::parse(&text)),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(error).with_context(|| format!("read {}", path.display())),
        }
    }

    fn parse(text: &str) -> Self {
        let mut parts: BTreeMap<String, String> = BTreeMap::new();
        let mut name = None;
        for line in text.lines() {
            if let Some(heading) = line.strip_prefix("## ") {
                name = Some(heading.trim().to_lowercase());
            } else if let Some(name) = &name {
                let part = parts.entry(name.clone()).or_default();
                part.push_str(line);
                part.push('\n');
            }
        }
        Self(parts)
    }

    /// The section for `place`, preceded by a blank line. Empty if there is none.
    pub(super) fn paragraphs(&self, place: &str) -> String {
        let text = self.0.get(place).map_or("", |text| text.trim());
        if text.is_empty() { String::new() } else { format!("\n{text}\n") }
    }
}

#[cfg(test)]
mod tests {
    use super::Notes;

    #[test]
    fn parts_go_to_where_their_heading_says() {
        let notes =
            Notes::parse("# Notes\n\nNot shown.\n\n## P1\n\nOne.\nTwo.\n\n## p6\n\n## p4\nX\n");
        assert_eq!(notes.paragraphs("p1"), "\nOne.\nTwo.\n");
        assert_eq!(notes.paragraphs("p4"), "\nX\n");
        assert_eq!(notes.paragraphs("p6"), "");
        assert_eq!(notes.paragraphs("p9"), "");
    }
}
