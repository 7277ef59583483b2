//! Group APIs: membership and committed offsets.

pub(crate) mod alter_share_group_offsets;
pub(crate) mod consumer_group_describe;
pub(crate) mod consumer_group_heartbeat;
pub(crate) mod delete_groups;
pub(crate) mod delete_share_group_offsets;
pub(crate) mod describe_groups;
pub(crate) mod describe_share_group_offsets;
pub(crate) mod find_coordinator;
pub(crate) mod heartbeat;
pub(crate) mod join_group;
pub(crate) mod leave_group;
pub(crate) mod list_groups;
pub(crate) mod offset_commit;
pub(crate) mod offset_delete;
pub(crate) mod offset_fetch;
mod share_coordinator_calls;
pub(crate) mod share_group_describe;
pub(crate) mod share_group_heartbeat;
pub(crate) mod streams_group_describe;
pub(crate) mod streams_group_heartbeat;
pub(crate) mod streams_group_topology_description_update;
pub(crate) mod sync_group;

use crate::common::broker_client::BrokerClient;
use crate::common::node_context::NodeContext;
use crate::controller_client::TopicCreator;
use crate::coordinators::coordinator_runtime::Groups;
use crate::coordinators::share_state::{Persister, ShareStates};
use crate::coordinators::transactions::Transactions;
use crate::data_plane::replicas::partitions::PartitionTable;
use keld_coordinator::GroupShard;
use keld_types::ErrorCode;
use keld_wire::Str;
use std::sync::Arc;

/// State shared by the group handlers.
#[derive(Debug)]
pub(crate) struct GroupsApi {
    pub(crate) node_context: Arc<NodeContext>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) transactions: Arc<Transactions>,
    pub(crate) share_states: Arc<ShareStates>,
    pub(crate) persister: Arc<Persister>,
    pub(crate) partitions: Arc<PartitionTable>,
    pub(crate) brokers: BrokerClient,
    pub(crate) topics: Arc<TopicCreator>,
}

impl GroupsApi {
    /// Describes a group through its coordinator, if its group type is enabled.
    fn described<T>(
        &self,
        group_id: &Str,
        is_served: bool,
        describe: impl FnOnce(&GroupShard) -> T,
    ) -> Result<T, ErrorCode> {
        if !is_served {
            return Err(ErrorCode::UNSUPPORTED_VERSION);
        }
        if group_id.is_empty() {
            return Err(ErrorCode::INVALID_GROUP_ID);
        }
        self.groups.read_shard(group_id, describe)
    }
}
