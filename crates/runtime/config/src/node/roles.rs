//! The roles of a node.

/// Which roles a node plays (`process.roles`); at least one is true.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProcessRoles {
    /// Owns partitions and answers clients.
    pub broker: bool,
    /// Takes part in the metadata quorum.
    pub controller: bool,
}
