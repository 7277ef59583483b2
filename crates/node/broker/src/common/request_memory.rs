//! The size of the node's memory budget for requests.

use crate::common::node_context::NodeContext;
use keld_config::NodeConfig;
use keld_env::memory_bytes;

/// The system's memory size is divided by this number to get the default memory budget for
/// requests, which is therefore a quarter.
const REQUEST_MEMORY_PART: u64 = 4;
/// The request memory budget if the system's memory size is unknown.
const REQUEST_MEMORY_DEFAULT: u64 = 256 << 20;

/// The memory budget for the requests of all connections, in bytes. The first call may read `/proc`.
pub(crate) fn request_memory(node_context: &NodeContext, config: &NodeConfig) -> usize {
    let bytes = u64::try_from(config.socket.queued_max_request_bytes).ok().filter(|max| *max > 0);
    let bytes = bytes.unwrap_or_else(|| {
        let all = *node_context.memory_bytes.get_or_init(|| memory_bytes(&*node_context.env.disk));
        all.map_or(REQUEST_MEMORY_DEFAULT, |all| all / REQUEST_MEMORY_PART)
    });
    usize::try_from(bytes).unwrap_or(usize::MAX / 2)
}
