//! Reads `tests/commands/interrupted.txt`, whose first lines explain its format.

use std::collections::BTreeMap;
use std::fs;

use keld_testkit::setup;

/// An indented line: its first word and the rest.
type Directive = (String, String);

pub(super) struct Case {
    pub(super) command: String,
    pub(super) directives: Vec<Directive>,
}

pub(super) struct CaseTable {
    pub(super) cases: Vec<Case>,
    /// The commands that have no case, for a stated reason.
    pub(super) skipped: Vec<String>,
}

const DIRECTIVES: [&str; 8] = ["prepare", "until", "begin", "file", "then", "view", "lines", "is"];

impl Case {
    /// The arguments of the directives of one kind.
    pub(super) fn all(&self, kind: &str) -> Vec<&str> {
        let found = self.directives.iter().filter(|(name, _)| name == kind);
        found.map(|(_, arguments)| arguments.as_str()).collect()
    }

    pub(super) fn is(&self, mark: &str) -> bool {
        self.all("is").contains(&mark)
    }
}

impl CaseTable {
    pub(super) fn read() -> Self {
        let path = setup::tests_directory().join("commands/interrupted.txt");
        let text = fs::read_to_string(path).expect("the table");
        let is_content = |line: &&str| !line.is_empty() && !line.starts_with('#');
        let mut lines = text.lines().filter(is_content).peekable();

        let mut table = Self { cases: Vec::new(), skipped: Vec::new() };
        let mut definitions: BTreeMap<&str, Vec<Directive>> = BTreeMap::new();
        while let Some(line) = lines.next() {
            let mut directives = Vec::new();
            while let Some(indented) = lines.next_if(|it| it.starts_with(' ')) {
                let (kind, rest) = indented.trim().split_once(' ').expect(indented);
                if kind == "use" {
                    directives.extend(definitions[rest].iter().cloned());
                } else {
                    assert!(DIRECTIVES.contains(&kind), "unknown line: {indented}");
                    directives.push((kind.to_owned(), rest.to_owned()));
                }
            }

            match line.split_once(' ') {
                Some(("run", command)) => {
                    table.cases.push(Case { command: command.to_owned(), directives });
                }
                Some(("define", name)) => {
                    definitions.insert(name, directives);
                }
                Some(("skip", rest)) => {
                    let (commands, _reason) = rest.split_once(": ").expect("a reason");
                    table.skipped.extend(commands.split(", ").map(str::to_owned));
                }
                _ => panic!("unknown line: {line}"),
            }
        }
        table
    }
}
