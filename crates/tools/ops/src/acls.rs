//! Lists, creates and deletes ACLs.

use keld_client::Admin;
use keld_security::acl::{
    Acl, AclFilter, AclOperation, CLUSTER_NAME, PatternFilter, PatternType, Permission,
    ResourceType, WILDCARD,
};
use serde::Serialize;

use crate::command_error::{Failure, Outcome};

/// The resources that an ACL command selects, by type. A name that ends in `*` is a prefix; `*`
/// alone matches every name.
#[derive(Clone, Debug, Default)]
pub struct Resources {
    /// The names of the topics that the ACL command selects.
    pub topics: Vec<String>,
    /// The IDs of the groups that the ACL command selects.
    pub groups: Vec<String>,
    /// The transactional IDs that the ACL command selects.
    pub transactional_ids: Vec<String>,
    /// Whether the ACL command applies to the `CLUSTER` resource.
    pub cluster: bool,
    /// Whether a trailing `*` is an ordinary character of a resource name, instead of marking the
    /// name as a prefix.
    pub literal: bool,
}

impl Resources {
    /// The selected resources as type, pattern type and name.
    fn named(&self) -> Vec<(ResourceType, PatternType, String)> {
        let named = [
            (ResourceType::Topic, &self.topics),
            (ResourceType::Group, &self.groups),
            (ResourceType::TransactionalId, &self.transactional_ids),
        ];
        let named = named.into_iter().flat_map(|(resource_type, names)| {
            names.iter().map(move |name| {
                let (pattern, name) =
                    if self.literal { (PatternType::Literal, name.clone()) } else { pattern(name) };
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
                "specify a resource: --topic, --group, --transactional-id or --cluster",
            ));
        }
        Ok(named)
    }
}

/// Parses a resource name. A trailing `*` makes it a prefix; `*` alone matches every name.
pub fn pattern(name: &str) -> (PatternType, String) {
    match name.strip_suffix(WILDCARD) {
        Some(begins) if !begins.is_empty() => (PatternType::Prefixed, begins.to_owned()),
        _ => (PatternType::Literal, name.to_owned()),
    }
}

/// Parses a `Type:name` principal. A bare name means `User:name`.
pub fn parse_principal(text: &str) -> Result<String, Failure> {
    match text.trim().split_once(':') {
        None => Ok(format!("User:{text}")),
        Some((kind, name)) if !kind.is_empty() && !name.is_empty() => Ok(format!("{kind}:{name}")),
        Some(_) => Err(Failure::usage(format!(
            "`{text}` is not a principal: use a user name or Type:name"
        ))),
    }
}

/// Parses an operation name, ignoring case, `_` and `-`.
pub fn parse_operation(text: &str) -> Result<AclOperation, Failure> {
    AclOperation::from_name(&text.trim().replace(['_', '-'], "")).ok_or_else(|| {
        let names: Vec<&str> = AclOperation::WORDS.iter().map(|word| word.name()).collect();
        Failure::usage(format!("unknown operation {text}; use one of {}", names.join(", ")))
    })
}

/// Parses an operation and checks that it applies to the resource type.
pub fn operation_on(text: &str, resource_type: ResourceType) -> Result<AclOperation, Failure> {
    let operation = parse_operation(text)?;
    if operation == AclOperation::All || resource_type.operations().contains(&operation) {
        return Ok(operation);
    }
    let names = resource_type.operations().iter().map(|known| known.to_string().to_lowercase());
    let (kind, names) = (resource_type.name().to_lowercase(), names.collect::<Vec<_>>().join(", "));
    Err(Failure::usage(format!("operation {text} does not apply to a {kind}; use all, {names}")))
}

/// An ACL in the form in which the CLI and the console display it.
#[derive(Clone, Debug, Serialize)]
pub struct AclReport {
    principal: String,
    permission: String,
    operation: String,
    #[serde(rename = "type")]
    resource_type: String,
    /// The resource name, with `*` appended to a prefix.
    pub name: String,
    host: String,
    /// Whether a trailing `*` in `name` is an ordinary character, and does not mark a prefix.
    /// Kafka's tools can create such an ACL. The field is omitted from JSON if false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub literal: bool,
}

/// Converts ACLs to the form in which they are displayed.
pub fn reports(acls: &[Acl]) -> Vec<AclReport> {
    let reports = acls.iter().map(|acl| {
        let is_prefix = acl.pattern == PatternType::Prefixed;
        AclReport {
            principal: acl.principal.clone(),
            permission: acl.permission.to_string(),
            operation: acl.operation.to_string(),
            resource_type: acl.resource_type.to_string(),
            name: format!("{}{}", acl.name, if is_prefix { WILDCARD } else { "" }),
            host: acl.host.clone(),
            literal: !is_prefix && pattern(&acl.name).0 == PatternType::Prefixed,
        }
    });
    reports.collect()
}

/// Lists the ACLs of `principal` that apply to `resources`. Omitting the principal or the resources
/// matches all.
pub async fn list(
    admin: &Admin,
    principal: Option<&str>,
    resources: &Resources,
) -> Result<Vec<Acl>, Failure> {
    let principal = principal.map(parse_principal).transpose()?;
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
    let mut acls = Vec::new();
    for filter in &filters {
        acls.extend(admin.describe_acls(filter).await?);
    }
    acls.sort();
    acls.dedup();
    Ok(acls)
}

/// Selects a principal's ACLs.
#[derive(Clone, Debug)]
pub struct AclRequest {
    /// The principal, as `Type:name` or a user name.
    pub principal: String,
    /// The names of the ACL operations, such as `read`. When ACLs are removed, an empty list
    /// matches every operation.
    pub operations: Vec<String>,
    /// The resources that the ACLs apply to. At least one is required.
    pub resources: Resources,
}

/// Creates one ACL for each combination of resource, operation and host, and returns them.
pub async fn add(
    admin: &Admin,
    request: &AclRequest,
    permission: Permission,
    hosts: &[String],
) -> Result<Vec<Acl>, Failure> {
    let principal = parse_principal(&request.principal)?;
    let mut acls = Vec::new();
    for (resource_type, pattern, name) in request.resources.required()? {
        for text in &request.operations {
            let operation = operation_on(text, resource_type)?;
            acls.extend(hosts.iter().map(|host| Acl {
                resource_type,
                pattern,
                name: name.clone(),
                principal: principal.clone(),
                host: host.clone(),
                operation,
                permission,
            }));
        }
    }
    create(admin, &acls).await?;
    Ok(acls)
}

/// Deletes the ACLs that `request` selects, and returns them. `None` is any permission or host.
pub async fn remove(
    admin: &Admin,
    request: &AclRequest,
    permission: Option<Permission>,
    host: Option<String>,
) -> Result<Vec<Acl>, Failure> {
    let principal = parse_principal(&request.principal)?;
    let operations = request.operations.iter().map(|text| parse_operation(text).map(Some));
    let mut operations = operations.collect::<Result<Vec<_>, _>>()?;
    if operations.is_empty() {
        operations.push(None);
    }
    let mut filters = Vec::new();
    for (resource_type, pattern, name) in request.resources.required()? {
        filters.extend(operations.iter().map(|operation| AclFilter {
            resource_type: Some(resource_type),
            pattern: PatternFilter::Is(pattern),
            name: Some(name.clone()),
            principal: Some(principal.clone()),
            host: host.clone(),
            operation: *operation,
            permission,
        }));
    }
    delete(admin, &filters).await
}

/// Fails if a removal matched no ACL.
pub fn require_removed(removed: Vec<Acl>) -> Result<Vec<Acl>, Failure> {
    if removed.is_empty() {
        return Err(
            Failure::failed("no ACL matches").with_hint("see `keld acl list` and `keld role list`")
        );
    }
    Ok(removed)
}

/// Creates ACLs. If only some are created, the error says how many.
pub(crate) async fn create(admin: &Admin, acls: &[Acl]) -> Outcome {
    let results = admin.create_acls(acls).await?;
    let created = results.iter().filter(|result| result.is_ok()).count();
    match acls.iter().zip(results).find_map(|(acl, result)| Some((acl, result.err()?))) {
        None => Ok(()),
        Some((_, error)) if created == 0 => Err(error.into()),
        Some((acl, error)) => Err(Failure::failed(format!("cannot create `{acl}`: {error}"))
            .with_hint(format!("created {created} of {} ACLs; see `keld acl list`", acls.len()))),
    }
}

/// Deletes the ACLs that match and returns them.
pub(crate) async fn delete(admin: &Admin, filters: &[AclFilter]) -> Result<Vec<Acl>, Failure> {
    let mut removed = Vec::new();
    for deleted in admin.delete_acls(filters).await? {
        removed.extend(deleted?);
    }
    Ok(removed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_literal_name_that_ends_in_a_star_is_marked() {
        let acl = |pattern, name: &str| Acl {
            pattern,
            name: name.to_owned(),
            ..Acl::giving("role", "User:anna")
        };
        let listed = reports(&[
            acl(PatternType::Prefixed, "orders"),
            acl(PatternType::Literal, "orders*"),
            acl(PatternType::Literal, "*"),
        ]);
        let listed: Vec<_> = listed.iter().map(|it| (it.name.as_str(), it.literal)).collect();
        assert_eq!(listed, [("orders*", false), ("orders*", true), ("*", false)]);
    }

    #[test]
    fn a_literal_selector_does_not_select_the_prefix() {
        let named = |literal| {
            Resources { topics: vec!["orders*".to_owned()], literal, ..Resources::default() }
                .named()
        };
        assert_eq!(
            named(false),
            [(ResourceType::Topic, PatternType::Prefixed, "orders".to_owned())]
        );
        assert_eq!(
            named(true),
            [(ResourceType::Topic, PatternType::Literal, "orders*".to_owned())]
        );
    }
}
