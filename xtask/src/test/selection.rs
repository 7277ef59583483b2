//! The arguments of `cargo xtask test`, and the tests that they select.

use anyhow::{Context, Result, bail};

use super::plan::Tier;
use crate::features::EXTENDED_CRATES;
use crate::profile::Profile;

const USAGE: &str = "cargo xtask test [--extended] [--profile dev|ci] [-p CRATE] [FILTER]...";

#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct Selection {
    pub(super) is_extended: bool,
    /// The only package to build and test, with or without its `keld-` prefix.
    pub(super) package: Option<String>,
    /// Parts of test names. A test that contains one runs, whatever its tier.
    pub(super) filters: Vec<String>,
    profile: Option<Profile>,
}

impl Selection {
    pub(super) fn parse(arguments: &[String]) -> Result<Self> {
        let mut selection = Self::default();
        // Cargo also accepts `--profile=ci`.
        let mut words = arguments.iter().flat_map(|word| word.splitn(2, '='));
        while let Some(word) = words.next() {
            match word {
                "--extended" => selection.is_extended = true,
                "-p" | "--package" if selection.package.is_none() => {
                    let package = words.next().context("-p needs a crate, such as keld-log")?;
                    selection.package = Some(package.to_owned());
                }
                "--profile" if selection.profile.is_none() => {
                    let name = words.next().context("--profile needs dev or ci")?;
                    selection.profile = Some(Profile::parse(name)?);
                }
                option if option.starts_with('-') => bail!("unexpected `{option}`; usage: {USAGE}"),
                _ => selection.filters.push(word.to_owned()),
            }
        }
        Ok(selection)
    }

    /// Whether the run is a complete tier, with its checks.
    pub(super) fn is_whole_tier(&self) -> bool {
        self.package.is_none() && self.filters.is_empty()
    }

    pub(super) fn is_default_tier(&self) -> bool {
        self.is_whole_tier() && !self.is_extended
    }

    /// The profile of `--profile`, or else of the environment, or else of the tier.
    pub(super) fn profile(&self) -> Result<Profile> {
        let of_tier = if self.is_extended { Profile::Ci } else { Profile::Dev };
        self.profile.map_or_else(|| Profile::from_environment_or(of_tier), Ok)
    }

    /// The crates of the workspace that the run does not compile.
    pub(super) fn excluded_crates(&self) -> &'static [&'static str] {
        if self.is_default_tier() { &EXTENDED_CRATES } else { &[] }
    }

    pub(super) fn includes(&self, name: &str, tier: Tier) -> bool {
        if !self.filters.is_empty() {
            return self.filters.iter().any(|filter| name.contains(filter));
        }
        match tier {
            Tier::Default => !self.is_extended,
            Tier::Slow => self.is_extended || self.package.is_some(),
            Tier::Extended => self.is_extended,
            Tier::Scenario => false,
        }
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
        for (line, expected) in [
            ("", [true, false, false, false]),
            ("--extended", [false, true, true, false]),
            ("-p log", [true, true, false, false]),
            ("-p log --extended", [false, true, true, false]),
            ("-p log other b::c", [true, true, true, true]),
            ("other", [false, false, false, false]),
        ] {
            let selection = parse(line).unwrap();
            let found = [Tier::Default, Tier::Slow, Tier::Extended, Tier::Scenario]
                .map(|tier| selection.includes("a::b::c", tier));
            assert_eq!(found, expected, "{line}");
        }
    }

    #[test]
    fn the_profile_flag_wins_over_the_tier() {
        assert_eq!(parse("--profile=ci").unwrap().profile().unwrap(), Profile::Ci);
        assert_eq!(parse("--extended --profile dev").unwrap().profile().unwrap(), Profile::Dev);
    }

    #[test]
    fn no_argument_is_ignored() {
        for line in ["-p", "-p a -p b", "--extend", "--release", "--profile", "--profile release"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
