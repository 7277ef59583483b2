//! `keld acl`: list, grant and revoke ACLs.

use clap::{Args, Subcommand};
use keld_client::Admin;
use keld_env::Env;
use keld_security::acl::{
    Acl, AclFilter, AclOperation, CLUSTER_NAME, PatternFilter, PatternType, Permission,
    ResourceType, WILDCARD,
};
use serde_json::json;

use super::{Connect, Shown};
use keld_kafka_tools::scripts::{operation, principal};
use keld_ops::failure::{Failure, Outcome};
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};

pub(super) const EXAMPLES: &str = "\
Examples:
  keld acl list
  keld acl list -t orders                            # all that counts for the topic
  keld acl add anna read -t orders -g billing
  keld acl add anna write,create -t 'orders.*'       # every topic whose name begins with orders.
  keld acl add '*' describe --cluster --host 10.0.0.0/8
  keld acl add eve all -t orders --deny              # whatever others allow
  keld acl remove anna -t orders

READ, WRITE, DELETE and ALTER include DESCRIBE; ALTER_CONFIGS includes DESCRIBE_CONFIGS.";

#[derive(Debug, Subcommand)]
pub(super) enum AclVerb {
    /// List ACLs.
    List {
        /// Filter by principal: a user name or Type:name.
        principal: Option<String>,
        #[command(flatten)]
        resources: Resources,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Allow or deny operations for a principal.
    Add {
        /// Principal: a user name, Type:name, or * for all users.
        principal: String,
        /// Comma-separated operations: read, write, create, delete, alter, describe, ... or all.
        #[arg(required = true, value_delimiter = ',')]
        operations: Vec<String>,
        #[command(flatten)]
        resources: Resources,
        /// Client IP address or CIDR range, such as 10.0.0.0/8 (repeatable).
        #[arg(long, default_value = WILDCARD)]
        host: Vec<String>,
        /// Deny instead of allow. A deny overrides any allow.
        #[arg(long)]
        deny: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Remove ACLs.
    Remove {
        /// Principal: a user name, Type:name, or * for all users.
        principal: String,
        /// Comma-separated operations to remove (default: every operation).
        #[arg(value_delimiter = ',')]
        operations: Vec<String>,
        #[command(flatten)]
        resources: Resources,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
}

/// Resource selectors. A name that ends in * is a prefix; * alone matches every name.
#[derive(Debug, Args)]
pub(super) struct Resources {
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

impl Resources {
    /// The selected resources as type, pattern type and name.
    fn named(&self) -> Vec<(ResourceType, PatternType, String)> {
        let named = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
        ];
        let named = named.into_iter().flat_map(|(resource_type, names)| {
            names.iter().map(move |name| {
                let (pattern, name) = pattern(name);
                (resource_type, pattern, name)
            })
        });
        let cluster = (ResourceType::Cluster, PatternType::Literal, CLUSTER_NAME.to_owned());
        named.chain(self.cluster.then_some(cluster)).collect()
    }

    fn required(&self) -> Result<Vec<(ResourceType, PatternType, String)>, Failure> {
        let named = self.named();
        if named.is_empty() {
            return Err(Failure::usage(
                "name what it is about: --topic, --group, --transactional-id or --cluster",
            ));
        }
        Ok(named)
    }
}

/// Parses a resource name. A trailing `*` makes it a prefix; `*` alone matches every name.
pub(super) fn pattern(name: &str) -> (PatternType, String) {
    match name.strip_suffix(WILDCARD) {
        Some(begins) if !begins.is_empty() => (PatternType::Prefixed, begins.to_owned()),
        _ => (PatternType::Literal, name.to_owned()),
    }
}

/// Parses a principal. A bare name means `User:name`.
pub(super) fn whom(text: &str) -> Result<String, Failure> {
    if text.contains(':') { principal(text) } else { Ok(format!("User:{text}")) }
}

pub(super) async fn run(console: &mut Terminal, env: &Env, verb: AclVerb) -> Outcome {
    match verb {
        AclVerb::List { principal, resources, connect, shown } => {
            let principal = principal.as_deref().map(whom).transpose()?;
            let all = AclFilter { principal, ..AclFilter::ALL };
            let mut filters: Vec<AclFilter> = resources
                .named()
                .into_iter()
                .map(|(resource_type, pattern, name)| AclFilter {
                    resource_type: Some(resource_type),
                    pattern: match pattern {
                        PatternType::Literal => PatternFilter::Match,
                        PatternType::Prefixed => PatternFilter::Is(pattern),
                    },
                    name: Some(name),
                    ..all.clone()
                })
                .collect();
            if filters.is_empty() {
                filters.push(all);
            }
            let admin = connect.admin(env)?;
            let mut acls = Vec::new();
            for filter in &filters {
                acls.extend(admin.describe_acls(filter).await?);
            }
            acls.sort();
            acls.dedup();
            rows(&acls).print(console, shown.form());
            Ok(())
        }
        AclVerb::Add { principal, operations, resources, host, deny, connect, shown } => {
            let principal = whom(&principal)?;
            let permission = if deny { Permission::Deny } else { Permission::Allow };
            let acls = entries(&principal, permission, &operations, &resources, &host)?;
            let created = connect.admin(env)?.create_acls(&acls).await?;
            for (acl, result) in acls.iter().zip(created) {
                result?;
                if shown.form() == Form::Table {
                    console.line(acl.to_string());
                }
            }
            if shown.form() == Form::Json {
                rows(&acls).print(console, Form::Json);
            }
            Ok(())
        }
        AclVerb::Remove { principal, operations, resources, connect, shown } => {
            let principal = whom(&principal)?;
            let filters = removal(&principal, &operations, &resources)?;
            let removed = remove(&connect.admin(env)?, &filters).await?;
            match shown.form() {
                Form::Table => {
                    removed.iter().for_each(|acl| console.line(format!("removed: {acl}")));
                }
                Form::Json => rows(&removed).print(console, Form::Json),
            }
            if removed.is_empty() {
                return Err(Failure::failed("there is no such ACL")
                    .with_hint("`keld acl list` shows them all"));
            }
            Ok(())
        }
    }
}

/// Builds one ACL for each combination of resource, operation and host.
pub(super) fn entries(
    principal: &str,
    permission: Permission,
    operations: &[String],
    resources: &Resources,
    hosts: &[String],
) -> Result<Vec<Acl>, Failure> {
    let mut acls = Vec::new();
    for (resource_type, pattern, name) in resources.required()? {
        for text in operations {
            let operation = fitting(text, resource_type)?;
            acls.extend(hosts.iter().map(|host| Acl {
                resource_type,
                pattern,
                name: name.clone(),
                principal: principal.to_owned(),
                host: host.clone(),
                operation,
                permission,
            }));
        }
    }
    Ok(acls)
}

/// Builds filters for a principal's ACLs on these resources. Empty `operations` matches any
/// operation.
pub(super) fn removal(
    principal: &str,
    operations: &[String],
    resources: &Resources,
) -> Result<Vec<AclFilter>, Failure> {
    let operations = operations.iter().map(|text| operation(text).map(Some));
    let mut operations = operations.collect::<Result<Vec<_>, _>>()?;
    if operations.is_empty() {
        operations.push(None);
    }
    let mut filters = Vec::new();
    for (resource_type, pattern, name) in resources.required()? {
        filters.extend(operations.iter().map(|operation| AclFilter {
            resource_type: Some(resource_type),
            pattern: PatternFilter::Is(pattern),
            name: Some(name.clone()),
            principal: Some(principal.to_owned()),
            operation: *operation,
            ..AclFilter::ALL
        }));
    }
    Ok(filters)
}

/// Deletes the ACLs that match and returns them.
pub(super) async fn remove(admin: &Admin, filters: &[AclFilter]) -> Result<Vec<Acl>, Failure> {
    let mut removed = Vec::new();
    for deleted in admin.delete_acls(filters).await? {
        removed.extend(deleted?);
    }
    Ok(removed)
}

/// Parses an operation and checks that it applies to the resource type.
pub(super) fn fitting(text: &str, resource_type: ResourceType) -> Result<AclOperation, Failure> {
    let wanted = operation(text)?;
    if wanted == AclOperation::All || resource_type.operations().contains(&wanted) {
        return Ok(wanted);
    }
    let names = resource_type.operations().iter().map(|known| known.to_string().to_lowercase());
    let (what, names) = (resource_type.name().to_lowercase(), names.collect::<Vec<_>>().join(", "));
    Err(Failure::usage(format!("nobody can {text} a {what}; there are all, {names}")))
}

pub(super) fn rows(acls: &[Acl]) -> Rows {
    let mut rows = Rows::new(&["principal", "permission", "operation", "type", "name", "host"]);
    for acl in acls {
        let more = if acl.pattern == PatternType::Prefixed { WILDCARD } else { "" };
        rows.push(vec![
            json!(acl.principal),
            json!(acl.permission.to_string()),
            json!(acl.operation.to_string()),
            json!(acl.resource_type.to_string()),
            json!(format!("{}{more}", acl.name)),
            json!(acl.host),
        ]);
    }
    rows
}
