//! The record headers in which a broker stores who wrote a definition.

/// The prefix of all these headers. The broker removes any that the client sent.
pub const PREFIX: &str = "keld.writer.";

/// The authenticated principal, such as `User:alice`.
pub const PRINCIPAL: &str = "keld.writer.principal";

/// The client's IP address.
pub const HOST: &str = "keld.writer.host";

/// One of the principal's groups. It occurs once per group.
pub const GROUP: &str = "keld.writer.group";

/// `true` if the principal had `ALTER` or `CLUSTER_ACTION` on the cluster.
pub const ADMIN: &str = "keld.writer.admin";
