//! The reasons why a view may differ from its query, although it runs.

use serde::{Deserialize, Serialize};

/// The effect of a [`Caveat`] on the view's state, from the best to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum CaveatKind {
    /// The state stays, and only `SHOW VIEWS` has the reason.
    Note,
    /// Changes of a source table are not arriving.
    Waiting,
    /// Rows may be missing or wrong until the user acts.
    Incomplete,
}

/// One such reason. `keld cluster health` reads its JSON too.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct Caveat {
    pub(crate) kind: CaveatKind,
    pub(crate) reason: String,
    /// An input's name and a snapshot ID, in the stored status of a view that has continued without
    /// rows or values of that input. The caveat has ended if the view has read a later snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) until_after: Option<(String, i64)>,
}

impl CaveatKind {
    pub(crate) fn because(self, reason: String) -> Caveat {
        Caveat { kind: self, reason, until_after: None }
    }

    pub(crate) fn state(self) -> Option<&'static str> {
        match self {
            Self::Note => None,
            Self::Waiting => Some("waiting"),
            Self::Incomplete => Some("incomplete"),
        }
    }
}

impl Caveat {
    pub(crate) fn incomplete(reason: String) -> Self {
        CaveatKind::Incomplete.because(reason)
    }

    /// The rest of a sentence that starts with the view's name.
    pub(crate) fn describe(&self) -> String {
        match self.kind.state() {
            Some(state) => format!("is {state}: {}", self.reason),
            None => format!("may differ from its source: {}", self.reason),
        }
    }
}
