//! Parses and matches the list of deliberate differences between Keld's and Kafka's responses.

/// A deliberate difference between Keld's and Kafka's responses, from one line of `differences.txt`
/// or `rights.txt`.
#[derive(Debug)]
pub(crate) struct KnownDifference {
    step: String,
    path: String,
    line: String,
    used: bool,
}

/// Parses lines of the form `step | path | reason`, where `*` matches any text.
pub(crate) fn read(text: &str) -> Vec<KnownDifference> {
    text.lines()
        .filter(|line| !line.trim().is_empty() && !line.starts_with('#'))
        .map(|line| {
            let mut parts = line.splitn(3, " | ").map(str::trim);
            let mut next = || parts.next().filter(|part| !part.is_empty()).map(str::to_owned);
            match (next(), next(), next()) {
                (Some(step), Some(path), Some(_)) => {
                    KnownDifference { step, path, line: line.to_owned(), used: false }
                }
                _ => panic!("not `step | path | reason`: {line}"),
            }
        })
        .collect()
}

/// Whether `list` has a deliberate difference from Kafka for the response field `path` in test step
/// `step`. Marks that entry as used.
pub(crate) fn covers(list: &mut [KnownDifference], step: &str, path: &str) -> bool {
    let found = list.iter_mut().find(|one| matches(&one.step, step) && matches(&one.path, path));
    match found {
        Some(one) => {
            one.used = true;
            true
        }
        None => false,
    }
}

/// Returns the listed deliberate differences from Kafka that the test never observed.
pub(crate) fn unused(list: &[KnownDifference]) -> Vec<String> {
    list.iter().filter(|one| !one.used).map(|one| one.line.clone()).collect()
}

/// Whether `text` matches `pattern`, where `*` matches any text.
fn matches(pattern: &str, text: &str) -> bool {
    keld_links::NameFilter::new(&[pattern.to_owned()], &[]).has(text)
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn a_wildcard_matches_any_text() {
        assert!(matches("a*c", "abbc"));
        assert!(matches("*", ""));
        assert!(matches("a", "a"));
        assert!(!matches("a*c", "abd"));
        assert!(!matches("a", "ab"));
        assert!(matches("*.b.*", "a.b.c"));
    }
}
