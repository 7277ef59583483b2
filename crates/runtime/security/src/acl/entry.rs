//! A single ACL and its conversions to and from protocol messages.

use super::{AclOperation, CLUSTER_NAME, PatternType, Permission, ROLE, ResourceType, WILDCARD};
use keld_types::{Principal, Uuid};
use keld_wire::Str;
use keld_wire::messages::create_acls_request::AclCreation;
use keld_wire::messages::delete_acls_response::DeleteAclsMatchingAcl;
use keld_wire::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use keld_wire::metadata_records::AccessControlEntryRecord;
use std::fmt;

/// An ACL. It allows or denies one operation on the matching resources, for a principal that
/// connects from a given host.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Acl {
    /// The resource type.
    pub resource_type: ResourceType,
    /// Whether the ACL's resource name must match exactly or as a prefix.
    pub pattern: PatternType,
    /// The resource name or name prefix.
    pub name: String,
    /// The principal, such as `User:anna`, or `User:*` for all users.
    pub principal: String,
    /// The client host: an IP address, a CIDR range or `*`.
    pub host: String,
    /// The operation to allow or deny.
    pub operation: AclOperation,
    /// Whether the ACL allows or denies the operation.
    pub permission: Permission,
}

/// An invalid ACL. The messages match Kafka's.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidAcl(String);

/// Returns the name of a protocol code that is not allowed when creating an ACL (`ANY`, `MATCH` or
/// `UNKNOWN`), for error messages.
fn unspecific(code: i8) -> &'static str {
    match code {
        1 => "ANY",
        2 => "MATCH",
        _ => "UNKNOWN",
    }
}

impl Acl {
    /// Builds the ACL that grants `role` to `principal`. Apache Kafka has no roles: it reads this
    /// ACL as permission to create delegation tokens for `Role:name`, a principal that does not
    /// exist there.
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

    /// A stable 12-character hash that identifies this ACL.
    pub fn fingerprint(&self) -> String {
        let Self { resource_type, pattern, name, principal, host, operation, permission } = self;
        let words = format!("{resource_type} {pattern} {operation} {permission}");
        let text = [&words, name, principal, host].map(|part| format!("{}:{part}", part.len()));
        let digest = ring::digest::digest(&ring::digest::SHA256, text.concat().as_bytes());
        keld_types::base64::encode(digest.as_ref().get(..9).unwrap_or_default())
    }

    /// Whether this ACL's host matches a client at `address`.
    pub fn matches_host(&self, address: std::net::IpAddr) -> bool {
        super::host::HostRange::parse(&self.host).is_some_and(|hosts| hosts.has(address.into()))
    }

    /// The role that this ACL grants, if it is a role binding.
    pub fn role(&self) -> Option<&str> {
        let Self { resource_type, pattern, operation, permission, .. } = self;
        let (kind, role) = self.name.split_once(':')?;
        let is_given = (*resource_type, *pattern, *operation, *permission)
            == (ResourceType::User, PatternType::Literal, AclOperation::All, Permission::Allow);
        (is_given && kind == ROLE).then_some(role)
    }

    /// Validates and converts an entry of a CreateAcls request.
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
            // Kafka accepts such a principal and then fails every request checked against it.
            return Err(invalid(format!(
                "expected a string in format principalType:principalName but got {}",
                acl.principal
            )));
        }
        if acl.host.contains('/') && super::host::HostRange::parse(&acl.host).is_none() {
            // It would match no client, so a denial would have no effect.
            return Err(invalid(format!(
                "{} is not a valid address range: write it like 10.0.0.0/8",
                acl.host
            )));
        }
        Ok(acl)
    }

    /// Builds an ACL from its metadata log record. Returns `None` if the record has an enum code,
    /// such as an operation, that this release does not know.
    pub fn from_record(record: &AccessControlEntryRecord) -> Option<Self> {
        let words = (record.operation, record.permission_type);
        let resource = (record.resource_type, &record.resource_name, record.pattern_type);
        Self::from_fields(resource, (&record.principal, &record.host), words)
    }

    /// Builds an ACL from an entry of a DescribeAcls response. Returns `None` if the entry has an
    /// enum code, such as an operation, that this release does not know.
    pub fn from_description(resource: &DescribeAclsResource, acl: &AclDescription) -> Option<Self> {
        let words = (acl.operation, acl.permission_type);
        let resource = (resource.resource_type, &resource.resource_name, resource.pattern_type);
        Self::from_fields(resource, (&acl.principal, &acl.host), words)
    }

    /// Builds an ACL from an entry of a DeleteAcls response. Returns `None` if the entry has an
    /// enum code, such as an operation, that this release does not know.
    pub fn from_deleted(acl: &DeleteAclsMatchingAcl) -> Option<Self> {
        let words = (acl.operation, acl.permission_type);
        let resource = (acl.resource_type, &acl.resource_name, acl.pattern_type);
        Self::from_fields(resource, (&acl.principal, &acl.host), words)
    }

    /// Builds an ACL from its protocol fields.
    fn from_fields(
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

    /// Converts the ACL to a metadata record with `id`.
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

    /// Converts the ACL to an entry of a CreateAcls request.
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
    /// Formats the ACL as a sentence: `User:anna may READ topic orders`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { principal, operation, name, host, .. } = self;
        let from = if host == WILDCARD { String::new() } else { format!(" from {host}") };
        if let Some(role) = self.role() {
            return write!(f, "{principal} has the role {role}{from}");
        }
        let verb = match (self.permission == Permission::Allow, *operation == AclOperation::All) {
            (true, true) => "is allowed all operations on".to_owned(),
            (false, true) => "is denied all operations on".to_owned(),
            (true, false) => format!("may {operation}"),
            (false, false) => format!("must not {operation}"),
        };
        let resource = self.resource_type.name().to_lowercase();
        if self.pattern == PatternType::Prefixed {
            return write!(f, "{principal} {verb} any {resource} with prefix {name}{from}");
        }
        write!(f, "{principal} {verb} {resource} {name}{from}")
    }
}

/// Parses a `Type:name` principal, as written in ACLs and `super.users`.
pub(super) fn parse_principal(text: &str) -> Option<Principal> {
    let (kind, name) = text.split_once(':')?;
    Some(Principal::new(kind, name))
}
