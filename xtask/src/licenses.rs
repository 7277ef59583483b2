//! Checks the licences and sources of third-party crates against `deny.toml`.

use std::collections::BTreeSet;

use anyhow::{Context, bail};

use crate::cargo::packages;

const REGISTRY: &str = "registry+https://github.com/rust-lang/crates.io-index";

pub(crate) fn run() -> anyhow::Result<()> {
    let rules = std::fs::read_to_string("deny.toml").context("deny.toml")?;
    let allowed = allowed(&rules)?;
    let mut wrong = Vec::new();
    for package in packages(&["--locked"])? {
        let Some(source) = package["source"].as_str() else { continue };
        let name = package["name"].as_str().unwrap_or_default();
        if source != REGISTRY {
            wrong.push(format!("{name} comes from {source}"));
        }
        let license = package["license"].as_str().unwrap_or_default();
        if !is_allowed(license, &allowed) {
            wrong.push(format!("{name} is under {license:?}, which deny.toml does not allow"));
        }
    }
    if !wrong.is_empty() {
        bail!("{}", wrong.join("\n"));
    }
    Ok(())
}

/// Parses the allowed licenses from the config text `rules`: the `allow` list of its `[licenses]`
/// section.
fn allowed(rules: &str) -> anyhow::Result<BTreeSet<&str>> {
    let (_, rest) = rules.split_once("\nallow = [").context("deny.toml allows no licences")?;
    let (list, _) = rest.split_once(']').context("the list of licences has no closing bracket")?;
    Ok(list.split('"').skip(1).step_by(2).collect())
}

/// Whether the `allowed` licenses satisfy an SPDX license expression. One side of each `OR` and
/// both sides of each `AND` must be allowed.
fn is_allowed(expression: &str, allowed: &BTreeSet<&str>) -> bool {
    let spaced = expression.replace('/', " OR ").replace('(', " ( ").replace(')', " ) ");
    let mut words = spaced.split_whitespace().peekable();
    any(&mut words, allowed) && words.next().is_none()
}

type Words<'a> = std::iter::Peekable<std::str::SplitWhitespace<'a>>;

fn any(words: &mut Words<'_>, allowed: &BTreeSet<&str>) -> bool {
    let mut is_good = all(words, allowed);
    while words.next_if_eq(&"OR").is_some() {
        is_good |= all(words, allowed);
    }
    is_good
}

fn all(words: &mut Words<'_>, allowed: &BTreeSet<&str>) -> bool {
    let mut is_good = one(words, allowed);
    while words.next_if_eq(&"AND").is_some() {
        is_good &= one(words, allowed);
    }
    is_good
}

fn one(words: &mut Words<'_>, allowed: &BTreeSet<&str>) -> bool {
    match words.next() {
        Some("(") => {
            let is_good = any(words, allowed);
            words.next() == Some(")") && is_good
        }
        Some(license) => {
            // A licence exception only grants more rights.
            if words.next_if_eq(&"WITH").is_some() {
                words.next();
            }
            allowed.contains(license)
        }
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spdx_expressions_are_checked_against_the_allow_list() {
        let allowed = allowed("[licenses]\nallow = [\n  \"MIT\", \"ISC\",\n]").expect("a list");
        for good in ["MIT", "MIT/GPL-2.0", "(GPL-2.0 OR MIT) AND ISC", "ISC WITH LLVM-exception"] {
            assert!(is_allowed(good, &allowed), "{good}");
        }
        for bad in ["", "GPL-2.0", "MIT AND GPL-2.0", "(MIT OR ISC", "MIT ISC"] {
            assert!(!is_allowed(bad, &allowed), "{bad}");
        }
    }
}
