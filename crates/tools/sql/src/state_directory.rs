//! Chooses the directory for the state of views, which holds records and so is private.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use keld_command::command_error::Failure;

/// The default directory loses the state of a cluster that has not changed for this long. A server
/// rewrites its snapshots every hour, and uses none that is older than 12 hours.
const UNUSED_AGE: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// The directory for the cluster `cluster_id`, in `chosen` or else in the user's state directory.
pub(crate) fn prepare(chosen: Option<&Path>, cluster_id: &str) -> Result<PathBuf, Failure> {
    let name = cluster_id.replace(|it: char| !it.is_ascii_alphanumeric() && it != '-', "_");
    let root = match chosen {
        Some(chosen) => chosen.to_owned(),
        None => match default_root() {
            // Without a cluster ID, the root itself would be moved.
            Ok(root) if name.is_empty() => root,
            // A view creates the cluster's directory, so that a server without views leaves nothing.
            Ok(root) => {
                remove_unused(&root);
                match adopt(&temporary_root().join(&name), &root.join(&name)) {
                    Ok(()) => return Ok(root.join(name)),
                    Err(error) => {
                        tracing::warn!(%error, "the state of views stays in the temporary directory: set --state-dir");
                        temporary_root()
                    }
                }
            }
            Err(error) => {
                tracing::warn!(%error, "views keep their state in the temporary directory: set --state-dir");
                temporary_root()
            }
        },
    };

    let directory = root.join(name);
    make_private(&directory).map_err(|error| {
        Failure::failed(format!("cannot use {}: {error}", directory.display()))
            .with_hint("choose a directory that belongs to this user with --state-dir")
    })?;
    Ok(directory)
}

/// The directory of the key indexes, which last only as long as their process.
pub(crate) fn of_indexes(chosen: Option<&Path>) -> PathBuf {
    let root =
        chosen.map_or_else(|| default_root().unwrap_or_else(|_| temporary_root()), Path::to_owned);
    root.join("key-indexes")
}

/// Creates `keld/sql` in `$XDG_STATE_HOME` or `~/.local/state`.
fn default_root() -> io::Result<PathBuf> {
    let variable =
        |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|it| it.is_absolute());
    let home = || variable("HOME").map(|home| home.join(".local/state"));
    let base = variable("XDG_STATE_HOME").or_else(home);
    let root = base.ok_or_else(|| io::Error::other("HOME is not set"))?.join("keld/sql");

    let create = || -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&root)?;
        // This also fails if the directory is read-only or belongs to another user.
        fs::set_permissions(&root, Permissions::from_mode(0o700))
    };
    create().map_err(|error| io::Error::other(format!("{}: {error}", root.display())))?;
    Ok(root)
}

/// `keld-sql` in the temporary directory, with the user's ID appended if another user has that name.
/// An old server may have left its state there.
fn temporary_root() -> PathBuf {
    let shared = std::env::temp_dir().join("keld-sql");
    match (user_id(), fs::metadata(&shared)) {
        (Some(user), Ok(existing)) if existing.uid() != user => {
            shared.with_file_name(format!("keld-sql-{user}"))
        }
        _ => shared,
    }
}

fn user_id() -> Option<u32> {
    tempfile::tempfile().and_then(|file| file.metadata()).map(|own| own.uid()).ok()
}

/// Moves this user's state from `old` to `new`, unless a server still uses it.
fn adopt(old: &Path, new: &Path) -> io::Result<()> {
    let is_own = |path: &Path| {
        fs::symlink_metadata(path).is_ok_and(|it| it.is_dir() && Some(it.uid()) == user_id())
    };
    let is_locked = |path: &Path| {
        path.ends_with("lock") && File::open(path).is_ok_and(|file| file.try_lock().is_err())
    };
    if !is_own(old) || !old.parent().is_some_and(is_own) || any_file(old, &is_locked) {
        return Ok(());
    }

    // After a rollback and another upgrade, both exist, and either is valid.
    if new.exists() {
        return fs::remove_dir_all(old);
    }
    tracing::info!(path = %new.display(), "moving the state of views out of the temporary directory");
    match fs::rename(old, new) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {}
        renamed => return renamed,
    }

    // A copy that is interrupted must not pass for the state.
    let partial = new.with_extension("partial");
    fs::remove_dir_all(&partial).ok();
    if let Err(error) = copy_directory(old, &partial) {
        fs::remove_dir_all(&partial).ok();
        return Err(error);
    }
    fs::rename(&partial, new)?;
    fs::remove_dir_all(old)
}

fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_directory(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), &target)?;
            File::open(&target)?.sync_all()?;
        }
    }
    Ok(())
}

/// Removes the state of clusters that are gone, such as those of `keld dev`.
fn remove_unused(root: &Path) {
    let is_recent = |path: &Path| {
        let modified = fs::symlink_metadata(path).and_then(|it| it.modified());
        !modified.is_ok_and(|it| it.elapsed().is_ok_and(|age| age > UNUSED_AGE))
    };
    for entry in fs::read_dir(root).into_iter().flatten().flatten() {
        let path = entry.path();
        if entry.file_type().is_ok_and(|it| it.is_dir())
            && !is_recent(&path)
            && !any_file(&path, &is_recent)
            && let Err(error) = fs::remove_dir_all(&path)
        {
            tracing::warn!(%error, path = %path.display(), "cannot remove unused state of views");
        }
    }
}

/// Whether a file below `directory` matches. Symbolic links are not followed.
fn any_file(directory: &Path, matches: &dyn Fn(&Path) -> bool) -> bool {
    fs::read_dir(directory).into_iter().flatten().flatten().any(|entry| match entry.file_type() {
        Ok(kind) if kind.is_dir() => any_file(&entry.path(), matches),
        Ok(kind) => kind.is_file() && matches(&entry.path()),
        Err(_) => false,
    })
}

/// Creates a directory that only this user can read.
fn make_private(directory: &Path) -> io::Result<()> {
    if let Err(error) = fs::create_dir_all(directory) {
        // Queries need no state directory, and each view reports its own failure.
        tracing::warn!(%error, path = %directory.display(), "cannot create the state directory");
        return Ok(());
    }
    if fs::metadata(directory)?.permissions().mode() & 0o077 == 0 {
        return Ok(());
    }
    fs::set_permissions(directory, Permissions::from_mode(0o700))
}
