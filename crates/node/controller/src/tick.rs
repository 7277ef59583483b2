//! What the active controller does from time to time: fence brokers that are not heard of, move
//! leadership back to preferred replicas, elect uncleanly where that is allowed, end delegation tokens.

use crate::api_error::ApiError;
use crate::command::DecideContext;
use crate::controller::Controller;
use crate::periodic::Periodic;
use keld_metadata::{ClusterImage, VersionedRecord};

impl Controller {
    /// Does one thing that is due. One broker at a time is fenced, so that what the fencing of one
    /// changes is there when the next is decided.
    pub(crate) fn tick(
        &mut self,
        image: &ClusterImage,
        context: &DecideContext<'_>,
    ) -> Result<(Vec<VersionedRecord>, ()), ApiError> {
        let now = context.now;
        while let Some(broker) = self.sessions.take_expired(now) {
            if image.broker(broker.id).is_some_and(|known| known.epoch == broker.epoch) {
                return self.fence_broker(image, broker);
            }
        }
        if Periodic::begin(&mut self.periodic.balance, now) {
            let (records, has_more) = self.balance_leaders(image)?;
            Periodic::end(&mut self.periodic.balance, now, has_more);
            return Ok((records, ()));
        }
        if Periodic::begin(&mut self.periodic.unclean, now) {
            let (records, has_more) = self.elect_uncleanly(image)?;
            Periodic::end(&mut self.periodic.unclean, now, has_more);
            return Ok((records, ()));
        }
        if Periodic::begin(&mut self.periodic.tokens, now) {
            let (records, has_more) = self.end_tokens(image, context.wall_ms);
            Periodic::end(&mut self.periodic.tokens, now, has_more);
            return Ok((records, ()));
        }
        Ok((Vec::new(), ()))
    }
}
