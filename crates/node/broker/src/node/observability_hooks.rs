//! Observability of a node: metrics, readiness and request traces, and the hooks of the services
//! that watch it.

use crate::common::node_context::{BalancerHandle, PipeWorkerHandle};
use crate::network::request_metrics::TracedBatch;
use crate::node::Node;
use crate::observability::metrics::{KafkaSnapshot, RaftStats, ReplicaStats, Snapshot};
use futures_util::future::BoxFuture;
use keld_diagnostics::Request;
use keld_diagnostics::otlp::{Span, SpanId};
use keld_metadata::MetadataVersion;
use keld_metrics::MetricFamily;
use keld_quorum::ActiveController;
use keld_record::batches;
use keld_replication::{Blocking, Partition, ReadFrom, ReadRequest, Role};
use keld_types::{BrokerId, Offset, TopicId, TopicIdPartition, TopicPartition, Uuid};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The maximum number of records per batch whose headers are searched for a trace context.
const RECORDS_MAX: usize = 500;
const PARENTS_MAX: usize = 16;

/// The W3C Trace Context header.
const TRACE_PARENT: &[u8] = b"traceparent";

impl Node {
    /// Registers the balancer whose status this node serves. Only the first call has an effect.
    pub fn set_balancer(&self, balancer: impl BalancerHandle + 'static) {
        self.node_context.balancer.set(Box::new(balancer)).ok();
    }

    /// Registers the worker that runs this node's pipes. Only the first call has an effect.
    pub fn set_pipe_worker(&self, worker: impl PipeWorkerHandle + 'static) {
        self.node_context.pipe_worker.set(Box::new(worker)).ok();
    }

    /// Returns a receiver that is notified after each change of [`Self::image`] and
    /// [`Self::config`].
    pub fn watch_metadata(&self) -> watch::Receiver<Offset> {
        self.node_context.watch_published()
    }

    /// Returns a token that is cancelled when the node shuts down.
    pub fn shutdown_token(&self) -> CancellationToken {
        self.node_context.stop_token()
    }

    /// Starts buffering trace spans for the fraction `ratio` of all requests, and for all slow
    /// requests.
    pub fn trace(&self, ratio: f64) {
        self.dispatch.request_metrics.trace(ratio);
    }

    /// Completes when enough trace spans are buffered that the exporter should drain them.
    pub async fn many_spans(&self) {
        self.dispatch.request_metrics.traces.many().await;
    }

    /// Removes and returns up to `most` of the oldest buffered trace spans. May block, because it
    /// reads each request's records to find the parent spans.
    pub fn take_spans(&self, most: usize) -> Vec<Span> {
        let random = &self.node_context.env.random;
        let taken = self.dispatch.request_metrics.traces.take(most).into_iter();
        let span = |(request, place): (Request, Option<TracedBatch>)| {
            let id =
                SpanId { trace: random.bytes16(), span: random.next_u64().max(1).to_be_bytes() };
            let parents = place.and_then(|place| self.parents(&place)).unwrap_or_default();
            Span { request, id, parents }
        };
        taken.map(span).collect()
    }

    /// The number of trace spans that were dropped because the export buffer was full.
    pub fn dropped_spans(&self) -> u64 {
        self.dispatch.request_metrics.traces.dropped()
    }

    /// The ids of the clients' trace spans in the `traceparent` record headers of a batch.
    fn parents(&self, (name, id, index, offset): &TracedBatch) -> Option<Vec<SpanId>> {
        let partition = match *id {
            Uuid::ZERO => self.partitions.partition(name, *index),
            id => {
                let id = TopicIdPartition { topic_id: TopicId::new(id), partition: *index };
                self.partitions.partition_by_id(id)
            }
        }?;
        let request = ReadRequest {
            offset: *offset,
            bytes_max: 0,
            min_one_batch: true,
            from: ReadFrom::Replica,
            current_leader_epoch: None,
            last_fetched_epoch: None,
        };
        let data = partition.read_anywhere(&request, Blocking::Allowed).ok()?.data?;
        let batch = batches(data.read_all().ok()?).next()?.ok()?;
        let mut parents = Vec::new();
        for record in batch.records().ok()?.take(RECORDS_MAX) {
            let headers = record.ok()?.headers;
            let header = headers.iter().find(|header| header.key == TRACE_PARENT);
            let parent = header.and_then(|it| SpanId::parse(it.value.as_deref()?));
            parents.extend(parent.filter(|parent| !parents.contains(parent)));
            if parents.len() >= PARENTS_MAX {
                break;
            }
        }
        Some(parents)
    }

    /// Collects the node's metrics, except those of consumer lag.
    pub fn metrics(&self) -> Vec<MetricFamily> {
        self.metrics.collect(&self.snapshot())
    }

    #[cfg(test)]
    pub(crate) fn metrics_text(&self) -> String {
        keld_metrics::encode_open_metrics(self.metrics())
    }

    /// Renders the node's metrics under the names that Kafka's JMX exporter uses, in the Prometheus
    /// text format. Includes per-partition metrics only if `has_partitions` is set. Counters start
    /// at the first call.
    pub fn kafka_metrics(&self, has_partitions: bool) -> String {
        let text = self.metrics.render_for_kafka(&self.kafka_snapshot(has_partitions));
        // Sample latency breakdowns for the next scrape.
        self.dispatch.request_metrics.sample();
        text
    }

    /// Measures the lag of the groups that this node coordinates. Waits a few seconds at most for
    /// other brokers.
    pub fn lag_metrics(&self) -> BoxFuture<'_, Vec<MetricFamily>> {
        Box::pin(async move { self.diagnostics.lag().metrics().await })
    }

    /// Renders this node's share of the metrics of `kafka_exporter`: consumer lag and the state of
    /// topics. Includes per-partition metrics only if `has_partitions` is set.
    pub fn kafka_exporter_metrics(&self, has_partitions: bool) -> BoxFuture<'_, String> {
        Box::pin(async move { self.diagnostics.lag().kafka_exporter_metrics(has_partitions).await })
    }

    fn kafka_snapshot(&self, has_partitions: bool) -> KafkaSnapshot {
        let replica = |partition: &Arc<Partition>| {
            let led = match partition.role() {
                Role::Leader(leadership) => Some((leadership.isr.len(), leadership.replicas)),
                Role::Follower { .. } => None,
            };
            let (start, end) =
                partition.offsets().map_or((0, 0), |it| (it.log_start.get(), it.log_end.get()));
            ReplicaStats {
                name: partition.topic_partition().clone(),
                led,
                // Writes need no more replicas than the partition has.
                min_isr: partition
                    .settings()
                    .min_insync_replicas
                    .min(led.map_or(usize::MAX, |it| it.1)),
                is_online: partition.is_online(),
                start,
                end,
                bytes: partition.size_bytes(),
                segments: partition.segment_count(),
            }
        };
        let config = self.node_context.config();
        let status = self.quorum.status();
        let is_leader = status.as_ref().is_some_and(|status| status.is_leader);
        let is_controller = config.roles.controller;
        let raft = status.map(|status| RaftStats {
            state: match (is_leader, is_controller) {
                (true, _) => "leader",
                (false, true) => "follower",
                (false, false) => "observer",
            },
            leader: status.leader.unwrap_or(BrokerId::NONE).get(),
            epoch: status.epoch.get(),
            high_watermark: status.high_watermark.unwrap_or(Offset::NONE).get(),
            end: status.log_end.get(),
            tally: status.tally,
        });
        let mut groups = BTreeMap::new();
        // A coordinator that is still loading counts nothing yet.
        let seen = self.groups.read_all_shards(|shard| {
            shard.see_groups(|_, state| *groups.entry(state).or_default() += 1);
        });
        seen.ok();
        let connections = self.listeners.stats();
        let topics = self.partitions.topics();
        KafkaSnapshot {
            now: self.node_context.env.clock.monotonic(),
            topics: self
                .node_context
                .traffic
                .topics(topics.iter().map(|it| (it.name.clone(), it.id))),
            errors: self.node_context.traffic.errors(),
            lag_max: self.fetchers.lag_max(),
            image: self.node_context.image(),
            node: config.node_id,
            controller: is_controller.then_some(is_leader),
            raft,
            replicas: self.partitions.partitions().iter().map(replica).collect(),
            groups,
            connections: connections
                .map_or(0, |stats| stats.open_connections.load(Ordering::Relaxed)),
            has_partitions,
        }
    }

    /// The reason the node is not ready, or `None` if it is.
    pub fn not_ready(&self) -> Option<String> {
        if self.node_context.is_stopping() {
            return Some("stopping".to_owned());
        }
        let image = self.node_context.image();
        let id = self.node_context.config().node_id;
        if !self.node_context.config().roles.broker {
            let has_version = image.features.level(MetadataVersion::FEATURE_NAME) > 0;
            if has_version && !image.features.metadata_version().has_controller_registration() {
                let is_led = !matches!(self.quorum.active_controller(), ActiveController::Unknown);
                return (!is_led).then(|| "the metadata quorum has no leader".to_owned());
            }
            let is_known = image.controllers.contains_key(&id);
            return (!is_known).then(|| "not registered with the active controller yet".to_owned());
        }
        match image.broker(id) {
            None => Some("not registered with the controller yet".to_owned()),
            Some(broker) if broker.fenced => Some(
                self.lifecycle
                    .fence_reason()
                    .unwrap_or_else(|| "fenced by the controller".to_owned()),
            ),
            Some(_) if self.node_context.is_cut_off() => {
                Some("fenced, and cannot reach the active controller".to_owned())
            }
            Some(_) if !self.logs.dirs.iter().any(|dir| dir.is_online()) => {
                Some("every log directory is offline: see the log for the failed one".to_owned())
            }
            Some(_) => None,
        }
    }

    /// Returns the local replicas that are unhealthy although their log directory is healthy, each
    /// with the reason. Performs file I/O.
    pub fn troubled_partitions(&self) -> Vec<(TopicPartition, String)> {
        self.partitions.troubled()
    }

    /// The metrics that each client instance last pushed (KIP-714): its client instance id and the
    /// OTLP `MetricsData` payload.
    pub fn client_metrics(&self) -> Vec<(Uuid, bytes::Bytes)> {
        self.telemetry.latest()
    }

    fn snapshot(&self) -> Snapshot {
        let image = self.node_context.image();
        let partitions = self.partitions.partitions();
        let own = self.node_context.config().node_id;
        let leaders =
            partitions.iter().filter(|partition| partition.leader_and_epoch().0 == own).count();
        let offline = partitions.iter().filter(|partition| !partition.is_online()).count();
        let lacks_replicas = |partition: &&Arc<Partition>| match partition.role() {
            Role::Leader(leadership) => leadership.isr.len() < leadership.replicas,
            Role::Follower { .. } => false,
        };
        let under_replicated_partitions = partitions.iter().filter(lacks_replicas).count();
        let refuses_writes = |partition: &&Arc<Partition>| match partition.role() {
            Role::Leader(leadership) => {
                leadership.isr.len() < partition.settings().min_insync_replicas
            }
            Role::Follower { .. } => false,
        };
        let directories = self.logs.dirs.iter().map(|dir| {
            let space = self.node_context.env.disk.space(&dir.path).ok();
            (
                dir.path.display().to_string(),
                dir.is_online(),
                space.map_or(0, |space| space.total_bytes),
                space.map_or(0, |space| space.usable_bytes),
            )
        });
        let (telemetry_pushes, telemetry_bytes) = self.telemetry.counts();
        let (mut groups, mut transactions) = (BTreeMap::new(), BTreeMap::new());
        // A coordinator that is still loading counts nothing yet.
        let seen = self.groups.read_all_shards(|shard| {
            shard.see_groups(|kind, state| *groups.entry((kind, state)).or_default() += 1);
        });
        seen.ok();
        let seen = self.transactions.list(|_, info| -> Option<()> {
            *transactions.entry(info.status.name()).or_default() += 1;
            None
        });
        seen.ok();
        let mut snapshot = Snapshot {
            uptime: self
                .node_context
                .env
                .clock
                .monotonic()
                .saturating_sub(self.node_context.opened_at),
            topics: image.topics.len(),
            partitions: partitions.len(),
            leaders,
            offline_partitions: offline,
            under_replicated_partitions,
            under_min_isr_partitions: partitions
                .iter()
                .filter(lacks_replicas)
                .filter(refuses_writes)
                .count(),
            has_quorum_leader: self.quorum.status().is_some_and(|it| it.has_working_leader),
            unclean_truncations: self.fetchers.unclean_truncations(),
            producer_states: partitions.iter().map(|partition| partition.producer_count()).sum(),
            metadata_offset: image.provenance.offset.get(),
            telemetry_pushes,
            telemetry_bytes,
            directories: directories.collect(),
            throttles: self.throttles.stats(self.node_context.env.clock.monotonic()),
            groups,
            transactions,
            mirrors: self.links.mirror_stats(),
            tiering: self.tiering_status.status(),
            failovers: self.links.failover_stats(),
            quotas: self.dispatch.quotas.stats(),
            certificates: self.node_context.certificates(),
            audit: self.audit().iter().flat_map(|audit| audit.counts()).collect(),
            ..Snapshot::default()
        };
        if let Some(stats) = self.listeners.stats() {
            snapshot.connections = stats.open_connections.load(Ordering::Relaxed);
            snapshot.accepted_connections = stats.accepted_connections.load(Ordering::Relaxed);
            snapshot.refused_connections = stats.refused_connections.load(Ordering::Relaxed);
            snapshot.refused_handshakes = stats.refused_handshakes.load(Ordering::Relaxed);
            snapshot.handshakes = stats.handshakes.load(Ordering::Relaxed);
            snapshot.request_memory = (
                stats.request_memory_bytes.load(Ordering::Relaxed),
                stats.request_memory_max_bytes.load(Ordering::Relaxed),
            );
            snapshot.slow_connections = (
                stats.gave_way.load(Ordering::Relaxed),
                stats.late_requests.load(Ordering::Relaxed),
            );
            snapshot.received_bytes = stats.received_bytes.load(Ordering::Relaxed);
            snapshot.sent_bytes = stats.sent_bytes.load(Ordering::Relaxed);
        }
        snapshot
    }
}

#[cfg(test)]
impl Node {
    /// The settings in effect for the node, for partition 0 of `topic` and for `group`, one line
    /// per component. [`Node::config`] shows only that a dynamic option was stored, while this also
    /// shows whether it reached the code that it configures.
    pub(crate) fn applied_settings(&self, topic: &str, group: &str) -> String {
        use crate::coordinators::shares::ShareSettings;
        use keld_types::{GroupId, PartitionIndex};

        let parts = self.publisher.parts();
        let partition = self.partitions.partition(topic, PartitionIndex::new(0));
        let throttles = self.throttles.stats(self.node_context.env.clock.monotonic());
        let throttles: Vec<_> = throttles.iter().map(|it| (it.kind, it.limit)).collect();
        let cordoned = self.logs.dirs.iter().filter(|dir| dir.is_cordoned());
        let cordoned: Vec<_> = cordoned.map(|dir| &dir.path).collect();
        let (limits, security) = self.listeners.settings();
        let cluster = self.groups.cluster();
        let to_controllers = self.node_context.peers.to_controllers.options();
        let components: [(&str, &dyn std::fmt::Debug); 18] = [
            ("partition", &partition.map(|partition| partition.settings())),
            ("mirror epoch", &cluster.mirror_epoch(topic).map(|it| it.get())),
            ("schemas", &self.schemas.of(topic)),
            ("topic quotas", &parts.quotas.of_topic(topic)),
            ("consumer group", &cluster.settings(group)),
            ("share group", &cluster.share_settings(group)),
            ("share partition", &ShareSettings::of(&self.node_context, &GroupId::new(group))),
            ("streams group", &cluster.streams_settings(group)),
            ("cleaner", &self.cleaner.config()),
            ("cordoned", &cordoned),
            ("fetchers", &self.fetchers.busy_count()),
            ("throttles", &throttles),
            ("connections", &limits),
            ("listeners", &security.listeners),
            ("to brokers", &self.node_context.peers.to_brokers.options()),
            ("controller login", &to_controllers.login.as_ref().map(|it| it.reveal())),
            ("slow requests", &parts.request_metrics.log_from_ns()),
            ("links", &self.links.configs()),
        ];
        components.map(|(name, settings)| format!("{name}: {settings:?}\n")).concat()
    }
}
