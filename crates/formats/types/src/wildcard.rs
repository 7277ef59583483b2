//! Name patterns, in which `*` matches any characters.

/// Whether `pattern` matches all of `name`. The running time is at most proportional to the product
/// of the two lengths.
pub fn wildcard_matches(pattern: &str, name: &str) -> bool {
    let mut parts = pattern.split('*');
    let first = parts.next().unwrap_or_default();
    let Some(mut rest) = name.strip_prefix(first) else { return false };
    let Some(last) = parts.next_back() else { return rest.is_empty() };

    for part in parts {
        let Some((_, after)) = rest.split_once(part) else { return false };
        rest = after;
    }
    rest.ends_with(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_matches_any_characters_and_a_dot_only_itself() {
        for (pattern, matching, other) in [
            ("orders", "orders", "orders2"),
            ("orders*", "orders", "order"),
            ("db.*", "db.public.orders", "dbx.orders"),
            ("*.events", "eu.events", "eu.events.old"),
            ("a*b*c", "axbybzc", "acb"),
            ("a*c*d*e", "abcde", "adce"),
            ("*a*a", "aa", "a"),
            ("ab*ba", "abba", "aba"),
        ] {
            assert!(wildcard_matches(pattern, matching), "{pattern} {matching}");
            assert!(!wildcard_matches(pattern, other), "{pattern} {other}");
        }
        assert!(wildcard_matches("*", ""));
    }
}
