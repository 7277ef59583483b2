//! Injects faults into both clusters while the operator asks for them, and restarts ended nodes.

use super::super::nodes::{Slot, host};
use super::oracle::{Oracle, Side};
use keld_env::sim::{Crash, Simulation, SplitMix};
use keld_env::{Clock as _, Monotonic};
use std::time::Duration;

/// How long a source leader stays cut off from its cluster when the test script asks for that. It
/// is long enough for the leader to be replaced and for two of the link's end offset checks to time
/// out after that.
const SPLIT_DURATION: Duration = Duration::from_secs(18);

pub(super) struct Faults {
    random: SplitMix,
    /// The mean time between faults, in milliseconds.
    interval_ms: u64,
    next: Monotonic,
    /// The injected network partitions: the pairs of hosts that cannot reach each other, and the
    /// time at which each partition ends.
    cuts: Vec<(Vec<(String, String)>, Monotonic)>,
    pub(super) count: u64,
}

impl Faults {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = SplitMix::new(seed ^ 0x6c69_6e6b);
        let interval_ms = 1500 + random.below(4000);
        Self { random, interval_ms, next: Duration::ZERO, cuts: Vec::new(), count: 0 }
    }

    /// Ends the faults that are over, and injects the next one if it is due.
    pub(super) fn step(
        &mut self,
        simulation: &mut Simulation,
        slots: &mut [Slot],
        oracle: &Oracle,
    ) -> Result<(), String> {
        let now = simulation.clock().monotonic();
        for slot in slots.iter_mut() {
            if slot.heals_at.is_some_and(|until| until <= now) {
                slot.heal();
            }
            match slot.failure() {
                Some((reason, false)) => return Err(format!("node {} failed: {reason}", slot.id)),
                Some((_, true)) => drop(slot.end(&Crash::Killed, now)),
                None if slot.has_stopped(now) => {
                    slot.end(&Crash::Killed, now + Duration::from_millis(self.random.below(6000)));
                }
                None => {}
            }
            slot.start(simulation);
        }
        let cuts = self.cuts.len();
        self.cuts.retain(|(_, until)| *until > now);
        let mut has_changed = self.cuts.len() != cuts;
        if let Some(source) = oracle.faulty_source().filter(|_| now >= self.next) {
            self.next = now + Duration::from_millis(self.random.below(2 * self.interval_ms));
            self.inject(now, source, slots, oracle);
            has_changed = true;
        }
        let leader = oracle.state().leader_to_replace.take();
        if let Some(id) = leader {
            self.split(id, now + SPLIT_DURATION, oracle);
            has_changed = true;
        }
        if has_changed {
            simulation.net().heal();
            for (one, other) in self.cuts.iter().flat_map(|(pairs, _)| pairs) {
                simulation.net().partition(one, other);
            }
        }
        Ok(())
    }

    /// Partitions the network so that source broker `id` and the mirror cluster are cut off from
    /// the rest of the source cluster. The broker is replaced as leader without knowing it, and is
    /// the only source broker that the link reaches.
    fn split(&mut self, id: i32, until: Monotonic, oracle: &Oracle) {
        let source = Side::of(id);
        let minority: Vec<i32> = source.other().nodes().chain([id]).collect();
        let majority = source.nodes().filter(|other| *other != id);
        let pairs = majority.flat_map(|a| minority.iter().map(move |b| (host(a), host(*b))));
        // Cut clients off too: records that the old leader cannot commit would reveal that it is
        // stale.
        self.cuts.push((pairs.chain([("client".to_owned(), host(id))]).collect(), until));
        self.count += 1;
        let until = until.as_secs_f64();
        oracle
            .note(&format!("node {id} and the link are cut off from the source until {until:.1}"));
    }

    fn inject(&mut self, now: Monotonic, source: Side, slots: &mut [Slot], oracle: &Oracle) {
        let until = now + Duration::from_millis(200 + self.random.below(8000));
        let slot = &mut slots[self.random.below(slots.len() as u64) as usize];
        let id = slot.id;
        let mut cut = |one: &[i32], other: &[i32], until| {
            let pairs = one.iter().flat_map(|a| other.iter().map(|b| (host(*a), host(*b))));
            self.cuts.push((pairs.collect(), until));
        };
        let nodes = |side: Side| side.nodes().collect::<Vec<i32>>();
        let others =
            |side: Side, id: i32| side.nodes().filter(|it| *it != id).collect::<Vec<i32>>();
        let fault = match self.random.below(7) {
            0 => slot.end(&Crash::Killed, until).then(|| format!("node {id} is killed")),
            1 => slot.end(&Crash::PowerLossAll, until).then(|| format!("node {id} loses power")),
            2 => slot.stop(now).then(|| format!("node {id} is stopped")),
            3 => slot.pause().then(|| {
                slot.heals_at = Some(until);
                format!("node {id} is paused")
            }),
            4 => {
                cut(&nodes(Side::West), &nodes(Side::East), until);
                Some("the clusters are disconnected".to_owned())
            }
            5 => {
                cut(&[id], &others(Side::of(id), id), until);
                Some(format!("node {id} is cut off from its cluster"))
            }
            _ => {
                let id = source.nodes().start() + 1 + self.random.below(2) as i32;
                return self.split(id, until + Duration::from_secs(4), oracle);
            }
        };
        if let Some(fault) = fault {
            self.count += 1;
            oracle.note(&format!("{fault} until {:.1}", until.as_secs_f64()));
        }
    }
}
