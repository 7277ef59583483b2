//! Filters that select ACLs for DescribeAcls and DeleteAcls.

use super::{Acl, AclOperation, PatternType, Permission, ResourceType, WILDCARD};
use keld_wire::Str;
use keld_wire::messages::DescribeAclsRequest;
use keld_wire::messages::delete_acls_request::DeleteAclsFilter;

/// How a filter's resource name is compared with an ACL's.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum PatternFilter {
    /// Selects ACLs whose resource name equals the filter's, whatever their pattern type.
    Any,
    /// Selects the ACLs that apply to the resource named in the filter, whether by exact name,
    /// wildcard or prefix.
    Match,
    /// Selects ACLs whose resource name equals the filter's and that have this pattern type.
    Is(PatternType),
}

impl PatternFilter {
    const ANY: i8 = 1;
    const MATCH: i8 = 2;

    /// The number that represents this pattern filter in DescribeAcls and DeleteAcls requests.
    pub const fn code(self) -> i8 {
        match self {
            Self::Any => Self::ANY,
            Self::Match => Self::MATCH,
            Self::Is(pattern) => pattern.code(),
        }
    }

    /// Converts the pattern type number of a DescribeAcls or DeleteAcls request. Returns `None` if
    /// it is unknown.
    pub fn from_code(code: i8) -> Option<Self> {
        match code {
            Self::ANY => Some(Self::Any),
            Self::MATCH => Some(Self::Match),
            other => PatternType::from_code(other).map(Self::Is),
        }
    }
}

/// Selects ACLs. A field that is `None` matches anything.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct AclFilter {
    /// The resource type that selected ACLs must have. `None` matches any.
    pub resource_type: Option<ResourceType>,
    /// How the filter's resource name is compared with each ACL's resource name and pattern type.
    pub pattern: PatternFilter,
    /// The resource name by which ACLs are selected. `None` matches any.
    pub name: Option<String>,
    /// The principal that selected ACLs must have. `None` matches any.
    pub principal: Option<String>,
    /// The host that selected ACLs must have. `None` matches any.
    pub host: Option<String>,
    /// The operation that selected ACLs must have. `None` matches any.
    pub operation: Option<AclOperation>,
    /// The permission type (allow or deny) that selected ACLs must have. `None` matches any.
    pub permission: Option<Permission>,
}

/// The protocol code for `ANY` in a filter.
const ANY: i8 = 1;

/// Decodes the protocol code of one field of an ACL filter. Returns `Some(None)` for `ANY`, and
/// `None` for an unknown code.
fn word<T>(code: i8, from_code: impl FnOnce(i8) -> Option<T>) -> Option<Option<T>> {
    if code == ANY { Some(None) } else { from_code(code).map(Some) }
}

fn text(value: Option<&Str>) -> Option<String> {
    value.map(|text| text.as_str().to_owned())
}

fn wire(value: Option<&String>) -> Option<Str> {
    value.map(Str::from)
}

impl AclFilter {
    /// Matches every ACL.
    pub const ALL: Self = Self {
        resource_type: None,
        pattern: PatternFilter::Any,
        name: None,
        principal: None,
        host: None,
        operation: None,
        permission: None,
    };

    /// Creates a filter that selects only `acl`.
    pub fn just(acl: &Acl) -> Self {
        Self {
            resource_type: Some(acl.resource_type),
            pattern: PatternFilter::Is(acl.pattern),
            name: Some(acl.name.clone()),
            principal: Some(acl.principal.clone()),
            host: Some(acl.host.clone()),
            operation: Some(acl.operation),
            permission: Some(acl.permission),
        }
    }

    /// Builds an ACL filter from a DescribeAcls request. Returns `None` if the request has an
    /// unknown enum code.
    pub fn from_request(asked: &DescribeAclsRequest) -> Option<Self> {
        Some(Self {
            resource_type: word(asked.resource_type_filter, ResourceType::from_code)?,
            pattern: PatternFilter::from_code(asked.pattern_type_filter)?,
            name: text(asked.resource_name_filter.as_ref()),
            principal: text(asked.principal_filter.as_ref()),
            host: text(asked.host_filter.as_ref()),
            operation: word(asked.operation, AclOperation::from_code)?,
            permission: word(asked.permission_type, Permission::from_code)?,
        })
    }

    /// Builds an ACL filter from an entry of a DeleteAcls request. Returns `None` if the entry has
    /// an unknown enum code.
    pub fn from_deletion(asked: &DeleteAclsFilter) -> Option<Self> {
        Some(Self {
            resource_type: word(asked.resource_type_filter, ResourceType::from_code)?,
            pattern: PatternFilter::from_code(asked.pattern_type_filter)?,
            name: text(asked.resource_name_filter.as_ref()),
            principal: text(asked.principal_filter.as_ref()),
            host: text(asked.host_filter.as_ref()),
            operation: word(asked.operation, AclOperation::from_code)?,
            permission: word(asked.permission_type, Permission::from_code)?,
        })
    }

    /// Builds the DescribeAcls request for this filter.
    pub fn to_request(&self) -> DescribeAclsRequest {
        DescribeAclsRequest {
            resource_type_filter: self.resource_type.map_or(ANY, ResourceType::code),
            pattern_type_filter: self.pattern.code(),
            resource_name_filter: wire(self.name.as_ref()),
            principal_filter: wire(self.principal.as_ref()),
            host_filter: wire(self.host.as_ref()),
            operation: self.operation.map_or(ANY, AclOperation::code),
            permission_type: self.permission.map_or(ANY, Permission::code),
            ..DescribeAclsRequest::default()
        }
    }

    /// Builds the DeleteAcls filter for this filter.
    pub fn to_deletion(&self) -> DeleteAclsFilter {
        let DescribeAclsRequest {
            resource_type_filter,
            resource_name_filter,
            pattern_type_filter,
            principal_filter,
            host_filter,
            operation,
            permission_type,
            unknown_tagged_fields,
        } = self.to_request();
        DeleteAclsFilter {
            resource_type_filter,
            resource_name_filter,
            pattern_type_filter,
            principal_filter,
            host_filter,
            operation,
            permission_type,
            unknown_tagged_fields,
        }
    }

    /// Whether the filter selects `acl`.
    pub fn matches(&self, acl: &Acl) -> bool {
        fn is<T: PartialEq>(wanted: Option<&T>, value: &T) -> bool {
            wanted.is_none_or(|wanted| wanted == value)
        }
        is(self.resource_type.as_ref(), &acl.resource_type)
            && self.names(acl)
            && is(self.principal.as_ref(), &acl.principal)
            && is(self.host.as_ref(), &acl.host)
            && is(self.operation.as_ref(), &acl.operation)
            && is(self.permission.as_ref(), &acl.permission)
    }

    fn names(&self, acl: &Acl) -> bool {
        if matches!(self.pattern, PatternFilter::Is(pattern) if pattern != acl.pattern) {
            return false;
        }
        let Some(name) = &self.name else { return true };
        match (self.pattern, acl.pattern) {
            (PatternFilter::Match, PatternType::Literal) => {
                *name == acl.name || acl.name == WILDCARD
            }
            (PatternFilter::Match, PatternType::Prefixed) => name.starts_with(&acl.name),
            (PatternFilter::Any | PatternFilter::Is(_), _) => *name == acl.name,
        }
    }
}
