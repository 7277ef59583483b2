//! The five nodes under one fault of their names, and then one cut in their network.
//!
//! Besides the invariants, this checks progress while each fault lasts: every partition is written
//! and read again in time, transactions end, and no leader flaps.

use super::super::clients::{Clients, Key};
use super::super::nodes::{Slot, host, planned_properties};
use super::super::seeded_config::NODES;
use super::{Failure, Report, World};
use crate::tests::support::formatted;
use keld_env::sim::Crash;
use keld_metadata::PartitionRegistration;
use keld_quorum::ActiveController;
use keld_types::{PartitionIndex, TopicName};
use std::sync::Arc;
use std::time::Duration;

/// The longest time in which a partition may deliver no new record. The simulated timeouts are a
/// third of the defaults, so this stands for 30 s.
const STALL_MAX: Duration = Duration::from_secs(10);
/// How long a cut lasts.
const CUT_DURATION: Duration = Duration::from_secs(14);
/// How long all replicas may take to be in sync again while a name is faulty.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(20);
/// Longer than the quorum's request timeout.
const SLOW_LOOKUP: Duration = Duration::from_millis(1700);
/// How long a name keeps its old address after a node has moved.
const NAME_UPDATE_DELAY: Duration = Duration::from_secs(2);
/// A successor can be chosen before all reports have arrived, and is then replaced once.
const ELECTIONS_MAX: i32 = 2;
/// A host that never responds.
const SILENT_HOST: &str = "silent";

#[derive(Clone, Copy, Debug)]
enum NameFault {
    SlowResolver,
    ResolverDown,
    SilentFirstAddress,
    /// Two nodes swap their addresses, and their names follow later.
    SwappedAddresses,
    /// A node's old address falls silent, and its name follows later.
    NewAddress,
}

const NAME_FAULTS: [NameFault; 5] = [
    NameFault::SlowResolver,
    NameFault::ResolverDown,
    NameFault::SilentFirstAddress,
    NameFault::SwappedAddresses,
    NameFault::NewAddress,
];

/// The nodes from which a partition's leader is cut off.
#[derive(Clone, Copy, Debug)]
enum Cut {
    Controller,
    Follower,
    AnyNode,
    AllFollowers,
}

const CUTS: [Cut; 4] = [Cut::Controller, Cut::Follower, Cut::AnyNode, Cut::AllFollowers];

/// Runs the simulation for one seed. Twenty consecutive seeds have every pair of faults.
pub(in crate::tests::simulation) fn run(seed: u64) -> Result<Report, Box<Failure>> {
    let mut world = World::new(seed);
    world.use_names();

    let index = usize::try_from(seed).unwrap();
    let outcome =
        world.run_network_faults(NAME_FAULTS[index % NAME_FAULTS.len()], CUTS[index % CUTS.len()]);
    let report = world.report(seed, outcome);
    world.end();
    report
}

impl World {
    /// Makes the nodes find each other through the name server.
    fn use_names(&mut self) {
        self.mirror = None;

        for slot in &mut self.slots {
            let mut properties = planned_properties(slot.id, &self.plan);
            for option in ["listeners", "controller.quorum.voters"] {
                let with_names = properties.get(option).unwrap().replace(":909", ".test:909");
                properties.set(option, with_names);
            }
            // A third of the default, so that it does not restore writes in time by itself.
            properties.set("replica.lag.time.max.ms", "10000");
            // Preferred elections must not undo a move.
            properties.set("leader.imbalance.check.interval.seconds", "2");
            *slot = Slot::new(slot.id, formatted(slot.id), properties);
        }
        self.simulation.net().power_off(SILENT_HOST);
        self.publish_names(None);
    }

    /// Gives each name its node's current address, after that of `first_host`.
    fn publish_names(&self, first_host: Option<&str>) {
        for slot in &self.slots {
            let own = host(slot.id);
            let hosts = first_host.into_iter().chain([own.as_str()]);
            let addresses: Vec<_> =
                hosts.map(|it| self.simulation.net().host_address(it)).collect();
            self.simulation.resolver().set_name(&format!("{own}.test"), &addresses);
        }
    }

    fn run_network_faults(&mut self, name_fault: NameFault, cut: Cut) -> Result<(), String> {
        // On a shared connection, each request of a transaction would wait behind the long polls
        // for its own records, which can add up to `STALL_MAX` without any fault.
        self.come_up(|clients| clients.separate())?;
        let clients = self.clients.clone().expect("the cluster is up");
        let readers = self.start_readers(&clients);
        self.await_full_service(&readers)?;

        self.break_names(name_fault)?;
        self.await_full_service(&readers)?;
        self.simulation.resolver().set_delay(Duration::ZERO);
        self.simulation.resolver().set_down(false);
        self.publish_names(None);

        self.wait("the preferred replicas lead", |world| {
            world
                .registrations()
                .all(|it| it.replicas[0] == it.leader && it.isr.len() == it.replicas.len())
        })?;
        self.cut_off_a_leader(cut)?;
        self.check_progress(&readers, cut)?;

        self.simulation.net().heal();
        self.finish()
    }

    /// Starts a reader of each partition that learns nothing from the errors of other clients.
    fn start_readers(&self, clients: &Clients) -> Vec<Arc<Clients>> {
        let start = |key: Key| {
            let reader = clients.separate();
            reader.start(key, 0);
            reader
        };
        let is_plain = |key: &Key| !self.plan.topics[key.0].is_transactional;
        self.plan.keys().into_iter().filter(is_plain).map(start).collect()
    }

    fn break_names(&mut self, fault: NameFault) -> Result<(), String> {
        let net = self.simulation.net().clone();
        let controller = self.controller_id()?;
        let replicas = self.plan.topics[0].replicas[0].clone();
        self.note(format_args!("{fault:?}, with node {controller} as the controller"));
        self.faults += 1;

        match fault {
            NameFault::SlowResolver => self.simulation.resolver().set_delay(SLOW_LOOKUP),
            NameFault::ResolverDown => self.simulation.resolver().set_down(true),
            NameFault::SilentFirstAddress => self.publish_names(Some(SILENT_HOST)),
            NameFault::SwappedAddresses => {
                net.swap_addresses(&host(replicas[0]), &host(replicas[1]))
            }
            NameFault::NewAddress => net.swap_addresses(&host(controller), SILENT_HOST),
        }

        match fault {
            NameFault::SlowResolver | NameFault::SilentFirstAddress => {
                let now = self.now();
                for slot in self.slots.iter_mut().filter(|slot| slot.id == controller) {
                    slot.end(&Crash::Killed, now);
                }
            }
            NameFault::ResolverDown => {
                (1..=NODES).for_each(|id| net.reset(&host(id), &host(id)));
            }
            NameFault::SwappedAddresses | NameFault::NewAddress => {
                let until = self.now() + NAME_UPDATE_DELAY;
                self.wait("the names are updated", |world| world.now() >= until)?;
                self.publish_names(None);
            }
        }
        Ok(())
    }

    fn cut_off_a_leader(&mut self, cut: Cut) -> Result<(), String> {
        let replicas = self.plan.topics[0].replicas[0].clone();
        let leader = replicas[0];
        let any = self.random.below(u64::try_from(self.plan.nodes()).unwrap());
        let others = match cut {
            Cut::Controller => vec![self.controller_id()?],
            Cut::Follower => vec![replicas[1]],
            Cut::AnyNode => vec![1 + i32::try_from(any).unwrap()],
            Cut::AllFollowers => replicas[1..].to_vec(),
        };
        // Several links of the controller would take several replicas of a partition.
        let others = if leader == self.controller_id()? { &others[..1] } else { &others[..] };

        for other in others {
            let other = if *other == leader { replicas[1] } else { *other };
            let both = [(leader, other), (other, leader)];
            let directions = match self.random.below(3) {
                0 => &both[..1],
                1 => &both[1..],
                _ => &both[..],
            };
            for (from, to) in directions {
                self.simulation.net().block(&host(*from), &host(*to));
            }
            self.note(format_args!("{cut:?}: cut {directions:?}"));
            self.faults += 1;
        }
        Ok(())
    }

    /// Waits until every node has rejoined, and every partition has delivered new records.
    fn await_full_service(&mut self, readers: &[Arc<Clients>]) -> Result<(), String> {
        /// More than can be in flight when a fault begins.
        const NEW_RECORDS: usize = 8;

        let before = records_read(readers)?;
        let deadline = self.now() + REJOIN_TIMEOUT;
        while self.now() < deadline {
            self.step()?;

            let has_joined = |slot: &Slot| {
                slot.node().is_some_and(|node| slot.id > NODES || self.oracle.is_registered(node))
            };
            if records_read(readers)?
                .iter()
                .zip(&before)
                .all(|(now, then)| *now > then + NEW_RECORDS)
                && self.registrations().all(|it| it.isr.len() == it.replicas.len())
                && self.slots.iter().all(has_joined)
                && self.controller_id().is_ok()
            {
                return Ok(());
            }
        }
        Err(format!("P1: the cluster is not whole within {REJOIN_TIMEOUT:?}"))
    }

    fn check_progress(&mut self, readers: &[Arc<Clients>], cut: Cut) -> Result<(), String> {
        let began = self.now();
        let keys = self.plan.keys();
        let epochs: Vec<i32> = self.registrations().map(|it| it.leader_epoch.get()).collect();
        // A transaction needs several leaders in turn, so its time is bounded only for one cut link.
        let producers =
            self.transactional_producers.clone().filter(|_| !matches!(cut, Cut::AllFollowers));
        let mut progress = Vec::new();

        while self.now() < began + CUT_DURATION {
            self.step()?;
            let mut counts = records_read(readers)?;
            counts.extend(producers.iter().flat_map(|it| it.ended_by_producer()));
            progress.resize(counts.len(), (0, began));

            for (index, count) in counts.into_iter().enumerate() {
                let (last_count, last_at) = progress[index];
                if count > last_count {
                    progress[index] = (count, self.now());
                } else if self.now() > last_at + STALL_MAX {
                    return Err(match keys[..readers.len()].get(index) {
                        Some(key) => format!("P2: {key:?} delivers nothing for {STALL_MAX:?}"),
                        None => format!("P2: a producer ends no transaction for {STALL_MAX:?}"),
                    });
                }
            }
        }

        for ((partition, before), key) in self.registrations().zip(epochs).zip(keys) {
            let elections = partition.leader_epoch.get() - before;
            if elections > ELECTIONS_MAX {
                return Err(format!("P3: {key:?} had {elections} elections during one cut"));
            }
        }
        Ok(())
    }

    fn registrations(&self) -> impl Iterator<Item = &PartitionRegistration> {
        self.plan.keys().into_iter().map(|(topic, index)| {
            let name = TopicName::new(self.plan.topics[topic].name.as_str());
            &**self
                .oracle
                .image()
                .topic(&name)
                .unwrap()
                .partition(PartitionIndex::new(index))
                .unwrap()
        })
    }

    fn controller_id(&self) -> Result<i32, String> {
        let is_active = |slot: &&Slot| {
            let controller = slot.node().map(|node| node.quorum.active_controller());
            matches!(controller, Some(ActiveController::Local(_)))
        };
        Ok(self.slots.iter().find(is_active).ok_or("no controller is active")?.id)
    }
}

fn records_read(readers: &[Arc<Clients>]) -> Result<Vec<usize>, String> {
    let count = |reader: &Arc<Clients>| {
        let history = reader.history();
        history.wrong.clone().map_or(Ok(history.read.len()), Err)
    };
    readers.iter().map(count).collect()
}
