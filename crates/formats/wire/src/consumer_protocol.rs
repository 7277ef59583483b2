// Written by `cargo xtask codegen` from `crates/formats/wire/schemas`; edit the schemas instead.
//! Subscriptions and assignments of classic consumer groups.

pub mod consumer_protocol_assignment;
pub mod consumer_protocol_subscription;

pub use consumer_protocol_assignment::ConsumerProtocolAssignment;
pub use consumer_protocol_subscription::ConsumerProtocolSubscription;
