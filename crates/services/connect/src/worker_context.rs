//! The environment in which pipes run, and the files that they may access.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use keld_client::Client;
use keld_config::{SslOptions, StoreOptions};
use keld_env::Env;
use keld_pipes::{Options, Setting, SettingType, pipe_grants};
use keld_security::acl::AclOperation;

use crate::pipe_error::PipeError;
use crate::pipe_owner_acls::OwnerPermissions;
use crate::secret_sources::SecretSources;

/// The context of a process that runs pipes: a cluster node or `keld pipe run`.
#[derive(Clone, Debug)]
pub struct WorkerContext {
    /// The clock, disk, network and task spawner.
    pub env: Env,
    /// The client for the cluster.
    pub client: Client,
    /// The name that identifies this process in pipe statuses and stored source positions: a node
    /// ID or a host name.
    pub name: String,
    /// The directories that pipes may read and write.
    pub folders: AllowedDirectories,
    /// The secrets that pipes may refer to.
    pub secrets: SecretSources,
    /// The TLS configuration for source listeners.
    pub https: Option<SslOptions>,
    /// The access control of sources that listen for HTTP. `None` outside a node.
    pub http_security: Option<keld_http::access::HttpSecurity>,
}

/// The setting `tls.authorities`: a file with the CA certificates to trust on a pipe's outbound TLS
/// connections.
pub(crate) const CA_CERTIFICATES: Setting = Setting {
    name: "tls.authorities",
    default: Some(""),
    form: SettingType::Text,
    about: "a file of trusted CA certificates; if empty, the system's CAs",
};

impl WorkerContext {
    /// The TLS configuration for a pipe's outbound connections.
    pub(crate) fn outbound_tls(&self, options: &Options) -> Result<SslOptions, PipeError> {
        let mut truststore = StoreOptions::default();
        let file = options.text(CA_CERTIFICATES.name);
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

/// The directories that pipes may access.
#[derive(Clone, Debug)]
pub enum AllowedDirectories {
    /// Pipes may access any path.
    Any,
    /// Pipes may access only paths inside these directories, after symbolic links are resolved.
    Below(Vec<PathBuf>),
    /// Like [`Self::Below`], for one pipe, whose owner also needs a grant for each path.
    Granted(Vec<PathBuf>, FileOwner),
    /// The inner directories, without the files that this node must leave to another.
    Guarded(Box<Self>, Arc<[DirectoryGuard]>),
}

/// A directory of a `file` source, as it was when the nodes agreed on its reader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DirectoryGuard {
    /// The path without symbolic links.
    pub(crate) path: PathBuf,
    /// The device of the directory, or of its nearest ancestor that existed.
    pub(crate) device: u64,
    /// Why this node does not read the directory.
    pub(crate) refusal: Option<String>,
}

impl DirectoryGuard {
    /// Why this node must not read `file`, by the innermost of the `guards` above it.
    fn refusal<'a>(guards: &'a [Self], file: &Path) -> Option<&'a str> {
        let directory = file.parent()?.canonicalize().ok()?;
        let above = guards.iter().filter(|guard| directory.starts_with(&guard.path));
        let guard = above.max_by_key(|guard| guard.path.components().count())?;

        let is_remounted = guard.path.metadata().is_ok_and(|it| it.dev() != guard.device);
        let remounted = is_remounted.then_some("its directory was just mounted, and is read soon");
        guard.refusal.as_deref().or(remounted).filter(|_| !file.is_dir())
    }
}

/// The permissions of the pipe that accesses files.
#[derive(Clone, Debug)]
pub struct FileOwner(Arc<OwnerPermissions>);

impl AllowedDirectories {
    /// These directories, for a pipe with `permissions`.
    pub(crate) fn granted_to(&self, permissions: &Arc<OwnerPermissions>) -> Self {
        let owner = FileOwner(Arc::clone(permissions));
        self.entries().map_or(Self::Any, |entries| Self::Granted(entries.to_vec(), owner))
    }

    /// The entries of `keld.pipes.folders`, or `None` if every path is allowed.
    pub(crate) fn entries(&self) -> Option<&[PathBuf]> {
        match self {
            Self::Any => None,
            Self::Below(entries) | Self::Granted(entries, _) => Some(entries),
            Self::Guarded(inner, _) => inner.entries(),
        }
    }

    /// Checks that the pipe may read `path`, which must exist. The error names the option or the
    /// ACL that would allow it.
    pub(crate) fn check(&self, path: &Path) -> Result<(), PipeError> {
        self.check_for(AclOperation::Read, path)
    }

    /// Like [`Self::check`], for a directory to which the pipe writes.
    pub(crate) fn check_output(&self, directory: &Path) -> Result<(), PipeError> {
        self.check_for(AclOperation::Write, directory)
    }

    /// Checks that the pipe's owner may use the node's identity for the object store at `url`.
    pub(crate) fn check_store(&self, url: &str) -> Result<(), PipeError> {
        match self {
            // A server that resolves the segment would leave the granted prefix.
            _ if url.split('/').any(|segment| segment == "..") => {
                Err(PipeError::config(format!("{url} must not contain `..`")))
            }
            Self::Guarded(inner, _) => inner.check_store(url),
            Self::Granted(_, FileOwner(owner)) if !owner.keeps_access => {
                owner.check_grant(AclOperation::Write, format!("{}{url}/", pipe_grants::FILES))
            }
            _ => Ok(()),
        }
    }

    fn check_for(&self, operation: AclOperation, path: &Path) -> Result<(), PipeError> {
        if let Self::Guarded(inner, guards) = self {
            inner.check_for(operation, path)?;
            return DirectoryGuard::refusal(guards, path).map_or(Ok(()), |reason| {
                Err(PipeError::unavailable(format!("{} is skipped: {reason}", path.display())))
            });
        }

        let Some(folders) = self.entries() else { return Ok(()) };
        let real =
            path.canonicalize().map_err(|error| PipeError::from(error).context(path.display()))?;
        // Ignore configured directories that do not exist.
        let mut folders = folders.iter().filter_map(|folder| folder.canonicalize().ok());
        if folders.any(|folder| real.starts_with(folder)) {
            let Self::Granted(_, FileOwner(owner)) = self else { return Ok(()) };
            return owner.check_path(operation, &real);
        }

        let subject = match real == path {
            true => path.display().to_string(),
            false => format!("{} leads to {}, which", path.display(), real.display()),
        };
        let directory = real.parent().filter(|_| !real.is_dir()).unwrap_or(&real);
        Err(PipeError::config(format!(
            "{subject} is outside the directories that pipes on this node may use: add {} to \
             keld.pipes.folders, or run the pipe with `keld pipe run`",
            directory.display()
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn symbolic_links_cannot_escape_the_allowed_directories() {
        let root = tempfile::tempdir().expect("a folder");
        let (logs, keys) = (root.path().join("logs"), root.path().join("keys"));
        for folder in [&logs, &keys] {
            std::fs::create_dir(folder).expect("made");
            std::fs::write(folder.join("a"), "").expect("written");
        }
        std::os::unix::fs::symlink(keys.join("a"), logs.join("b")).expect("a link");
        let folders = AllowedDirectories::Below(vec![logs.clone(), root.path().join("missing")]);
        assert_eq!(folders.check(&logs.join("a")), Ok(()));
        assert_eq!(folders.check(&logs), Ok(()));
        for outside in [logs.join("b"), logs.join("../keys/a"), root.path().to_owned()] {
            let refused = folders.check(&outside).expect_err("outside").to_string();
            assert!(refused.contains("keld.pipes.folders"), "{refused}");
        }
        let refused = folders.check(&logs.join("b")).expect_err("outside").to_string();
        let target = keys.canonicalize().expect("there").display().to_string();
        assert!(refused.contains(&format!("b leads to {target}/a, which is outside")), "{refused}");
        assert!(refused.contains(&format!("add {target} to")), "{refused}");
        assert!(folders.check(&logs.join("c")).is_err(), "not there");
        assert_eq!(AllowedDirectories::Any.check(&keys), Ok(()));
    }
}
