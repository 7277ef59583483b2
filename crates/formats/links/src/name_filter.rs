//! Selects topics or groups by name patterns, in which `*` matches any characters.

use keld_types::wildcard_matches;

/// A filter of names: those that match an include pattern and no exclude pattern.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NameFilter {
    include: Vec<String>,
    exclude: Vec<String>,
    always: &'static [&'static str],
}

impl NameFilter {
    /// Creates a filter from include and exclude patterns.
    pub fn new(include: &[String], exclude: &[String]) -> Self {
        Self { include: include.to_vec(), exclude: exclude.to_vec(), always: &[] }
    }

    /// Also selects `names`, whatever the patterns say.
    pub fn and_always(self, names: &'static [&'static str]) -> Self {
        Self { always: names, ..self }
    }

    /// Whether the filter selects `name`.
    pub fn has(&self, name: &str) -> bool {
        let any =
            |patterns: &[String]| patterns.iter().any(|pattern| wildcard_matches(pattern, name));
        self.always.contains(&name) || any(&self.include) && !any(&self.exclude)
    }

    /// Returns the filter's include patterns that match none of `names`, and so may be misspelt.
    pub fn idle<'a>(&'a self, names: &[&str]) -> Vec<&'a str> {
        let is_idle = |pattern: &&String| !names.iter().any(|name| wildcard_matches(pattern, name));
        self.include.iter().filter(is_idle).map(String::as_str).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exclude_patterns_override_include_patterns() {
        let list = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let choice = NameFilter::new(&list(&["orders*", "pay"]), &list(&["*-test"]));
        assert!(choice.has("orders") && choice.has("orders-eu") && !choice.has("orders-test"));
        assert_eq!(choice.idle(&["orders", "payments"]), ["pay"]);
    }
}
