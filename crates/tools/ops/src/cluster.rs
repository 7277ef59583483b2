//! Cluster operations: brokers, quorum, features and log directories.

pub mod info;
