//! Who may do what at this node: the rules of the metadata's ACLs, and who asks.
//!
//! Without `authorizer.class.name` there is no [`Authorizer`], and requests carry no [`Access`]: then
//! everybody may do everything, and nothing is looked up.

use crate::audit::{AuditLog, Caller};
use crate::facts::Facts;
use crate::repeats::Repeats;
use arc_swap::ArcSwap;
use keld_config::AuthorizationConfig;
use keld_metadata::{ClusterImage, LoadedDelta};
use keld_security::acl::{
    Acl, AclOperation, Action, Asker, CLUSTER_NAME, ResourceType, Rules, RulesConfig,
};
use keld_types::Principal;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// The right that an API needs: on which resource, and to do what.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Right {
    /// None.
    Nothing,
    /// On each topic of the request.
    Topic(AclOperation),
    /// On the transactional id of the request.
    TransactionalId(AclOperation),
    /// On each group of the request.
    Group(AclOperation),
    /// On the cluster.
    Cluster(AclOperation),
    /// By the type of each resource of the request.
    Resource(AclOperation),
}

/// Keeps the rules as the metadata says.
#[derive(Debug)]
pub(crate) struct Authorizer {
    facts: Arc<Facts>,
    config: RulesConfig,
    /// Whether the metadata has been read up to where the cluster is.
    is_loaded: AtomicBool,
    current: ArcSwap<Current>,
    /// Held while rules are compiled, so that the newest stay.
    compiling: Mutex<()>,
    refused: Arc<Repeats>,
    audit: Option<Arc<AuditLog>>,
}

#[derive(Debug)]
struct Current {
    rules: Rules,
    facts: Arc<Facts>,
    audit: Option<Arc<AuditLog>>,
    /// What was logged of refusals: clients ask again at once.
    refused: Arc<Repeats>,
}

/// Who sent a request, the right that its API needs, and the rules when it came.
#[derive(Clone, Debug)]
pub(crate) struct Access {
    current: Arc<Current>,
    asker: Asker,
    right: Right,
}

impl Authorizer {
    /// The authorizer of a node that has one.
    pub(crate) fn new(facts: &Arc<Facts>, audit: Option<Arc<AuditLog>>) -> Option<Arc<Self>> {
        let config = facts.config();
        let AuthorizationConfig { super_users, allow_everyone_if_no_acl_found } =
            config.authorization.as_ref()?;
        let config = RulesConfig {
            super_users: super_users.iter().cloned().collect(),
            allows_without_acl: *allow_everyone_if_no_acl_found,
        };
        let refused = Arc::<Repeats>::default();
        let current = Current {
            rules: Rules::not_loaded(&config),
            facts: Arc::clone(facts),
            audit: audit.clone(),
            refused: Arc::clone(&refused),
        };
        Some(Arc::new(Self {
            facts: Arc::clone(facts),
            config,
            is_loaded: AtomicBool::new(false),
            current: ArcSwap::from_pointee(current),
            compiling: Mutex::default(),
            refused,
            audit,
        }))
    }

    /// Takes the ACLs of a new image that requests see already, if they changed.
    pub(crate) fn follow(&self, loaded: &LoadedDelta) {
        let is_same = Arc::ptr_eq(&loaded.before.acls, &loaded.after.acls);
        if !is_same && self.is_loaded.load(Ordering::Acquire) {
            self.compile();
        }
    }

    /// The metadata is as new as the cluster's: from here on the ACLs decide.
    pub(crate) fn is_complete(&self) {
        if !self.is_loaded.swap(true, Ordering::AcqRel) {
            self.compile();
        }
    }

    fn compile(&self) {
        let _compiling = self.compiling.lock().unwrap_or_else(PoisonError::into_inner);
        let image = self.facts.image();
        let acls: Vec<Acl> = image.acls.values().filter_map(Acl::from_record).collect();
        if acls.len() < image.acls.len() {
            let unknown = image.acls.len() - acls.len();
            tracing::error!(
                unknown,
                "ACLs of a later release are not understood, and not followed"
            );
        }
        self.current.store(Arc::new(Current {
            rules: Rules::new(&self.config, &acls),
            facts: Arc::clone(&self.facts),
            audit: self.audit.clone(),
            refused: Arc::clone(&self.refused),
        }));
    }

    /// What a request is held against.
    pub(crate) fn access(&self, principal: &Principal, host: IpAddr, right: Right) -> Access {
        let current = self.current.load_full();
        let asker = current.rules.asker(principal, host);
        Access { current, asker, right }
    }
}

impl Access {
    /// The same rules for somebody else, for whom a request was forwarded.
    pub(crate) fn of(&self, principal: &Principal, host: IpAddr, right: Right) -> Self {
        let asker = self.current.rules.asker(principal, host);
        Self { current: Arc::clone(&self.current), asker, right }
    }

    /// The right that the API needs.
    pub(crate) const fn right(&self) -> Right {
        self.right
    }

    /// The cluster as requests see it.
    pub(crate) fn image(&self) -> Arc<ClusterImage> {
        self.current.facts.image()
    }

    /// Whether the sender is a super user.
    pub(crate) fn is_super_user(&self) -> bool {
        self.asker.is_super_user()
    }

    /// Whether topics are created when clients name them.
    pub(crate) fn creates_topics(&self) -> bool {
        self.current.facts.config().topics.auto_create_topics_enable
    }

    /// Whether its sender may do this, from there.
    pub(crate) fn allows(&self, host: IpAddr, action: Action<'_>) -> bool {
        self.current.rules.allow(&self.asker, host, action)
    }

    /// Whether its sender may do this to some resource of a type.
    pub(crate) fn allows_any(
        &self,
        host: IpAddr,
        operation: AclOperation,
        resource_type: ResourceType,
    ) -> bool {
        self.current.rules.allow_any(&self.asker, host, operation, resource_type)
    }

    /// What its sender may do to a resource, as answers have it.
    pub(crate) fn operations(&self, host: IpAddr, resource_type: ResourceType, name: &str) -> i32 {
        self.current.rules.operations(&self.asker, host, resource_type, name)
    }

    /// Whether what is allowed is told, too.
    pub(crate) fn tells_uses(&self) -> bool {
        self.current.audit.as_ref().is_some_and(|audit| audit.tells_uses())
    }

    /// Tells the audit log that somebody may do something, and does it.
    pub(crate) fn tell_use(&self, who: &Caller<'_>, action: Action<'_>) {
        self.current.audit.iter().for_each(|audit| audit.used(who, action));
    }

    /// Logs that somebody was refused, once in a while.
    pub(crate) fn tell_refusal(&self, who: &Caller<'_>, action: Action<'_>) {
        let Action { operation, resource_type, name } = action;
        let Caller { principal, host, api } = *who;
        let what = format!("{principal} {host} {operation} {resource_type} {name}");
        let now = self.current.facts.env.clock.monotonic();
        let Some(kept_back) = self.current.refused.say(what, now) else { return };
        let reason = self.current.rules.refusal(&self.asker, host, action);
        if let Some(audit) = &self.current.audit {
            audit.refused(who, action, &reason, kept_back);
        }
        let (api, repeated) = (api.name(), (kept_back > 0).then_some(kept_back));
        tracing::info!(
            %principal, %host, %operation, %resource_type, name, api, %reason, repeated, "not allowed"
        );
    }
}

/// Something that is done to the cluster.
pub(crate) const fn on_cluster(operation: AclOperation) -> Action<'static> {
    Action { operation, resource_type: ResourceType::Cluster, name: CLUSTER_NAME }
}
