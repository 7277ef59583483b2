//! The operators of a view's topology.

pub(crate) mod accumulator;
pub(crate) mod aggregate;
pub(crate) mod join;
pub(crate) mod latest;
pub(crate) mod lookup;
pub(crate) mod source;
pub(crate) mod stateless;
