//! Reports the editions of a cluster's nodes and pipes, and changes the edition of a file.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::Path;

use keld_client::Admin;
use keld_config::edition::{self, NODE_OPTION, PIPE_SETTING, Unit, UserSettings};
use keld_config::{Edition, Properties};
use serde::Serialize;

use crate::command_error::{Failure, Outcome};
use crate::node_settings::{self, NodeSettings};
use crate::pipes::Pipes;

/// The largest file that is rewritten. It is the limit for formatting a node, too.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The edition of a node or a pipe.
#[derive(Debug, Serialize)]
pub struct UnitEdition {
    /// `node` or `pipe`.
    pub kind: &'static str,
    /// The node's ID or the pipe's name.
    pub name: String,
    /// The edition in effect, or `None` if it is unknown.
    pub edition: Option<u8>,
    /// Why the edition is unknown.
    pub error: Option<String>,
    /// The settings that the newest edition would change, each with its old and its new value.
    pub changes: BTreeMap<&'static str, [&'static str; 2]>,
    /// The settings that it cannot change, because they are set to their old value.
    pub pinned: BTreeMap<&'static str, [&'static str; 2]>,
}

/// The editions of a cluster.
#[derive(Debug, Serialize)]
pub struct EditionReport {
    /// The nodes, and then the pipes.
    pub units: Vec<UnitEdition>,
    /// Whether two nodes have different editions.
    pub nodes_disagree: bool,
}

/// The result of changing a file's edition.
#[derive(Debug, Serialize)]
pub struct RewriteReport {
    /// Whether the file differs from what it was, or in a dry run would.
    pub changed: bool,
    /// The lines that replace the line with the edition.
    pub lines: Vec<String>,
}

impl UnitEdition {
    fn new(unit: Unit, name: String, given: &BTreeMap<String, String>) -> Self {
        let (kind, read) = match unit {
            Unit::Node => ("node", UserSettings::of_node(given)),
            _ => ("pipe", UserSettings::of_pipe(given)),
        };
        let settings = match read {
            Ok(settings) => settings,
            Err(error) => return Self::unknown(kind, name, &error.to_string()),
        };

        let pinned = edition::switches(unit).filter(|switch| {
            switch.edition == Edition::NEWEST
                && switch.is_of(&settings.scope)
                && given.get(switch.name).is_some_and(|it| it.eq_ignore_ascii_case(switch.usual))
        });
        let changes = settings.changes_to(Edition::NEWEST).into_iter();
        Self {
            kind,
            name,
            edition: Some(settings.edition.unwrap_or_default().number()),
            error: None,
            changes: changes.map(|change| (change.name, [change.from, change.to])).collect(),
            pinned: pinned.map(|switch| (switch.name, [switch.usual, switch.value])).collect(),
        }
    }

    fn unknown(kind: &'static str, name: String, error: &str) -> Self {
        let error = Some(error.to_owned());
        Self { kind, name, edition: None, error, changes: BTreeMap::new(), pinned: BTreeMap::new() }
    }
}

/// Reads the edition of each node and pipe.
pub async fn check(admin: &Admin) -> Result<EditionReport, Failure> {
    let mut units = Vec::new();
    for (id, settings) in node_settings::read(admin).await? {
        let unknown = |error| UnitEdition::unknown("node", id.to_string(), error);
        units.push(match &settings {
            // A broker hides the value of an option that it does not know.
            NodeSettings::Known(given) if given.get(NODE_OPTION).is_some_and(String::is_empty) => {
                unknown("its release ignores keld.edition: upgrade it")
            }
            NodeSettings::Known(given) => UnitEdition::new(Unit::Node, id.to_string(), given),
            NodeSettings::Controller => unknown("it is a dedicated controller: see its file"),
            NodeSettings::Unknown(failure) => unknown(failure.message()),
        });
    }
    let editions: BTreeSet<u8> = units.iter().filter_map(|node| node.edition).collect();

    match Pipes::of(admin).state().await {
        Ok(state) => units.extend(
            state
                .pipes
                .iter()
                .map(|(name, pipe)| UnitEdition::new(Unit::Pipe, name.clone(), &pipe.settings)),
        ),
        Err(error) => units.push(UnitEdition::unknown("pipe", "*".to_owned(), &error.to_string())),
    }
    Ok(EditionReport { units, nodes_disagree: editions.len() > 1 })
}

/// Fails if a command of the edition `command` must not create a pipe with `settings`.
pub fn check_new_pipe(
    name: &str,
    settings: &BTreeMap<String, String>,
    command: Option<Edition>,
) -> Outcome {
    // The pipe's parser reports an unknown edition.
    match UserSettings::of_pipe(settings).ok().and_then(|given| given.missing_line(command)) {
        Some(hint) => Err(Failure::failed(format!("pipe {name} names no edition")).with_hint(hint)),
        None => Ok(()),
    }
}

/// Makes a node's or a pipe's file name the edition `target`, or none, without changing its meaning.
pub fn rewrite_file(
    path: &Path,
    target: Option<Edition>,
    is_dry_run: bool,
) -> Result<RewriteReport, Failure> {
    let failure =
        |error: &dyn std::fmt::Display| Failure::failed(format!("{}: {error}", path.display()));
    // YAML can pass for properties, and the new lines would break it.
    if path.extension().is_some_and(|extension| extension == "yaml" || extension == "yml") {
        return Err(failure(&"only properties files are rewritten")
            .with_hint("docs/reference/editions.md lists the values to write"));
    }

    let bytes = read(path).map_err(|error| failure(&error))?;
    let rewritten = edition::rewrite(&bytes, target).map_err(|error| failure(&error))?;
    if let Some(name) = misspelt_edition(&bytes) {
        return Err(failure(&format!("{name} does not name the edition of this file"))
            .with_hint(format!("write {NODE_OPTION} for a node, and {PIPE_SETTING} for a pipe")));
    }

    let changed = rewritten.bytes != bytes;
    if changed && !is_dry_run {
        replace(path, &rewritten.bytes).map_err(|error| {
            failure(&error).with_hint("nothing was changed; --dry-run prints the lines to write")
        })?;
    }
    Ok(RewriteReport { changed, lines: rewritten.lines })
}

/// A setting that looks like an edition, but stays when the file's edition is removed.
fn misspelt_edition(bytes: &[u8]) -> Option<String> {
    let properties = Properties::read(edition::rewrite(bytes, None).ok()?.bytes).ok()?;
    let mut names = properties.as_map().keys();
    names.find(|name| keld_config::nearest(name, [NODE_OPTION, PIPE_SETTING]).is_some()).cloned()
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut file = File::open(path)?.take(FILE_BYTES_MAX + 1);
    file.read_to_end(&mut bytes)?;
    if file.limit() == 0 {
        return Err(io::Error::other(format!("it is larger than {} MiB", FILE_BYTES_MAX >> 20)));
    }
    Ok(bytes)
}

/// Replaces a file atomically. It keeps its owner and its mode, because it may have passwords.
fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let path = fs::canonicalize(path)?;
    let metadata = fs::metadata(&path)?;
    let temporary = path.with_added_extension(format!("{}~", std::process::id()));
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&temporary)?;

    let mut write = || {
        file.write_all(bytes)?;
        fchown(&file, Some(metadata.uid()), Some(metadata.gid()))?;
        file.set_permissions(metadata.permissions())?;
        file.sync_all()?;
        fs::rename(&temporary, &path)
    };
    // The first error is the one to report.
    write().inspect_err(|_| drop(fs::remove_file(&temporary)))
}
