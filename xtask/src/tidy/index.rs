//! Finds the pages of the manual that its index does not link to.

use std::collections::BTreeSet;

pub(super) const PATH: &str = "docs/README.md";

/// The index links to each of these directories as a whole, not to their pages.
const EXEMPT_DIRECTORIES: [&str; 2] = ["docs/benchmarks/", "docs/design/"];

/// Returns a message if `file` is a page of the manual and is not among the `listed` paths.
pub(super) fn check(file: &str, listed: &BTreeSet<String>) -> Option<String> {
    let is_page = file.starts_with("docs/") && file.ends_with(".md") && file != PATH;
    let is_exempt = EXEMPT_DIRECTORIES.iter().any(|directory| file.starts_with(directory));
    let is_missing = is_page && !is_exempt && !listed.contains(file);
    is_missing.then(|| format!("{file}: not in the manual's index: add a link to {PATH}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::links::linked_paths;

    #[test]
    fn a_page_that_the_index_omits_is_reported() {
        let listed =
            linked_paths(PATH, "| [SQL](applications/sql.md) | [TLS](./tls.md#limits) |\n");
        assert_eq!(check("docs/applications/sql.md", &listed), None);
        assert_eq!(check("docs/tls.md", &listed), None);
        assert_eq!(
            check("docs/sql.md", &listed).as_deref(),
            Some("docs/sql.md: not in the manual's index: add a link to docs/README.md")
        );
    }

    #[test]
    fn only_a_link_to_the_page_itself_lists_it() {
        for text in ["a/b.md", "`[b](a/b.md)`", "```\n[b](a/b.md)\n```", "[a](a)"] {
            assert!(check("docs/a/b.md", &linked_paths(PATH, text)).is_some(), "{text}");
        }
    }

    #[test]
    fn other_files_need_no_link() {
        for file in [PATH, "README.md", "docs/design/log.md", "docs/images/console.png"] {
            assert_eq!(check(file, &BTreeSet::new()), None);
        }
    }
}
