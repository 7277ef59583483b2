//! Limits a pipe to the topics, files, secrets and addresses that its owner may use.
//!
//! A pipe connects with the node's identity, because the node does not have the owner's
//! credentials. It therefore asks the node's authorizer before it reads, writes or creates a topic.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use keld_pipes::{
    Classes, CurrentGroups, EXPIRED_GROUPS, Login, Owner, OwnerGone, Ownership, Pipe, pipe_grants,
};
use keld_security::acl::{ADMIN_ACTIONS, AclOperation, Action, CLUSTER_NAME, ResourceType};
use keld_types::Principal;
use parking_lot::Mutex;

use crate::pipe_error::PipeError;

/// The most grants of one pipe whose revocation is noticed while it runs. Each file needs one.
const USED_GRANTS_MAX: usize = 4096;

/// The broker's authorizer, as pipes use it.
pub trait PipeAuthorizer: Send + Sync + Debug {
    /// Whether the current ACLs allow `action` for `principal` at `host`.
    fn allows(&self, principal: &Principal, host: IpAddr, action: Action<'_>) -> bool;

    /// The groups that a pipe of `owner` has now, or why it must not run.
    fn current(&self, owner: &Principal, login: &Login) -> Result<CurrentGroups, OwnerGone>;
}

/// Whether a pipe with this `ownership` may read `topic`.
pub fn owner_may_read(
    authorizer: &Arc<dyn PipeAuthorizer>,
    ownership: Option<&Ownership>,
    topic: &str,
) -> bool {
    let permissions = OwnerPermissions::new(authorizer, ownership);
    permissions.check_owner("").and_then(|()| permissions.check(AclOperation::Read, topic)).is_ok()
}

/// The permissions of one pipe. The default allows everything that the pipe's client may do.
#[derive(Debug, Default)]
pub(crate) struct OwnerPermissions {
    authorizer: Option<Arc<dyn PipeAuthorizer>>,
    /// The users whose ACLs limit the pipe, each with its host: first the owner, then the other
    /// users who have changed the pipe.
    users: Vec<(Principal, IpAddr)>,
    /// The topics that the pipe has tried to write to. They can include topics that its settings do
    /// not name.
    written: Mutex<BTreeSet<String>>,
    owner: Option<Owner>,
    /// The owner without groups, who must have each permission too while `are_groups_expired`.
    owner_alone: Option<(Principal, IpAddr)>,
    are_groups_expired: AtomicBool,
    /// See [`Ownership::keeps_access`].
    pub(crate) keeps_access: bool,
    /// The directories to which other owners' pipes write. Kept access does not cover reading them.
    pub(crate) foreign_outputs: Mutex<Vec<PathBuf>>,
    /// The grants on which the current run of the pipe relies.
    used_grants: Mutex<Vec<(AclOperation, String)>>,
}

impl OwnerPermissions {
    pub(crate) fn new(authorizer: &Arc<dyn PipeAuthorizer>, ownership: Option<&Ownership>) -> Self {
        let users = ownership.into_iter().flat_map(Ownership::users);
        Self {
            authorizer: Some(Arc::clone(authorizer)),
            users: users.map(|user| (user.to_principal(), user.host)).collect(),
            owner: ownership.map(|it| it.owner.clone()),
            owner_alone: ownership.map(|it| {
                let alone = Owner { groups: Vec::new(), ..it.owner.clone() };
                (alone.to_principal(), alone.host)
            }),
            keeps_access: ownership.is_some_and(|it| it.keeps_access),
            ..Self::default()
        }
    }

    /// Whether the pipe has an owner.
    pub(crate) fn is_limited(&self) -> bool {
        !self.users.is_empty()
    }

    /// Whether no user but administrators has defined the pipe.
    pub(crate) fn is_administrators(&self) -> bool {
        let Some(authorizer) = &self.authorizer else { return true };
        self.users.iter().all(|(user, host)| {
            ADMIN_ACTIONS.into_iter().any(|action| authorizer.allows(user, *host, action))
        })
    }

    /// Checks one operation on a topic. The error is the pipe's status message.
    pub(crate) fn check(&self, operation: AclOperation, topic: &str) -> Result<(), PipeError> {
        let Some(authorizer) = &self.authorizer else { return Ok(()) };
        let on_topic = Action { operation, resource_type: ResourceType::Topic, name: topic };
        let on_cluster =
            Action { operation, resource_type: ResourceType::Cluster, name: CLUSTER_NAME };
        let is_allowed = |(user, host): &(Principal, IpAddr)| {
            authorizer.allows(user, *host, on_topic)
                || operation == AclOperation::Create && authorizer.allows(user, *host, on_cluster)
        };
        match self.users.iter().enumerate().find(|(_, user)| !is_allowed(user)) {
            None => match self.expired_owner().filter(|owner| !is_allowed(owner)) {
                None => Ok(()),
                Some((user, _)) => Err(PipeError::denied(format!(
                    "the pipe's owner {user} lacks {operation} on topic {topic}, {EXPIRED_GROUPS}"
                ))),
            },
            Some((0, (user, _))) => Err(PipeError::denied(format!(
                "the pipe's owner {user} lacks {operation} on topic {topic}: the pipe continues \
                 once an ACL grants it"
            ))),
            Some((_, (user, _))) => Err(PipeError::denied(format!(
                "{user}, who changed the pipe, lacks {operation} on topic {topic}: grant it, or \
                 have the owner run `keld pipe create --replace`"
            ))),
        }
    }

    /// Checks `WRITE` on `topic`, and includes the topic in later calls of [`Self::check_all`].
    pub(crate) fn check_new_output(&self, topic: &str) -> Result<(), PipeError> {
        if self.is_limited() {
            self.written.lock().insert(topic.to_owned());
        }
        self.check(AclOperation::Write, topic)
    }

    /// Checks `READ` on the topics that the pipe consumes or looks values up in.
    pub(crate) fn check_inputs(&self, pipe: &Pipe) -> Result<(), PipeError> {
        pipe.input_topics().into_iter().try_for_each(|it| self.check(AclOperation::Read, it))
    }

    /// Checks that the ACLs of the pipe's owner allow reading all input topics and writing all
    /// output topics that are known so far.
    pub(crate) fn check_all(&self, pipe: &Pipe, classes: &Classes) -> Result<(), PipeError> {
        self.check_owner(&pipe.name)?;
        self.check_inputs(pipe)?;
        pipe.subject().map_or(Ok(()), |subject| self.check_subject(subject))?;
        let named = pipe.output_topics(classes);
        let written = self.written.lock();
        named.union(&written).try_for_each(|topic| self.check(AclOperation::Write, topic))
    }

    /// Checks that the owner may read the schemas of `subject`, by its own ACLs or its topic's.
    fn check_subject(&self, subject: &str) -> Result<(), PipeError> {
        let topic = ["-key", "-value"].iter().find_map(|suffix| subject.strip_suffix(suffix));
        let may_describe = |name: &str| self.check(AclOperation::Describe, name);
        if topic.is_some_and(|topic| may_describe(topic).is_ok())
            || self.check(AclOperation::Read, "_schemas").is_ok()
        {
            return Ok(());
        }
        may_describe(&format!("/subjects/{subject}"))
    }

    /// Checks `operation` on a file or directory, whose `real` path has no symbolic link.
    pub(crate) fn check_path(&self, operation: AclOperation, real: &Path) -> Result<(), PipeError> {
        let is_foreign = || self.foreign_outputs.lock().iter().any(|it| real.starts_with(it));
        if self.keeps_access && (operation == AclOperation::Write || !is_foreign()) {
            return Ok(());
        }
        self.check_grant(operation, path_grant(real))
    }

    /// Checks a name of [`pipe_grants`]. An administrator needs no ACL for it.
    pub(crate) fn check_grant(
        &self,
        operation: AclOperation,
        name: String,
    ) -> Result<(), PipeError> {
        if let Some(user) = self.user_without(operation, &name) {
            // A directory's grant should also cover the files that rotation creates. The message
            // has no file's name either, which a glob may have found in another user's directory.
            let is_file = name.starts_with(pipe_grants::FILES);
            let pattern = match name.rsplit_once('/').filter(|_| is_file) {
                Some((directory, _)) => format!("{directory}/*"),
                None => name.clone(),
            };
            let word = operation.to_string().to_ascii_lowercase();
            return Err(PipeError::denied(format!(
                "{user} is not authorized for {operation} on {pattern}: an administrator grants it \
                 with `keld acl add {user} {word} -t '{pattern}'`"
            )));
        }

        let (mut used, grant) = (self.used_grants.lock(), (operation, name));
        if used.len() < USED_GRANTS_MAX && !used.contains(&grant) {
            used.push(grant);
        }
        Ok(())
    }

    /// Whether a grant that the pipe has used is revoked. The pipe must then close what it has
    /// opened, and start over.
    pub(crate) fn has_lost_grant(&self) -> bool {
        let mut used = self.used_grants.lock();
        let is_lost =
            used.iter().any(|(operation, it)| self.user_without(*operation, it).is_some());
        if is_lost {
            used.clear();
        }
        is_lost
    }

    fn user_without(&self, operation: AclOperation, name: &str) -> Option<&Principal> {
        let authorizer = self.authorizer.as_ref()?;
        let grant = Action { operation, resource_type: ResourceType::Topic, name };
        let on_cluster = |operation| Action {
            operation,
            resource_type: ResourceType::Cluster,
            name: CLUSTER_NAME,
        };
        let any = [grant, on_cluster(AclOperation::Alter), on_cluster(AclOperation::ClusterAction)];

        let mut users = self.users.iter().chain(self.expired_owner());
        let found =
            users.find(|(user, host)| !any.iter().any(|it| authorizer.allows(user, *host, *it)));
        found.map(|(user, _)| user)
    }

    fn expired_owner(&self) -> Option<&(Principal, IpAddr)> {
        self.owner_alone.as_ref().filter(|_| self.are_groups_expired.load(Ordering::Relaxed))
    }

    fn check_owner(&self, pipe: &str) -> Result<(), PipeError> {
        let Some((authorizer, owner)) = self.authorizer.as_ref().zip(self.owner.as_ref()) else {
            return Ok(());
        };
        let current = match owner.is_deleted {
            true => Err(OwnerGone::Deleted),
            false => authorizer.current(&owner.to_principal(), &owner.login),
        };

        let are_expired = current.as_ref().is_ok_and(|groups| groups.are_expired);
        self.are_groups_expired.store(are_expired, Ordering::Relaxed);

        let user = &owner.principal;
        current.map(drop).map_err(|gone| match gone {
            OwnerGone::Deleted => PipeError::denied(format!(
                "the pipe's owner {user} was deleted: an administrator names another with \
                 `keld pipe owner {pipe} USER`"
            )),
            OwnerGone::Revoked => PipeError::denied(format!(
                "the certificate of the pipe's owner {user} is revoked: the owner pauses and resumes \
                 the pipe with a new one, or an administrator runs `keld pipe owner {pipe} USER`"
            )),
        })
    }
}

/// The grant of an absolute path. That of a directory ends with a slash, so that a prefix ACL for
/// its files covers it.
pub(crate) fn path_grant(real: &Path) -> String {
    let path = real.to_string_lossy();
    let end = if real.is_dir() { "/" } else { "" };
    format!("{}{}{end}", pipe_grants::FILES, path.trim_matches('/'))
}
