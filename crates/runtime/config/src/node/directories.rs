//! A node's data directories, and detection of mistyped paths.
//!
//! Formatting creates missing directories. Paths that rely on shell expansion, quotes or Windows
//! syntax are therefore rejected, or they would silently become new, empty directories.

use std::path::PathBuf;

use crate::error::ConfigError;
use crate::parsed_values::Parsed;
use crate::text_encoding::is_invisible;

/// A node's log and metadata directories.
pub(super) struct Directories {
    /// The directories that store partition logs: `log.dirs`, or `log.dir` if that is not set.
    pub(super) logs: Vec<PathBuf>,
    /// The directory of the KRaft metadata log: `metadata.log.dir`, or the first log directory if
    /// that is not set.
    pub(super) metadata: PathBuf,
    /// `cordoned.log.dirs`: the log directories that get no new partitions.
    pub(super) cordoned: Vec<PathBuf>,
}

impl Directories {
    pub(super) fn new(parsed: &Parsed) -> Result<Self, ConfigError> {
        let read = |name: &str| -> Result<Vec<PathBuf>, ConfigError> {
            parsed.list(name).iter().map(|text| directory(name, text)).collect()
        };
        let is_plural = parsed.list_or_null("log.dirs").is_some();
        let logs = read(if is_plural { "log.dirs" } else { "log.dir" })?;
        let metadata = parsed
            .text_or_null("metadata.log.dir")
            .map(|text| directory("metadata.log.dir", text))
            .transpose()?;
        let cordoned = read("cordoned.log.dirs")?;
        let is_all = cordoned.iter().any(|dir| dir.as_os_str() == "*");
        Ok(Self {
            metadata: metadata.or_else(|| logs.first().cloned()).unwrap_or_default(),
            cordoned: if is_all { logs.clone() } else { cordoned },
            logs,
        })
    }
}

fn directory(option: &str, text: &str) -> Result<PathBuf, ConfigError> {
    match suspicious_path_reason(text) {
        None => Ok(PathBuf::from(text)),
        Some(reason) => Err(ConfigError::value(option, text.escape_debug(), reason)),
    }
}

/// Returns the reason why `text` is probably not the intended path, if there is one.
fn suspicious_path_reason(text: &str) -> Option<&'static str> {
    let is_variable = |part: &str| {
        let name = part.strip_prefix('$');
        name.is_some_and(|name| name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_'))
    };
    let mut letters = text.chars();
    let (first, second) = (letters.next()?, letters.next());
    Some(if text.contains(is_invisible) {
        "the path contains an invisible character: retype it"
    } else if matches!(first, '"' | '\'' | '“' | '”' | '„' | '‘' | '’') {
        "the quotes would become part of the path: remove them"
    } else if first == '~' {
        "`~` is not expanded in a properties file: use the full path"
    } else if text.split('/').any(is_variable) {
        "`$NAME` is not expanded in a properties file: use the full path"
    } else if first.is_ascii_alphabetic() && second == Some(':') {
        "Windows drive letters are not supported: use a path that starts with `/`"
    } else if text.contains("://") || text.starts_with("file:") {
        "URLs are not supported: use a path that starts with `/`"
    } else if text.contains(" #") {
        "a comment must be on its own line"
    } else {
        return None;
    })
}
