//! The faults of the tiered storage simulation, and their injection.

use crate::tests::simulation::nodes::{Slot, State, host};
use keld_env::sim::{Crash, Simulation, SplitMix};
use keld_env::{Clock as _, Monotonic};
use keld_object_store::sim::{Outage, SimBucket, SimFaults};
use std::time::Duration;

/// A kind of fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::tests::simulation) enum Fault {
    Kill,
    PowerLoss,
    PowerLossOfAll,
    Stop,
    Pause,
    /// One node cannot reach the others, but still reaches the store and the clients.
    Isolation,
    /// A partition is reassigned to other brokers. The fault injector only picks this fault, and
    /// its caller sends the reassignment request.
    Reassignment,
    StoreOutage,
}

const FAULTS: [Fault; 8] = [
    Fault::Kill,
    Fault::PowerLoss,
    Fault::PowerLossOfAll,
    Fault::Stop,
    Fault::Pause,
    Fault::Isolation,
    Fault::Reassignment,
    Fault::StoreOutage,
];

/// The kinds of faults that this simulation run may inject, and the faults that are currently in
/// effect.
#[derive(Debug)]
pub(in crate::tests::simulation) struct Faults {
    random: SplitMix,
    kinds: Vec<Fault>,
    /// The faults that the simulated object store injects while it is not completely unavailable.
    store: SimFaults,
    outage_ends_at: Option<Monotonic>,
    isolation_ends_at: Option<Monotonic>,
}

impl Faults {
    pub(in crate::tests::simulation) fn new(mut random: SplitMix) -> Self {
        let mut kinds: Vec<Fault> = FAULTS.into_iter().filter(|_| random.below(2) == 0).collect();
        if kinds.is_empty() {
            kinds.push(Fault::Kill);
        }
        // A store that responds at once, such as a directory, gives other interleavings.
        let SimFaults { delay_max, .. } =
            if random.below(3) == 0 { SimFaults::INSTANT } else { SimFaults::default() };
        let mut percent = || [0, 0, 3, 12][random.below(4) as usize];
        let store = SimFaults {
            delay_max,
            error_percent: percent(),
            lost_response_percent: percent() / 2,
            late_percent: percent() / 2,
            damage_percent: percent() * 2,
            outage: None,
        };
        Self { random, kinds, store, outage_ends_at: None, isolation_ends_at: None }
    }

    pub(in crate::tests::simulation) fn below(&mut self, bound: u64) -> u64 {
        self.random.below(bound)
    }

    pub(in crate::tests::simulation) fn start(&self, bucket: &SimBucket) {
        bucket.set_faults(self.store);
    }

    /// Injects a random fault, and returns it with a description.
    pub(in crate::tests::simulation) fn inject(
        &mut self,
        simulation: &Simulation,
        slots: &mut [Slot],
        bucket: &SimBucket,
    ) -> (Fault, String) {
        let now = simulation.clock().monotonic();
        let fault = self.kinds[self.random.below(self.kinds.len() as u64) as usize];
        let until = now + Duration::from_millis(50 + self.below(3500));
        let at = self.below(slots.len() as u64) as usize;
        let mut subject = format!("node {}", slots[at].id);
        match fault {
            Fault::Kill => drop(slots[at].end(&Crash::Killed, until)),
            Fault::PowerLoss => drop(slots[at].end(&self.power_loss(), until)),
            Fault::PowerLossOfAll => {
                for slot in slots {
                    slot.end(&self.power_loss(), now + Duration::from_millis(200));
                }
            }
            Fault::Stop => drop(slots[at].stop(now)),
            Fault::Pause => {
                slots[at].pause();
                slots[at].heals_at = Some(until);
            }
            Fault::Isolation => {
                simulation.net().heal();
                for other in slots.iter().filter(|other| other.id != slots[at].id) {
                    simulation.net().block(&host(slots[at].id), &host(other.id));
                    simulation.net().block(&host(other.id), &host(slots[at].id));
                }
                self.isolation_ends_at = Some(until);
            }
            Fault::Reassignment => {}
            Fault::StoreOutage => {
                let outages = [Outage::Down, Outage::Denied, Outage::Full, Outage::Hang];
                let outage = outages[self.below(4) as usize];
                bucket.set_faults(SimFaults { outage: Some(outage), ..self.store });
                self.outage_ends_at = Some(until);
                subject = format!("{outage:?}");
            }
        }
        (fault, format!("{fault:?} ({subject}) until {:.3}", until.as_secs_f64()))
    }

    /// Ends the injected faults whose duration has elapsed.
    pub(in crate::tests::simulation) fn expire(
        &mut self,
        simulation: &Simulation,
        slots: &mut [Slot],
        bucket: &SimBucket,
    ) {
        let now = simulation.clock().monotonic();
        if self.outage_ends_at.take_if(|at| *at <= now).is_some() {
            bucket.set_faults(self.store);
        }
        if self.isolation_ends_at.take_if(|at| *at <= now).is_some() {
            simulation.net().heal();
        }
        for slot in slots {
            if slot.heals_at.is_some_and(|at| at <= now) {
                slot.heal();
            }
            if slot.has_stopped(now) {
                slot.end(&Crash::Killed, now + Duration::from_millis(self.below(2000)));
            }
        }
    }

    pub(in crate::tests::simulation) fn heal(
        &mut self,
        simulation: &Simulation,
        slots: &mut [Slot],
        bucket: &SimBucket,
    ) {
        (self.store, self.outage_ends_at) = (SimFaults::default(), None);
        bucket.set_faults(self.store);
        simulation.net().heal();
        for slot in slots {
            slot.heal();
            if let State::Down { until, .. } = &mut slot.state {
                *until = Duration::ZERO;
            }
        }
    }

    fn power_loss(&mut self) -> Crash {
        match self.below(3) {
            0 => Crash::PowerLossAll,
            _ => Crash::PowerLoss { seed: self.random.next_u64() },
        }
    }
}
