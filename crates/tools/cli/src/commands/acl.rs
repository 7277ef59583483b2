//! `keld acl`: list, grant and revoke ACLs.

use clap::{Args, Subcommand};
use keld_env::Env;
use keld_security::acl::{Acl, Permission, WILDCARD};

use super::{Connect, OutputArgs};
use keld_ops::acls::{self, AclRequest, Resources};
use keld_ops::command_error::Outcome;
use keld_ops::gaps::Gaps;
use keld_terminal::output::{OutputFormat, print_list};
use keld_terminal::stdio::Terminal;

pub(super) const EXAMPLES: &str = "\
Examples:
  keld acl list
  keld acl list -t orders                            # every ACL that applies to the topic
  keld acl add anna read -t orders -g billing
  keld acl add anna write,create -t 'orders.*'       # every topic whose name begins with orders.
  keld acl add '*' describe --cluster --host 10.0.0.0/8
  keld acl add eve all -t orders --deny              # a deny overrides any allow
  keld acl remove anna -t orders

READ, WRITE, DELETE and ALTER include DESCRIBE; ALTER_CONFIGS includes DESCRIBE_CONFIGS.
In a list, orders* is a prefix. In orders* (literal), the * is part of the name.";

#[derive(Debug, Subcommand)]
pub(super) enum AclVerb {
    /// List ACLs.
    List {
        /// Filter by principal: a user name or Type:name.
        principal: Option<String>,
        #[command(flatten)]
        resources: ResourceArgs,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Allow or deny operations for a principal.
    Add {
        /// Principal: a user name, Type:name, or * for all users.
        principal: String,
        /// Comma-separated operations: read, write, create, delete, alter, describe, ... or all.
        #[arg(required = true, value_delimiter = ',')]
        operations: Vec<String>,
        #[command(flatten)]
        resources: ResourceArgs,
        /// Client IP address or CIDR range, such as 10.0.0.0/8 (repeatable).
        #[arg(long, default_value = WILDCARD)]
        host: Vec<String>,
        /// Deny instead of allow. A deny overrides any allow.
        #[arg(long)]
        deny: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Remove ACLs.
    Remove {
        /// Principal: a user name, Type:name, or * for all users.
        principal: String,
        /// Comma-separated operations to remove (default: every operation).
        #[arg(value_delimiter = ',')]
        operations: Vec<String>,
        #[command(flatten)]
        resources: ResourceArgs,
        /// Treat a trailing * as part of the name, not as a prefix.
        #[arg(long)]
        literal: bool,
        /// Remove only ACLs that allow.
        #[arg(long, conflicts_with = "deny")]
        allow: bool,
        /// Remove only ACLs that deny.
        #[arg(long)]
        deny: bool,
        /// Remove only the ACLs for this host, as the list shows it.
        #[arg(long)]
        host: Option<String>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
}

/// Resource selectors. A name that ends in * is a prefix; * alone matches every name.
#[derive(Debug, Args)]
pub(super) struct ResourceArgs {
    /// Topic, or a prefix followed by * (repeatable).
    #[arg(short, long)]
    topic: Vec<String>,
    /// Group, or a prefix followed by * (repeatable).
    #[arg(short, long)]
    group: Vec<String>,
    /// Transactional ID, or a prefix followed by * (repeatable).
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// The cluster resource.
    #[arg(long)]
    cluster: bool,
}

impl From<ResourceArgs> for Resources {
    fn from(args: ResourceArgs) -> Self {
        let ResourceArgs { topic, group, transactional_id, cluster } = args;
        Self {
            topics: topic,
            groups: group,
            transactional_ids: transactional_id,
            cluster,
            literal: false,
        }
    }
}

pub(super) async fn run(terminal: &mut Terminal, env: &Env, verb: AclVerb) -> Outcome {
    match verb {
        AclVerb::List { principal, resources, connect, shown } => {
            let admin = connect.admin(env)?;
            let acls = acls::list(&admin, principal.as_deref(), &resources.into()).await?;
            let mut reports = acls::reports(&acls);
            for report in
                reports.iter_mut().filter(|it| it.literal && shown.form() == OutputFormat::Table)
            {
                report.name.push_str(" (literal)");
            }
            let columns = ["principal", "permission", "operation", "type", "name", "host"];
            print_list(terminal, shown.form(), &columns, &reports);
        }
        AclVerb::Add { principal, operations, resources, host, deny, connect, shown } => {
            let request = AclRequest { principal, operations, resources: resources.into() };
            let permission = if deny { Permission::Deny } else { Permission::Allow };
            let added = acls::add(&connect.admin(env)?, &request, permission, &host).await?;
            let mut gaps = Gaps::default();
            let mut warnings = std::collections::BTreeSet::new();
            for mistake in added.iter().filter_map(keld_ops::acl_mistakes::find) {
                if deny && mistake.is_certain {
                    let problem = format!("the denial has no effect: {}", mistake.message);
                    gaps.add(problem, "add the corrected denial, and `keld acl remove` this one");
                } else {
                    warnings.insert(mistake.message);
                }
            }
            warnings.iter().for_each(|message| terminal.error(format!("warning: {message}")));
            print_changed(terminal, shown.form(), "", &added);
            gaps.outcome()?;
        }
        AclVerb::Remove {
            principal,
            operations,
            resources,
            literal,
            allow,
            deny,
            host,
            connect,
            shown,
        } => {
            let permission =
                allow.then_some(Permission::Allow).or(deny.then_some(Permission::Deny));
            let resources = Resources { literal, ..Resources::from(resources) };
            let request = AclRequest { principal, operations, resources };
            let removal = acls::remove(&connect.admin(env)?, &request, permission, host).await?;
            return print_removal(terminal, shown.form(), removal);
        }
    }
    Ok(())
}

/// Prints created or removed ACLs. In text output, each line starts with `prefix`.
pub(super) fn print_changed(
    terminal: &mut Terminal,
    form: OutputFormat,
    prefix: &str,
    changed: &[Acl],
) {
    match form {
        OutputFormat::Table => {
            changed.iter().for_each(|acl| terminal.line(format!("{prefix}{acl}")))
        }
        OutputFormat::Json => terminal.report(&acls::reports(changed)),
    }
}

/// Prints the removed ACLs, and fails if there are none. In that case JSON output is still printed,
/// as `[]`.
pub(super) fn print_removal(
    terminal: &mut Terminal,
    form: OutputFormat,
    removed: Vec<Acl>,
) -> Outcome {
    print_changed(terminal, form, "removed: ", &removed);
    acls::require_removed(removed).map(drop)
}
