//! The operators of a view's topology.

pub(crate) mod accumulator;
pub(crate) mod aggregate;
mod exact_sum;
pub(crate) mod expiry;
pub(crate) mod finer_numbers;
mod input_checks;
pub(crate) mod input_guard;
pub(crate) mod interval_join;
pub(crate) mod join;
pub(crate) mod latest;
pub(crate) mod look_ahead;
pub(crate) mod lookup;
pub(crate) mod panes;
pub(crate) mod running;
pub(crate) mod session_aggregate;
pub(crate) mod sessions;
pub(crate) mod sort_key;
pub(crate) mod source;
pub(crate) mod stateless;
pub(crate) mod temporal_join;
pub(crate) mod time_order;
pub(crate) mod top_rows;
pub(crate) mod window_keys;
