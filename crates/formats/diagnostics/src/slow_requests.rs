//! The slowest requests of the last hour for each API, with a breakdown of their latency.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// The number of slowest requests that the slow request log keeps for each API.
const REQUESTS_PER_API: usize = 10;

/// The minimum latency for a request to count as slow.
pub const SLOW_MIN: Duration = Duration::from_millis(1);

/// The minimum latency for a long poll to count as slow, excluding its wait for new records or
/// group members. It is higher than for other requests, because just waking up an idle long poll
/// can take a few milliseconds.
pub(crate) const LONG_POLL_SLOW_MIN: Duration = Duration::from_millis(100);

/// The maximum number of topic names that the slow request log keeps per request.
pub const TOPICS_MAX: usize = 10;

/// The maximum length of a client ID or user name, in bytes.
const NAME_MAX: usize = 200;

const HOUR_MS: i64 = 3_600_000;

/// The longest delay between a response becoming ready and a socket write blocking, for which the
/// slow request log still attributes the blocked write to that response.
const UNSENT_MAX: Duration = Duration::from_millis(20);

/// The breakdown of a request's latency.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LatencyBreakdown {
    /// Time queued behind earlier responses on the same connection.
    pub queue: Duration,
    /// Time spent processing the request on this node.
    pub handled: Duration,
    /// Time waiting for this node's disk.
    pub disk: Duration,
    /// Time waiting for other replicas to fetch the records.
    pub replicas: Duration,
    /// Time waiting for the object store to have the records, and for followers to download them.
    pub store: Duration,
    /// Time waiting for other components, such as the controller or a coordinator's log.
    pub others: Duration,
    /// Time waiting for new records or for group members. Such waits are normal and do not make a
    /// request slow.
    pub data: Duration,
    /// Time throttled by a client quota.
    pub quota: Duration,
    /// Time until the client had read the response.
    pub sent: Duration,
}

/// A completed request, with its client and latency breakdown.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    /// The request's unique key: the connection ID and the arrival time on the node's monotonic
    /// clock.
    pub id: (u64, Duration),
    /// The arrival time, in Unix milliseconds.
    pub at_ms: i64,
    /// The API name.
    pub api: &'static str,
    /// The client ID.
    pub client: String,
    /// The authenticated user.
    pub user: String,
    /// The client's IP address.
    pub host: IpAddr,
    /// The names of the topics in the response to this request.
    pub topics: Vec<String>,
    /// The latency breakdown.
    pub spent: LatencyBreakdown,
}

/// The ten slowest requests of each API in the last hour.
#[derive(Debug, Default)]
pub struct SlowRequestLog(BTreeMap<&'static str, Vec<Request>>);

impl LatencyBreakdown {
    /// Returns each phase of the request's latency as a name and a duration.
    pub fn parts(&self) -> [(&'static str, Duration); 9] {
        [
            ("queue", self.queue),
            ("handled", self.handled),
            ("disk", self.disk),
            ("replicas", self.replicas),
            ("store", self.store),
            ("others", self.others),
            ("data", self.data),
            ("quota", self.quota),
            ("sent", self.sent),
        ]
    }

    /// Returns the time until the response was ready, excluding throttling and sending.
    pub fn made(&self) -> Duration {
        let Self { queue, handled, disk, replicas, store, others, data, .. } = self;
        [queue, handled, disk, replicas, store, others, data].into_iter().sum()
    }

    /// Returns the latency by which the slow request log ranks the request. It includes throttling,
    /// and excludes long-poll waits and sending the response.
    pub fn own(&self) -> Duration {
        self.made().saturating_sub(self.data) + self.quota
    }

    /// Whether the request is a long poll that was not slow: it mostly waited for new records or
    /// group members, and the rest of its latency is below `LONG_POLL_SLOW_MIN`.
    pub fn is_long_poll(&self) -> bool {
        self.data > self.own() && self.own() < LONG_POLL_SLOW_MIN
    }

    fn is_throttled(&self) -> bool {
        self.quota * 2 > self.own()
    }
}

impl Request {
    /// Truncates the request's client ID and user name to `NAME_MAX` bytes, and its topic list to
    /// `TOPICS_MAX` entries.
    pub fn shorten(&mut self) {
        for name in [&mut self.client, &mut self.user] {
            name.truncate(name.floor_char_boundary(NAME_MAX));
        }
        self.topics.truncate(TOPICS_MAX);
    }
}

impl SlowRequestLog {
    /// Adds `request` to the slow request log if it is among the slowest of its Kafka API. Returns
    /// the latency that the next request of that API must reach to be added.
    ///
    /// A throttled client is throttled on every request, so only its slowest throttled request is
    /// kept.
    pub fn add(&mut self, request: Request) -> Duration {
        let kept = self.0.entry(request.api).or_default();
        let is_throttled = request.spent.is_throttled();
        let is_same = |known: &Request| {
            known.spent.is_throttled()
                && (&known.client, &known.user) == (&request.client, &request.user)
        };
        let own = request.spent.own();
        if let Some(known) = kept.iter_mut().find(|known| known.id == request.id) {
            // The request was already recorded as slow and has now been throttled.
            known.spent.quota = request.spent.quota;
        } else if let Some(at) = kept.iter().position(|known| is_throttled && is_same(known)) {
            if let Some(known) = kept.get_mut(at).filter(|known| known.spent.own() < own) {
                *known = request;
            }
        } else {
            kept.push(request);
        }
        kept.sort_by_key(|known| std::cmp::Reverse(known.spent.own()));
        kept.truncate(REQUESTS_PER_API);
        threshold(kept)
    }

    /// Records how long sending a response was blocked, if its request is in the slow request log.
    /// `connection` is the connection ID, `since` is when the socket write blocked, and `took` is
    /// how long it stayed blocked.
    pub fn sent(&mut self, connection: u64, since: Duration, took: Duration) {
        let is_it = |known: &&mut Request| {
            let made = known.id.1 + known.spent.made();
            known.id.0 == connection && made <= since && since - made < UNSENT_MAX
        };
        if let Some(known) = self.0.values_mut().flatten().find(is_it) {
            known.spent.sent = took;
        }
    }

    /// Drops the slow requests that are older than an hour. Returns, for each API, the latency that
    /// a request must now reach to be kept.
    pub fn sweep(&mut self, now_ms: i64) -> Vec<(&'static str, Duration)> {
        let sweep = |(api, kept): (&&'static str, &mut Vec<Request>)| {
            kept.retain(|request| now_ms - request.at_ms < HOUR_MS);
            (*api, threshold(kept))
        };
        self.0.iter_mut().map(sweep).collect()
    }

    /// Returns all requests in the slow request log, grouped by API and slowest first.
    pub fn all(&self) -> impl Iterator<Item = &Request> {
        self.0.values().flatten()
    }
}

fn threshold(kept: &[Request]) -> Duration {
    let last = kept.get(REQUESTS_PER_API - 1).map(|last| last.spent.own());
    last.unwrap_or_default().max(SLOW_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn request(number: u32, spent: LatencyBreakdown) -> Request {
        Request {
            id: (1, MS * number),
            at_ms: number.into(),
            api: "Produce",
            client: "loader".to_owned(),
            user: "anna".to_owned(),
            host: IpAddr::from([10, 0, 0, 1]),
            topics: Vec::new(),
            spent,
        }
    }

    fn disk(ms: u32) -> LatencyBreakdown {
        LatencyBreakdown { disk: MS * ms, data: MS * 900, ..LatencyBreakdown::default() }
    }

    fn kept(slowest: &SlowRequestLog) -> Vec<u128> {
        slowest.all().map(|request| request.spent.own().as_millis()).collect()
    }

    #[test]
    fn the_slowest_requests_of_the_last_hour_are_kept() {
        let mut slowest = SlowRequestLog::default();
        let thresholds: Vec<Duration> =
            (1..=12).map(|number| slowest.add(request(number, disk(number * 10)))).collect();
        assert_eq!((thresholds[8], thresholds[9], thresholds[11]), (SLOW_MIN, MS * 10, MS * 30));
        assert_eq!(kept(&slowest), [120, 110, 100, 90, 80, 70, 60, 50, 40, 30]);
        assert_eq!(slowest.sweep(HOUR_MS + 11), [("Produce", SLOW_MIN)]);
        assert_eq!(kept(&slowest), [120]);
    }

    #[test]
    fn throttled_requests_do_not_evict_other_slow_requests() {
        let mut slowest = SlowRequestLog::default();
        let quota = |ms: u32| LatencyBreakdown { quota: MS * ms, ..LatencyBreakdown::default() };
        slowest.add(request(1, disk(50)));
        for number in 2..20 {
            slowest.add(request(number, quota(number * 100)));
        }
        assert_eq!(kept(&slowest), [1_900, 50]);
        slowest.add(request(1, quota(30)));
        assert_eq!(kept(&slowest), [1_900, 80], "the same request, which was told to wait");
    }

    #[test]
    fn response_send_time_is_added_to_the_matching_request() {
        let mut slowest = SlowRequestLog::default();
        slowest.add(request(5, disk(50)));
        for (connection, since, took) in [(2, 955, 1), (1, 980, 2), (1, 950, 3), (1, 956, 4)] {
            slowest.sent(connection, MS * since, MS * took);
        }
        assert_eq!(slowest.all().next().map(|request| request.spent.sent), Some(MS * 4));
    }
}
