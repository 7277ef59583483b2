//! The Cargo profile in which tests and checks are compiled.

use std::path::PathBuf;

use anyhow::{Context, Result, bail};

use crate::setup;

/// Selects one profile for all test commands, so that they share a build.
pub(crate) const VARIABLE: &str = "KELD_TEST_PROFILE";

/// A profile of `Cargo.toml` with debug assertions, which the planted bugs need.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum Profile {
    /// The cheapest build, and that of `cargo run`.
    #[default]
    Dev,
    /// Also optimizes the crates in which simulations spend their time.
    Ci,
}

impl Profile {
    pub(crate) fn parse(name: &str) -> Result<Self> {
        match name {
            "dev" => Ok(Self::Dev),
            "ci" => Ok(Self::Ci),
            _ => bail!("tests cannot use the profile `{name}`: choose dev or ci"),
        }
    }

    /// The profile that [`VARIABLE`] names, or else `default`.
    pub(crate) fn from_environment_or(default: Self) -> Result<Self> {
        match std::env::var_os(VARIABLE).filter(|name| !name.is_empty()) {
            Some(name) => Self::parse(&name.to_string_lossy()).context(VARIABLE),
            None => Ok(default),
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Dev => "dev",
            Self::Ci => "ci",
        }
    }

    /// The Cargo flag that selects this profile.
    pub(crate) fn flag(self) -> String {
        format!("--profile={}", self.name())
    }

    /// The directory of this profile's executables.
    pub(crate) fn directory(self) -> PathBuf {
        setup::target_directory().join(if self == Self::Dev { "debug" } else { self.name() })
    }
}
