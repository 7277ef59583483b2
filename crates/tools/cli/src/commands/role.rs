//! `keld role`: named sets of permissions for users and groups. Roles are stored entirely as ACLs.

use clap::Subcommand;
use keld_env::Env;
use keld_security::acl::WILDCARD;

use super::acl::{ResourceArgs, print_changed, print_removal};
use super::{Connect, OutputArgs};
use keld_ops::command_error::Outcome;
use keld_ops::roles;
use keld_terminal::output::print_list;
use keld_terminal::stdio::Terminal;

pub(super) const EXAMPLES: &str = "\
Examples:
  keld role allow billing read -t 'orders.*' -g billing   # grant permissions; creates the role
  keld role give billing anna bob                         # assign it to users
  keld role give billing Group:accounting                 # assign it to a group from OAuth tokens
  keld role list
  keld role take billing bob
  keld role revoke billing read -t 'orders.*'
  keld role delete billing

`keld acl list Role:billing` shows a role's permissions as ACLs.";

#[derive(Debug, Subcommand)]
pub(super) enum RoleVerb {
    /// List roles with their permissions and members.
    List {
        /// Show only this role.
        role: Option<String>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Grant permissions to a role, creating it if needed.
    Allow {
        /// Role name.
        role: String,
        /// Comma-separated operations: read, write, create, delete, alter, describe, ... or all.
        #[arg(required = true, value_delimiter = ',')]
        operations: Vec<String>,
        #[command(flatten)]
        resources: ResourceArgs,
        /// Client IP address or CIDR range, such as 10.0.0.0/8 (repeatable).
        #[arg(long, default_value = WILDCARD)]
        host: Vec<String>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Revoke permissions from a role.
    Revoke {
        /// Role name.
        role: String,
        /// Comma-separated operations to revoke (default: every operation).
        #[arg(value_delimiter = ',')]
        operations: Vec<String>,
        #[command(flatten)]
        resources: ResourceArgs,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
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
        shown: OutputArgs,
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
        shown: OutputArgs,
    },
    /// Delete a role with its permissions and assignments.
    Delete {
        /// Role name.
        role: String,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
}

pub(super) async fn run(terminal: &mut Terminal, env: &Env, verb: RoleVerb) -> Outcome {
    match verb {
        RoleVerb::List { role, connect, shown } => {
            let roles = roles::list(&connect.admin(env)?, role.as_deref()).await?;
            print_list(terminal, shown.form(), &["role", "members", "rights"], &roles);
            Ok(())
        }
        RoleVerb::Allow { role, operations, resources, host, connect, shown } => {
            let admin = connect.admin(env)?;
            let added = roles::allow(&admin, &role, operations, resources.into(), &host).await?;
            print_changed(terminal, shown.form(), "", &added);
            Ok(())
        }
        RoleVerb::Give { role, members, connect, shown } => {
            let assignment = roles::assign(&connect.admin(env)?, &role, &members).await?;
            if let Some(warning) = &assignment.warning {
                terminal.error(warning);
            }
            print_changed(terminal, shown.form(), "", &assignment.acls);
            Ok(())
        }
        RoleVerb::Revoke { role, operations, resources, connect, shown } => {
            let admin = connect.admin(env)?;
            let removed = roles::revoke(&admin, &role, operations, resources.into()).await?;
            print_removal(terminal, shown.form(), removed)
        }
        RoleVerb::Take { role, members, connect, shown } => {
            let removed = roles::unassign(&connect.admin(env)?, &role, &members).await?;
            print_removal(terminal, shown.form(), removed)
        }
        RoleVerb::Delete { role, connect, shown } => {
            let removed = roles::delete(&connect.admin(env)?, &role).await?;
            print_removal(terminal, shown.form(), removed)
        }
    }
}
