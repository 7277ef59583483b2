//! Finds the entries of an `apply` directory that are not read.
//!
//! `--prune` deletes what the directory does not declare, so a file that is skipped (`owned.txt`,
//! `topics/.orders.properties`) can delete data. Only entries that cannot be a misnamed declaration
//! are ignored: version control and editor files, a README, and the users' password files.

use std::path::{Path, PathBuf};

use keld_config::nearest;

use super::desired_state::DesiredState;
use super::file_names::is_skipped;
use crate::command_error::Failure;
use crate::users::PasswordSource;

/// The subdirectories from which `keld apply` reads one file per declared resource.
const RESOURCE_DIRECTORIES: [&str; 7] =
    ["topics", "users", "clients", "schemas", "pipes", "views", "dashboards"];

/// The files that `keld apply` reads at the top level of its input directory.
const FILES: [&str; 3] = ["owned", "brokers.properties", "classes.properties"];

/// The lower-case names of top-level entries that `keld apply` does not read, but accepts without
/// reporting them as unrecognised.
const EXPECTED: [&str; 4] = ["secrets", "readme", "readme.md", "readme.txt"];

/// The names of files and directories that other tools create in any directory, and that
/// `keld apply` therefore ignores. Names that start with `.git` are ignored too.
const TOOL_ENTRIES: [&str; 8] =
    [".DS_Store", ".editorconfig", ".hg", ".hgignore", ".idea", ".keep", ".svn", ".vscode"];

/// Prefixes and suffixes of the backup, swap and lock files of Emacs and Vim, and of macOS metadata.
const COMPANIONS: [(&str, &str); 7] =
    [("", "~"), ("#", "#"), (".#", ""), (".", ".swp"), (".", ".swo"), (".", ".un~"), ("._", "")];

/// Describes each file or directory below `root` that `keld apply` does not read, in path order.
pub(super) fn entries(root: &Path, folder: &DesiredState) -> Result<Vec<String>, Failure> {
    let users = folder.users.iter().flat_map(|users| users.values());
    let password_files: Vec<&PathBuf> = users
        .filter_map(|user| match &user.password.as_ref()?.secret {
            PasswordSource::File(path) => Some(path),
            PasswordSource::Variable(_) => None,
        })
        .collect();
    let declarations = || RESOURCE_DIRECTORIES.into_iter().chain(FILES);
    let mut found = Vec::new();
    let names = list(root)?;
    for name in &names {
        let path = root.join(name);
        let is_foreign = name == "views" && folder.views.is_none()
            || name == "dashboards" && folder.dashboards.is_none();
        if RESOURCE_DIRECTORIES.contains(&name.as_str()) && !is_foreign {
            let files = list(&path)?;
            let skipped =
                files.iter().filter(|file| is_skipped(file) && !is_harmless(file, &files));
            let skipped = skipped.map(|file| path.join(file));
            let skipped =
                skipped.filter(|path| !password_files.iter().any(|it| it.starts_with(path)));
            found.extend(skipped.map(|path| path.display().to_string()));
            continue;
        }
        let lower = name.to_lowercase();
        let is_known = FILES.contains(&name.as_str())
            || EXPECTED.contains(&lower.as_str())
            || is_harmless(name, &names)
            || password_files.iter().any(|file| file.starts_with(&path));
        if !is_known {
            let meant = declarations().find(|known| stem(&lower) == stem(known));
            let meant = meant.or_else(|| nearest(stem(&lower), declarations()));
            let meant = meant.filter(|meant| !names.iter().any(|name| name == meant));
            let hint = meant.map(|meant| format!(" (did you mean `{meant}`?)")).unwrap_or_default();
            found.push(format!("{}{hint}", path.display()));
        }
    }
    Ok(found)
}

/// Returns a file name without its leading dot, extensions and backup suffix.
fn stem(name: &str) -> &str {
    name.split(['.', '~', ' ']).find(|part| !part.is_empty()).unwrap_or(name)
}

/// Whether the file `name` can be ignored silently: another tool created it, or it is an editor's
/// copy of one of the files in `siblings`.
fn is_harmless(name: &str, siblings: &[String]) -> bool {
    let has_original = |(prefix, suffix): (&str, &str)| {
        let original = name.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(suffix));
        original.is_some_and(|original| siblings.iter().any(|sibling| sibling == original))
    };
    // Kubernetes keeps the contents of a mounted ConfigMap in `..data` and `..TIMESTAMP`.
    let is_config_map = name == "..data" || name.starts_with("..2");
    TOOL_ENTRIES.contains(&name)
        || name.starts_with(".git")
        || is_config_map
        || COMPANIONS.into_iter().any(has_original)
}

fn list(directory: &Path) -> Result<Vec<String>, Failure> {
    let unreadable =
        |error| Failure::failed(format!("cannot read {}: {error}", directory.display()));
    let mut names = Vec::new();
    for entry in directory.read_dir().map_err(unreadable)? {
        names.push(entry.map_err(unreadable)?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Returns the entries that `keld apply` reports as unrecognised in a test directory with one
    /// topic, one user and the additional `files`.
    fn found(files: &[&str]) -> Vec<String> {
        let dir = tempfile::tempdir().expect("temporary directory");
        let user = ("users/anna.properties", "password=file:keys/anna");
        let empty = files.iter().chain(&["topics/orders.properties"]).map(|file| (*file, ""));
        for (file, text) in empty.chain([user]) {
            let path = dir.path().join(file);
            fs::create_dir_all(path.parent().expect("a parent")).expect("created");
            fs::write(path, text).expect("written");
        }
        let found =
            entries(dir.path(), &DesiredState::read(dir.path()).expect("valid")).expect("listed");
        let prefix = format!("{}/", dir.path().display());
        found.iter().map(|entry| entry.replace(&prefix, "")).collect()
    }

    #[test]
    fn misnamed_files_and_directories_are_reported() {
        for name in ["owned.txt", "OWNED", "Owned.TXT", ".owned", "owned~", "owned ", "onwed"] {
            assert_eq!(found(&[name]), [format!("{name} (did you mean `owned`?)")]);
        }
        assert_eq!(found(&["Pipes/a.properties"]), ["Pipes (did you mean `pipes`?)"]);
        assert_eq!(found(&["topic/a.properties"]), ["topic"]);
        for name in ["clicks.properties", "topics/.clicks.properties", "topics/clicks.properties~"]
        {
            assert_eq!(found(&[name]), [name]);
        }
    }

    #[test]
    fn files_of_tools_and_password_files_are_not_reported() {
        let files = [
            ".git/HEAD",
            "README.md",
            "keys/anna",
            "owned",
            "owned~",
            "topics/.gitkeep",
            "topics/.orders.properties.swp",
            "topics/orders.properties~",
        ];
        assert_eq!(found(&files), [""; 0]);
    }

    #[test]
    fn a_dangling_link_is_an_error_and_not_an_absent_file() {
        let dir = tempfile::tempdir().expect("temporary directory");
        fs::create_dir(dir.path().join("topics")).expect("created");
        std::os::unix::fs::symlink("moved", dir.path().join("owned")).expect("a link");
        let failure = DesiredState::read(dir.path()).expect_err("`owned` is unreadable");
        assert!(failure.message().contains("cannot read"), "{}", failure.message());
    }
}
