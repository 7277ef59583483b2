//! Retries logs that did not open. The publisher does it between two metadata updates, so that no
//! update deletes or changes a replica meanwhile.

use super::Publisher;
use crate::data_plane::replicas::logs::directory_selection::{OpenRequest, ReplicaHistory};
use keld_env::Monotonic;
use keld_metadata::{ClusterDelta, ClusterImage, LoadedDelta};
use keld_quorum::{Publication, Publications};
use keld_replication::Partition;
use std::sync::Arc;
use std::time::Duration;

/// The interval between attempts to open a log.
const REOPEN_INTERVAL: Duration = Duration::from_secs(10);

impl Publisher {
    /// Waits for the next metadata update. `reopen_at` keeps the time of the next attempt between
    /// calls.
    pub(super) async fn next_publication(
        self: &Arc<Self>,
        publications: &mut Publications,
        reopen_at: &mut Option<Monotonic>,
    ) -> Option<Publication> {
        let clock = &self.node_context.env.clock;
        loop {
            let unopened = self.parts.logs.unopened().into_iter();
            let unopened: Vec<_> =
                unopened.filter_map(|id| self.parts.partitions.partition_by_id(id)).collect();
            if unopened.is_empty() || self.node_context.is_stopping() {
                return publications.recv().await;
            }

            let due = *reopen_at.get_or_insert_with(|| clock.monotonic() + REOPEN_INTERVAL);
            tokio::select! {
                biased;
                () = clock.sleep_until(due) => {}
                next = publications.recv() => return next,
            }
            *reopen_at = None;
            // Boxed, because it holds a second copy of the large future of `publish`.
            Box::pin(self.reopen(unopened)).await;
        }
    }

    async fn reopen(self: &Arc<Self>, partitions: Vec<Arc<Partition>>) {
        let image = ClusterImage::clone(&self.node_context.image());
        let local = self.node_context.config().node_id;
        let mut delta = ClusterDelta::new(&image);
        for partition in partitions {
            let Some(registration) = image.partition(partition.id()) else { continue };
            let wanted = OpenRequest {
                partition: partition.topic_partition().clone(),
                topic_id: partition.topic_id(),
                assigned: registration.directory(local),
                history: ReplicaHistory::of(registration, local, true),
                config: partition.settings().log.clone(),
            };
            let logs = Arc::clone(&self.parts.logs);
            let opened = self.node_context.env.block("open", move || logs.reopen(&wanted)).await;
            let Some(log) = opened.flatten() else { continue };

            tracing::info!(partition = %partition.topic_partition(), "partition is online again");
            self.parts.fetchers.stop(&partition);
            partition.set_online(log);
            delta.changed_partitions.insert(partition.id());
        }

        // The replicas take their roles, and report their directories, as after any change.
        if !delta.changed_partitions.is_empty() {
            self.publish(&LoadedDelta { before: image.clone(), after: image, delta }).await;
        }
    }
}
