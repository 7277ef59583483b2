//! The authorizer: compiles the ACLs in the metadata and evaluates them for a request's principal.
//!
//! Without `authorizer.class.name` there is no [`Authorizer`] and requests carry no [`Access`].
//! Every operation is then allowed without a lookup.

mod http_decisions;
mod service_groups;

use crate::common::log_rate_limit::LogRateLimiter;
use crate::common::node_context::NodeContext;
use crate::common::pipe_guard;
use crate::security::audit::{AuditLog, Caller};
use arc_swap::ArcSwap;
use keld_config::AuthorizationConfig;
use keld_definitions::pipe_grants;
use keld_metadata::{ClusterImage, LoadedDelta};
use keld_net::ClaimedAddress;
use keld_security::acl::{
    ADMIN_ACTIONS, Acl, AclOperation, Action, AuthorizerConfig, CLUSTER_NAME, CompiledAcls,
    ResolvedPrincipal, ResourceType,
};
use keld_types::{Principal, TopicName};
use keld_wire::ApiKey;
use parking_lot::Mutex;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How often the revocation lists are read while an owner has a certificate.
const REVOCATION_INTERVAL: Duration = Duration::from_secs(2);

/// The topics that broad ACLs do not cover: the audit log, the state of pipes, and a link's cut.
const PROTECTED_TOPICS: &[&str] = &[
    "_keld_audit",
    keld_definitions::PIPES_TOPIC,
    keld_definitions::PIPE_POSITIONS_TOPIC,
    keld_links::LINK_CUT_TOPIC,
    keld_links::MIRRORED_PIPES,
    keld_links::MIRRORED_PIPE_POSITIONS,
];

/// The ACL operation that an API requires, and the resource type it applies to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequiredAcl {
    /// The API requires no ACL permission.
    Nothing,
    /// The API requires this operation on each topic of the request.
    Topic(AclOperation),
    /// The API requires this operation on the transactional id of the request.
    TransactionalId(AclOperation),
    /// The API requires this operation on each group of the request.
    Group(AclOperation),
    /// The API requires this operation on the cluster.
    Cluster(AclOperation),
    /// The API requires this operation on each config resource of the request. The ACL resource
    /// type depends on the config resource's type.
    Resource(AclOperation),
    /// The permissions depend on the node request in the body.
    ByBody,
}

/// The ACL authorizer. It keeps a lookup structure of the ACLs in sync with the cluster metadata.
#[derive(Debug)]
pub(crate) struct Authorizer {
    node_context: Arc<NodeContext>,
    config: AuthorizerConfig,
    /// Whether the node has caught up with the metadata log.
    is_loaded: AtomicBool,
    current: ArcSwap<Current>,
    /// Held while the ACL lookup structure is rebuilt, so that older ACLs never overwrite newer
    /// ones.
    compiling: Mutex<()>,
    refused: Arc<LogRateLimiter>,
    audit: Option<Arc<AuditLog>>,
}

#[derive(Debug)]
struct Current {
    rules: CompiledAcls,
    /// The number of times that the ACLs have been compiled.
    version: u64,
    node_context: Arc<NodeContext>,
    audit: Option<Arc<AuditLog>>,
    /// Rate limit for logging denials, because clients retry immediately.
    refused: Arc<LogRateLimiter>,
}

/// Authorization state of one request: its principal, the permission its API requires, and the ACLs
/// in force when it arrived.
#[derive(Clone, Debug)]
pub(crate) struct Access {
    current: Arc<Current>,
    asker: ResolvedPrincipal,
    required_acl: RequiredAcl,
}

/// The reason why a proxy's connection must not serve its client.
#[derive(Debug, thiserror::Error)]
#[error("the ACLs on {resource} give {principal} less from {client} than from {proxy}")]
pub(crate) struct HostRestriction {
    resource: String,
    principal: String,
    client: IpAddr,
    proxy: IpAddr,
}

impl Authorizer {
    /// Creates the ACL authorizer. Returns `None` if authorization is not configured.
    pub(crate) fn new(
        node_context: &Arc<NodeContext>,
        audit: Option<Arc<AuditLog>>,
    ) -> Option<Arc<Self>> {
        let config = node_context.config();
        let AuthorizationConfig { super_users, allow_everyone_if_no_acl_found, .. } =
            config.authorization.as_ref()?;
        let config = AuthorizerConfig {
            super_users: super_users.iter().cloned().collect(),
            allows_without_acl: *allow_everyone_if_no_acl_found,
            protected_topics: PROTECTED_TOPICS,
        };
        let refused = Arc::<LogRateLimiter>::default();
        let current = Current {
            rules: CompiledAcls::not_loaded(&config),
            version: 0,
            node_context: Arc::clone(node_context),
            audit: audit.clone(),
            refused: Arc::clone(&refused),
        };
        Some(Arc::new(Self {
            node_context: Arc::clone(node_context),
            config,
            is_loaded: AtomicBool::new(false),
            current: ArcSwap::from_pointee(current),
            compiling: Mutex::default(),
            refused,
            audit,
        }))
    }

    /// Recompiles the ACLs if the newly published metadata image changed them.
    pub(crate) fn follow(&self, loaded: &LoadedDelta) {
        // Before that, the node replays the past.
        if !self.is_loaded.load(Ordering::Acquire) {
            return;
        }

        self.node_context.owners.follow(loaded);
        if !Arc::ptr_eq(&loaded.before.acls, &loaded.after.acls) {
            self.compile();
        }
    }

    /// Records that the node has caught up with the metadata log, and loads the ACLs. From now on
    /// they decide which requests are allowed.
    pub(crate) fn mark_caught_up(&self) {
        if !self.is_loaded.swap(true, Ordering::AcqRel) {
            self.compile();
            let node = Arc::clone(&self.node_context);
            self.node_context.env.spawn.spawn("revocations", Box::pin(follow_revocations(node)));
        }
    }

    fn compile(&self) {
        let _compiling = self.compiling.lock();
        let image = self.node_context.image();
        let acls: Vec<Acl> = image.acls.values().filter_map(Acl::from_record).collect();
        if acls.len() < image.acls.len() {
            let unknown = image.acls.len() - acls.len();
            tracing::error!(
                unknown,
                "ignoring ACLs that this release does not recognize; upgrade this node"
            );
        }

        self.current.store(Arc::new(Current {
            rules: CompiledAcls::new(&self.config, &acls),
            version: self.current.load().version + 1,
            node_context: Arc::clone(&self.node_context),
            audit: self.audit.clone(),
            refused: Arc::clone(&self.refused),
        }));
    }

    /// Captures the ACLs that are currently in force, so that all authorization checks of one
    /// request use the same ones.
    pub(crate) fn access(
        &self,
        principal: &Principal,
        host: IpAddr,
        required_acl: RequiredAcl,
    ) -> Access {
        let current = self.current.load_full();
        let asker = current.rules.asker(principal, host);
        Access { current, asker, required_acl }
    }
}

impl Access {
    /// Creates the authorization state for the original principal of a forwarded request, using the
    /// same snapshot of the ACLs as `self`.
    pub(crate) fn of(
        &self,
        principal: &Principal,
        host: IpAddr,
        required_acl: RequiredAcl,
    ) -> Self {
        let asker = self.current.rules.asker(principal, host);
        Self { current: Arc::clone(&self.current), asker, required_acl }
    }

    pub(crate) const fn required_acl(&self) -> RequiredAcl {
        self.required_acl
    }

    /// Returns the snapshot of the cluster metadata that request handlers currently see.
    pub(crate) fn image(&self) -> Arc<ClusterImage> {
        self.current.node_context.image()
    }

    pub(crate) fn is_super_user(&self) -> bool {
        self.asker.is_super_user()
    }

    /// The value of `auto.create.topics.enable`.
    pub(crate) fn creates_topics(&self) -> bool {
        self.current.node_context.config().topics.auto_create_topics_enable
    }

    /// Whether the principal may perform `action` from `host`.
    pub(crate) fn allows(&self, host: IpAddr, action: Action<'_>) -> bool {
        self.current.rules.allow(&self.asker, host, action)
            && (!action.name.starts_with("__keld_") || self.allows_on_pipe_state(host, action))
    }

    /// Whether the principal may perform one of the [`ADMIN_ACTIONS`].
    pub(crate) fn is_admin(&self, host: IpAddr) -> bool {
        ADMIN_ACTIONS.into_iter().any(|action| self.allows(host, action))
    }

    /// Whether the principal may see the secrets of all pipes.
    pub(crate) fn sees_all_pipes(&self, host: IpAddr) -> bool {
        let (operation, resource_type) = (AclOperation::Read, ResourceType::Topic);
        let grant = Action { operation, resource_type, name: pipe_grants::DEFINITIONS };
        self.is_admin(host) || self.allows(host, grant)
    }

    /// Whether a service may use `topic` for the principal, if the ACLs allow it. The service's own
    /// requests would bypass the check of each pipe's owner.
    pub(crate) fn may_delegate(&self, host: IpAddr, operation: AclOperation, topic: &str) -> bool {
        !pipe_guard::is_guarded(topic)
            || self.is_admin(host)
            || operation == AclOperation::Read && self.sees_all_pipes(host)
    }

    /// The topics of pipes hold the state of all owners, so an ACL on one gives other users than
    /// administrators only the requests in which the broker checks each record.
    #[cold]
    fn allows_on_pipe_state(&self, host: IpAddr, action: Action<'_>) -> bool {
        if action.resource_type != ResourceType::Topic || !PROTECTED_TOPICS.contains(&action.name) {
            return true;
        }

        let is_guarded = pipe_guard::is_guarded(action.name);
        match action.operation {
            AclOperation::Describe | AclOperation::DescribeConfigs => true,
            AclOperation::Read => is_guarded || self.sees_all_pipes(host),
            AclOperation::Write if is_guarded => true,
            // CreateTopics checks the configs, and Metadata creates these topics for no tenant.
            AclOperation::Create if matches!(self.required_acl, RequiredAcl::Topic(_)) => true,
            _ => self.is_admin(host),
        }
    }

    /// Checks that `principal` gains no permission by connecting through a proxy at `proxy` instead
    /// of from the `claimed` address. It reads all ACLs, but only once after each change.
    pub(crate) fn check_claim(
        &self,
        principal: &Principal,
        proxy: IpAddr,
        claimed: &mut ClaimedAddress,
    ) -> Result<(), HostRestriction> {
        let version = Some(self.current.version);
        if claimed.checked_acls == version {
            return Ok(());
        }

        let client = claimed.address;
        if let Some(resource) = self.current.rules.restricted_resource(principal, client, proxy) {
            let principal = principal.to_string();
            return Err(HostRestriction { resource, principal, client, proxy });
        }
        claimed.checked_acls = version;
        Ok(())
    }

    /// Whether the principal may perform `operation` on at least one resource of the type.
    pub(crate) fn allows_any(
        &self,
        host: IpAddr,
        operation: AclOperation,
        resource_type: ResourceType,
    ) -> bool {
        self.current.rules.allow_any(&self.asker, host, operation, resource_type)
    }

    /// The principal's authorized operations on a resource, as the bit field used in responses.
    pub(crate) fn operations(&self, host: IpAddr, resource_type: ResourceType, name: &str) -> i32 {
        self.current.rules.operations(&self.asker, host, resource_type, name)
    }

    /// Whether operations that the ACLs allow are also written to the audit log.
    pub(crate) fn audits_uses(&self) -> bool {
        self.current.audit.as_ref().is_some_and(|audit| audit.audits_uses())
    }

    /// Records an allowed operation in the audit log.
    pub(crate) fn audit_use(&self, who: &Caller<'_>, action: Action<'_>) {
        self.current.audit.iter().for_each(|audit| audit.used(who, action));
    }

    /// Writes a denied operation to the broker's log and to the audit log. Repeats are
    /// rate-limited.
    pub(crate) fn log_denial(&self, who: &Caller<'_>, action: Action<'_>) {
        let Action { operation, resource_type, name } = action;
        // Tools describe this name to learn whether their lists are complete.
        if name == TopicName::ACCESS_PROBE && operation == AclOperation::Describe {
            return;
        }
        let Caller { principal, host, api } = *who;
        let what = format!("{principal} {host} {operation} {resource_type} {name}");
        let now = self.current.node_context.env.clock.monotonic();
        let Some(suppressed) = self.current.refused.should_log(what, now) else { return };
        let reason = self.current.rules.refusal(&self.asker, host, action);
        if let Some(audit) = &self.current.audit {
            audit.refused(who, action, &reason, suppressed);
        }
        // Clients send FindCoordinator, which needs this permission for one kind of key.
        if operation == AclOperation::ClusterAction && api != ApiKey::FindCoordinator {
            self.log_denied_node(who);
        }
        let (api, repeated) = (api.name(), (suppressed > 0).then_some(suppressed));
        tracing::info!(
            %principal, %host, %operation, %resource_type, name, api, %reason, repeated, "authorization denied"
        );
    }

    /// Logs the fix for a denied request that only nodes send. A cluster whose nodes deny each other
    /// serves no client.
    fn log_denied_node(&self, who: &Caller<'_>) {
        let Caller { principal, host, api } = *who;
        let config = self.current.node_context.config();
        let listed = config.authorization.iter().flat_map(|it| &it.super_users);
        let users: Vec<String> = listed.chain([principal]).map(ToString::to_string).collect();
        let caveat = match *principal == Principal::anonymous() {
            true => {
                ", which makes every unauthenticated client a super user, or authenticate the nodes"
            }
            false => "",
        };
        tracing::error!(
            %principal, %host, api = api.name(),
            "denied a request between nodes; if the sender is a node of this cluster, restart every \
             node with super.users={}{caveat}",
            users.join(";")
        );
    }
}

/// Keeps the revoked certificates and the stored tokens of owners current, until the node stops.
async fn follow_revocations(node: Arc<NodeContext>) {
    let mut is_due = true;
    loop {
        if is_due {
            let own = Arc::clone(&node);
            let read = move || {
                own.owners.store_tokens(&*own.env.disk, &own.config());
                own.owners.read_revocations(&*own.env.disk, &own.config());
            };
            node.env.block("read revocation lists", read).await;
        }

        let clock = &node.env.clock;
        tokio::select! {
            biased;
            () = node.stopped() => return,
            () = clock.sleep_until(clock.monotonic() + REVOCATION_INTERVAL) => {}
        }
        is_due = node.owners.needs_revocations() | node.owners.has_new_tokens();
    }
}

/// An action on the cluster resource.
pub(crate) const fn on_cluster(operation: AclOperation) -> Action<'static> {
    Action { operation, resource_type: ResourceType::Cluster, name: CLUSTER_NAME }
}
