//! Request metrics: latency per API, and a breakdown of the slowest requests of the last hour.
//!
//! A request that is not slow costs one clock read, two additions and two comparisons. The
//! breakdown is derived on demand from timestamps that waiting handlers already have ([`WaitKind`]).

mod latency_histogram;
mod trace_span_buffer;
mod wait_times;

use crate::common::node_context::NodeContext;
use crate::network::request_context::RequestContext;
use keld_diagnostics::{LatencyBreakdown, Request, SLOW_MIN, SlowRequest, SlowRequestLog};
use keld_env::Monotonic;
use keld_types::{TopicId, Uuid};
use keld_wire::{ApiKey, Response};
pub(crate) use latency_histogram::{BUCKETS, Latency};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
pub(crate) use trace_span_buffer::{FirstRange, TracedBatch, Traces};
pub(crate) use wait_times::WaitKind;

/// Maximum slow-request log lines per second. More logging would slow requests further.
const LOG_LINES_PER_SECOND_MAX: u32 = 20;

/// The number of requests per API whose latency breakdown is recorded after each scrape of the
/// Kafka-compatible metrics.
const SAMPLE_SIZE: u64 = 1_000;

/// Latency histograms for all APIs.
#[derive(Debug)]
pub(crate) struct ApiLatencies {
    /// The latency histograms of each API, indexed by API key.
    apis: Vec<Option<ApiLatency>>,
}

/// Latency histograms of one API.
#[derive(Debug)]
pub(crate) struct ApiLatency {
    key: ApiKey,
    /// The histogram of the time from a request's last byte until its response is ready.
    pub(crate) total: Latency,
    /// The histogram of the time that requests spend being processed on this node, measured on a
    /// sample of requests. Waiting time is excluded and goes to the histogram in the field
    /// `remote`.
    pub(crate) local: Latency,
    pub(crate) remote: Latency,
    /// The histogram of the time that a response is queued behind earlier ones on its connection,
    /// from a sample of requests.
    pub(crate) queued: Latency,
    /// The latency in nanoseconds from which a completed request is examined further, for sampling,
    /// logging or tracing.
    inspect_from_ns: AtomicU64,
    /// The latency in nanoseconds above which a request is among this API's slowest of the last
    /// hour.
    slow_from_ns: AtomicU64,
    /// How many more requests of this API should have their latency breakdown sampled.
    wanted: AtomicU64,
}

/// Records request latencies, slow requests and trace samples.
#[derive(Debug)]
pub(crate) struct RequestMetrics {
    node_context: Arc<NodeContext>,
    times: Arc<ApiLatencies>,
    slowest: Mutex<SlowRequestLog>,
    /// The buffer of requests to be exported as trace spans.
    pub(crate) traces: Traces,
    /// The latency in nanoseconds above which a request is logged as slow.
    log_from_ns: AtomicU64,
    logged: Mutex<LogWindow>,
}

/// The rate limit state for slow-request log lines: the lines written in the current second, and
/// the number suppressed since the last line.
#[derive(Debug, Default)]
struct LogWindow {
    second: u64,
    lines: u32,
    kept_back: u64,
}

/// Timer for an in-flight request.
#[derive(Clone, Copy)]
pub(crate) struct RequestTimer<'a> {
    pub(crate) request_metrics: &'a Arc<RequestMetrics>,
    /// When the last byte of the request arrived.
    pub(crate) began: Monotonic,
}

fn ns(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

impl RequestTimer<'_> {
    /// Records the latency of a completed request. `response` is `None` if the response is not
    /// available as a `Response` value.
    #[inline]
    pub(crate) fn note(
        self,
        context: &RequestContext,
        response: Option<&Response>,
        (waited, file): (&WaitKind, Option<FirstRange<'_>>),
    ) {
        let now = self.request_metrics.node_context.env.clock.monotonic();
        let Some(api) = self.request_metrics.times.of(context.api_key) else { return };
        let took_ns = ns(now.saturating_sub(self.began));
        api.total.observe_ns(took_ns);
        if let Some(response) = response {
            self.request_metrics.node_context.traffic.record_response(context.api_key, response);
        }
        if took_ns >= api.inspect_from_ns.load(Ordering::Relaxed) {
            let spent = waited.spent(context.api_key, self.began, now);
            self.inspect(api, context, (response, file), &spent);
        }
    }

    #[cold]
    fn inspect(
        self,
        api: &ApiLatency,
        context: &RequestContext,
        (response, file): (Option<&Response>, Option<FirstRange<'_>>),
        spent: &LatencyBreakdown,
    ) {
        let Self { request_metrics, began } = self;
        if api.is_wanted() {
            api.local.observe(spent.handled);
            api.queued.observe(spent.queue);
            api.remote.observe(spent.disk + spent.replicas + spent.others + spent.data);
        }
        let own_ns = ns(spent.own());
        let is_logged = own_ns >= request_metrics.log_from_ns.load(Ordering::Relaxed);
        let is_slow = is_logged
            || (own_ns >= api.slow_from_ns.load(Ordering::Relaxed) && !spent.is_long_poll());
        let is_traced =
            request_metrics.traces.wants(is_slow, &*request_metrics.node_context.env.random);
        if is_slow || is_traced {
            let mut request = Request {
                id: (context.connection_id, began),
                at_ms: request_metrics.wall_ms(began),
                api: context.api_key.name(),
                client: context.client_id().to_owned(),
                user: context.principal.name().to_owned(),
                host: context.host(),
                topics: response.map_or_else(Vec::new, |response| request_metrics.topics(response)),
                spent: *spent,
            };
            let billed = &request_metrics.node_context.traffic.billed;
            if request.topics.iter().any(|topic| billed.is_object(topic)) {
                // Followers get an object topic's records only once the store has them.
                request.spent.store = std::mem::take(&mut request.spent.replicas);
            }
            request.shorten();
            if is_logged {
                request_metrics.log(&request);
            }
            if is_traced {
                request_metrics.traces.add(
                    request.clone(),
                    response.and_then(|it| trace_span_buffer::place(it, file)),
                );
            }
            if is_slow {
                request_metrics.keep(api, request);
            }
        }
        request_metrics.update_threshold(api);
    }
}

impl ApiLatencies {
    pub(crate) fn new(apis: impl IntoIterator<Item = ApiKey>) -> Arc<Self> {
        let mut by_key = Vec::new();
        for key in apis {
            let place = Self::index(key);
            by_key.resize_with(by_key.len().max(place + 1), || None);
            if let Some(slot) = by_key.get_mut(place) {
                *slot = Some(ApiLatency::new(key));
            }
        }
        Arc::new(Self { apis: by_key })
    }

    pub(crate) fn of(&self, key: ApiKey) -> Option<&ApiLatency> {
        self.apis.get(Self::index(key))?.as_ref()
    }

    /// Kafka's keys are dense, and Keld's own is far above them.
    fn index(key: ApiKey) -> usize {
        match key {
            ApiKey::KeldNode => 0,
            kafka => usize::from(kafka.code().unsigned_abs()) + 1,
        }
    }

    pub(crate) fn apis(&self) -> impl Iterator<Item = &ApiLatency> {
        self.apis.iter().flatten()
    }
}

impl ApiLatency {
    pub(crate) fn new(key: ApiKey) -> Self {
        Self {
            key,
            total: Latency::default(),
            local: Latency::default(),
            remote: Latency::default(),
            queued: Latency::default(),
            inspect_from_ns: AtomicU64::new(ns(SLOW_MIN)),
            slow_from_ns: AtomicU64::new(ns(SLOW_MIN)),
            wanted: AtomicU64::new(0),
        }
    }

    pub(crate) fn name(&self) -> &'static str {
        self.key.name()
    }

    /// Whether to sample this request's latency breakdown. Decrements the number of requests still
    /// to be sampled.
    fn is_wanted(&self) -> bool {
        let less = |wanted: u64| wanted.checked_sub(1);
        self.wanted.try_update(Ordering::Relaxed, Ordering::Relaxed, less).is_ok()
    }
}

impl RequestMetrics {
    pub(crate) fn new(node_context: Arc<NodeContext>, times: Arc<ApiLatencies>) -> Arc<Self> {
        let request_metrics = Self {
            node_context,
            times,
            slowest: Mutex::default(),
            traces: Traces::default(),
            log_from_ns: AtomicU64::new(u64::MAX),
            logged: Mutex::default(),
        };
        request_metrics.configure();
        Arc::new(request_metrics)
    }

    /// Applies the configured latency threshold for logging slow requests.
    pub(crate) fn configure(&self) {
        let from = self.node_context.config().log_slow_requests;
        self.log_from_ns.store(from.map_or(u64::MAX, ns), Ordering::Relaxed);
        self.times.apis().for_each(|api| self.update_threshold(api));
    }

    /// The latency in nanoseconds from which requests are logged.
    #[cfg(test)]
    pub(crate) fn log_from_ns(&self) -> u64 {
        self.log_from_ns.load(Ordering::Relaxed)
    }

    /// The number of requests of an API in each latency bucket, since the node started.
    pub(crate) fn latency_counts(&self, key: ApiKey) -> [u64; BUCKETS] {
        self.times.of(key).map_or([0; BUCKETS], |api| api.total.counts())
    }

    /// Starts recording the latency breakdown of the next `SAMPLE_SIZE` requests of each API.
    pub(crate) fn sample(&self) {
        for api in self.times.apis() {
            api.wanted.store(SAMPLE_SIZE, Ordering::Relaxed);
            self.update_threshold(api);
        }
    }

    /// Starts buffering trace spans for the fraction `ratio` of all requests, and for all slow
    /// requests.
    pub(crate) fn trace(&self, ratio: f64) {
        self.traces.begin(ratio);
        self.times.apis().for_each(|api| self.update_threshold(api));
    }

    /// Recomputes the latency threshold of `api`. A request that takes at least that long is
    /// considered for sampling, slow-request logging and tracing.
    fn update_threshold(&self, api: &ApiLatency) {
        let slow = api.slow_from_ns.load(Ordering::Relaxed);
        let from = match api.wanted.load(Ordering::Relaxed) {
            0 if !self.traces.is_sampling() => slow.min(self.log_from_ns.load(Ordering::Relaxed)),
            _ => 0,
        };
        api.inspect_from_ns.store(from, Ordering::Relaxed);
    }

    /// Converts a monotonic instant to wall-clock time.
    pub(crate) fn wall_ms(&self, then: Monotonic) -> i64 {
        let clock = &self.node_context.env.clock;
        let ago = clock.monotonic().saturating_sub(then);
        clock.wall_ms() - i64::try_from(ago.as_millis()).unwrap_or_default()
    }

    fn keep(&self, api: &ApiLatency, request: Request) {
        let from = self.slowest.lock().add(request);
        api.slow_from_ns.store(ns(from), Ordering::Relaxed);
    }

    /// Records a request whose client was throttled by a quota.
    pub(crate) fn paused(&self, key: ApiKey, mut request: Request) {
        request.shorten();
        if let Some(api) = self.times.of(key) {
            self.keep(api, request);
            self.update_threshold(api);
        }
    }

    /// Records that sending a response to the client took `took`.
    pub(crate) fn sent(&self, connection_id: u64, took: Duration) {
        let since = self.node_context.env.clock.monotonic().saturating_sub(took);
        self.slowest.lock().sent(connection_id, since, took);
    }

    /// Removes the entries older than one hour from the list of the slowest requests.
    pub(crate) fn sweep(&self) {
        let kept = self.slowest.lock().sweep(self.node_context.env.clock.wall_ms());
        for (name, from) in kept {
            if let Some(api) = self.times.apis().find(|api| api.name() == name) {
                api.slow_from_ns.store(ns(from), Ordering::Relaxed);
                self.update_threshold(api);
            }
        }
    }

    /// The slowest requests of the last hour.
    pub(crate) fn slowest(&self) -> Vec<SlowRequest> {
        self.sweep();
        self.slowest.lock().all().map(SlowRequest::from).collect()
    }

    /// The topics named in a response.
    fn topics(&self, response: &Response) -> Vec<String> {
        let image = self.node_context.image_now();
        let name = |name: &str, id: Uuid| match id {
            Uuid::ZERO => name.to_owned(),
            id => {
                let topic = image.topic_by_id(TopicId::new(id));
                topic.map_or_else(|| id.to_string(), |topic| topic.name.as_str().to_owned())
            }
        };
        macro_rules! names {
            ($topics:expr, |$topic:ident| $name:expr) => {
                $topics.iter().take(keld_diagnostics::TOPICS_MAX).map(|$topic| $name).collect()
            };
        }
        match response {
            Response::Produce(it) => {
                names!(it.responses, |topic| name(&topic.name, topic.topic_id))
            }
            Response::Fetch(it) => names!(it.responses, |topic| name(&topic.topic, topic.topic_id)),
            Response::ListOffsets(it) => names!(it.topics, |topic| topic.name.to_string()),
            Response::OffsetCommit(it) => {
                names!(it.topics, |topic| name(&topic.name, topic.topic_id))
            }
            Response::CreateTopics(it) => names!(it.topics, |topic| topic.name.to_string()),
            Response::CreatePartitions(it) => names!(it.results, |topic| topic.name.to_string()),
            _ => Vec::new(),
        }
    }

    fn log(&self, request: &Request) {
        let kept_back = {
            let mut logged = self.logged.lock();
            let second = self.node_context.env.clock.monotonic().as_secs();
            if logged.second != second {
                (logged.second, logged.lines) = (second, 0);
            }
            if logged.lines >= LOG_LINES_PER_SECOND_MAX {
                logged.kept_back += 1;
                return;
            }
            logged.lines += 1;
            std::mem::take(&mut logged.kept_back)
        };
        let parts = request.spent.parts().into_iter().filter(|(_, time)| !time.is_zero());
        let spent: Vec<_> =
            parts.map(|(name, time)| format!("{name} {:.1} ms", ms(time))).collect();
        tracing::warn!(
            api = request.api, client_id = request.client, user = request.user, host = %request.host,
            topics = request.topics.join(","), ms = ms(request.spent.made()),
            spent = spent.join(", "), kept_back = (kept_back > 0).then_some(kept_back),
            "slow request"
        );
    }
}

/// Converts a duration to milliseconds, rounded to three decimals.
fn ms(time: Duration) -> f64 {
    (time.as_secs_f64() * 1e6).round() / 1e3
}
