//! Transaction and producer id APIs.

pub(crate) mod add_offsets_to_txn;
pub(crate) mod add_partitions_to_txn;
pub(crate) mod describe_transactions;
pub(crate) mod end_txn;
pub(crate) mod init_producer_id;
pub(crate) mod list_transactions;
pub(crate) mod txn_offset_commit;
pub(crate) mod write_txn_markers;

use crate::common::node_context::NodeContext;
use crate::controller_client::ProducerIds;
use crate::coordinators::coordinator_runtime::Groups;
use crate::coordinators::transactions::{Markers, Transactions};
use crate::data_plane::producer_id_usage::ProducerIdUsage;
use keld_types::ErrorCode;
use std::sync::Arc;

/// State shared by the transaction handlers.
#[derive(Debug)]
pub(crate) struct TransactionsApi {
    pub(crate) node_context: Arc<NodeContext>,
    pub(crate) transactions: Arc<Transactions>,
    pub(crate) markers: Arc<Markers>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) producer_ids: Arc<ProducerIds>,
    pub(crate) producer_id_usage: Arc<ProducerIdUsage>,
}

/// Maps `PRODUCER_FENCED` to `INVALID_PRODUCER_EPOCH` for versions before `since`.
fn fenced_as(code: ErrorCode, version: i16, since: i16) -> ErrorCode {
    match code {
        ErrorCode::PRODUCER_FENCED if version < since => ErrorCode::INVALID_PRODUCER_EPOCH,
        code => code,
    }
}
