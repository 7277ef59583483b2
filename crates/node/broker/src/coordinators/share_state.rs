//! Share group state: this node's share coordinator and a client for those of all nodes.
//!
//! [`ShareStates`] holds the shards of `__share_group_state` that this node leads. [`Persister`]
//! routes requests to a share partition's coordinator, local or remote.

mod coordinator;
mod persister;
mod request_interface;

pub(crate) use coordinator::ShareStates;
pub(crate) use persister::Persister;
pub(crate) use request_interface::StateApi;
