//! Moves an application between two modelled clusters three times, and checks the invariants of
//! `docs/design/simulation.md`. `CutFinder`, `Term`, `TopicOrigin` and the pipes' `State` decide.

mod cluster;
mod destinations;
mod link;
mod log;

use std::fmt::Debug;
use std::ops::Range;

use keld_pipes::{Change, PipeDefinition, TopicOrigin};

use cluster::{CHANGELOG, Cluster, NAME, ORDERS, PARTITIONS, SALES, SCHEMAS};
use destinations::{Destinations, FenceBug, Name};
use link::{Link, partition_cut};
use log::{Entry, PRODUCERS, Record};

const SEEDS: Range<u64> = 0..1000;

/// The most steps that the source runs on after its link has got a cut.
const LOAD_STEPS_MAX: usize = 300;

/// A wait for progress fails after so many steps.
const WAIT_STEPS_MAX: usize = 20_000;

const SKIPPED_SCHEMA_IDS: usize = 10_000;

/// The steps of a takeover after its truncations, one for each partition.
const MOVE_GROUPS: usize = PARTITIONS;
const STORE_ORIGINS: usize = PARTITIONS + 1;
const IMPORT_PIPES: usize = PARTITIONS + 2;
const STORE_TERM: usize = PARTITIONS + 3;

#[derive(Debug)]
struct Violation {
    invariant: u8,
    problem: &'static str,
}

type Checked<T = ()> = Result<T, Violation>;

fn require(is_true: bool, invariant: u8, problem: &'static str) -> Checked {
    if is_true { Ok(()) } else { Err(Violation { invariant, problem }) }
}

fn offset(index: usize) -> i64 {
    index.try_into().unwrap()
}

fn index(offset: impl TryInto<usize, Error: Debug>) -> usize {
    offset.try_into().unwrap()
}

struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005);
        self.0 = self.0.wrapping_add(1_442_695_040_888_963_407);
        index(self.0 >> 33) % bound
    }

    fn within(&mut self, range: Range<usize>) -> usize {
        range.start + self.below(range.len())
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Site {
    Primary,
    Standby,
}

struct World {
    random: Random,
    now: usize,
    primary: Cluster,
    /// A mirror of the primary, or between a takeover and its failback the former primary.
    standby: Cluster,
    link: Link,
    /// The share of its steps in which each mirror fetches, in quarters.
    fetch_rates: [usize; PARTITIONS],
    destinations: Destinations,
    has_producers: bool,
    /// The number of states in which a crash of the primary was checked.
    crashes: usize,
    /// The number of mirrored offsets that failovers have dropped.
    dropped: usize,
}

impl World {
    fn new(seed: u64, bug: Option<FenceBug>) -> Self {
        let mut primary = Cluster::new("east", 1);
        let definition = PipeDefinition::default();
        primary.change(&Change::Import { name: NAME.to_owned(), definition, ownership: None });
        primary.change(&Change::Resume(NAME.to_owned()));

        let mut destinations = Destinations::default();
        destinations.bug = bug;
        Self {
            random: Random(seed),
            now: 0,
            primary,
            standby: Cluster::new("west", 2),
            link: Link::default(),
            fetch_rates: [0; PARTITIONS],
            destinations,
            has_producers: true,
            crashes: 0,
            dropped: 0,
        }
    }

    /// A failover, the way home by promotion or failover, and another failover (invariant 6).
    fn run(&mut self) -> Checked {
        self.destinations.missed_term = self.random.within(1..8).try_into().unwrap();
        for is_planned in [false, self.random.below(3) > 0, false] {
            self.fail_back();
            self.mirror_under_load()?;
            if is_planned {
                self.promote()?;
            } else {
                self.fail_over()?;
            }
            self.catch_up()?;
        }
        Ok(())
    }

    fn fail_back(&mut self) {
        self.standby.change(&Change::Depose("failed back".to_owned()));
        self.standby.stop();
        for (log, source) in self.standby.topics.logs.iter_mut().zip(&self.primary.topics.logs) {
            log.follow(source);
        }
        self.link = Link::default();
        self.fetch_rates = [(); PARTITIONS].map(|()| self.random.within(1..5));
    }

    fn mirror_under_load(&mut self) -> Checked {
        self.has_producers = true;
        let schemas = self.primary.topics.logs[SCHEMAS].end();
        self.mirror_until(|it| {
            it.link.cut.is_some() && it.standby.topics.logs[SCHEMAS].end() >= schemas
        })?;

        let crash = self.now + self.random.below(LOAD_STEPS_MAX);
        self.mirror_until(|it| it.now >= crash)
    }

    /// After each step that changes the standby, checks the result of a crash of the primary there.
    fn mirror_until(&mut self, is_done: impl Fn(&Self) -> bool) -> Checked {
        for _ in 0..WAIT_STEPS_MAX {
            if is_done(self) {
                return Ok(());
            }
            if self.random.below(2) == 0 {
                self.run_application(Site::Primary)?;
            } else if self.run_link() && self.link.cut.is_some() {
                self.crashes += 1;
                self.link.check(&self.primary, &self.standby.topics)?;
            }
        }
        require(false, 5, "the link does not catch up")
    }

    fn run_application(&mut self, site: Site) -> Checked {
        self.now += 1;
        let Self { random, now, destinations, .. } = self;
        let cluster = if site == Site::Primary { &mut self.primary } else { &mut self.standby };
        match random.below(100) {
            0..8 if self.has_producers => {
                let order = Record { key: random.below(2), value: *now };
                cluster.append(random.within(ORDERS), Entry::Plain(order));
            }
            8 if self.has_producers => {
                destinations.give_name(Name::Schema(cluster.take_schema_id(1, *now)), *now)?;
            }
            9..11 => {
                let log = &mut cluster.topics.logs[random.within(CHANGELOG)];
                log.compact(log.stable());
            }
            11 if random.below(3) == 0 => {
                cluster.coordinator_epoch += 1;
                cluster.journal.clear();
                cluster.is_sink_running = false;
            }
            12..15 if cluster.runs_pipes() => {
                destinations.send_events(cluster, random.within(SALES))?;
            }
            15..25 if cluster.runs_pipes() => {
                destinations.run_sink(cluster, random.within(SALES))?
            }
            25.. => cluster.run_task(random.below(PRODUCERS), *now, random),
            _ => {}
        }
        Ok(())
    }

    /// Returns whether the mirrors or the cut have changed.
    fn run_link(&mut self) -> bool {
        self.now += 1;
        match self.random.below(500) {
            0 => self.link.restart(),
            1..10 => {
                let partition = self.random.within(CHANGELOG);
                self.standby.topics.logs[partition].compact(self.link.hold(partition));
                return true;
            }
            10..250 => {
                let partition = self.random.below(PARTITIONS);
                let mirror = &mut self.standby.topics.logs[partition];
                let missing = &self.primary.topics.logs[partition].entries[mirror.end()..];
                if !missing.is_empty() && self.random.below(4) < self.fetch_rates[partition] {
                    let count = self.random.within(1..missing.len() + 3);
                    mirror.entries.extend(missing.iter().take(count));
                    return true;
                }
            }
            _ => {
                let before = self.link.cut.as_ref().map(|it| (it.time_ms, it.partitions.clone()));
                self.link.collect(&mut self.primary, &self.standby.topics, self.now);
                return before
                    != self.link.cut.as_ref().map(|it| (it.time_ms, it.partitions.clone()));
            }
        }
        false
    }

    fn promote(&mut self) -> Checked {
        self.has_producers = false;
        self.primary.change(&Change::Pause(NAME.to_owned()));
        self.mirror_until(|it| it.primary.ending().next().is_none())?;

        let stopped = offset(self.now);
        let ends = |cluster: &Cluster| cluster.topics.logs.each_ref().map(log::Log::end);
        self.mirror_until(|it| {
            ends(&it.primary) == ends(&it.standby)
                && it.link.cut.as_ref().unwrap().time_ms > stopped
        })?;
        self.take_over(false)?;
        require(ends(&self.primary) == ends(&self.standby), 5, "a promotion has lost records")
    }

    fn fail_over(&mut self) -> Checked {
        let is_only_cut_off = self.random.below(2) == 0;
        self.take_over(is_only_cut_off)
    }

    /// Runs the command, which can crash after any step and is then repeated.
    fn take_over(&mut self, is_primary_running: bool) -> Checked {
        let cut = self.link.cut.clone().unwrap();
        let mirrors = self.standby.topics.clone();
        let mirrored_pipes = self.primary.pipes.clone();

        let mut step = 0;
        while step <= STORE_TERM {
            if is_primary_running {
                self.run_application(Site::Primary)?;
            }
            let standby = &mut self.standby;
            match step {
                MOVE_GROUPS => standby.topics.move_groups(&cut),
                STORE_ORIGINS => {
                    let origin = TopicOrigin::new(
                        standby.topic_id.to_string(),
                        self.primary.topic_id.to_string(),
                        standby.topics.logs.iter().map(|it| offset(it.stable())).collect(),
                        mirrored_pipes.origins.get(NAME),
                    );
                    standby.change(&Change::Origins(vec![(NAME.to_owned(), origin)]));
                }
                IMPORT_PIPES => standby.change(&Change::Import {
                    name: NAME.to_owned(),
                    definition: mirrored_pipes.pipes[NAME].clone(),
                    ownership: None,
                }),
                STORE_TERM => {
                    let source = (self.primary.id, &mirrored_pipes);
                    standby.change(&Change::Term(standby.pipes.next_term(standby.id, source)));
                }
                _ => standby.topics.logs[step].end_at(index(partition_cut(&cut, step).end)),
            }
            step = if self.random.below(16) == 0 { 0 } else { step + 1 };
        }

        let standby = &mut self.standby;
        standby.leader_epoch = self.primary.leader_epoch + 1;
        for (log, mirror) in standby.topics.logs.iter_mut().zip(&mirrors.logs) {
            self.dropped += mirror.end() - log.end();
            log.abort_open_transactions(standby.leader_epoch);
        }
        if self.has_producers {
            standby.take_schema_id(SKIPPED_SCHEMA_IDS, 0);
        }
        standby.change(&Change::Resume(NAME.to_owned()));

        self.link.check_kept(&self.primary, &mirrors, &self.standby.topics)?;
        std::mem::swap(&mut self.primary, &mut self.standby);
        Ok(())
    }

    /// Runs the new primary beside the former one, which has returned with its producers.
    fn catch_up(&mut self) -> Checked {
        for _ in 0..self.random.below(LOAD_STEPS_MAX) {
            let site = if self.random.below(2) == 0 { Site::Primary } else { Site::Standby };
            self.run_application(site)?;
        }

        self.has_producers = false;
        let is_idle = |it: &Cluster| it.ending().next().is_none() && it.topics.has_caught_up();
        for _ in 0..WAIT_STEPS_MAX {
            if is_idle(&self.primary) {
                break;
            }
            self.run_application(Site::Primary)?;
        }
        require(is_idle(&self.primary), 1, "the new primary does not catch up")?;

        // The first call may only start the sink.
        for partition in SALES.chain(SALES) {
            self.destinations.run_sink(&mut self.primary, partition)?;
        }
        require(self.primary.runs_pipes(), 3, "the fence has stopped the new primary")?;
        self.primary.topics.whole_transactions()?;
        self.primary.topics.check_outputs()?;
        self.destinations.check_table(&self.primary)
    }
}

/// The invariant that the first failing seed breaks.
fn broken_invariant(bug: Option<FenceBug>) -> Option<u8> {
    SEEDS.into_iter().find_map(|seed| World::new(seed, bug).run().err()).map(|it| it.invariant)
}

#[test]
fn the_invariants_hold_through_a_failover_a_failback_and_another_failover() {
    let mut crashes = 0;
    let mut dropped = 0;
    let mut refusals = 0;
    for seed in SEEDS {
        let mut world = World::new(seed, None);
        if let Err(Violation { invariant, problem }) = world.run() {
            panic!("seed {seed}, step {}: invariant {invariant}: {problem}", world.now);
        }
        crashes += world.crashes;
        dropped += world.dropped;
        refusals += world.destinations.refusals;
    }

    // A model that never gets into these states would prove nothing.
    let counts = format!("{crashes} crashes, {dropped} dropped offsets, {refusals} refused sinks");
    println!("{counts}");
    assert!(crashes > 30_000 && dropped > 1_000 && refusals > 1_000, "only {counts}");
}

#[cfg(debug_assertions)]
#[test]
fn a_cut_that_begins_at_too_late_a_mark_is_caught() {
    use keld_types::InjectedBug;

    InjectedBug::plant(Some(InjectedBug::CutIgnoresEarlierMarks));
    let broken = broken_invariant(None);
    InjectedBug::plant(None);
    assert!(broken.is_some());
}

#[test]
fn a_fence_that_admits_a_former_primary_is_caught() {
    for bug in [FenceBug::PredecessorsOmitted, FenceBug::OnlyFirstTermFenced] {
        assert_eq!(broken_invariant(Some(bug)), Some(3), "{bug:?}");
    }
}
