//! Warns when the command waits for records that the broker cannot read from the object store.

use futures_util::FutureExt as _;
use keld_ops::remote_waits::Positions;

use super::Reading;

impl Reading<'_> {
    pub(super) async fn explain_empty_poll(&mut self) {
        if !self.waits.is_due() {
            return;
        }

        let consumer = &mut *self.receiving.consumer;
        let mut positions = Positions::new();
        for partition in consumer.assignment() {
            // A position that needs a request is left to the next poll.
            let position = consumer.position(&partition).now_or_never().and_then(Result::ok);
            positions.extend(position.map(|offset| (partition, offset.get())));
        }
        self.explain_wait(positions).await;
    }

    pub(super) async fn explain_stalled_scan(&mut self) {
        let positions = self.scan.left.iter().filter_map(|(partition, left)| {
            Some((partition.clone(), self.ends.get(partition)?.saturating_sub_unsigned(*left)))
        });
        let positions = positions.collect();
        self.explain_wait(positions).await;
    }

    async fn explain_wait(&mut self, mut positions: Positions) {
        positions
            .retain(|partition, offset| self.ends.get(partition).is_none_or(|end| *offset < *end));
        for warning in self.waits.check(positions).await {
            self.receiving.terminal.error(warning);
        }
    }
}
