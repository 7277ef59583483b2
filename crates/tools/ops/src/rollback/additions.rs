//! Looks a setting up in `additions.tsv`, the list of what each release added.

use std::str::FromStr;
use std::sync::LazyLock;

use keld_types::wildcard_matches;

/// A release to which a cluster can be rolled back, by its minor version.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Release(u8);

struct Addition {
    release: Release,
    scopes: &'static str,
    names: &'static str,
    values: &'static str,
    remedy: &'static str,
}

static TABLE: LazyLock<Vec<Addition>> = LazyLock::new(|| {
    let lines = include_str!("additions.tsv").lines().filter(|line| !line.starts_with('#'));
    lines.map(|line| Addition::parse(line).expect("the tests parse additions.tsv")).collect()
});

impl FromStr for Release {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "0.3" | "0.3.0" => Ok(Self(3)),
            "0.4" | "0.4.0" => Ok(Self(4)),
            _ => Err("choose 0.4 or 0.3; docs/operations/upgrade-and-rollback.md has the further \
                      steps for older releases"),
        }
    }
}

impl std::fmt::Display for Release {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "0.{}", self.0)
    }
}

impl Release {
    /// Whether later releases extended the syntax of transforms in ways that the table cannot list.
    pub(super) fn has_older_transforms(self) -> bool {
        self < Self(4)
    }

    /// The suggested fix for the setting `(name, value)` in `scope`, if this release lacks it.
    pub(super) fn remedy(self, scope: &str, (name, value): (&str, &str)) -> Option<&'static str> {
        let value = value.trim().to_ascii_lowercase();
        let has = |list: &str, text| list.split(',').any(|pattern| wildcard_matches(pattern, text));
        let found = TABLE.iter().rfind(|row| {
            row.release > self
                && has(row.scopes, scope)
                && has(row.names, name)
                && has(row.values, &value)
        });
        found.map(|row| row.remedy)
    }
}

impl Addition {
    fn parse(line: &'static str) -> Option<Self> {
        let fields: Vec<&'static str> = line.split('\t').collect();
        let [release, scopes, names, values, remedy] = fields[..] else { return None };
        let release = Release(release.strip_prefix("0.")?.parse().ok()?);
        Some(Self { release, scopes, names, values, remedy })
    }
}
