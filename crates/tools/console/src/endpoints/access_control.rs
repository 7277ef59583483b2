//! Endpoints for ACLs, roles and the security audit.

use keld_ops::acls::{self, AclRequest, Resources};
use keld_ops::command_error::Failure;
use keld_ops::{roles, security_audit};
use keld_security::acl::{Acl, Permission, WILDCARD};

use crate::endpoint_definition::{
    Call, Endpoint, Handled, Param, Params, flag, get, option, positional, post, reply,
    reply_with_notes,
};

const ACL: &[Param] = &[
    positional("principal"),
    positional("operations"),
    option("topic", "--topic"),
    option("group", "--group"),
    option("transactional_id", "--transactional-id"),
    flag("cluster", "--cluster"),
];
const ACL_REMOVAL: &[Param] = &[
    positional("principal"),
    positional("operations"),
    option("topic", "--topic"),
    option("group", "--group"),
    option("transactional_id", "--transactional-id"),
    flag("cluster", "--cluster"),
    flag("literal", "--literal"),
    flag("allow", "--allow"),
    flag("deny", "--deny"),
    option("host", "--host"),
];
const ROLE: &[Param] = &[positional("role")];
const MEMBERS: &[Param] = &[positional("role"), positional("members")];

pub(super) const ENDPOINTS: &[Endpoint] = &[
    get("rights", "acl list", &[], |call| Box::pin(list_acls(call))),
    get("roles", "role list", &[], |call| Box::pin(list_roles(call))),
    get("openings", "secure", &[], |call| Box::pin(audit(call))),
    post("rights/allow", "acl add", ACL, |call| Box::pin(add(call, Permission::Allow))),
    post("rights/deny", "acl add --deny", ACL, |call| Box::pin(add(call, Permission::Deny))),
    post("rights/remove", "acl remove", ACL_REMOVAL, |call| Box::pin(remove(call))),
    post("roles/give", "role give", MEMBERS, |call| Box::pin(assign_role(call))),
    post("roles/take", "role take", MEMBERS, |call| Box::pin(unassign_role(call))),
    post("roles/delete", "role delete", ROLE, |call| Box::pin(delete_role(call))),
];

/// Builds an ACL request from the parameters of a console API request. Each of `operations` may be
/// a comma-separated list of ACL operations.
fn acl_request(params: &Params, operations: &[String]) -> Result<AclRequest, Failure> {
    let operations = operations.iter().flat_map(|list| list.split(','));
    Ok(AclRequest {
        principal: params.required("principal")?,
        operations: operations.map(str::to_owned).collect(),
        resources: Resources {
            topics: params.list("topic")?,
            groups: params.list("group")?,
            transactional_ids: params.list("transactional_id")?,
            cluster: params.flag("cluster")?,
            literal: false,
        },
    })
}

fn reply_removed(removed: Vec<Acl>) -> Handled {
    reply(acls::reports(&acls::require_removed(removed)?))
}

async fn list_acls(call: Call) -> Handled {
    reply(acls::reports(&acls::list(&call.admin, None, &Resources::default()).await?))
}

async fn list_roles(call: Call) -> Handled {
    reply(roles::list(&call.admin, None).await?)
}

async fn audit(call: Call) -> Handled {
    reply(security_audit::audit_cluster(&call.admin).await?)
}

async fn add(Call { admin, params }: Call, permission: Permission) -> Handled {
    let request = acl_request(&params, &params.non_empty("operations")?)?;
    reply(acls::reports(&acls::add(&admin, &request, permission, &[WILDCARD.to_owned()]).await?))
}

async fn remove(Call { admin, params }: Call) -> Handled {
    let mut request = acl_request(&params, params.texts("operations"))?;
    request.resources.literal = params.flag("literal")?;
    let permission = match (params.flag("allow")?, params.flag("deny")?) {
        (true, true) => return Err(Failure::usage("give either allow or deny")),
        (allow, deny) => allow.then_some(Permission::Allow).or(deny.then_some(Permission::Deny)),
    };
    reply_removed(acls::remove(&admin, &request, permission, params.optional("host")?).await?)
}

async fn assign_role(Call { admin, params }: Call) -> Handled {
    let role: String = params.required("role")?;
    let assignment = roles::assign(&admin, &role, &params.non_empty("members")?).await?;
    reply_with_notes(acls::reports(&assignment.acls), assignment.warning.into_iter().collect())
}

async fn unassign_role(Call { admin, params }: Call) -> Handled {
    let role: String = params.required("role")?;
    reply_removed(roles::unassign(&admin, &role, &params.non_empty("members")?).await?)
}

async fn delete_role(Call { admin, params }: Call) -> Handled {
    reply_removed(roles::delete(&admin, &params.required::<String>("role")?).await?)
}
