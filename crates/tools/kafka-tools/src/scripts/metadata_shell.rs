//! `kafka-metadata-shell`: browses a metadata snapshot or log as a file system.
//!
//! Unlike Kafka's tool it takes no directory lock, so it works next to a running node.

mod tree;

use std::io::BufRead as _;
use std::path::Path;

use keld_metadata::{BatchContent, ClusterImage, ImageLoader, Provenance, read_batch};
use regex::Regex;

use self::tree::{Node, tree};
use super::dump_log::BatchReader;
use crate::options::{OptionSpec, Options, value};
use keld_ops::command_error::{Failure, Outcome};
use keld_terminal::stdio::Terminal;

pub(super) const PURPOSE: &str = "The Apache Kafka metadata shell. It inspects a metadata snapshot or log with cat, \
         find, ls and tree, and is interactive if no command is given.";

pub(super) const SPECS: &[OptionSpec] = &[
    value("snapshot", "file", "REQUIRED: the metadata snapshot or log to read."),
    value("command", "word", "One word of the command. Positional arguments have the same effect."),
];

/// The commands of `kafka-metadata-shell` with their descriptions. Those after the first
/// `NON_INTERACTIVE_COMMANDS` are available only in interactive mode.
const COMMANDS: [(&str, &str); 10] = [
    ("cat", "Show the contents of metadata files."),
    ("find", "Search for nodes in the directory hierarchy."),
    ("ls", "List metadata nodes."),
    ("tree", "Show the contents of metadata nodes in a tree structure."),
    ("cd", "Set the current working directory."),
    ("exit", "Exit the metadata shell."),
    ("help", "Display this help message."),
    ("history", "Print command history."),
    ("man", "Show the help text for a specific command."),
    ("pwd", "Print the current working directory."),
];

/// The number of leading `COMMANDS` that are also available non-interactively.
const NON_INTERACTIVE_COMMANDS: usize = 4;

/// Rewrites each positional argument of `kafka-metadata-shell` as `--command=WORD`, so that the
/// option parser accepts it.
pub(super) fn positionals_as_options(arguments: &[String]) -> Vec<String> {
    let (mut words, mut is_command) = (Vec::new(), false);
    let mut arguments = arguments.iter();
    while let Some(argument) = arguments.next() {
        if is_command || !argument.starts_with('-') {
            is_command = true;
            words.push(format!("--command={argument}"));
        } else if matches!(argument.as_str(), "-s" | "--snapshot") {
            words.push("--snapshot".to_owned());
            words.extend(arguments.next().cloned());
        } else {
            words.push(argument.clone());
        }
    }
    words
}

pub(super) fn run(terminal: &mut Terminal, options: &Options) -> Outcome {
    let Some(path) = options.get("snapshot") else {
        return Err(Failure::usage("argument --snapshot/-s is required"));
    };
    let image = load(Path::new(path)).map_err(|failure| {
        Failure::failed(format!("Unexpected error: {path}: {}", failure.message()))
    })?;
    let mut shell = Shell { root: tree(&image), place: Vec::new(), history: None };
    let command = options.all("command");
    if !command.is_empty() {
        shell.execute_command(terminal, command);
        return Ok(());
    }
    shell.history = Some(Vec::new());
    terminal.line("[ Kafka Metadata Shell ]");
    let Some(input) = terminal.take_input() else { return Ok(()) };
    let mut lines = input.lines();
    loop {
        if terminal.is_interactive {
            terminal.print(">> ");
            terminal.flush();
        }
        let Some(line) = lines.next() else { return Ok(()) };
        let line = line?;
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        if words.first().is_some_and(|word| word == "exit") {
            return Ok(());
        }
        shell.history.get_or_insert_default().push(line);
        if !words.is_empty() {
            shell.execute_command(terminal, &words);
        }
    }
}

/// Replays the records of the KRaft metadata file at `path` into an image of the cluster's
/// metadata.
fn load(path: &Path) -> Result<ClusterImage, Failure> {
    let mut batches = BatchReader::open(path, u64::MAX)?;
    let mut loader = ImageLoader::new(ClusterImage::empty());
    while let Some((_, batch)) = batches.next_batch()? {
        let header = batch.header();
        let provenance = Provenance {
            offset: header.last_offset(),
            epoch: header.partition_leader_epoch,
            timestamp_ms: header.max_timestamp,
        };
        let content = read_batch(&batch).map_err(|error| Failure::failed(error.to_string()))?;
        if let BatchContent::Data(records) = content {
            let loaded = loader.load(&records, provenance);
            loaded.map_err(|error| Failure::failed(error.to_string()))?;
        }
    }
    Ok(loader.image().clone())
}

/// The state of a `kafka-metadata-shell` session.
struct Shell {
    root: Node,
    place: Vec<String>,
    /// The command history. `None` in non-interactive mode.
    history: Option<Vec<String>>,
}

impl Shell {
    fn execute_command(&mut self, terminal: &mut Terminal, words: &[String]) {
        let Some((command, targets)) = words.split_first() else { return };
        let known = if self.history.is_some() {
            &COMMANDS[..]
        } else {
            &COMMANDS[..NON_INTERACTIVE_COMMANDS]
        };
        if !known.iter().any(|(name, _)| name == command) {
            let mut names: Vec<String> =
                known.iter().map(|(name, _)| format!("'{name}'")).collect();
            names.sort();
            let names = names.join(", ");
            return terminal.line(format!("invalid choice: '{command}' (choose from {names})"));
        }
        let here = [".".to_owned()];
        let all = if targets.is_empty() { &here[..] } else { targets };
        match command.as_str() {
            "cat" | "tree" if targets.is_empty() => terminal.line("too few arguments"),
            "cat" => targets.iter().for_each(|target| self.cat(terminal, target)),
            "tree" => targets.iter().for_each(|target| self.tree(terminal, target)),
            "find" => all.iter().for_each(|target| self.find(terminal, target)),
            "ls" => self.list(terminal, all),
            "cd" => self.go(terminal, targets.first().map_or("/", String::as_str)),
            "pwd" => terminal.line(format!("/{}", self.place.join("/"))),
            "history" => {
                for (at, line) in self.history.iter().flatten().enumerate() {
                    terminal.line(format!("{at:>5}  {line}"));
                }
            }
            _help => {
                terminal.line("Welcome to the Apache Kafka metadata shell.\n");
                let wanted = |name: &str| command == "help" || targets.iter().any(|it| it == name);
                for (name, help) in COMMANDS.iter().filter(|(name, _)| wanted(name)) {
                    terminal.line(format!("{name:<10}{help}"));
                }
            }
        }
    }

    /// Expands a glob into the matching entries of the metadata shell's directory tree, each with
    /// its path. The glob may contain `*`, `?` and `{a,b}`.
    fn matching(&self, path: &str) -> Vec<(Vec<String>, &Node)> {
        let mut parts = if path.starts_with('/') { Vec::new() } else { self.place.clone() };
        for part in path.split('/').filter(|part| !part.is_empty() && *part != ".") {
            if part == ".." {
                parts.pop();
            } else {
                parts.push(part.to_owned());
            }
        }
        let mut found = vec![(Vec::new(), &self.root)];
        for part in parts {
            let pattern = pattern(&part);
            let mut next = Vec::new();
            for (path, node) in found {
                let Node::Folder(children) = node else { continue };
                let is_match = |name: &&String| match &pattern {
                    Some(pattern) => pattern.is_match(name),
                    None => **name == part,
                };
                for name in children.keys().filter(is_match) {
                    let Some(child) = children.get(name) else { continue };
                    next.push(([&path[..], std::slice::from_ref(name)].concat(), child));
                }
            }
            found = next;
        }
        found
    }

    fn cat(&self, terminal: &mut Terminal, target: &str) {
        let found = self.matching(target);
        if found.is_empty() {
            terminal.line(format!("cat: {target}: No such file or directory."));
        }
        for (_, node) in found {
            match node {
                Node::Text(text) => terminal.line(text),
                Node::Folder(_) => terminal.line(format!("cat: {target}: Is a directory")),
            }
        }
    }

    fn tree(&self, terminal: &mut Terminal, target: &str) {
        let found = self.matching(target);
        if found.is_empty() {
            terminal.line(format!("tree: {target}: No such file or directory."));
        }
        found.into_iter().for_each(|(_, node)| print(terminal, node, 0));
    }

    fn find(&self, terminal: &mut Terminal, target: &str) {
        let found = self.matching(target);
        if found.is_empty() {
            terminal.line(format!("find: {target}: no such file or directory."));
        }
        found.into_iter().for_each(|(_, node)| walk(terminal, node, target));
    }

    fn list(&self, terminal: &mut Terminal, targets: &[String]) {
        let (mut files, mut folders) = (Vec::new(), Vec::new());
        for target in targets {
            let found = self.matching(target);
            if found.is_empty() {
                terminal.line(format!("ls: {target}: no such file or directory."));
            }
            for (path, node) in found {
                let name = path.last().map_or("/", String::as_str).to_owned();
                match node {
                    Node::Folder(children) => folders.push((name, children)),
                    Node::Text(_) => files.push(name),
                }
            }
        }
        files.iter().for_each(|file| terminal.line(file));
        let needs_names = !files.is_empty() || folders.len() > 1;
        let mut is_first = files.is_empty();
        for (name, children) in folders {
            if needs_names {
                let before = if is_first { "" } else { "\n" };
                is_first = false;
                if !children.is_empty() {
                    terminal.line(format!("{before}{name}:"));
                }
            }
            children.keys().for_each(|child| terminal.line(child));
        }
    }

    fn go(&mut self, terminal: &mut Terminal, target: &str) {
        let found = self.matching(target).pop();
        match found.map(|(path, node)| (path, matches!(node, Node::Folder(_)))) {
            Some((path, true)) => self.place = path,
            Some((_, false)) => terminal.line(format!("cd: {target}: not a directory.")),
            None => terminal.line(format!("cd: {target}: no such directory.")),
        }
    }
}

fn print(terminal: &mut Terminal, node: &Node, depth: usize) {
    let indent = "  ".repeat(depth);
    match node {
        Node::Text(text) => terminal.line(format!("{indent}{text}")),
        Node::Folder(children) => {
            for (name, child) in children {
                terminal.line(format!("{indent}{name}:"));
                print(terminal, child, depth + 1);
            }
        }
    }
}

fn walk(terminal: &mut Terminal, node: &Node, path: &str) {
    terminal.line(path);
    let Node::Folder(children) = node else { return };
    let between = if path == "/" { "" } else { "/" };
    for (name, child) in children {
        walk(terminal, child, &format!("{path}{between}{name}"));
    }
}

/// Compiles a glob path segment. Returns `None` for a plain name.
fn pattern(part: &str) -> Option<Regex> {
    if !part.contains(['*', '?', '{']) {
        return None;
    }
    let (mut text, mut is_group) = (String::from("^"), false);
    for letter in part.chars() {
        match letter {
            '*' => text.push_str(".*"),
            '?' => text.push('.'),
            '{' if !is_group => {
                text.push_str("(?:");
                is_group = true;
            }
            '}' if is_group => {
                text.push(')');
                is_group = false;
            }
            ',' if is_group => text.push('|'),
            other => text.push_str(&regex::escape(other.encode_utf8(&mut [0; 4]))),
        }
    }
    text.push('$');
    Regex::new(&text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell() -> Shell {
        let text = |text: &str| Node::Text(text.to_owned());
        let dir = |children: Vec<(&str, Node)>| {
            Node::Folder(children.into_iter().map(|(name, it)| (name.to_owned(), it)).collect())
        };
        let topics = dir(vec![
            ("a.b", dir(vec![("0", text("zero")), ("id", text("x"))])),
            ("b", dir(vec![("0", text("null"))])),
        ]);
        Shell {
            root: dir(vec![("topics", topics), ("version", text("4"))]),
            place: Vec::new(),
            history: Some(Vec::new()),
        }
    }

    fn output_of(shell: &mut Shell, line: &str) -> String {
        let (mut terminal, out, _) = Terminal::buffers("");
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        shell.execute_command(&mut terminal, &words);
        out.text()
    }

    #[test]
    fn shell_commands_resolve_paths_and_globs() {
        let mut shell = shell();
        for (line, answer) in [
            ("ls", "topics\nversion\n"),
            ("ls topics version", "version\n\ntopics:\na.b\nb\n"),
            ("ls topics/*", "a.b:\n0\nid\n\nb:\n0\n"),
            ("cat /topics/{a.b,c}/0", "zero\n"),
            ("cat topics", "cat: topics: Is a directory\n"),
            ("cat /topics/a?b/7", "cat: /topics/a?b/7: No such file or directory.\n"),
            ("find topics/b", "topics/b\ntopics/b/0\n"),
            ("tree topics/a.b", "0:\n  zero\nid:\n  x\n"),
            ("cd topics/b", ""),
            ("pwd", "/topics/b\n"),
            ("cat 0 ../a.b/id", "null\nx\n"),
            ("cd 0", "cd: 0: not a directory.\n"),
        ] {
            assert_eq!(output_of(&mut shell, line), answer, "{line}");
        }
        shell.history = None;
        assert!(
            output_of(&mut shell, "cd /").starts_with("invalid choice: 'cd' (choose from 'cat'")
        );
    }

    #[test]
    fn positional_arguments_become_the_shell_command() {
        let words = |line: &str| {
            positionals_as_options(&line.split(' ').map(str::to_owned).collect::<Vec<_>>())
                .join(" ")
        };
        assert_eq!(words("-s x ls -a"), "--snapshot x --command=ls --command=-a");
        assert_eq!(words("--snapshot=x cat y"), "--snapshot=x --command=cat --command=y");
    }
}
