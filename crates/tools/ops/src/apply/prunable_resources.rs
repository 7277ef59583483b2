//! The `owned` file: the resources that `--prune` may delete entirely when no file declares them.
//!
//! ```text
//! topic:orders.*
//! user:billing
//! subject:*
//! ```

use std::collections::BTreeSet;
use std::path::Path;

use crate::command_error::Failure;
use crate::input_files;

/// A type of cluster resource that `keld apply --prune` can delete.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Kind {
    Topic,
    User,
    Client,
    Subject,
    Pipe,
    View,
    Dashboard,
}

impl Kind {
    pub(super) const ALL: [Self; 7] = [
        Self::Topic,
        Self::User,
        Self::Client,
        Self::Subject,
        Self::Pipe,
        Self::View,
        Self::Dashboard,
    ];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::User => "user",
            Self::Client => "client",
            Self::Subject => "subject",
            Self::Pipe => "pipe",
            Self::View => "view",
            Self::Dashboard => "dashboard",
        }
    }
}

/// The resources that `keld apply --prune` may delete when no file declares them. The user lists
/// them, by name or name prefix, in a file called `owned`.
#[derive(Clone, Debug)]
pub(super) struct Owned {
    names: BTreeSet<(Kind, String)>,
    /// The entries that end in `*`, without it.
    prefixes: Vec<(Kind, String)>,
}

impl Owned {
    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        let shown = path.display().to_string();
        let text = input_files::text(&shown)?.replace("\r\n", "\n").replace('\r', "\n");
        let lines = text.lines().map(str::trim).enumerate();
        let lines = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
        let owned = lines.map(|(at, line)| {
            let (kind, name) = line.split_once(':').unwrap_or((line, ""));
            let known = Kind::ALL.into_iter().find(|known| known.name() == kind);
            known.filter(|_| !name.is_empty()).map(|kind| (kind, name.to_owned())).ok_or_else(
                || {
                    Failure::failed(format!(
                        "{shown}: line {}: expected KIND:NAME, found `{line}`",
                        at + 1
                    ))
                    .with_hint("kinds are topic, user, client, subject, pipe, view and dashboard; NAME may end in *")
                },
            )
        });

        let mut names = BTreeSet::new();
        let mut prefixes = Vec::new();
        for entry in owned {
            let (kind, pattern) = entry?;
            if let Some(prefix) = pattern.strip_suffix('*') {
                prefixes.push((kind, prefix.to_owned()));
            } else {
                names.insert((kind, pattern));
            }
        }
        Ok(Self { names, prefixes })
    }

    pub(super) fn has(&self, kind: Kind, name: &str) -> bool {
        self.names.contains(&(kind, name.to_owned()))
            || self
                .prefixes
                .iter()
                .any(|(owned, it)| *owned == kind && name.starts_with(it.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ownership_matches_exact_names_and_prefixes() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join("owned");
        let read = |text: &str| {
            std::fs::write(&path, text).expect("written");
            Owned::read(&path)
        };
        let owned = read("# mine\ntopic:orders.*\n\nuser:anna\n").expect("valid");
        assert!(owned.has(Kind::Topic, "orders.new") && !owned.has(Kind::Topic, "clicks"));
        assert!(owned.has(Kind::User, "anna") && !owned.has(Kind::User, "annabel"));
        assert!(!owned.has(Kind::Subject, "orders.new"));
        let owned = read("\u{feff}# mine\rtopic:a\r\ntopic:b\r").expect("valid");
        assert!(owned.has(Kind::Topic, "a") && owned.has(Kind::Topic, "b"));
        assert!(!read("").expect("valid").has(Kind::Topic, "a"), "an empty file owns nothing");
        for wrong in ["orders", "topics:a", "topic:"] {
            let failure = read(wrong).expect_err(wrong);
            assert!(failure.message().contains("line 1"), "{}", failure.message());
        }
    }
}
