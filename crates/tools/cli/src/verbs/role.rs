//! `keld role`: named sets of permissions for users and groups. Roles are stored entirely as ACLs.

use std::collections::{BTreeMap, BTreeSet};

use clap::Subcommand;
use keld_client::Admin;
use keld_env::Env;
use keld_security::acl::{
    Acl, AclFilter, PatternFilter, PatternType, Permission, ROLE, ResourceType, WILDCARD,
};
use serde_json::json;

use super::acl::{Resources, entries, removal, remove, whom};
use super::{Connect, Shown};
use keld_ops::failure::{Failure, Outcome};
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};

pub(super) const EXAMPLES: &str = "\
Examples:
  keld role allow billing read -t 'orders.*' -g billing   # what the role may do; makes it
  keld role give billing anna bob                         # users
  keld role give billing Group:accounting                 # a group of the identity provider's tokens
  keld role list
  keld role take billing bob
  keld role revoke billing read -t 'orders.*'
  keld role delete billing

`keld acl list Role:billing` shows a role's rights one by one.";

#[derive(Debug, Subcommand)]
pub(super) enum RoleVerb {
    /// List roles with their permissions and members.
    List {
        /// Show only this role.
        role: Option<String>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Grant permissions to a role, creating it if needed.
    Allow {
        /// Role name.
        role: String,
        /// Comma-separated operations: read, write, create, delete, alter, describe, ... or all.
        #[arg(required = true, value_delimiter = ',')]
        operations: Vec<String>,
        #[command(flatten)]
        resources: Resources,
        /// Client IP address or CIDR range, such as 10.0.0.0/8 (repeatable).
        #[arg(long, default_value = WILDCARD)]
        host: Vec<String>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Revoke permissions from a role.
    Revoke {
        /// Role name.
        role: String,
        /// Comma-separated operations to revoke (default: every operation).
        #[arg(value_delimiter = ',')]
        operations: Vec<String>,
        #[command(flatten)]
        resources: Resources,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Assign a role to users and groups.
    Give {
        /// Role name.
        role: String,
        /// User names, Group:name, or * for all users.
        #[arg(required = true)]
        members: Vec<String>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Unassign a role from users and groups.
    Take {
        /// Role name.
        role: String,
        /// User names, Group:name, or *.
        #[arg(required = true)]
        members: Vec<String>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Delete a role with its permissions and assignments.
    Delete {
        /// Role name.
        role: String,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
}

/// A role's members and permissions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Role {
    members: BTreeSet<String>,
    rights: BTreeSet<String>,
}

pub(super) async fn run(console: &mut Terminal, env: &Env, verb: RoleVerb) -> Outcome {
    match verb {
        RoleVerb::List { role, connect, shown } => {
            let all = connect.admin(env)?.describe_acls(&AclFilter::ALL).await?;
            let mut roles = roles(&all);
            if let Some(role) = role {
                roles.retain(|name, _| *name == role);
                if roles.is_empty() {
                    return Err(Failure::failed(format!("there is no role {role}"))
                        .with_hint("`keld role list` shows them all"));
                }
            }
            rows(&roles).print(console, shown.form());
            Ok(())
        }
        RoleVerb::Allow { role, operations, resources, host, connect, shown } => {
            let principal = principal_of(&role)?;
            let acls = entries(&principal, Permission::Allow, &operations, &resources, &host)?;
            create(console, &connect.admin(env)?, &shown, &acls).await
        }
        RoleVerb::Give { role, members, connect, shown } => {
            principal_of(&role)?;
            let given = members.iter().map(|member| Ok(Acl::giving(&role, &member_of(member)?)));
            let given = given.collect::<Result<Vec<_>, Failure>>()?;
            let admin = connect.admin(env)?;
            let rights = AclFilter { principal: Some(principal_of(&role)?), ..AclFilter::ALL };
            if admin.describe_acls(&rights).await?.is_empty() {
                console.error(format!(
                    "warning: the role {role} may do nothing yet: `keld role allow {role} ...`"
                ));
            }
            create(console, &admin, &shown, &given).await
        }
        RoleVerb::Revoke { role, operations, resources, connect, shown } => {
            let principal = principal_of(&role)?;
            let filters = removal(&principal, &operations, &resources)?;
            delete(console, &connect.admin(env)?, &shown, &filters).await
        }
        RoleVerb::Take { role, members, connect, shown } => {
            let mut filters = Vec::new();
            for member in &members {
                let principal = Some(member_of(member)?);
                filters.push(AclFilter { principal, ..given(&role)? });
            }
            delete(console, &connect.admin(env)?, &shown, &filters).await
        }
        RoleVerb::Delete { role, connect, shown } => {
            let rights = AclFilter { principal: Some(principal_of(&role)?), ..AclFilter::ALL };
            delete(console, &connect.admin(env)?, &shown, &[given(&role)?, rights]).await
        }
    }
}

/// Validates a role name and returns its principal.
fn principal_of(role: &str) -> Result<String, Failure> {
    if role.is_empty() || role.contains(':') {
        return Err(Failure::usage(format!("`{role}` is no name of a role: it has no colon")));
    }
    Ok(format!("{ROLE}:{role}"))
}

fn member_of(text: &str) -> Result<String, Failure> {
    let member = whom(text)?;
    if member.starts_with(&format!("{ROLE}:")) {
        return Err(Failure::usage("a role has no roles: give both to the same members"));
    }
    Ok(member)
}

/// A filter for the ACLs that assign a role.
fn given(role: &str) -> Result<AclFilter, Failure> {
    Ok(AclFilter {
        resource_type: Some(ResourceType::User),
        pattern: PatternFilter::Is(PatternType::Literal),
        name: Some(principal_of(role)?),
        ..AclFilter::ALL
    })
}

async fn create(console: &mut Terminal, admin: &Admin, shown: &Shown, acls: &[Acl]) -> Outcome {
    for result in admin.create_acls(acls).await? {
        result?;
    }
    told(console, shown, acls, "");
    Ok(())
}

async fn delete(
    console: &mut Terminal,
    admin: &Admin,
    shown: &Shown,
    filters: &[AclFilter],
) -> Outcome {
    let removed = remove(admin, filters).await?;
    told(console, shown, &removed, "removed: ");
    if removed.is_empty() {
        return Err(Failure::failed("there is no such right, or nobody has the role")
            .with_hint("`keld role list` shows them all"));
    }
    Ok(())
}

fn told(console: &mut Terminal, shown: &Shown, acls: &[Acl], before: &str) {
    match shown.form() {
        Form::Table => acls.iter().for_each(|acl| console.line(format!("{before}{acl}"))),
        Form::Json => super::acl::rows(acls).print(console, Form::Json),
    }
}

/// Extracts the roles from a list of ACLs.
fn roles(acls: &[Acl]) -> BTreeMap<String, Role> {
    let mut roles = BTreeMap::<String, Role>::new();
    for acl in acls {
        if let Some(role) = acl.role() {
            roles.entry(role.to_owned()).or_default().members.insert(acl.principal.clone());
        }
        let of_role = acl.principal.split_once(':').filter(|(kind, _)| *kind == ROLE);
        if let Some((_, role)) = of_role {
            let right = acl.to_string();
            let right = right.strip_prefix(&acl.principal).unwrap_or(&right).trim().to_owned();
            roles.entry(role.to_owned()).or_default().rights.insert(right);
        }
    }
    roles
}

fn rows(roles: &BTreeMap<String, Role>) -> Rows {
    let mut rows = Rows::new(&["role", "members", "rights"]);
    for (name, Role { members, rights }) in roles {
        rows.push(vec![json!(name), json!(members), json!(rights)]);
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_security::acl::AclOperation;

    #[test]
    fn roles_are_read_from_entries_among_others() {
        let right = |principal: &str, permission| Acl {
            resource_type: ResourceType::Topic,
            pattern: PatternType::Prefixed,
            name: "orders".to_owned(),
            principal: principal.to_owned(),
            host: "*".to_owned(),
            operation: AclOperation::Read,
            permission,
        };
        let found = roles(&[
            right("Role:billing", Permission::Allow),
            right("Role:billing", Permission::Deny),
            right("User:anna", Permission::Allow),
            Acl::giving("billing", "User:anna"),
            Acl::giving("empty", "Group:staff"),
        ]);
        let set = |items: &[&str]| items.iter().map(|item| (*item).to_owned()).collect();
        let rights = set(&["may READ topic orders...", "must not READ topic orders..."]);
        let billing = Role { members: set(&["User:anna"]), rights };
        assert_eq!(found["billing"], billing);
        assert_eq!(found["empty"], Role { members: set(&["Group:staff"]), rights: set(&[]) });
        assert_eq!(found.len(), 2);
    }

    #[test]
    fn names_with_a_colon_and_roles_of_roles_are_refused() {
        assert!(principal_of("User:a").is_err() && principal_of("").is_err());
        assert!(member_of("Role:a").is_err());
        assert_eq!(member_of("anna").ok().as_deref(), Some("User:anna"));
        assert_eq!(member_of("Group:a b").ok().as_deref(), Some("Group:a b"));
    }
}
