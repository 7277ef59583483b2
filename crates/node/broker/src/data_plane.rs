//! The partition replicas that this node stores, and the schema rules for their records.

pub(crate) mod producer_id_usage;
pub(crate) mod replicas;
pub(crate) mod schema_validation_settings;
