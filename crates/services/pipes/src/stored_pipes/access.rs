//! Decides which changes of the stored pipes a user may make (`docs/design/pipes.md#owners`).
//!
//! The broker asks [`State::admit`] about each record of a user who is no administrator. A service
//! that writes as the node, and a client that wants to fail early, ask [`State::authorize`].

use std::collections::BTreeSet;

use keld_config::HostPort;

use super::{Change, State};
use crate::chosen_settings::Settings;
use crate::commit_order::COUNTER_KEY;
use crate::error::ChangeError;
use crate::pipe::ConnectorTypes;
use crate::pipe_definition::PipeDefinition;
use crate::pipe_owner::{OWNER_SETTING, Owner, Requester};

/// The current permissions of a user who is no administrator.
pub trait PipeUser {
    /// The principal, such as `User:alice`.
    fn principal(&self) -> &str;
    /// Whether the user has `READ` on `topic`.
    fn reads(&self, topic: &str) -> bool;
    /// Whether the user has `DELETE` on `topic`.
    fn deletes(&self, topic: &str) -> bool;
    /// Whether the user has `ALTER_CONFIGS` on `topic`.
    fn configures(&self, topic: &str) -> bool;
    /// Whether the user may use the transactional ID of `pipe` on `worker`, as `keld pipe run` does.
    fn runs(&self, pipe: &str, worker: &str) -> bool;
    /// Whether the user may commit the offsets of `pipe`, as `keld pipe run` does.
    fn commits(&self, pipe: &str) -> bool;
}

impl State {
    /// The principal that owns the pipe `name`. A deleted user owns nothing.
    pub fn owner_of(&self, name: &str) -> Option<&str> {
        let owner = self.owners.get(name).map(|it| &it.owner);
        owner.filter(|it| !it.is_deleted).map(|it| it.principal.as_str())
    }

    /// Whether `principal` may declare a new pipe `name`. Under the name of another user's deleted
    /// pipe, it would resume at that pipe's offsets and could read its positions.
    pub fn is_free_for(&self, name: &str, principal: &str) -> bool {
        !self.pipes.contains_key(name)
            && self.former_owners.get(name).is_none_or(|former| former == principal)
    }

    /// Fails if the pipe `name` exists and belongs to another user than `requester`. Without a
    /// requester, it fails if the broker has redacted the pipe.
    pub fn check_owner(
        &self,
        name: &str,
        requester: Option<&Requester>,
    ) -> Result<(), ChangeError> {
        match requester {
            _ if self.redacted.contains(name) => Err(self.not_owner(name)),
            Some(Requester { user, is_admin: false }) => self.check_owned(name, &user.principal),
            _ => Ok(()),
        }
    }

    /// Checks one record that `user` wants to append to `__keld_pipes`. `writer` is what the
    /// record's headers will say.
    pub fn admit(
        &self,
        (key, value): (&str, Option<&[u8]>),
        writer: &Requester,
        user: &dyn PipeUser,
        kinds: ConnectorTypes,
    ) -> Result<(), ChangeError> {
        let (kind, name) = key.split_once('/').unwrap_or((key, ""));
        let (pipe, topic) = name.split_once('/').unwrap_or((name, ""));
        let is_stored = self.pipes.contains_key(pipe);
        match (kind, value) {
            ("pipe", Some(value)) if pipe == name => {
                self.admit_definition(name, value, writer, kinds)
            }
            // An erasure reports the deletes that it takes from a pipe.
            ("gap", Some(_)) if is_stored && user.deletes(topic) => Ok(()),
            ("gap" | "resync" | "redrive" | "checkpoints" | "former-owner", Some(_))
                if is_stored =>
            {
                self.check_owned(pipe, user.principal())
            }
            // The owner of a deleted pipe can still reset it.
            ("progress", Some(_)) if is_stored || self.former_owners.contains_key(pipe) => {
                self.check_owned(pipe, user.principal())
            }
            // These decide no more than the offsets of a `keld pipe run` do.
            ("progress" | "checkpoints", Some(_)) if pipe == name && user.commits(pipe) => {
                self.check_owned(pipe, user.principal())
            }
            ("pipe" | "status" | "gap" | "resync" | "checkpoints", None) => {
                self.check_owned(pipe, user.principal())
            }
            // The last part of this key is the pipe's owner.
            ("deleted", _) if topic == user.principal() => Ok(()),
            ("class-topic", _) if user.configures(name) => Ok(()),
            ("classes", _) => Err(ChangeError::AdminOnly("the event classes".to_owned())),
            _ => Err(ChangeError::AdminOnly(format!("the record {key:.200}"))),
        }
    }

    /// Whether `user` may write the source position `key`, which is `PIPE/WORKER/INPUT`.
    pub fn may_write_position(&self, key: &str, user: &dyn PipeUser) -> bool {
        let mut parts = key.splitn(3, '/');
        let (Some(pipe), Some(worker)) = (parts.next(), parts.next()) else { return false };
        let is_of_nodes = keld_definitions::is_node_worker(worker);
        match self.pipes.contains_key(pipe) {
            true if self.owner_of(pipe) == Some(user.principal()) => true,
            true if is_of_nodes => false,
            false if !self.is_free_for(pipe, user.principal()) => false,
            _ => user.runs(pipe, worker),
        }
    }

    /// Whether `user` may read the source position `key`. The columns and defects of a captured
    /// table are for every reader of its topic, and the commit counter says nothing about rows.
    pub fn may_read_position(&self, key: &str, user: &dyn PipeUser) -> bool {
        let is_shared = |input: &str| match input.split_once('/') {
            Some(("table" | "defects", topic)) => user.reads(topic),
            _ => input == COUNTER_KEY,
        };
        key.split_once("/*/").is_some_and(|(_, input)| is_shared(input))
            || self.may_write_position(key, user)
    }

    /// Fails unless `requester` may make `change`.
    pub(super) fn authorize(
        &self,
        change: &Change,
        requester: Option<&Requester>,
    ) -> Result<(), ChangeError> {
        let is_limited = requester.is_some_and(|it| !it.is_admin);
        match change {
            Change::Declare { name, .. }
            | Change::Pause(name)
            | Change::Stop(name)
            | Change::Resume(name)
            | Change::Delete(name)
            | Change::AcceptGaps(name, _)
            | Change::Starts(name, _)
            | Change::Truncated(name, _)
            | Change::AdoptTarget(name)
            | Change::Reset(name)
            | Change::BeginRename(name, _)
            | Change::EndRename { pipe: name, .. }
            | Change::Resync { pipe: name, .. }
            | Change::Redrive { pipe: name, .. }
            | Change::Renamed { pipe: name, .. }
            | Change::ForgetTarget { pipe: name, .. }
            | Change::Keep { pipe: name, .. } => self.check_owner(name, requester),
            _ if is_limited => Err(ChangeError::AdminOnly("this state of the pipes".to_owned())),
            Change::Transfer { name, .. }
            | Change::UpdateOwner { name, .. }
            | Change::Import { name, .. } => self.check_owner(name, requester),
            Change::Gap { .. }
            | Change::AdoptStandaloneTarget(..)
            | Change::StandaloneStarts(..)
            | Change::ImportGeneration(..)
            | Change::LetterKey { .. }
            | Change::Replay { .. }
            | Change::Origins(_)
            | Change::Term(_)
            | Change::Depose(_)
            | Change::ClassTopic(..)
            | Change::Classes(_) => Ok(()),
        }
    }

    /// Fails if `definition` would listen on a port that a pipe of another owner has on the same
    /// node. While that pipe is paused or restarts, its senders' events and tokens would go astray.
    pub(super) fn check_ports(
        &self,
        definition: &PipeDefinition,
        principal: &str,
        kinds: ConnectorTypes,
    ) -> Result<(), ChangeError> {
        let (wanted, own_nodes) = (ports(definition, kinds), definition.nodes());
        let shares_node = |other: &PipeDefinition| {
            let theirs = other.nodes();
            own_nodes.is_empty() || theirs.is_empty() || !own_nodes.is_disjoint(&theirs)
        };

        for (pipe, other) in &self.pipes {
            if self.owner_of(pipe) != Some(principal)
                && shares_node(other)
                && let Some(&port) = ports(other, kinds).intersection(&wanted).next()
            {
                return Err(ChangeError::PortTaken { port, pipe: pipe.clone() });
            }
        }
        Ok(())
    }

    fn admit_definition(
        &self,
        name: &str,
        value: &[u8],
        writer: &Requester,
        kinds: ConnectorTypes,
    ) -> Result<(), ChangeError> {
        let principal = writer.user.principal.as_str();
        self.check_owned(name, principal)?;

        // Judge the record by what the nodes will make of it.
        let mut written = Self::default();
        let key = format!("pipe/{name}");
        let is_read =
            written.apply_written_by(Some(key.as_bytes()), Some(value), Some(writer)).is_ok();
        let found = written.pipes.get(name).zip(written.owners.get(name));
        let Some((definition, ownership)) =
            found.filter(|_| is_read && written.redacted.is_empty())
        else {
            return Err(ChangeError::AdminOnly(format!("pipe {name:.100} to a malformed record")));
        };
        if ownership.owner.principal != principal {
            return Err(ChangeError::OtherOwner(ownership.owner.principal.clone()));
        }

        let stored = self.pipes.get(name);
        let is_same = stored
            .is_some_and(|it| it.settings == definition.settings && it.kept == definition.kept);
        let kept_access = is_same && self.owners.get(name).is_some_and(|it| it.keeps_access);
        if ownership.keeps_access && !kept_access {
            return Err(ChangeError::AdminOnly(format!("the file access of pipe {name:.100}")));
        }
        if is_same { Ok(()) } else { self.check_ports(definition, principal, kinds) }
    }

    fn check_owned(&self, name: &str, principal: &str) -> Result<(), ChangeError> {
        if self.is_free_for(name, principal) || self.owner_of(name) == Some(principal) {
            return Ok(());
        }
        if !self.pipes.contains_key(name) {
            return Err(ChangeError::FormerOwner(name.to_owned()));
        }
        Err(self.not_owner(name))
    }

    fn not_owner(&self, name: &str) -> ChangeError {
        let owner = self.owner_of(name).map(str::to_owned);
        ChangeError::NotOwner { name: name.to_owned(), owner }
    }
}

/// The owner to store when `requester` declares a pipe with `settings`.
pub(super) fn new_owner(
    settings: &Settings,
    requester: Option<&Requester>,
) -> Result<Option<Owner>, ChangeError> {
    let named = settings.get(OWNER_SETTING).map(|it| it.trim()).filter(|it| !it.is_empty());
    let Some(Requester { user, is_admin }) = requester else { return Ok(named.map(Owner::named)) };
    match named.filter(|named| *named != user.principal) {
        None => Ok(Some(user.clone())),
        Some(named) if *is_admin => Ok(Some(Owner::named(named))),
        Some(named) => Err(ChangeError::OtherOwner(named.to_owned())),
    }
}

/// The fixed ports on which a source listens.
fn ports(definition: &PipeDefinition, kinds: ConnectorTypes) -> BTreeSet<u16> {
    let chosen = definition.chosen();
    let source = chosen.get("source").unwrap_or_default();
    let kind = kinds.sources.iter().find(|kind| kind.name.eq_ignore_ascii_case(source));
    let default = kind.and_then(|kind| kind.setting("listen")?.default);

    let addresses = chosen.get("source.listen").or(default).unwrap_or_default().split(',');
    let ports = addresses.filter_map(|text| Some(HostPort::parse(text.trim())?.port));
    ports.filter(|port| *port != 0).collect()
}
