//! The share coordinator's APIs: InitializeShareGroupState, ReadShareGroupState,
//! WriteShareGroupState, DeleteShareGroupState and ReadShareGroupStateSummary.

use crate::coordinators::share_state::{ShareStates, StateApi};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use std::sync::Arc;

pub(crate) fn handle<R: StateApi + 'static>(
    states: &Arc<ShareStates>,
    _context: &RequestContext,
    request: R,
) -> Reply {
    let states = Arc::clone(states);
    Reply::later(async move { states.answer(request).await })
}
