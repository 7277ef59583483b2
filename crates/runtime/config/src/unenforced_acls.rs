//! Finds the ACLs that a node's options keep it from enforcing fully.

use crate::node::NodeConfig;

/// A way around some of the cluster's ACLs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AclGap {
    /// The ACLs that can be bypassed.
    pub acls: &'static str,
    /// The clients that can bypass these ACLs.
    pub clients: &'static str,
    /// The line of `server.properties` that closes the gap.
    pub remedy: &'static str,
}

const CONSOLE: AclGap = AclGap {
    acls: "ACLs with a host",
    clients: "clients of the console and the REST proxy, which can count as the node's address",
    remedy: "keld.acl.protection.enable=true",
};

const SQL_SERVER: AclGap = AclGap {
    acls: "ACLs with a host",
    clients: "clients of a SQL server, which count as that server's address",
    remedy: "keld.acl.sql.protection.enable=true",
};

const TOKENS: AclGap = AclGap {
    acls: "ACLs for a group of users",
    clients: "users whose token omits their groups, or has a group name with spaces",
    remedy: "keld.oauthbearer.claims.strict=true",
};

/// The gaps that a node with `config` leaves in `acls`, each given as its principal and its host.
pub fn acl_gaps<'a>(
    config: &NodeConfig,
    mut acls: impl Iterator<Item = (&'a str, &'a str)> + Clone,
) -> Vec<AclGap> {
    let Some(options) = &config.authorization else { return Vec::new() };
    let has_hosts = acls.clone().any(|(_, host)| host != "*");
    let has_groups = acls.any(|(principal, _)| principal.starts_with("Group:"));
    let checks_sql_clients = options.has_sql_protection || !options.trusted_proxies.is_empty();

    let gaps = [
        (has_hosts && !options.has_protection).then_some(CONSOLE),
        (has_hosts && !checks_sql_clients).then_some(SQL_SERVER),
        (has_groups && config.has_lax_claims()).then_some(TOKENS),
    ];
    gaps.into_iter().flatten().collect()
}

impl NodeConfig {
    /// Whether the node accepts tokens without `keld.oauthbearer.claims.strict`.
    pub fn has_lax_claims(&self) -> bool {
        let listeners = self.protection.listeners.values().filter_map(|it| it.sasl.as_ref());
        let mut with_tokens =
            listeners.filter(|sasl| sasl.mechanisms.iter().any(|name| name == "OAUTHBEARER"));
        with_tokens.any(|sasl| !sasl.tokens.has_strict_claims)
            || self.console_oidc.as_ref().is_some_and(|oidc| !oidc.has_strict_claims)
    }
}
