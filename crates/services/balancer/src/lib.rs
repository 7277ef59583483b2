//! Self-balancing: the placement planner, and the control loop that one elected broker runs
//! (`docs/design/balancing.md`). Neither does I/O: they take observations and return moves.

mod control_loop;
mod metrics;
mod moves_in_flight;
mod observation;
mod offline_replicas;
mod partition_history;
pub mod placement_plan;
pub mod planned_change;
mod stability;
mod status;
mod text_formatting;
mod throttle;

#[cfg(test)]
mod tests;

pub use self::control_loop::{Balancer, Decision, RecordedMoves};
pub use self::metrics::metrics;
pub use self::moves_in_flight::Event;
pub use self::observation::{BrokerDisks, BrokerView, ClusterView, Observation, PartitionView};
pub use self::placement_plan::{Goal, HotPartition, Obstacle};
pub use self::status::{BalancerState, BalancerStatus, BrokerLoad, FinishedMove, Problem};
pub use self::throttle::LatencyHistogram;
