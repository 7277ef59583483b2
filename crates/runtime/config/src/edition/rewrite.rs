//! Changes the edition in a node's or a pipe's file, and keeps its meaning and its other bytes.

use super::number::{Edition, UnknownEdition};
use super::user_settings::UserSettings;
use crate::properties::{InvalidProperties, Properties, lines_of};
use crate::text_encoding::{ByteOrder, UTF_8_MARK};

/// A file with another edition.
#[derive(Debug)]
pub struct Rewritten {
    /// The new content.
    pub bytes: Vec<u8>,
    /// The lines that replace the line with the edition.
    pub lines: Vec<String>,
}

/// The reason why a file's edition cannot be changed.
#[derive(Debug, thiserror::Error)]
pub enum RewriteError {
    /// The file is not a properties file.
    #[error(transparent)]
    Properties(#[from] InvalidProperties),
    /// The file names an edition that this release does not know.
    #[error(transparent)]
    Edition(#[from] UnknownEdition),
    /// The file is in UTF-16.
    #[error("the file is in UTF-16: save it as UTF-8")]
    Wide,
    /// The file is neither a node's nor a pipe's.
    #[error("expected a node's file with process.roles, or a pipe's with source, sink or from")]
    OtherFile,
}

/// Makes a file name the edition `target`, or none, and writes out each value that would change.
pub fn rewrite(bytes: &[u8], target: Option<Edition>) -> Result<Rewritten, RewriteError> {
    let properties = Properties::read(bytes.to_vec())?;
    if ByteOrder::of_head(bytes).is_some() {
        return Err(RewriteError::Wide);
    }

    let has_any = |names: [&str; 3]| names.into_iter().any(|name| properties.contains(name));
    let settings = if has_any(["process.roles", "node.id", "log.dirs"]) {
        UserSettings::of_node(properties.as_map())?
    } else if has_any(["source", "sink", "from"]) {
        UserSettings::of_pipe(properties.as_map())?
    } else {
        return Err(RewriteError::OtherFile);
    };
    if settings.edition == target {
        return Ok(Rewritten { bytes: bytes.to_vec(), lines: Vec::new() });
    }

    let mut lines = Vec::from_iter(target.map(|edition| format!("{}={edition}", settings.key)));
    let changes = settings.changes_to(target.unwrap_or_default());
    lines.extend(changes.iter().map(|change| format!("{}={}", change.name, change.from)));
    Ok(Rewritten { bytes: replace(bytes, settings.key, &lines), lines })
}

/// Replaces the entries of `key` with `lines`. Without such an entry they go first, where no
/// backslash can join them to another line.
fn replace(bytes: &[u8], key: &str, lines: &[String]) -> Vec<u8> {
    let body = bytes.strip_prefix(&UTF_8_MARK).unwrap_or(bytes);
    let replaced = lines_of(&String::from_utf8_lossy(body), key);
    let first = replaced.first().copied().unwrap_or(1);
    let ending = if body.windows(2).any(|pair| pair == b"\r\n") { "\r\n" } else { "\n" };

    let mut result = if body.len() < bytes.len() { UTF_8_MARK.to_vec() } else { Vec::new() };
    let is_same_line = |byte: &u8, next: &u8| *byte != b'\n' && (*byte != b'\r' || *next == b'\n');
    for (number, line) in (1..).zip(body.chunk_by(is_same_line)) {
        if number == first {
            result.extend(lines.iter().flat_map(|line| line.bytes().chain(ending.bytes())));
        }
        if !replaced.contains(&number) {
            result.extend_from_slice(line);
        }
    }
    result
}
