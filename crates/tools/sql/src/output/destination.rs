//! The file of `--output-file`, which appears only when it is complete.

use std::fs::{File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use keld_command::command_error::{Failure, Outcome};
use tempfile::TempPath;

pub(crate) struct OutputFile {
    path: PathBuf,
    file: File,
    /// The file that is renamed at the end, and deleted if that is never reached. `None` for a
    /// device or a pipe, which is written directly.
    temporary: Option<TempPath>,
}

fn failed(path: &Path, error: io::Error) -> Failure {
    Failure::failed(format!("cannot write {}: {error}", path.display()))
}

impl OutputFile {
    pub(crate) fn create(given: &Path) -> Result<Self, Failure> {
        let path = given.canonicalize().unwrap_or_else(|_| given.to_owned());
        let open = || {
            let existing = path.metadata().ok();
            if existing.as_ref().is_some_and(|existing| !existing.is_file()) {
                return Ok((File::create(&path)?, None));
            }
            let permissions = existing.map_or(Permissions::from_mode(0o666), |it| it.permissions());
            let directory = path.parent().unwrap_or(Path::new("."));
            let created = tempfile::Builder::new()
                .prefix(".keld-sql")
                .permissions(permissions)
                .tempfile_in(directory);
            created.map(|it| it.into_parts()).map(|(file, path)| (file, Some(path)))
        };
        let (file, temporary) = open().map_err(|error| failed(given, error))?;
        Ok(Self { path, file, temporary })
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) -> Outcome {
        self.file.write_all(bytes).map_err(|error| failed(&self.path, error))
    }

    pub(crate) fn finish(self) -> Outcome {
        let Some(temporary) = self.temporary else { return Ok(()) };
        let renamed = self.file.sync_all().and_then(|()| Ok(temporary.persist(&self.path)?));
        renamed.map_err(|error| failed(&self.path, error))
    }
}
