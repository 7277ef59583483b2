//! Checks the records that users write to and read from the pipes' topics, on behalf of a broker
//! (`docs/design/pipes.md#owners`).

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use keld_client::Client;
use keld_env::BoxFuture;
use keld_pipes::{
    Change, Login, Owner, OwnerGone, PIPE_ID_PREFIX, PipeUser, Requester, State, TOPIC,
};
use keld_record::Record;
use keld_security::acl::{AclOperation, Action, ResourceType};
use keld_transport::timer;
use keld_types::{ErrorCode, Offset, Principal};
use tokio::sync::watch;

use crate::config_store::PipeStore;
use crate::connector_types::KINDS;
use crate::pipe_owner_acls::PipeAuthorizer;
use crate::pipe_transactions::transactional_id;

/// The long-poll timeout for changes of the pipes.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);

/// The backoff while `__keld_pipes` is missing or cannot be read. Users' requests wait meanwhile.
const RETRY_BACKOFF: Duration = Duration::from_millis(250);

/// How often the stored owners are compared with what the broker knows of them.
const OWNER_INTERVAL: Duration = Duration::from_millis(500);

/// The key of a position that a user may not see. No pipe has such a key.
const HIDDEN_KEY: Bytes = Bytes::from_static(b"hidden");

/// A broker's copy of the pipes' owners.
#[derive(Clone, Debug)]
pub struct StoredPipeAccess {
    authorizer: Arc<dyn PipeAuthorizer>,
    /// `None` until `__keld_pipes` has been read once.
    known: watch::Sender<Option<Snapshot>>,
}

/// The content of `__keld_pipes` before the offset `next`.
#[derive(Clone, Debug)]
struct Snapshot {
    state: Arc<State>,
    owned_since: Arc<BTreeMap<String, Offset>>,
    next: Offset,
}

/// A client's principal, with the ACLs that apply to it.
struct AclUser<'a> {
    authorizer: &'a dyn PipeAuthorizer,
    principal: &'a Principal,
    host: IpAddr,
    name: String,
}

impl StoredPipeAccess {
    /// Admits nothing until [`Self::follow`] runs.
    pub fn new(authorizer: Arc<dyn PipeAuthorizer>) -> Self {
        Self { authorizer, known: watch::Sender::new(None) }
    }

    /// Reads `__keld_pipes` while `has_topic` says that it exists, and keeps the stored owners
    /// current. Never returns.
    pub async fn follow(&self, client: &Client, has_topic: impl Fn() -> bool) {
        tokio::join!(self.read(client, has_topic), self.update_owners(client));
    }

    /// Decides whether a user who is no administrator may append `records` to `topic`.
    ///
    /// A change of the definitions must be conditional on the offset up to which this copy has read.
    /// The log then takes it only if the owners are still those that were checked.
    pub fn admit(
        &self,
        (principal, host): (&Principal, IpAddr),
        topic: &str,
        expected: Option<Offset>,
        records: &[Record],
    ) -> Result<(), (ErrorCode, String)> {
        let denied = |message: String| (ErrorCode::TOPIC_AUTHORIZATION_FAILED, message);
        let user = self.user(principal, host);
        let Some(Snapshot { state, next, .. }) = self.snapshot() else {
            let message = "the broker is still reading the pipes: try again".to_owned();
            return Err((ErrorCode::NOT_ENOUGH_REPLICAS, message));
        };

        if topic != TOPIC {
            let foreign = records.iter().map(key).find(|it| !state.may_write_position(it, &user));
            return foreign.map_or(Ok(()), |key| {
                Err(denied(format!("not authorized to store {key:.200}: use another pipe name")))
            });
        }

        // One definition at a time bounds the work on the broker's thread.
        let definitions = records.iter().filter(|it| key(it).starts_with("pipe/")).count();
        let Some(expected) = expected.filter(|_| definitions <= 1) else {
            return Err(denied(format!(
                "not authorized to write to {TOPIC} directly: use `keld pipe` or the Connect API"
            )));
        };
        if expected != next {
            return Err((ErrorCode::OFFSET_OUT_OF_RANGE, "the pipes have changed".to_owned()));
        }

        for record in records {
            let headers = record.headers.iter().map(|it| (&it.key[..], it.value.as_deref()));
            let unstamped = || Requester { user: Owner::new(principal, host), is_admin: false };
            let writer = Requester::from_headers(headers).unwrap_or_else(unstamped);
            let admitted =
                state.admit((key(record), record.value.as_deref()), &writer, &user, KINDS);
            admitted.map_err(|error| denied(error.to_string()))?;
        }
        Ok(())
    }

    /// Completes when the definitions before `offset` are known.
    pub fn caught_up(&self, offset: Offset) -> BoxFuture<()> {
        let mut known = self.known.subscribe();
        Box::pin(async move {
            known.wait_for(|it| it.as_ref().is_some_and(|it| it.next >= offset)).await.ok();
        })
    }

    /// Removes from a record of `topic` what belongs to other owners. That includes the records from
    /// before the user got the pipe, which have an earlier owner's secrets.
    pub fn redact(
        &self,
        (principal, host): (&Principal, IpAddr),
        topic: &str,
        record: &mut Record,
    ) {
        let (user, known) = (self.user(principal, host), self.snapshot());
        if topic != TOPIC {
            if !known.is_some_and(|it| it.state.may_read_position(key(record), &user)) {
                (record.key, record.value) = (Some(HIDDEN_KEY), None);
            }
            return;
        }

        let Some(pipe) = State::private_to(key(record)) else { return };
        let is_own = known.is_some_and(|it| {
            it.state.owner_of(pipe) == Some(user.principal())
                && it.owned_since.get(pipe).is_some_and(|since| record.offset >= *since)
        });
        if !is_own && let Some(value) = &record.value {
            let redacted = State::redact_record((key(record), value), &|it| user.reads(it), KINDS);
            record.value = redacted.map(Bytes::from);
        }
    }

    /// Whether `user` owns `pipe`. `None` if no such pipe is stored and the user may take its name.
    /// Until the pipes are read, any name may be another user's.
    pub fn is_owner(&self, user: &Principal, pipe: &str) -> Option<bool> {
        let Some(Snapshot { state, .. }) = self.snapshot() else { return Some(false) };
        let user = user.to_string();
        (!state.is_free_for(pipe, &user)).then(|| state.owner_of(pipe) == Some(&user))
    }

    fn snapshot(&self) -> Option<Snapshot> {
        self.known.borrow().clone()
    }

    fn user<'a>(&'a self, principal: &'a Principal, host: IpAddr) -> AclUser<'a> {
        AclUser { authorizer: &*self.authorizer, principal, host, name: principal.to_string() }
    }

    async fn read(&self, client: &Client, has_topic: impl Fn() -> bool) {
        let mut store = PipeStore::without_statuses(client);
        let mut wait = Duration::ZERO;
        loop {
            let is_needed = store.next > Offset::ZERO || has_topic();
            let read = if is_needed { store.catch_up(wait).await } else { Ok(false) };
            match &read {
                Ok(_) => self.publish(&store),
                Err(error) => tracing::debug!(%error, "cannot read the pipes' owners"),
            }

            wait = if matches!(read, Ok(true)) { POLL_TIMEOUT } else { Duration::ZERO };
            if wait.is_zero() {
                timer::sleep(&*client.env().clock, RETRY_BACKOFF).await;
            }
        }
    }

    fn publish(&self, store: &PipeStore) {
        // Most records are statuses, which change nothing here.
        let same = self
            .snapshot()
            .filter(|it| *it.state == *store.state() && *it.owned_since == store.owned_since);
        let (state, owned_since) = match same {
            Some(same) => (same.state, same.owned_since),
            None => (Arc::new(store.state().clone()), Arc::new(store.owned_since.clone())),
        };
        self.known.send_replace(Some(Snapshot { state, owned_since, next: store.next }));
    }

    /// Stores the deletion of an owner, and its new or renewed groups. Only this broker may know of
    /// them.
    async fn update_owners(&self, client: &Client) {
        loop {
            timer::sleep(&*client.env().clock, OWNER_INTERVAL).await;
            let Some(Snapshot { state, .. }) = self.snapshot() else { continue };

            for (name, ownership) in &state.owners {
                let Some(current) = self.updated(&ownership.owner) else { continue };
                let (former, current) = (Box::new(ownership.owner.clone()), Box::new(current));
                let change = Change::UpdateOwner { name: name.clone(), former, current };
                if let Err(error) = PipeStore::without_statuses(client).note(&change).await {
                    tracing::debug!(pipe = name, %error, "cannot update the pipe's owner");
                }
            }
        }
    }

    fn updated(&self, owner: &Owner) -> Option<Owner> {
        match self.authorizer.current(&owner.to_principal(), &owner.login) {
            _ if owner.is_deleted => None,
            Err(OwnerGone::Deleted) => Some(Owner { is_deleted: true, ..owner.clone() }),
            Ok(now) if now.names != owner.groups || now.are_renewed => {
                // The write gives the login a new time, so that no earlier token undoes it.
                let login = Login { time_ms: 0, ..owner.login.clone() };
                Some(Owner { groups: now.names, login, ..owner.clone() })
            }
            // The owner can replace a revoked certificate.
            Ok(_) | Err(OwnerGone::Revoked) => None,
        }
    }
}

impl AclUser<'_> {
    fn has(&self, operation: AclOperation, resource_type: ResourceType, name: &str) -> bool {
        let action = Action { operation, resource_type, name };
        self.authorizer.allows(self.principal, self.host, action)
    }
}

impl PipeUser for AclUser<'_> {
    fn principal(&self) -> &str {
        &self.name
    }

    fn reads(&self, topic: &str) -> bool {
        self.has(AclOperation::Read, ResourceType::Topic, topic)
    }

    fn deletes(&self, topic: &str) -> bool {
        self.has(AclOperation::Delete, ResourceType::Topic, topic)
    }

    fn configures(&self, topic: &str) -> bool {
        self.has(AclOperation::AlterConfigs, ResourceType::Topic, topic)
    }

    fn runs(&self, pipe: &str, worker: &str) -> bool {
        let id = transactional_id(pipe, worker);
        self.has(AclOperation::Write, ResourceType::TransactionalId, id.as_str())
    }

    fn commits(&self, pipe: &str) -> bool {
        self.has(AclOperation::Read, ResourceType::Group, &format!("{PIPE_ID_PREFIX}{pipe}"))
    }
}

/// A record's key. It is empty unless it is text, as for [`State::apply`].
fn key(record: &Record) -> &str {
    record.key.as_deref().and_then(|key| str::from_utf8(key).ok()).unwrap_or_default()
}
