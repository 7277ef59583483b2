//! The editions that this release knows.

use std::fmt;
use std::str::FromStr;

/// A set of defaults, named after the release that chose them. An explicit setting wins over it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
#[non_exhaustive]
pub enum Edition {
    /// The defaults of release 0.3, where 0.4 changed them.
    E3,
    /// The defaults of release 0.4. They apply wherever no edition is named.
    #[default]
    E4,
    /// The safer defaults of release 0.5.
    E5,
}

/// A text that is not the number of an edition.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("`{0}` is not an edition of this release: choose 3, 4 or 5")]
pub struct UnknownEdition(String);

impl Edition {
    /// The edition for new files. It is for Keld's own commands: an application that used it would
    /// change with each upgrade.
    #[doc(hidden)]
    pub const NEWEST: Self = Self::E5;

    pub(super) const ALL: [Self; 3] = [Self::E3, Self::E4, Self::E5];

    /// The number by which files and commands name the edition.
    pub const fn number(self) -> u8 {
        match self {
            Self::E3 => 3,
            Self::E4 => 4,
            Self::E5 => 5,
        }
    }
}

impl fmt::Display for Edition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.number().fmt(f)
    }
}

impl FromStr for Edition {
    type Err = UnknownEdition;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = Self::ALL.into_iter().find(|edition| edition.to_string() == text.trim());
        found.ok_or_else(|| UnknownEdition(text.to_owned()))
    }
}
