//! Authentication of connections, the ACL authorizer and the audit log.

pub(crate) mod audit;
pub(crate) mod authentication;
pub(crate) mod authorizer;
pub(crate) mod http_access_provider;
pub(crate) mod keystore_placeholders;
pub(crate) mod keystore_validation;
