//! The slowest requests of the last hour, a few of each API, with how their time was spent.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// Requests of each API that are kept.
const KEPT: usize = 10;

/// What is quicker is not slow, however little else there was.
pub const SLOW_MIN: Duration = Duration::from_millis(1);

/// Topics of a request that are named.
pub const TOPICS_MAX: usize = 10;

/// Bytes of a name that somebody gives himself.
const NAME_MAX: usize = 200;

const HOUR_MS: i64 = 3_600_000;

/// An answer is on its way at most so long after it was made.
const UNSENT_MAX: Duration = Duration::from_millis(20);

/// How the time of a request was spent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Spent {
    /// Behind the answers to earlier requests of its connection.
    pub queue: Duration,
    /// By this node's processor.
    pub handled: Duration,
    /// Until this node's disk had written or read.
    pub disk: Duration,
    /// Until other replicas had the records.
    pub replicas: Duration,
    /// For others, such as the controller, or the log of a coordinator.
    pub others: Duration,
    /// For records that were to come, or members of a group: nobody's fault.
    pub data: Duration,
    /// For a quota that its client had used up.
    pub quota: Duration,
    /// Until its client had taken the answer.
    pub sent: Duration,
}

/// A request that is answered.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    /// Its connection, and when it came on the node's own clock: no other has both.
    pub id: (u64, Duration),
    /// When it came, in milliseconds since 1970.
    pub at_ms: i64,
    /// What was asked for.
    pub api: &'static str,
    /// What its client calls itself.
    pub client: String,
    /// Who it is.
    pub user: String,
    /// Where it is.
    pub host: IpAddr,
    /// Topics that the answer is about.
    pub topics: Vec<String>,
    /// How its time was spent.
    pub spent: Spent,
}

/// See the module.
#[derive(Debug, Default)]
pub struct Slowest(BTreeMap<&'static str, Vec<Request>>);

impl Spent {
    /// Each part by its name.
    pub fn parts(&self) -> [(&'static str, Duration); 8] {
        [
            ("queue", self.queue),
            ("handled", self.handled),
            ("disk", self.disk),
            ("replicas", self.replicas),
            ("others", self.others),
            ("data", self.data),
            ("quota", self.quota),
            ("sent", self.sent),
        ]
    }

    /// Until the answer was made.
    pub fn made(&self) -> Duration {
        let Self { queue, handled, disk, replicas, others, data, .. } = self;
        [queue, handled, disk, replicas, others, data].into_iter().sum()
    }

    /// What counts for being slow: whoever waits for records wants to wait.
    pub fn own(&self) -> Duration {
        self.made().saturating_sub(self.data) + self.quota
    }

    fn is_for_a_quota(&self) -> bool {
        self.quota * 2 > self.own()
    }
}

impl Request {
    /// Gives names and topics their bounds.
    pub fn shorten(&mut self) {
        for name in [&mut self.client, &mut self.user] {
            name.truncate(name.floor_char_boundary(NAME_MAX));
        }
        self.topics.truncate(TOPICS_MAX);
    }
}

impl Slowest {
    /// Keeps a request if it is one of the slowest. From how long on the next one of its API would be.
    ///
    /// Of a client that waits for its quotas only the longest is kept: it does so with every request.
    pub fn add(&mut self, request: Request) -> Duration {
        let kept = self.0.entry(request.api).or_default();
        let is_for_a_quota = request.spent.is_for_a_quota();
        let is_same = |known: &Request| {
            known.spent.is_for_a_quota()
                && (&known.client, &known.user) == (&request.client, &request.user)
        };
        let own = request.spent.own();
        if let Some(known) = kept.iter_mut().find(|known| known.id == request.id) {
            // It was slow, and then told to wait.
            known.spent.quota = request.spent.quota;
        } else if let Some(at) = kept.iter().position(|known| is_for_a_quota && is_same(known)) {
            if let Some(known) = kept.get_mut(at).filter(|known| known.spent.own() < own) {
                *known = request;
            }
        } else {
            kept.push(request);
        }
        kept.sort_by_key(|known| std::cmp::Reverse(known.spent.own()));
        kept.truncate(KEPT);
        least(kept)
    }

    /// The client of a connection took its answer, which was held up since then, only after so long.
    pub fn sent(&mut self, connection: u64, since: Duration, took: Duration) {
        let is_it = |known: &&mut Request| {
            let made = known.id.1 + known.spent.made();
            known.id.0 == connection && made <= since && since - made < UNSENT_MAX
        };
        if let Some(known) = self.0.values_mut().flatten().find(is_it) {
            known.spent.sent = took;
        }
    }

    /// Forgets what is older than an hour. From how long on requests of each API are kept now.
    pub fn sweep(&mut self, now_ms: i64) -> Vec<(&'static str, Duration)> {
        let sweep = |(api, kept): (&&'static str, &mut Vec<Request>)| {
            kept.retain(|request| now_ms - request.at_ms < HOUR_MS);
            (*api, least(kept))
        };
        self.0.iter_mut().map(sweep).collect()
    }

    /// All that are kept, the slowest of each API first.
    pub fn all(&self) -> impl Iterator<Item = &Request> {
        self.0.values().flatten()
    }
}

fn least(kept: &[Request]) -> Duration {
    let last = kept.get(KEPT - 1).map(|last| last.spent.own());
    last.unwrap_or_default().max(SLOW_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn request(number: u32, spent: Spent) -> Request {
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

    fn disk(ms: u32) -> Spent {
        Spent { disk: MS * ms, data: MS * 900, ..Spent::default() }
    }

    fn kept(slowest: &Slowest) -> Vec<u128> {
        slowest.all().map(|request| request.spent.own().as_millis()).collect()
    }

    #[test]
    fn the_slowest_of_an_hour_are_kept() {
        let mut slowest = Slowest::default();
        let least: Vec<Duration> =
            (1..=12).map(|number| slowest.add(request(number, disk(number * 10)))).collect();
        assert_eq!((least[8], least[9], least[11]), (SLOW_MIN, MS * 10, MS * 30));
        assert_eq!(kept(&slowest), [120, 110, 100, 90, 80, 70, 60, 50, 40, 30]);
        assert_eq!(slowest.sweep(HOUR_MS + 11), [("Produce", SLOW_MIN)]);
        assert_eq!(kept(&slowest), [120]);
    }

    #[test]
    fn quotas_leave_room_for_others() {
        let mut slowest = Slowest::default();
        let quota = |ms: u32| Spent { quota: MS * ms, ..Spent::default() };
        slowest.add(request(1, disk(50)));
        for number in 2..20 {
            slowest.add(request(number, quota(number * 100)));
        }
        assert_eq!(kept(&slowest), [1_900, 50]);
        slowest.add(request(1, quota(30)));
        assert_eq!(kept(&slowest), [1_900, 80], "the same request, which was told to wait");
    }

    #[test]
    fn an_answer_is_known_again_when_it_is_sent() {
        let mut slowest = Slowest::default();
        slowest.add(request(5, disk(50)));
        for (connection, since, took) in [(2, 955, 1), (1, 980, 2), (1, 950, 3), (1, 956, 4)] {
            slowest.sent(connection, MS * since, MS * took);
        }
        assert_eq!(slowest.all().next().map(|request| request.spent.sent), Some(MS * 4));
    }
}
