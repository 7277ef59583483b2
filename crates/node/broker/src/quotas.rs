//! Client quotas on bytes, request time, topic mutations and connection rate, and per-topic quotas
//! on the total produce and consume rates.
//!
//! A client over its quota gets an immediate response with the throttle time, and its connection is
//! then muted for that long. Without quotas nothing is counted, and a request costs one atomic
//! load. The same flag enables client sampling ([`Watching`]).

mod limits;
mod topics;
mod usage;
mod witnesses;

use crate::facts::Facts;
use arc_swap::ArcSwap;
use keld_config::{QuotaConfig, QuotaWindow};
use keld_diagnostics::Subject;
use keld_env::Monotonic;
use keld_metadata::LoadedDelta;
use keld_types::{TopicId, TopicName, Uuid};
pub(crate) use limits::{Kind, Who};
use limits::{Limit, Limits};
use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use topics::TopicLimits;
pub(crate) use usage::Pause;
use usage::{Rate, Tokens};
pub(crate) use witnesses::Asked;
use witnesses::{Reasons, Witness};

/// Lock shards of the usage table.
const SHARDS: usize = 16;
/// Maximum entities exported as metrics, highest usage first.
const FIGURES_MAX: usize = 500;
/// Table size from which idle entries are evicted.
const SWEEP_MIN: usize = 256;

/// A node's quota limits and their usage.
#[derive(Debug)]
pub(crate) struct Quotas {
    facts: Arc<Facts>,
    /// Whether requests must be metered, and the reasons why.
    are_set: AtomicBool,
    reasons: Reasons,
    limits: ArcSwap<Limits>,
    /// The version of `limits`, incremented on each change.
    changes: AtomicU64,
    topics: ArcSwap<TopicLimits>,
    hasher: RandomState,
    shards: [Mutex<Shard>; SHARDS],
    connections: Mutex<HashMap<IpAddr, Rate>>,
}

#[derive(Debug, Default)]
struct Shard {
    used: HashMap<Key, Arc<Mutex<Used>>>,
    sweep_at: usize,
}

/// The quota kind and the entity it applies to.
type Key = (Kind, Whose);

/// The entity that shares a quota.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Whose {
    /// A user and a client id; empty where it is all of them together.
    Client(Box<str>, Box<str>),
    /// All clients of a topic.
    Topic(Box<str>),
    /// All clients from an IP address.
    Address(IpAddr),
}

/// The client or topic to charge.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Taker<'a> {
    Client(Who<'a>),
    Topic(&'a str),
}

#[derive(Debug, Default)]
struct Used {
    rate: Rate,
    tokens: Tokens,
    /// The limit at the last use.
    limit: f64,
}

/// An entity's quota usage, for metrics.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct QuotaFigure {
    /// Kafka's name of the quota.
    pub(crate) quota: &'static str,
    pub(crate) whose: Whose,
    pub(crate) limit: f64,
    /// 1 at the limit, more beyond it.
    pub(crate) used_ratio: f64,
}

/// An active client sampling session. Dropping it ends the sampling.
#[derive(Debug)]
pub(crate) struct Watching {
    quotas: Arc<Quotas>,
    pub(crate) witness: Arc<Witness>,
}

impl Drop for Watching {
    fn drop(&mut self) {
        self.quotas.reasons.remove(&self.witness, &self.quotas.are_set);
    }
}

/// A limit and the time at which it is evaluated.
#[derive(Clone, Copy)]
struct Measure {
    quota: &'static str,
    limit: f64,
    window: QuotaWindow,
    now_ms: i64,
}

impl Measure {
    fn pause(self, wait: Duration) -> Pause {
        Pause { wait, quota: self.quota, limit: self.limit as u64 }
    }
}

/// A handle to a limit and the usage of the entities that share it.
#[derive(Debug)]
pub(crate) struct Line {
    quota: &'static str,
    limit: f64,
    window: QuotaWindow,
    used: Arc<Mutex<Used>>,
}

impl Line {
    fn with<T>(&self, now: Monotonic, look: impl FnOnce(&mut Used, Measure) -> T) -> T {
        let Self { quota, limit, window, .. } = *self;
        let mut used = locked(&self.used);
        used.limit = limit;
        look(&mut used, Measure { quota, limit, window, now_ms: ms(now) })
    }

    /// Records usage and returns the throttle time.
    pub(crate) fn charge(&self, kind: Kind, amount: f64, now: Monotonic) -> Pause {
        let longest = match kind {
            // Request time is throttled for at most one sample window.
            Kind::Time => Duration::from_secs(self.window.sample_seconds.into()),
            Kind::Produce | Kind::Consume | Kind::Mutations => Duration::MAX,
        };
        self.with(now, |used, measure| {
            let Measure { limit, window, now_ms, .. } = measure;
            used.rate.record(amount, window, now_ms);
            measure.pause(used.rate.excess(0.0, limit, window, now_ms).min(longest))
        })
    }
}

impl Quotas {
    pub(crate) fn new(facts: &Arc<Facts>) -> Arc<Self> {
        Arc::new(Self {
            facts: Arc::clone(facts),
            are_set: AtomicBool::new(false),
            reasons: Reasons::default(),
            limits: ArcSwap::default(),
            changes: AtomicU64::new(0),
            topics: ArcSwap::default(),
            hasher: RandomState::new(),
            shards: Default::default(),
            connections: Mutex::default(),
        })
    }

    /// Applies quota changes from a metadata update.
    pub(crate) fn follow(&self, loaded: &LoadedDelta) {
        let image = &loaded.after;
        let of_clients = !Arc::ptr_eq(&loaded.before.client_quotas, &image.client_quotas);
        if of_clients {
            self.limits.store(Arc::new(Limits::new(image)));
            self.changes.fetch_add(1, Ordering::Release);
        }
        let of_topics = self.topics.load().after(&self.facts.config(), loaded);
        if of_clients || of_topics.is_some() {
            of_topics.into_iter().for_each(|topics| self.topics.store(Arc::new(topics)));
            let are_set = !image.client_quotas.is_empty() || !self.topics.load().is_empty();
            self.reasons.limit(are_set, &self.are_set);
        }
    }

    /// Whether requests must be metered, because of a quota or client sampling.
    pub(crate) fn are_set(&self) -> bool {
        self.are_set.load(Ordering::Relaxed)
    }

    /// Samples the requests of a client or topic until the result is dropped.
    pub(crate) fn watch(self: &Arc<Self>, about: Subject) -> Watching {
        let now = self.facts.env.clock.monotonic();
        let witness = self.reasons.add(about, now, &self.are_set);
        Watching { quotas: Arc::clone(self), witness }
    }

    /// Whether client sampling is active.
    pub(crate) fn are_watched(&self) -> bool {
        self.reasons.are_watched()
    }

    /// Reports a completed request to the active samplers. A throttled request is also kept for
    /// samplers that start during its throttle time.
    pub(crate) fn tell(&self, asked: Asked) {
        self.reasons.tell(asked, self.facts.env.clock.monotonic());
    }

    pub(crate) fn now(&self) -> Monotonic {
        self.facts.env.clock.monotonic()
    }

    /// Resolves a topic given by name or id.
    pub(crate) fn topic_name(&self, name: &str, id: Uuid) -> TopicName {
        match id {
            Uuid::ZERO => TopicName::new(name),
            id => {
                let image = self.facts.image_now();
                image
                    .topic_by_id(TopicId::new(id))
                    .map_or_else(|| TopicName::new(id.to_string()), |topic| topic.name.clone())
            }
        }
    }

    /// Whether any topic has a quota.
    pub(crate) fn have_topics(&self) -> bool {
        !self.topics.load().is_empty()
    }

    fn now_ms(&self) -> i64 {
        ms(self.now())
    }

    /// Resolves a topic given by name or id, if it has a quota of this kind.
    pub(crate) fn limited_topic(&self, kind: Kind, name: &str, id: Uuid) -> Option<TopicName> {
        let topics = self.topics.load();
        if topics.is_empty() {
            return None;
        }
        let name = match id {
            Uuid::ZERO => TopicName::new(name),
            id => self.facts.image_now().topic_by_id(TopicId::new(id))?.name.clone(),
        };
        topics.of(kind, name.as_str()).map(|_| name)
    }

    /// The version of the client limits. A [`Line`] is valid until it changes.
    pub(crate) fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// The usage handle of a client or topic, if it has a limit.
    pub(crate) fn line(&self, kind: Kind, taker: Taker<'_>) -> Option<Line> {
        let (quota, limit, whose) = match taker {
            Taker::Client(who) => {
                let limits = self.limits.load();
                let Limit { value, user, client } = limits.of(kind, who)?;
                (kind.key(), value, Whose::Client(user.into(), client.into()))
            }
            Taker::Topic(name) => {
                let value = self.topics.load().of(kind, name)?;
                (TopicLimits::option(kind), value, Whose::Topic(name.into()))
            }
        };
        let config = self.facts.config();
        let key: Key = (kind, whose);
        let place = usize::try_from(self.hasher.hash_one(&key) % SHARDS as u64).unwrap_or(0);
        let mut shard = locked(self.shards.get(place)?);
        if shard.used.len() >= shard.sweep_at.max(SWEEP_MIN) {
            let (clients, controller) = (config.quotas.clients, config.quotas.controller);
            let now_ms = self.now_ms();
            shard.used.retain(|_, used| {
                let is_held = Arc::strong_count(used) > 1;
                let mut used = locked(used);
                is_held
                    || !used.rate.is_empty(clients, now_ms)
                    || !used.tokens.is_idle(controller, now_ms)
            });
            shard.sweep_at = shard.used.len() * 2;
        }
        let used = Arc::clone(shard.used.entry(key).or_default());
        Some(Line { quota, limit, window: window(&config.quotas, kind), used })
    }

    /// Runs `look` on the usage, if there is a limit.
    fn with<T>(
        &self,
        kind: Kind,
        taker: Taker<'_>,
        look: impl FnOnce(&mut Used, Measure) -> T,
    ) -> Option<T> {
        Some(self.line(kind, taker)?.with(self.now(), look))
    }

    /// Records usage of a topic quota and returns the throttle time.
    pub(crate) fn charge_topic(&self, kind: Kind, name: &str, amount: f64) -> Pause {
        let line = self.line(kind, Taker::Topic(name));
        line.map(|line| line.charge(kind, amount, self.now())).unwrap_or_default()
    }

    /// Charges all amounts if all of them fit, otherwise returns the throttle time. An idle entity
    /// is allowed any amount, because a batch cannot be split.
    pub(crate) fn take(&self, kind: Kind, shares: &[(Taker<'_>, f64)]) -> Pause {
        let pause = |(taker, amount): &(Taker<'_>, f64)| {
            let pause = self.with(kind, *taker, |used, measure| {
                let Measure { limit, window, now_ms, .. } = measure;
                let is_idle = used.rate.is_empty(window, now_ms);
                let wait = used.rate.excess(*amount, limit, window, now_ms);
                measure.pause(if is_idle { Duration::ZERO } else { wait })
            });
            pause.unwrap_or_default()
        };
        let longest = shares.iter().map(pause).max().unwrap_or_default();
        if longest.wait.is_zero() {
            for (taker, amount) in shares {
                self.with(kind, *taker, |used, Measure { window, now_ms, .. }| {
                    used.rate.record(*amount, window, now_ms);
                });
            }
        }
        longest
    }

    /// The burst size: the largest amount that causes no throttling.
    pub(crate) fn at_once(&self, kind: Kind, taker: Taker<'_>) -> Option<i32> {
        let most = self.with(kind, taker, |_, Measure { limit, window, .. }| {
            limit * f64::from(window.samples - 1) * f64::from(window.sample_seconds)
        });
        most.map(|most| most.clamp(1.0, f64::from(i32::MAX)) as i32)
    }

    /// Takes mutation tokens. `Err` rejects the mutation with the time to wait first. `Ok` allows
    /// it with the time to throttle afterwards.
    pub(crate) fn mutate(
        &self,
        who: Who<'_>,
        count: f64,
        is_strict: bool,
    ) -> Result<Duration, Duration> {
        let mutated = self.with(
            Kind::Mutations,
            Taker::Client(who),
            |used, Measure { limit, window, now_ms, .. }| {
                let debt = used.tokens.debt(limit, window, now_ms);
                if is_strict && !debt.is_zero() {
                    return Err(debt);
                }
                used.tokens.take(count, limit, window, now_ms);
                let debt = used.tokens.debt(limit, window, now_ms);
                Ok(if is_strict { Duration::ZERO } else { debt })
            },
        );
        mutated.unwrap_or(Ok(Duration::ZERO))
    }

    /// How long to delay a new connection from `address` before closing it. Zero accepts it.
    pub(crate) fn connect(&self, address: IpAddr) -> Duration {
        let address = address.to_canonical();
        let Some(limit) = self.limits.load().of_ip(address) else { return Duration::ZERO };
        let (window, now_ms) = (self.facts.config().quotas.clients, self.now_ms());
        let mut connections = locked(&self.connections);
        if connections.len() >= SWEEP_MIN {
            connections.retain(|_, rate| !rate.is_empty(window, now_ms));
        }
        let rate = connections.entry(address).or_default();
        let wait = rate.excess(1.0, limit, window, now_ms);
        if wait.is_zero() {
            rate.record(1.0, window, now_ms);
        }
        wait.min(Duration::from_secs(window.sample_seconds.into()))
    }

    /// The quota usage of recently active entities, highest first.
    pub(crate) fn figures(&self) -> Vec<QuotaFigure> {
        let (config, now_ms) = (self.facts.config(), self.now_ms());
        let mut figures = Vec::new();
        for shard in &self.shards {
            for ((kind, whose), used) in &locked(shard).used {
                let used = &mut *locked(used);
                let window = window(&config.quotas, *kind);
                let used_ratio = match kind {
                    Kind::Mutations => used.tokens.ratio(used.limit, window, now_ms),
                    Kind::Produce | Kind::Consume | Kind::Time => {
                        used.rate.ratio(used.limit, window, now_ms)
                    }
                };
                let (quota, limit) = (kind.key(), used.limit);
                figures.push(QuotaFigure { quota, whose: whose.clone(), limit, used_ratio });
            }
        }
        let limits = self.limits.load();
        let mut connections = locked(&self.connections);
        figures.extend(connections.iter_mut().filter_map(|(address, rate)| {
            let limit = limits.of_ip(*address)?;
            let used_ratio = rate.ratio(limit, config.quotas.clients, now_ms);
            let (quota, whose) = ("connection_creation_rate", Whose::Address(*address));
            Some(QuotaFigure { quota, whose, limit, used_ratio })
        }));
        drop(connections);
        let nearest = |one: &QuotaFigure, other: &QuotaFigure| {
            let by_use = other.used_ratio.total_cmp(&one.used_ratio);
            by_use.then_with(|| (one.quota, &one.whose).cmp(&(other.quota, &other.whose)))
        };
        figures.sort_by(nearest);
        figures.truncate(FIGURES_MAX);
        figures
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn ms(time: Monotonic) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}

fn window(config: &QuotaConfig, kind: Kind) -> QuotaWindow {
    match kind {
        Kind::Mutations => config.controller,
        Kind::Produce | Kind::Consume | Kind::Time => config.clients,
    }
}
