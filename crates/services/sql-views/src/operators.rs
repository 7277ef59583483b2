//! The operators of a view's topology.

pub(crate) mod accumulator;
pub(crate) mod aggregate;
pub(crate) mod join;
pub(crate) mod latest;
pub(crate) mod lookup;
pub(crate) mod sort_key;
pub(crate) mod source;
pub(crate) mod stateless;
pub(crate) mod top_rows;
