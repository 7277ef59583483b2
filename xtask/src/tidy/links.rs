//! Finds broken relative links and anchors in Markdown files.
//!
//! Checks inline links, images and reference definitions outside code. Links with a scheme are not
//! followed. Anchors are derived from `#` headings by GitHub's rules.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex::Regex;

/// The target of `[text](target "title")` or of `[label]: target`.
static LINK: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"\]\(([^()\s]*)(?:\s+"[^"]*")?\)|^\[[^\]^]+\]:\s+(\S+)"#)
        .expect("a constant pattern")
});

static CODE_SPAN: LazyLock<Regex> =
    LazyLock::new(|| Regex::new("``.+?``|`[^`]*`").expect("a constant pattern"));

static URL_SCHEME: LazyLock<Regex> =
    LazyLock::new(|| Regex::new("^[A-Za-z][A-Za-z0-9+.-]*:").expect("a constant pattern"));

/// Returns one message for each broken link in `text`, the content of `file`.
///
/// All paths are relative to the repository root. `read` is called for Markdown files only.
pub(super) fn check(
    file: &str,
    text: &str,
    exists: &dyn Fn(&str) -> bool,
    read: &dyn Fn(&str) -> String,
) -> Vec<String> {
    let mut problems = Vec::new();
    for (number, target) in relative_targets(text) {
        if let Err(reason) = check_target(file, &target, exists, read) {
            problems.push(format!("{file}:{number}: broken link `{target}`: {reason}"));
        }
    }
    problems
}

/// The paths, relative to the repository root, that `text`, the content of `file`, links to.
pub(super) fn linked_paths(file: &str, text: &str) -> BTreeSet<String> {
    let targets = relative_targets(text).into_iter();
    targets.filter_map(|(_, target)| resolve(file, target.split('#').next()?)).collect()
}

/// The line number and the target of each link without a scheme.
fn relative_targets(text: &str) -> Vec<(usize, String)> {
    let mut targets = Vec::new();
    for (number, line) in prose_lines(text) {
        let line = CODE_SPAN.replace_all(line, "code");
        let links = LINK.captures_iter(&line).filter_map(|link| link.get(1).or(link.get(2)));
        for target in links.map(|link| link.as_str()).filter(|link| !URL_SCHEME.is_match(link)) {
            targets.push((number, target.to_owned()));
        }
    }
    targets
}

fn check_target(
    file: &str,
    target: &str,
    exists: &dyn Fn(&str) -> bool,
    read: &dyn Fn(&str) -> String,
) -> Result<(), String> {
    if target.is_empty() {
        return Err("the target is empty".to_owned());
    }
    let (relative, anchor) = target.split_once('#').unwrap_or((target, ""));
    let path = resolve(file, relative).ok_or("it leaves the repository")?;
    if !exists(&path) {
        return Err(format!("{path} does not exist"));
    }
    // In other files an anchor is a line number or belongs to the file's own format.
    if !anchor.is_empty() && path.ends_with(".md") && !anchors(&read(&path)).contains(anchor) {
        return Err(format!("{path} has no such heading"));
    }
    Ok(())
}

/// Resolves `relative` against the directory of `file`. `None` if it climbs above the root.
fn resolve(file: &str, relative: &str) -> Option<String> {
    if relative.is_empty() {
        return Some(file.to_owned());
    }
    let mut parts: Vec<&str> = file.split('/').collect();
    parts.pop();
    if relative.starts_with('/') {
        parts.clear();
    }
    for part in relative.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop()?;
            }
            name => parts.push(name),
        }
    }
    Some(if parts.is_empty() { ".".to_owned() } else { parts.join("/") })
}

/// The lines outside fenced code blocks, numbered from 1.
fn prose_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut is_fenced = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        let is_fence = line.trim_start().starts_with("```");
        is_fenced ^= is_fence;
        !is_fence && !is_fenced
    })
}

/// The anchors of all headings. A repeated heading gets the suffixes `-1`, `-2` and so on.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut counts = BTreeMap::<String, usize>::new();
    let headings = prose_lines(text)
        .filter_map(|(_, line)| line.strip_prefix('#')?.trim_start_matches('#').strip_prefix(' '));
    headings
        .map(|heading| {
            let slug = slug(heading);
            let count = counts.entry(slug.clone()).or_default();
            let anchor = if *count == 0 { slug } else { format!("{slug}-{count}") };
            *count += 1;
            anchor
        })
        .collect()
}

/// Converts a Markdown heading to its anchor name: lower-cases it, drops link targets and
/// punctuation, and turns spaces into hyphens.
fn slug(heading: &str) -> String {
    let text = LINK.replace_all(heading.trim(), "").to_lowercase();
    text.replace(' ', "-").replace(|c: char| !c.is_alphanumeric() && c != '-' && c != '_', "")
}

#[cfg(test)]
mod tests {
    use super::*;

    const TLS: &str = "# TLS\n## Mutual TLS (mTLS)\n## `keld cert`\n## Limits\n## Limits\n\
                       ## See [ACLs](acls.md)\n```sh\n# comment\n```\n";

    /// Returns the broken links in `text`, treating it as the file `docs/guide.md` of a small test
    /// repository.
    fn problems(text: &str) -> Vec<String> {
        let files = BTreeMap::from([
            ("README.md", "# Keld\n"),
            ("docs/guide.md", text),
            ("docs/plot.svg", ""),
            ("docs/security", ""),
            ("docs/security/tls.md", TLS),
        ]);
        let read = |path: &str| files[path].to_owned();
        check("docs/guide.md", text, &|path| files.contains_key(path), &read)
    }

    #[test]
    fn links_resolve_against_the_directory_of_the_page() {
        let text = "[a](security/tls.md) [b](../README.md) [c](./security/) [d](/README.md)\n\
                    ![plot](plot.svg \"A title\") [e](plot.svg#layer)\n[label]: ../README.md\n";
        assert_eq!(problems(text), [""; 0]);
    }

    #[test]
    fn a_missing_file_is_reported_with_its_line() {
        assert_eq!(
            problems("# A\n[ok](plot.svg) and [`readme`](README.md)\n"),
            ["docs/guide.md:2: broken link `README.md`: docs/README.md does not exist"]
        );
        for text in ["![a](no.png)", "[label]: no.md", "[a]()", "[a](../../README.md)"] {
            assert_eq!(problems(text).len(), 1, "{text}");
        }
    }

    #[test]
    fn anchors_follow_the_rules_of_github() {
        for anchor in ["tls", "mutual-tls-mtls", "keld-cert", "limits", "limits-1", "see-acls"] {
            assert_eq!(problems(&format!("[a](security/tls.md#{anchor})")), [""; 0]);
        }
        assert_eq!(problems("# Größe\n[up](#größe)\n"), [""; 0]);
    }

    #[test]
    fn a_missing_heading_is_reported() {
        assert_eq!(
            problems("# A\n[a](#b)\n"),
            ["docs/guide.md:2: broken link `#b`: docs/guide.md has no such heading"]
        );
        for anchor in ["TLS", "limits-2", "comment"] {
            assert_eq!(problems(&format!("[a](security/tls.md#{anchor})")).len(), 1, "{anchor}");
        }
    }

    #[test]
    fn code_urls_and_footnotes_are_skipped() {
        let text = "`[a](no.md)` ``[b](`no.md`)``\n```\n[c](no.md)\n```\n\
                    [d](https://example.com/no.md) [e](mailto:a@example.com)\n[^1]: A note.\n";
        assert_eq!(problems(text), [""; 0]);
    }
}
