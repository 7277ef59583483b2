//! A directory with the certificates and keystores of `tests/tls/certificates.sh`.

use keld_testkit::setup;
use std::fs;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

pub(super) struct CertificateFiles(TempDir);

impl CertificateFiles {
    pub(super) fn empty() -> Self {
        Self(tempfile::tempdir().expect("a directory"))
    }

    /// Creates a temporary directory of certificates and keystores by running
    /// `tests/tls/certificates.sh` with `arguments`.
    pub(super) fn create(arguments: &[&str]) -> Self {
        let (files, script) = (Self::empty(), setup::tests_directory().join("tls/certificates.sh"));
        files.run(Command::new("bash").arg(script).args(arguments));
        files
    }

    pub(super) fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    /// Writes the file `name` and returns its path.
    pub(super) fn write(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        // The node must not see a partly written file.
        fs::write(self.path("partial"), content).expect("written");
        fs::rename(self.path("partial"), self.path(name)).expect("renamed");
        self.path(name)
    }

    pub(super) fn copy(&self, from: impl AsRef<Path>, to: &str) -> String {
        self.write(to, fs::read(self.0.path().join(from)).expect("read"))
    }

    /// Runs `command` in the certificate directory, asserts that it succeeds, and returns its
    /// standard output.
    pub(super) fn run(&self, command: &mut Command) -> String {
        let output = command.current_dir(self.0.path()).output().expect("it runs");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
        text
    }
}
