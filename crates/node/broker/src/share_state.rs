//! The state of share groups: its coordinator in this node, and the way to those of all nodes.
//!
//! [`ShareStates`] has the shards of `__share_group_state` that this node leads. Who needs the state of
//! a share partition, wherever it is kept, asks the [`Persister`].

mod coordinator;
mod persister;
mod wire;

pub(crate) use coordinator::ShareStates;
pub(crate) use persister::Persister;
pub(crate) use wire::StateApi;
