//! Selects topics or groups by name patterns, in which `*` matches any characters.

/// A filter of names: those that match an include pattern and no exclude pattern.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NameFilter {
    include: Vec<String>,
    exclude: Vec<String>,
}

impl NameFilter {
    /// Creates a filter from include and exclude patterns.
    pub fn new(include: &[String], exclude: &[String]) -> Self {
        Self { include: include.to_vec(), exclude: exclude.to_vec() }
    }

    /// Whether the filter selects `name`.
    pub fn has(&self, name: &str) -> bool {
        let any = |patterns: &[String]| patterns.iter().any(|pattern| fits(pattern, name));
        any(&self.include) && !any(&self.exclude)
    }

    /// Returns the filter's include patterns that match none of `names`, and so may be misspelt.
    pub fn idle<'a>(&'a self, names: &[&str]) -> Vec<&'a str> {
        let is_idle = |pattern: &&String| !names.iter().any(|name| fits(pattern, name));
        self.include.iter().filter(is_idle).map(String::as_str).collect()
    }
}

/// Whether `pattern` matches all of `name`. The running time is at most proportional to the product
/// of the two lengths.
fn fits(pattern: &str, name: &str) -> bool {
    let mut parts = pattern.split('*');
    let first = parts.next().unwrap_or_default();
    let Some(mut rest) = name.strip_prefix(first) else { return false };
    let Some(last) = parts.next_back() else { return rest.is_empty() };
    for part in parts {
        let Some(at) = rest.find(part) else { return false };
        rest = rest.get(at + part.len()..).unwrap_or_default();
    }
    rest.ends_with(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_matches_any_characters() {
        for (pattern, fitting, other) in [
            ("orders", "orders", "orders2"),
            ("orders*", "orders", "order"),
            ("*.events", "eu.events", "eu.events.old"),
            ("a*b*c", "axbybzc", "acb"),
            ("*a*a", "aa", "a"),
            ("*", "", "-"),
        ] {
            assert!(fits(pattern, fitting), "{pattern} {fitting}");
            assert!(pattern == "*" || !fits(pattern, other), "{pattern} {other}");
        }
    }

    #[test]
    fn exclude_patterns_override_include_patterns() {
        let list = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let choice = NameFilter::new(&list(&["orders*", "pay"]), &list(&["*-test"]));
        assert!(choice.has("orders") && choice.has("orders-eu") && !choice.has("orders-test"));
        assert_eq!(choice.idle(&["orders", "payments"]), ["pay"]);
    }
}
