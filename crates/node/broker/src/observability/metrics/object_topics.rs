//! Metrics of topics with `keld.durability=object`. A broker without work for them has no samples.

use keld_diagnostics::TieringStatus;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

type Labels = Vec<(&'static str, String)>;
type Gauges = Family<Labels, Gauge>;
type Counters = Family<Labels, Counter>;

#[derive(Debug, Default)]
pub(super) struct ObjectTopicMetrics {
    uncovered: Gauges,
    mixed: Gauges,
    stalled: Gauges,
    sweep_blocked: Gauges,
    rounds: Counters,
    round_bytes: Counters,
    failed_downloads: Counters,
}

impl ObjectTopicMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let all = Self::default();
        for (name, help, family) in [
            (
                "object_uncovered_partitions",
                "Led partitions of an object topic whose acknowledged records a restore could lack",
                &all.uncovered,
            ),
            (
                "object_mixed_transactions",
                "1 if an object topic recently shared a transaction with another kind of topic",
                &all.mixed,
            ),
            (
                "object_rounds_stalled",
                "1 while object topics refuse writes because a round cannot be stored",
                &all.stalled,
            ),
            (
                "object_sweep_blocked",
                "1 while the deletion of old rounds is overdue",
                &all.sweep_blocked,
            ),
        ] {
            registry.register(name, help, family.clone());
        }
        for (name, help, family) in [
            ("object_rounds", "Rounds of object topics that this broker stored", &all.rounds),
            (
                "object_round_download_errors",
                "Rounds that this follower could not download, and fetched from the leader",
                &all.failed_downloads,
            ),
        ] {
            registry.register(name, help, family.clone());
        }
        let help = "Size of the rounds that this broker stored";
        registry.register_with_unit("object_round", help, Unit::Bytes, all.round_bytes.clone());
        all
    }

    pub(super) fn set(&self, status: &TieringStatus) {
        self.uncovered.clear();
        self.mixed.clear();
        for topic in &status.object_topics {
            let count = topic.led_partitions.saturating_sub(topic.covered_partitions);
            self.uncovered.get_or_create(&vec![("topic", topic.topic.clone())]).set(count.into());
        }

        let Some(store) = &status.store else { return };
        let Some(rounds) = &store.rounds else { return };
        let location = vec![("store", store.location.clone())];
        for topic in &rounds.mixed_topics {
            self.mixed.get_or_create(&vec![("topic", topic.clone())]).set(1);
        }
        self.stalled.get_or_create(&location).set(rounds.stalled_since_ms.is_some().into());
        self.sweep_blocked.get_or_create(&location).set(rounds.sweep_obstacle.is_some().into());
        for (family, total) in [
            (&self.rounds, rounds.rounds),
            (&self.round_bytes, rounds.bytes),
            (&self.failed_downloads, rounds.failed_downloads),
        ] {
            let counter = family.get_or_create(&location);
            counter.inc_by(total.saturating_sub(counter.get()));
        }
    }
}
