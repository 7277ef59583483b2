//! Applies the hosts of ACLs to a PostgreSQL client's address, if the broker cannot do that.
//!
//! Such a broker sees the server's address. The server cannot narrow a session's permissions, so it
//! refuses a client whose address would narrow them.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Once;

use keld_client::{Admin, ClientError, ConfigResource, ConfigResourceType, ErrorCode};
use keld_security::acl::{Acl, AclFilter, Permission, ROLE};

/// The broker option that turns the refusal on.
const OPTION: &str = "keld.acl.sql.protection.enable";

static UNREADABLE_WARNING: Once = Once::new();

/// The decision about an authenticated client.
pub(super) enum Admission {
    /// The brokers do not set [`OPTION`], or the server cannot tell.
    Unchecked,
    Admitted,
    /// This ACL gives the client's address less than the server's may get.
    Refused(Acl),
}

/// Decides whether `user` may have a session from `address`. `admin` has the server's credentials.
pub(super) async fn admit(
    admin: &Admin,
    user: &str,
    address: IpAddr,
) -> Result<Admission, ClientError> {
    let acls = match admin.describe_acls(&AclFilter::ALL).await {
        Ok(acls) => acls,
        Err(error) if error.code() == Some(ErrorCode::SECURITY_DISABLED) => {
            return Ok(Admission::Unchecked);
        }
        Err(error) if error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => {
            UNREADABLE_WARNING.call_once(|| {
                tracing::warn!(
                    "ACL hosts do not apply to clients' addresses: grant this server Describe and \
                     DescribeConfigs on the cluster"
                );
            });
            return Ok(Admission::Unchecked);
        }
        Err(error) => return Err(error),
    };

    let restriction = restriction(&acls, user, address);
    if is_enforced(admin).await? {
        return Ok(restriction.cloned().map_or(Admission::Admitted, Admission::Refused));
    }
    if let Some(acl) = restriction {
        tracing::warn!(
            ?user, %address, %acl,
            "this session bypasses the host of an ACL: to refuse it, set {OPTION}=true on the \
             brokers, and grant this server DescribeConfigs on the cluster"
        );
    }
    Ok(Admission::Unchecked)
}

async fn is_enforced(admin: &Admin) -> Result<bool, ClientError> {
    let brokers = admin.describe_cluster(false).await?.brokers;
    let resources: Vec<ConfigResource> = brokers
        .iter()
        .take(1)
        .map(|it| ConfigResource::new(ConfigResourceType::Broker, it.broker_id.to_string()))
        .collect();

    // A denied or unknown config is left out of the response.
    let entries = admin.describe_config(&resources, OPTION).await?;
    let mut values = entries.values().filter_map(|entry| entry.value.as_deref());
    Ok(values.any(|value| value.trim().eq_ignore_ascii_case("true")))
}

/// An ACL of `user` or her roles that denies `address`, or that allows something only to other hosts.
fn restriction<'a>(acls: &'a [Acl], user: &str, address: IpAddr) -> Option<&'a Acl> {
    let mut principals = BTreeSet::from([format!("User:{user}"), "User:*".to_owned()]);
    let bindings = acls.iter().filter(|acl| principals.contains(&acl.principal));
    let roles: Vec<String> =
        bindings.filter_map(Acl::role).map(|role| format!("{ROLE}:{role}")).collect();
    principals.extend(roles);

    // An allow ACL is often repeated for each of several hosts.
    let own = || acls.iter().filter(|acl| principals.contains(&acl.principal));
    let without_host = |acl: &Acl| Acl { host: String::new(), ..acl.clone() };
    let matching: BTreeSet<Acl> =
        own().filter(|acl| acl.matches_host(address)).map(without_host).collect();

    own().filter(|acl| acl.host != "*").find(|acl| {
        if acl.permission == Permission::Deny {
            acl.matches_host(address)
        } else {
            !matching.contains(&without_host(acl))
        }
    })
}
