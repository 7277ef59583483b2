//! Where pipes run, and what they may touch there.

use std::path::{Path, PathBuf};

use keld_client::Client;
use keld_config::{SslOptions, StoreOptions};
use keld_env::Env;
use keld_pipes::{Form, Options, Setting};

/// A node of the cluster, or a process of somebody's own.
#[derive(Clone, Debug)]
pub struct Place {
    /// The world.
    pub env: Env,
    /// The cluster.
    pub client: Client,
    /// What statuses and positions are kept under: a node's number, a machine's name.
    pub name: String,
    /// Folders in which files may be read and written.
    pub folders: Folders,
    /// TLS of listeners that ask for it.
    pub https: Option<SslOptions>,
}

/// A setting of all that speak TLS to others.
pub(crate) const AUTHORITIES: Setting = Setting {
    name: "tls.authorities",
    default: Some(""),
    form: Form::Text,
    about: "a file with the certificates of authorities that count; without it those that the machine trusts",
};

impl Place {
    /// TLS towards the servers that a pipe names.
    pub(crate) fn outward_tls(&self, options: &Options) -> Result<SslOptions, String> {
        let mut truststore = StoreOptions::default();
        let file = options.text(AUTHORITIES.name);
        if !file.is_empty() {
            self.folders.check(Path::new(file))?;
            truststore.location = Some(file.into());
        }
        Ok(SslOptions {
            truststore,
            protocols: ["TLSv1.3", "TLSv1.2"].map(str::to_owned).into(),
            checks_host_names: true,
            ..SslOptions::default()
        })
    }
}

/// Files that pipes may touch.
#[derive(Clone, Debug)]
pub enum Folders {
    /// All that the process may.
    Any,
    /// Those below these folders, wherever links lead.
    Below(Vec<PathBuf>),
}

impl Folders {
    /// Whether a file or folder that exists may be touched; the error says what to set.
    pub(crate) fn check(&self, path: &Path) -> Result<(), String> {
        let Self::Below(folders) = self else { return Ok(()) };
        let real = path.canonicalize().map_err(|error| format!("{}: {error}", path.display()))?;
        // A folder that is not there has nothing in it.
        let mut folders = folders.iter().filter_map(|folder| folder.canonicalize().ok());
        if folders.any(|folder| real.starts_with(folder)) {
            return Ok(());
        }
        Err(format!(
            "{} is in none of the folders that pipes of this node may use: add one to keld.pipes.folders, \
             or run the pipe where the files are, by `keld pipe run`",
            path.display()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_do_not_lead_out_of_the_folders() {
        let root = tempfile::tempdir().expect("a folder");
        let (logs, keys) = (root.path().join("logs"), root.path().join("keys"));
        for folder in [&logs, &keys] {
            std::fs::create_dir(folder).expect("made");
            std::fs::write(folder.join("a"), "").expect("written");
        }
        std::os::unix::fs::symlink(keys.join("a"), logs.join("b")).expect("a link");
        let folders = Folders::Below(vec![logs.clone(), root.path().join("missing")]);
        assert_eq!(folders.check(&logs.join("a")), Ok(()));
        assert_eq!(folders.check(&logs), Ok(()));
        for outside in [logs.join("b"), logs.join("../keys/a"), root.path().to_owned()] {
            let refused = folders.check(&outside).expect_err("outside");
            assert!(refused.contains("keld.pipes.folders"), "{refused}");
        }
        assert!(folders.check(&logs.join("c")).is_err(), "not there");
        assert_eq!(Folders::Any.check(&keys), Ok(()));
    }
}
