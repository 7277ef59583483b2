//! `cargo xtask rooms`: what the files inside a crate may know of each other.
//!
//! Modules do not import each other in a circle: each can then be read and changed with only those
//! in mind that it uses. A file and its folder count as one module, whose inside is its own matter,
//! but in the crates of [`STRICT`]; circles that stand are in [`KNOWN`], with a reason.
//! The parts of the broker use only parts that come before them in [`BROKER`], and only the files of
//! [`OF_THE_NODE`] may act on the whole node.
//!
//! Tests are left out. Imports are read as text: what a macro names is not seen.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use anyhow::{Context, ensure};
use regex::Regex;

/// Crates in which not even a file and those in its folder import each other in a circle.
const STRICT: [&str; 4] = ["broker", "config", "quorum", "transport"];

/// Circles that stand: the crate, the modules, why.
const KNOWN: [(&str, &[&str], &str); 1] = [(
    "replication",
    &["commit", "other_brokers", "partition", "remote", "state"],
    "a partition hands itself to its committer and to whoever asks for its ISR, and is called back",
)];

/// The parts of the broker, from those that know nobody to the node, which knows all.
const BROKER: [&str; 34] = [
    "traffic",
    "facts",
    "failure",
    "repeats",
    "audit",
    "gates",
    "listeners",
    "brokers",
    "access",
    "quotas",
    "context",
    "answered",
    "reply",
    "refusal",
    "view",
    "schemas",
    "controller",
    "replicas",
    "coordination",
    "share_state",
    "shares",
    "transactions",
    "links",
    "figures",
    "membership",
    "upkeep",
    "publisher",
    "metrics",
    "guards",
    "apis",
    "dispatch",
    "node",
    "observe",
    "",
];

/// Files of the broker that may have methods of the whole node.
const OF_THE_NODE: [&str; 2] = ["node.rs", "observe.rs"];

/// A module by its path; none is the root.
type Module = Vec<String>;

/// Who names whom.
type Graph = BTreeMap<String, BTreeSet<String>>;

/// Runs the verb.
pub(crate) fn run() -> anyhow::Result<()> {
    let mut problems = Vec::new();
    for directory in crate::layers::crate_directories()? {
        let name = directory.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let files = read(&directory.join("src"))?;
        problems.extend(check_circles(&name, &files));
        if name == "broker" {
            problems.extend(check_broker(&files));
        }
    }
    ensure!(problems.is_empty(), "{}", problems.join("\n"));
    Ok(())
}

/// The modules of a crate with their text, comments, strings and tests left out.
fn read(source: &Path) -> anyhow::Result<BTreeMap<Module, String>> {
    let mut files = BTreeMap::new();
    let mut folders = vec![(source.to_owned(), Module::new())];
    while let Some((folder, module)) = folders.pop() {
        for entry in fs::read_dir(&folder).with_context(|| folder.display().to_string())? {
            let path = entry?.path();
            let stem = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            let mut inner = module.clone();
            if stem == "tests" {
                continue;
            }
            if !(module.is_empty() && matches!(stem.as_str(), "lib" | "main")) {
                inner.push(stem);
            }
            if path.is_dir() {
                folders.push((path, inner));
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                files.insert(inner, without_tests(&code(&fs::read_to_string(&path)?)));
            }
        }
    }
    Ok(files)
}

/// A text without its comments and without what is in strings.
fn code(text: &str) -> String {
    static LEFT_OUT: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"//[^\n]*|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])'"#).expect("a valid pattern")
    });
    LEFT_OUT.replace_all(text, "").into_owned()
}

/// Code without the items that only tests have.
fn without_tests(code: &str) -> String {
    let mut parts = code.split("#[cfg(test)]");
    let mut kept = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        // An item ends with a semicolon, or with the brace that closes its first one.
        let mut depth = 0_usize;
        let end = part.char_indices().find_map(|(at, character)| {
            match character {
                '{' => depth += 1,
                '}' => depth = depth.saturating_sub(1),
                _ => {}
            }
            (depth == 0 && matches!(character, ';' | '}')).then_some(at + 1)
        });
        kept.push_str(part.get(end.unwrap_or(part.len())..).unwrap_or_default());
    }
    kept
}

/// The paths that a module names, as they are written.
fn paths(code: &str) -> Vec<String> {
    static USE: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\buse\s+([^;]+);").expect("a valid pattern"));
    static PATH: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\b\w+(?:::\w+)+").expect("a valid pattern"));
    let mut paths = Vec::new();
    for import in USE.captures_iter(code) {
        spread("", &import[1], &mut paths);
    }
    let rest = USE.replace_all(code, "");
    paths.extend(PATH.find_iter(&rest).map(|path| path.as_str().to_owned()));
    paths
}

/// The paths of an import, whose braces may have several.
fn spread(before: &str, tree: &str, paths: &mut Vec<String>) {
    let tree = tree.trim();
    let Some((stem, list)) = tree.split_once('{') else {
        let name = tree.split_whitespace().next().unwrap_or_default();
        paths.push(format!("{before}{name}"));
        return;
    };
    let list = list.strip_suffix('}').unwrap_or(list);
    let before = format!("{before}{}", stem.trim());
    let (mut depth, mut from) = (0_usize, 0);
    for (at, character) in list.char_indices() {
        match character {
            '{' => depth += 1,
            '}' => depth = depth.saturating_sub(1),
            ',' if depth == 0 => {
                spread(&before, &list[from..at], paths);
                from = at + 1;
            }
            _ => {}
        }
    }
    if !list[from..].trim().is_empty() {
        spread(&before, &list[from..], paths);
    }
}

/// The module that a path leads to from another, if it is one of this crate.
fn target(from: &Module, path: &str, files: &BTreeMap<Module, String>) -> Option<Module> {
    let mut steps = path.split("::").map(str::trim).peekable();
    let mut at = from.clone();
    match steps.peek().copied()? {
        "crate" => at.clear(),
        "self" | "super" => {}
        child => {
            at.push(child.to_owned());
            files.get(&at)?;
            at.pop();
        }
    }
    for step in steps {
        match step {
            "crate" | "self" => {}
            "super" => {
                at.pop();
            }
            step => {
                at.push(step.to_owned());
                if !files.contains_key(&at) {
                    at.pop();
                    break;
                }
            }
        }
    }
    Some(at)
}

/// Which modules name each other. Of two that stand in different folders it is the folders that do;
/// a module and what stands in its folder are one unless the crate is `strict`.
fn graph(files: &BTreeMap<Module, String>, is_strict: bool) -> Graph {
    let mut graph = Graph::new();
    for (from, code) in files {
        for to in paths(code).iter().filter_map(|path| target(from, path, files)) {
            let (mut one, mut other) = (from.as_slice(), to.as_slice());
            if !is_strict {
                let common = from.iter().zip(&to).take_while(|(one, other)| one == other).count();
                if common == from.len() || common == to.len() {
                    continue;
                }
                (one, other) = (&from[..=common], &to[..=common]);
            }
            if one != other {
                graph.entry(one.join("::")).or_default().insert(other.join("::"));
            }
        }
    }
    graph
}

/// Everybody who can be reached from a module.
fn reached(graph: &Graph, from: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut next: Vec<&String> = graph.get(from).into_iter().flatten().collect();
    while let Some(module) = next.pop() {
        if found.insert(module.clone()) {
            next.extend(graph.get(module).into_iter().flatten());
        }
    }
    found
}

/// The circles of a graph, each as its modules in order.
fn circles(graph: &Graph) -> BTreeSet<Vec<String>> {
    let reach: BTreeMap<&str, BTreeSet<String>> =
        graph.keys().map(|module| (module.as_str(), reached(graph, module))).collect();
    let mut circles = BTreeSet::new();
    for (module, beyond) in &reach {
        if beyond.contains(*module) {
            let comes_back = |other: &&String| {
                reach.get(other.as_str()).is_some_and(|far| far.contains(*module))
            };
            circles.insert(beyond.iter().filter(comes_back).cloned().collect());
        }
    }
    circles
}

fn check_circles(name: &str, files: &BTreeMap<Module, String>) -> Vec<String> {
    let found = circles(&graph(files, STRICT.contains(&name)));
    let known: BTreeSet<Vec<String>> = KNOWN
        .iter()
        .filter(|(of, _, _)| *of == name)
        .map(|(_, modules, _)| modules.iter().map(|module| (*module).to_owned()).collect())
        .collect();
    let new = found.difference(&known).map(|modules| {
        format!("crate `{name}`: modules import each other in a circle: {}", modules.join(", "))
    });
    let gone = known.difference(&found).map(|modules| {
        format!(
            "crate `{name}`: this circle is no more, take it out of xtask/src/rooms.rs: {}",
            modules.join(", ")
        )
    });
    new.chain(gone).collect()
}

fn check_broker(files: &BTreeMap<Module, String>) -> Vec<String> {
    let place = |part: &str| BROKER.iter().position(|known| *known == part);
    let mut problems = Vec::new();
    for (from, code) in files {
        let file = format!("{}.rs", from.join("/"));
        if code.contains("impl Node ") && !OF_THE_NODE.contains(&file.as_str()) {
            problems.push(format!(
                "crates/node/broker/src/{file}: methods of `Node` belong to a part of their own"
            ));
        }
        let part = from.first().map_or("", String::as_str);
        let Some(own) = place(part) else {
            problems
                .push(format!("crates/node/broker: `{part}` has no place in xtask/src/rooms.rs"));
            continue;
        };
        for path in paths(code) {
            let Some(to) = target(from, &path, files) else { continue };
            let used = to.first().map_or("", String::as_str);
            if place(used).is_some_and(|used| used > own) {
                problems.push(format!(
                    "crates/node/broker/src/{file}: `{part}` uses `{path}`, which comes after it"
                ));
            }
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(texts: &[(&str, &str)]) -> BTreeMap<Module, String> {
        let file = |(path, text): &(&str, &str)| {
            let steps = path.split("::").filter(|step| !step.is_empty());
            (steps.map(str::to_owned).collect(), without_tests(&code(text)))
        };
        texts.iter().map(file).collect()
    }

    #[test]
    fn circles_are_found_through_braces_paths_and_folders() {
        let files = files(&[
            ("", "mod a; mod b; mod c;"),
            ("a", "use crate::{b::{self, B}, x};"),
            ("b", "fn b() { crate::c::inner::c() }"),
            ("c", "mod inner; use inner::c;"),
            ("c::inner", "use super::super::a::A; // use crate::d;"),
        ]);
        assert_eq!(
            circles(&graph(&files, false)),
            BTreeSet::from([vec!["a", "b", "c"].into_iter().map(str::to_owned).collect()])
        );
    }

    #[test]
    fn a_folder_may_know_its_module_but_in_strict_crates() {
        let files = files(&[("", ""), ("a", "use b::B;"), ("a::b", "use super::A;")]);
        assert!(circles(&graph(&files, false)).is_empty());
        assert_eq!(circles(&graph(&files, true)).len(), 1);
    }

    #[test]
    fn what_only_tests_name_does_not_count() {
        let files = files(&[
            ("", ""),
            ("a", "#[cfg(test)]\nmod tests { use crate::b::B; fn f() { if x { } } }\nfn g() {}"),
            ("b", "use crate::a::A; #[cfg(test)] use crate::c; fn text() -> &str { \"crate::a\" }"),
        ]);
        assert!(circles(&graph(&files, false)).is_empty());
    }

    #[test]
    fn parts_of_the_broker_use_what_comes_before_them() {
        let good = files(&[("facts", ""), ("apis", "use crate::facts::Facts;")]);
        assert!(check_broker(&good).is_empty());
        let bad = files(&[("facts", "use crate::apis::Apis;"), ("apis", "impl Node {}")]);
        assert_eq!(check_broker(&bad).len(), 2);
        assert_eq!(check_broker(&files(&[("attic", "")])).len(), 1);
    }
}
