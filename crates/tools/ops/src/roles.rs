//! Roles: named sets of permissions for users and groups. They are stored entirely as ACLs.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::Admin;
use keld_security::acl::{
    Acl, AclFilter, PatternFilter, PatternType, Permission, ROLE, ResourceType,
};
use serde::Serialize;

use crate::acls::{self, AclRequest, Resources, parse_principal};
use crate::command_error::Failure;
use crate::text_formatting::shell_quote;

/// An access control role, with the users and groups that have it and the permissions that it
/// grants.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Role {
    role: String,
    members: BTreeSet<String>,
    #[serde(rename = "rights")]
    permissions: BTreeSet<String>,
}

/// Lists all access control roles, or only the role `name`, which must exist.
pub async fn list(admin: &Admin, name: Option<&str>) -> Result<Vec<Role>, Failure> {
    let mut roles = roles_of(&admin.describe_acls(&AclFilter::ALL).await?);
    if let Some(name) = name {
        roles.retain(|role| role.role == name);
        if roles.is_empty() {
            return Err(Failure::failed(format!("role {name} does not exist"))
                .with_hint("`keld role list` shows all roles"));
        }
    }
    Ok(roles)
}

/// Grants permissions to an access control role, and thereby creates the role if it is new. Returns
/// the new ACLs.
pub async fn allow(
    admin: &Admin,
    role: &str,
    operations: Vec<String>,
    resources: Resources,
    hosts: &[String],
) -> Result<Vec<Acl>, Failure> {
    let request = AclRequest { principal: principal_of(role)?, operations, resources };
    acls::add(admin, &request, Permission::Allow, hosts).await
}

/// Revokes permissions from an access control role. Returns the removed ACLs.
pub async fn revoke(
    admin: &Admin,
    role: &str,
    operations: Vec<String>,
    resources: Resources,
) -> Result<Vec<Acl>, Failure> {
    let request = AclRequest { principal: principal_of(role)?, operations, resources };
    acls::remove(admin, &request, None, None).await
}

/// The result of assigning an access control role to users and groups.
#[derive(Clone, Debug)]
pub struct Assignment {
    /// The ACLs that were created to assign the role, one for each user or group.
    pub acls: Vec<Acl>,
    /// A warning if the access control role that was assigned grants no permissions.
    pub warning: Option<String>,
}

/// Assigns a role to users and groups.
pub async fn assign(admin: &Admin, role: &str, members: &[String]) -> Result<Assignment, Failure> {
    let permissions = permissions(role)?;
    let acls = members.iter().map(|member| Ok(Acl::giving(role, &member_of(member)?)));
    let acls = acls.collect::<Result<Vec<_>, Failure>>()?;
    let warning = admin.describe_acls(&permissions).await?.is_empty().then(|| {
        let quoted = shell_quote(role);
        format!("warning: role {role} has no permissions yet: `keld role allow {quoted} ...`")
    });
    acls::create(admin, &acls).await?;
    Ok(Assignment { acls, warning })
}

/// Unassigns a role from users and groups. Returns the removed ACLs.
pub async fn unassign(admin: &Admin, role: &str, members: &[String]) -> Result<Vec<Acl>, Failure> {
    let mut filters = Vec::new();
    for member in members {
        filters.push(AclFilter { principal: Some(member_of(member)?), ..assignments(role)? });
    }
    acls::delete(admin, &filters).await
}

/// Deletes a role's permissions and assignments. Returns the removed ACLs.
pub async fn delete(admin: &Admin, role: &str) -> Result<Vec<Acl>, Failure> {
    acls::delete(admin, &[assignments(role)?, permissions(role)?]).await
}

/// Validates a role name and returns its principal.
fn principal_of(role: &str) -> Result<String, Failure> {
    if role.is_empty() || role.contains(':') {
        return Err(Failure::usage(format!(
            "`{role}` is not a valid role name: it must not be empty or contain a colon"
        )));
    }
    Ok(format!("{ROLE}:{role}"))
}

fn member_of(text: &str) -> Result<String, Failure> {
    let member = parse_principal(text)?;
    if member.starts_with(&format!("{ROLE}:")) {
        return Err(Failure::usage(
            "roles cannot be nested: assign both roles to the same members",
        ));
    }
    Ok(member)
}

/// A filter for the ACLs that assign a role.
fn assignments(role: &str) -> Result<AclFilter, Failure> {
    Ok(AclFilter {
        resource_type: Some(ResourceType::User),
        pattern: PatternFilter::Is(PatternType::Literal),
        name: Some(principal_of(role)?),
        ..AclFilter::ALL
    })
}

/// A filter for the ACLs that grant a role its permissions.
fn permissions(role: &str) -> Result<AclFilter, Failure> {
    Ok(AclFilter { principal: Some(principal_of(role)?), ..AclFilter::ALL })
}

/// Reconstructs the access control roles, with their members and permissions, from the ACLs in
/// which they are stored.
fn roles_of(acls: &[Acl]) -> Vec<Role> {
    let mut roles = BTreeMap::<String, Role>::new();
    for acl in acls {
        if let Some(role) = acl.role() {
            roles.entry(role.to_owned()).or_default().members.insert(acl.principal.clone());
        }
        let of_role = acl.principal.split_once(':').filter(|(kind, _)| *kind == ROLE);
        if let Some((_, role)) = of_role {
            let text = acl.to_string();
            let text = text.strip_prefix(&acl.principal).unwrap_or(&text).trim().to_owned();
            roles.entry(role.to_owned()).or_default().permissions.insert(text);
        }
    }
    roles.into_iter().map(|(role, rest)| Role { role, ..rest }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_security::acl::AclOperation;

    #[test]
    fn roles_are_read_from_acls() {
        let acl = |principal: &str, permission| Acl {
            resource_type: ResourceType::Topic,
            pattern: PatternType::Prefixed,
            name: "orders".to_owned(),
            principal: principal.to_owned(),
            host: "*".to_owned(),
            operation: AclOperation::Read,
            permission,
        };
        let found = roles_of(&[
            acl("Role:billing", Permission::Allow),
            acl("Role:billing", Permission::Deny),
            acl("User:anna", Permission::Allow),
            Acl::giving("billing", "User:anna"),
            Acl::giving("empty", "Group:staff"),
        ]);
        let set = |items: &[&str]| items.iter().map(|item| (*item).to_owned()).collect();
        let permissions = set(&[
            "may READ any topic with prefix orders",
            "must not READ any topic with prefix orders",
        ]);
        let billing =
            Role { role: "billing".to_owned(), members: set(&["User:anna"]), permissions };
        let members = set(&["Group:staff"]);
        assert_eq!(found, [billing, Role { role: "empty".to_owned(), members, ..Role::default() }]);
    }

    #[test]
    fn names_with_a_colon_and_roles_of_roles_are_refused() {
        assert!(principal_of("User:a").is_err() && principal_of("").is_err());
        assert!(member_of("Role:a").is_err());
        assert_eq!(member_of("anna").ok().as_deref(), Some("User:anna"));
        assert_eq!(member_of("Group:a b").ok().as_deref(), Some("Group:a b"));
    }
}
