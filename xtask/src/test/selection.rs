//! The arguments of `cargo xtask test`, and the tests that they select.

use anyhow::{Context, Result, bail};

use super::plan::Marks;

#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct Selection {
    pub(super) is_extended: bool,
    /// The only package to build and test, with or without its `keld-` prefix.
    pub(super) package: Option<String>,
    /// Parts of test names. A test that contains one runs, whatever its tier.
    pub(super) filters: Vec<String>,
}

impl Selection {
    pub(super) fn parse(arguments: &[String]) -> Result<Self> {
        let mut selection = Self::default();
        let mut words = arguments.iter();
        while let Some(word) = words.next() {
            match word.as_str() {
                "--extended" => selection.is_extended = true,
                "-p" | "--package" if selection.package.is_none() => {
                    let package = words.next().context("-p needs a crate, such as keld-log")?;
                    selection.package = Some(package.clone());
                }
                option if option.starts_with('-') => bail!(
                    "unexpected `{option}`; usage: cargo xtask test [--extended] [-p CRATE] [FILTER]..."
                ),
                _ => selection.filters.push(word.clone()),
            }
        }
        Ok(selection)
    }

    /// Whether the run is a complete tier, with its checks.
    pub(super) fn is_whole_tier(&self) -> bool {
        self.package.is_none() && self.filters.is_empty()
    }

    pub(super) fn includes(&self, name: &str, marks: Marks) -> bool {
        if !self.filters.is_empty() {
            return self.filters.iter().any(|filter| name.contains(filter));
        }
        if marks.is_simulation {
            // Both tiers run it, with different seeds. It is too slow for the loop after an edit.
            return self.is_extended || self.package.is_none() && !marks.is_extended;
        }
        marks.is_extended == self.is_extended
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Selection> {
        Selection::parse(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn every_test_is_in_a_tier_and_a_filter_ignores_tiers() {
        let extended = Marks { is_extended: true, ..Marks::default() };
        let simulation = Marks { is_simulation: true, ..Marks::default() };
        for (line, expected) in [
            ("", [true, false, true]),
            ("--extended", [false, true, true]),
            ("-p log", [true, false, false]),
            ("-p log --extended", [false, true, true]),
            ("-p log other b::c", [true, true, true]),
            ("other", [false, false, false]),
        ] {
            let selection = parse(line).unwrap();
            let found = [Marks::default(), extended, simulation]
                .map(|marks| selection.includes("a::b::c", marks));
            assert_eq!(found, expected, "{line}");
        }
    }

    #[test]
    fn no_argument_is_ignored() {
        for line in ["-p", "-p a -p b", "--extend", "--release"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
