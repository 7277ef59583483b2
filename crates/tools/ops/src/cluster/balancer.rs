//! The Kafka requests of self-balancing (`docs/design/balancing.md`).

mod delegated_drain;
pub mod requests;

pub use self::delegated_drain::await_drain;
pub use keld_balancer::{BalancerState, BalancerStatus, Problem};
