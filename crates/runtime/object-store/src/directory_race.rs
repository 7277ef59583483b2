//! Repeats a write to the directory store whose directory was removed before it had a file.
//!
//! A deletion removes the directories that it leaves empty, and a write creates and syncs its
//! directories before its file. Several brokers share the store, so no lock can order the two.

use std::error::Error;
use std::io::{self, ErrorKind};

/// Each lost race takes another deletion. The bound is for a path that can never be a directory.
const ATTEMPTS_MAX: u32 = 16;

/// The library's messages for the two steps, whose error type is private. A failed rename is not
/// among them, because it means that the write was aborted.
const STEPS: [&str; 2] = ["Unable to create dir", "Unable to sync"];

/// Runs `write` again while it loses the race, in which case it has written nothing.
pub(crate) async fn repeat<T, F>(mut write: impl FnMut() -> F) -> object_store::Result<T>
where
    F: Future<Output = object_store::Result<T>>,
{
    for _ in 1..ATTEMPTS_MAX {
        match write().await {
            Err(error) if is_lost_race(&error) => {}
            result => return result,
        }
    }
    write().await
}

fn is_lost_race(error: &object_store::Error) -> bool {
    let Some(step) = error.source() else { return false };
    let cause = step.source().and_then(|it| it.downcast_ref::<io::Error>());

    // `create_dir_all` reports `AlreadyExists` for a directory that is gone when it checks the type.
    cause.is_some_and(|it| matches!(it.kind(), ErrorKind::NotFound | ErrorKind::AlreadyExists))
        && STEPS.iter().any(|text| step.to_string().starts_with(text))
}

#[cfg(test)]
mod tests {
    use keld_env::os::OsRuntime;
    use object_store::ObjectStoreExt as _;
    use object_store::local::LocalFileSystem;
    use object_store::path::Path;

    use super::*;

    #[test]
    fn a_write_is_repeated_while_its_directory_vanishes() {
        // To `create_dir_all`, a dangling link looks like a directory that has just been removed.
        let root = tempfile::tempdir().expect("a directory");
        let link = root.path().join("a");
        std::os::unix::fs::symlink("missing", &link).expect("a link");
        let store = LocalFileSystem::new_with_prefix(root.path()).expect("a store");

        let test = async move {
            let path = Path::from("a/object");
            assert!(repeat(|| store.put(&path, "one".into())).await.is_err());

            let mut attempts = 0;
            let write = || {
                attempts += 1;
                if attempts == 3 {
                    std::fs::remove_file(&link).expect("removed");
                }
                store.put(&path, "one".into())
            };
            repeat(write).await.expect("written");
        };
        OsRuntime::start(1, 1).expect("a runtime").block_on(test).expect("the test passes");
    }
}
