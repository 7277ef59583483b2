//! The active controller's periodic work: fencing brokers with expired sessions, preferred and
//! unclean leader elections, those for `keld.leader.rack`, and removing expired delegation tokens.

use crate::api_error::ApiError;
use crate::command::DecideContext;
use crate::controller::Controller;
use crate::leader_rack::leader_racks;
use crate::periodic_schedule::PeriodicTasks;
use keld_metadata::{ClusterImage, VersionedRecord};

impl Controller {
    /// Runs one of the controller's periodic tasks that is due. Each call fences at most one
    /// broker, so that each fencing sees the effects of the previous one.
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
        if PeriodicTasks::begin(&mut self.periodic.balance, now) {
            let (records, has_more) = self.balance_leaders(image)?;
            PeriodicTasks::end(&mut self.periodic.balance, now, has_more);
            return Ok((records, ()));
        }
        if PeriodicTasks::begin(&mut self.periodic.unclean, now) {
            let (records, has_more) = self.elect_uncleanly(image)?;
            PeriodicTasks::end(&mut self.periodic.unclean, now, has_more);
            return Ok((records, ()));
        }
        if PeriodicTasks::begin(&mut self.periodic.leader_racks, now) {
            self.periodic.leader_racks.take_if(|_| leader_racks(image).next().is_none());
            let (records, has_more) = self.move_leaders_to_racks(image)?;
            PeriodicTasks::end(&mut self.periodic.leader_racks, now, has_more);
            return Ok((records, ()));
        }
        if PeriodicTasks::begin(&mut self.periodic.tokens, now) {
            let (records, has_more) = self.remove_expired_tokens(image, context.wall_ms);
            PeriodicTasks::end(&mut self.periodic.tokens, now, has_more);
            return Ok((records, ()));
        }
        Ok((Vec::new(), ()))
    }
}
