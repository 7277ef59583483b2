//! Route tables, in which every route has an access rule.

use keld_security::acl::{AclOperation, Action, CLUSTER_NAME, ResourceType};

/// The permission that a route requires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule {
    /// The route requires no permission, and credentials are ignored. Used for health probes,
    /// static files and the login form.
    Public,
    /// The route needs no ACL, so any caller that passes the HTTP endpoint's authentication may use
    /// it. Every caller gets the same response.
    Authenticated,
    /// The route needs no ACL, so any caller that passes the HTTP endpoint's authentication may use
    /// it. The handler omits from the response whatever the caller is not authorized to see.
    Filtered,
    /// The route requires permission for this operation on the cluster. The `Guard` checks it
    /// before the handler runs.
    Cluster(AclOperation),
    /// The route requires permission for this operation on the named topic. The `Guard` checks it
    /// before the handler runs.
    Topic(AclOperation, &'static str),
    /// The route requires permission for this operation on the resource that the request names. The
    /// handler must check it with [`Identity::require`](super::Identity::require).
    Resource(AclOperation),
    /// The route has no permission check of its own. Its handler sends Kafka requests on behalf of
    /// the caller, and the brokers check the caller's ACLs.
    Forwarded,
}

/// A route of an HTTP endpoint. `T` identifies its handler.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Route<T = ()> {
    /// The HTTP method, in upper case.
    pub method: &'static str,
    /// The path. A segment such as `{name}` matches any one segment.
    pub path: &'static str,
    /// The permission that the route requires.
    pub rule: Rule,
    /// The value that identifies the handler of this route.
    pub handler: T,
}

impl<T> Route<T> {
    /// Creates a route.
    pub const fn new(method: &'static str, path: &'static str, rule: Rule, handler: T) -> Self {
        Self { method, path, rule, handler }
    }

    /// Finds the first route of `table` that matches a method and decoded path segments. Also
    /// returns the values of its `{name}` segments, in order.
    pub fn find<'t, 'p>(
        table: &'t [Self],
        method: &str,
        path: &[&'p str],
    ) -> Option<(&'t Self, Vec<&'p str>)> {
        let mut candidates = table.iter().filter(|route| route.method == method);
        candidates.find_map(|route| Some((route, route.parameters(path)?)))
    }

    /// Whether the route changes something, and so belongs in the audit log. This follows from its
    /// rule, so that a new route cannot be forgotten. The brokers audit forwarded requests.
    pub const fn is_change(&self) -> bool {
        match self.rule {
            Rule::Cluster(operation) | Rule::Topic(operation, _) | Rule::Resource(operation) => {
                !matches!(
                    operation,
                    AclOperation::Read | AclOperation::Describe | AclOperation::DescribeConfigs
                )
            }
            Rule::Public | Rule::Authenticated | Rule::Filtered | Rule::Forwarded => false,
        }
    }

    /// The route without its handler, for documentation and tests.
    pub const fn description(&self) -> Route {
        Route::new(self.method, self.path, self.rule, ())
    }

    fn parameters<'p>(&self, path: &[&'p str]) -> Option<Vec<&'p str>> {
        let mut segments = path.iter().copied();
        let mut parameters = Vec::new();
        for pattern in self.path.split('/').filter(|pattern| !pattern.is_empty()) {
            let segment = segments.next()?;
            if pattern.starts_with('{') {
                parameters.push(segment);
            } else if pattern != segment {
                return None;
            }
        }
        segments.next().is_none().then_some(parameters)
    }
}

/// Builds the action to authorize for `operation` on the cluster resource.
pub const fn on_cluster(operation: AclOperation) -> Action<'static> {
    Action { operation, resource_type: ResourceType::Cluster, name: CLUSTER_NAME }
}

/// Builds the action to authorize for `operation` on the topic `name`.
pub const fn on_topic(operation: AclOperation, name: &str) -> Action<'_> {
    Action { operation, resource_type: ResourceType::Topic, name }
}
