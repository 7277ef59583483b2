//! The reports that the active controller has received in broker heartbeats.

use crate::broker_report::BrokerReport;
use crate::command::BrokerRef;
use keld_metadata::ClusterImage;
use keld_types::{BrokerEpoch, BrokerId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The latest report of each broker. Like the sessions, it is not stored.
#[derive(Clone, Debug, Default)]
pub(crate) struct BrokerReports(BTreeMap<BrokerId, ReceivedReport>);

/// A report with the broker process that sent it.
#[derive(Clone, Debug)]
pub(crate) struct ReceivedReport {
    epoch: BrokerEpoch,
    /// When the first heartbeat of this broker epoch arrived.
    pub(crate) first_heard: Duration,
    pub(crate) report: BrokerReport,
}

impl BrokerReports {
    pub(crate) fn insert(&mut self, broker: BrokerRef, report: BrokerReport, now: Duration) {
        let known = self.0.get(&broker.id).filter(|known| known.epoch == broker.epoch);
        let first_heard = known.map_or(now, |known| known.first_heard);
        self.0.insert(broker.id, ReceivedReport { epoch: broker.epoch, first_heard, report });
    }

    /// The brokers whose log directories are all nearly full.
    pub(crate) fn short_of_space(&self) -> BTreeSet<BrokerId> {
        let short = self.0.iter().filter(|(_, received)| received.report.is_short_of_space);
        short.map(|(id, _)| *id).collect()
    }

    /// Whether broker `from` reports that it cannot reach the current process of broker `to`.
    pub(crate) fn is_cut(&self, image: &ClusterImage, from: BrokerId, to: BrokerId) -> bool {
        let epoch = self.get(image, from).and_then(|it| it.report.unreachable.get(&to));
        epoch.is_some_and(|epoch| image.broker(to).is_some_and(|known| known.epoch == *epoch))
    }

    /// The report of the broker's current process.
    pub(crate) fn get(&self, image: &ClusterImage, id: BrokerId) -> Option<&ReceivedReport> {
        let epoch = image.broker(id)?.epoch;
        self.0.get(&id).filter(|received| received.epoch == epoch)
    }
}
