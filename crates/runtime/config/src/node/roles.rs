//! The roles of a node.

/// A node's `process.roles`: broker, controller or both. At least one role is set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProcessRoles {
    /// The node hosts partitions and serves clients.
    pub broker: bool,
    /// The node takes part in the metadata quorum.
    pub controller: bool,
}
