//! Remembers the current names of renamed columns or tables.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The current name for each former name.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Renames(BTreeMap<String, String>);

impl Renames {
    /// Whether nothing was renamed.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The current name for `former`.
    pub fn get(&self, former: &str) -> Option<&str> {
        self.0.get(former).map(String::as_str)
    }

    /// Applies `pairs` of an old and a new name, which take effect together.
    pub fn apply(&mut self, pairs: &[(String, String)]) {
        for current in self.0.values_mut() {
            if let Some((_, new)) = pairs.iter().find(|(old, _)| old == current) {
                current.clone_from(new);
            }
        }
        self.0.extend(pairs.iter().cloned());
        self.forget(|former| pairs.iter().any(|(_, new)| new == former));
    }

    /// Forgets the former names that are in use again.
    pub fn forget(&mut self, is_used: impl Fn(&str) -> bool) {
        self.0.retain(|former, _| !is_used(former));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chain_leads_to_the_last_name_and_a_swap_leaves_no_former_name() {
        let pair = |old: &str, new: &str| (old.to_owned(), new.to_owned());
        let mut renames = Renames::default();
        renames.apply(&[pair("a", "b")]);
        renames.apply(&[pair("b", "c")]);
        renames.apply(&[pair("c", "d"), pair("d", "c")]);
        assert_eq!(
            ["a", "b", "c", "d"].map(|it| renames.get(it)),
            [Some("d"), Some("d"), None, None]
        );
    }
}
