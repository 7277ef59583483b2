//! One entry of an access control list.

use super::{AclOperation, CLUSTER_NAME, PatternType, Permission, ROLE, ResourceType, WILDCARD};
use keld_types::{Principal, Uuid};
use keld_wire::Str;
use keld_wire::messages::create_acls_request::AclCreation;
use keld_wire::messages::delete_acls_response::DeleteAclsMatchingAcl;
use keld_wire::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use keld_wire::metadata_records::AccessControlEntryRecord;
use std::fmt;

/// Who may, or may not, do what to which resources, from where.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Acl {
    /// The kind of the resources.
    pub resource_type: ResourceType,
    /// How their names are read.
    pub pattern: PatternType,
    /// Their name, or how it begins.
    pub name: String,
    /// Whom it is about: `User:anna`, or `User:*` for all.
    pub principal: String,
    /// From where: an address, a range of them, or `*`.
    pub host: String,
    /// What is done.
    pub operation: AclOperation,
    /// Whether it is allowed or denied.
    pub permission: Permission,
}

/// An entry that cannot be, in Kafka's words.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidAcl(String);

/// The name of a number that stands for no single word.
fn unspecific(code: i8) -> &'static str {
    match code {
        1 => "ANY",
        2 => "MATCH",
        _ => "UNKNOWN",
    }
}

impl Acl {
    /// The entry by which somebody has a role. To Apache Kafka it is the right to make delegation
    /// tokens for the principal `Role:name`, of which there is none.
    pub fn giving(role: &str, principal: &str) -> Self {
        Self {
            resource_type: ResourceType::User,
            pattern: PatternType::Literal,
            name: format!("{ROLE}:{role}"),
            principal: principal.to_owned(),
            host: WILDCARD.to_owned(),
            operation: AclOperation::All,
            permission: Permission::Allow,
        }
    }

    /// Twelve letters by which this entry is known again, and no other.
    pub fn fingerprint(&self) -> String {
        let Self { resource_type, pattern, name, principal, host, operation, permission } = self;
        let words = format!("{resource_type} {pattern} {operation} {permission}");
        let text = [&words, name, principal, host].map(|part| format!("{}:{part}", part.len()));
        let digest = ring::digest::digest(&ring::digest::SHA256, text.concat().as_bytes());
        crate::base64::encode(digest.as_ref().get(..9).unwrap_or_default())
    }

    /// The role that such an entry gives.
    pub fn role(&self) -> Option<&str> {
        let Self { resource_type, pattern, operation, permission, .. } = self;
        let (kind, role) = self.name.split_once(':')?;
        let is_given = (*resource_type, *pattern, *operation, *permission)
            == (ResourceType::User, PatternType::Literal, AclOperation::All, Permission::Allow);
        (is_given && kind == ROLE).then_some(role)
    }

    /// What a client asks to be created.
    pub fn from_creation(asked: &AclCreation) -> Result<Self, InvalidAcl> {
        let invalid = |text: String| InvalidAcl(text);
        let resource_type = ResourceType::from_code(asked.resource_type);
        if resource_type == Some(ResourceType::Cluster) && asked.resource_name != CLUSTER_NAME {
            return Err(invalid(format!(
                "The only valid name for the CLUSTER resource is {CLUSTER_NAME}"
            )));
        }
        if asked.resource_name.is_empty() {
            return Err(invalid("Invalid empty resource name".to_owned()));
        }
        let what =
            |what: &'static str, code| move || format!("Invalid {what} {}", unspecific(code));
        let acl = Self {
            resource_type: resource_type
                .ok_or_else(what("resourceType", asked.resource_type))
                .map_err(invalid)?,
            pattern: PatternType::from_code(asked.resource_pattern_type)
                .ok_or_else(what("patternType", asked.resource_pattern_type))
                .map_err(invalid)?,
            name: asked.resource_name.to_string(),
            principal: asked.principal.to_string(),
            host: asked.host.to_string(),
            operation: AclOperation::from_code(asked.operation)
                .ok_or_else(what("operation", asked.operation))
                .map_err(invalid)?,
            permission: Permission::from_code(asked.permission_type)
                .ok_or_else(what("permissionType", asked.permission_type))
                .map_err(invalid)?,
        };
        if parse_principal(&acl.principal).is_none() {
            // Kafka takes it, and then fails on every request that it has to hold against it.
            return Err(invalid(format!(
                "expected a string in format principalType:principalName but got {}",
                acl.principal
            )));
        }
        Ok(acl)
    }

    /// What the metadata log has; `None` for words that this release does not know.
    pub fn from_record(record: &AccessControlEntryRecord) -> Option<Self> {
        let words = (record.operation, record.permission_type);
        let resource = (record.resource_type, &record.resource_name, record.pattern_type);
        Self::from_words(resource, (&record.principal, &record.host), words)
    }

    /// What a broker lists; `None` for words that this release does not know.
    pub fn from_description(resource: &DescribeAclsResource, acl: &AclDescription) -> Option<Self> {
        let words = (acl.operation, acl.permission_type);
        let resource = (resource.resource_type, &resource.resource_name, resource.pattern_type);
        Self::from_words(resource, (&acl.principal, &acl.host), words)
    }

    /// What a broker has deleted; `None` for words that this release does not know.
    pub fn from_deleted(acl: &DeleteAclsMatchingAcl) -> Option<Self> {
        let words = (acl.operation, acl.permission_type);
        let resource = (acl.resource_type, &acl.resource_name, acl.pattern_type);
        Self::from_words(resource, (&acl.principal, &acl.host), words)
    }

    /// By the resource, who and from where, operation and permission.
    fn from_words(
        (resource_type, name, pattern): (i8, &Str, i8),
        (principal, host): (&Str, &Str),
        (operation, permission): (i8, i8),
    ) -> Option<Self> {
        Some(Self {
            resource_type: ResourceType::from_code(resource_type)?,
            pattern: PatternType::from_code(pattern)?,
            name: name.to_string(),
            principal: principal.to_string(),
            host: host.to_string(),
            operation: AclOperation::from_code(operation)?,
            permission: Permission::from_code(permission)?,
        })
    }

    /// What the metadata log gets.
    pub fn to_record(&self, id: Uuid) -> AccessControlEntryRecord {
        AccessControlEntryRecord {
            id,
            resource_type: self.resource_type.code(),
            resource_name: self.name.as_str().into(),
            pattern_type: self.pattern.code(),
            principal: self.principal.as_str().into(),
            host: self.host.as_str().into(),
            operation: self.operation.code(),
            permission_type: self.permission.code(),
            ..AccessControlEntryRecord::default()
        }
    }

    /// What a client asks with.
    pub fn to_creation(&self) -> AclCreation {
        AclCreation {
            resource_type: self.resource_type.code(),
            resource_name: self.name.as_str().into(),
            resource_pattern_type: self.pattern.code(),
            principal: self.principal.as_str().into(),
            host: self.host.as_str().into(),
            operation: self.operation.code(),
            permission_type: self.permission.code(),
            ..AclCreation::default()
        }
    }
}

impl fmt::Display for Acl {
    /// In words: `User:anna may READ topic orders`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { principal, operation, name, host, .. } = self;
        let from = if host == WILDCARD { String::new() } else { format!(" from {host}") };
        if let Some(role) = self.role() {
            return write!(f, "{principal} has the role {role}{from}");
        }
        let may = if self.permission == Permission::Allow { "may" } else { "must not" };
        let resource = self.resource_type.name().to_lowercase();
        let more = if self.pattern == PatternType::Prefixed { "..." } else { "" };
        write!(f, "{principal} {may} {operation} {resource} {name}{more}{from}")
    }
}

/// A principal as entries and `super.users` write it: type and name.
pub(super) fn parse_principal(text: &str) -> Option<Principal> {
    let (kind, name) = text.split_once(':')?;
    Some(Principal::new(kind, name))
}
