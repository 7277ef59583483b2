//! Single failures of a cluster with object topics, and what must follow each.

use super::restore::{self, Loss};
use super::world::{TopicPlan, World};
use crate::tests::audit::alter;
use crate::tests::simulation::clients::Clients;
use crate::tests::simulation::profiles;
use keld_catalog::{CatalogQuery, Id, Metadata, ROUNDS, RoundHeader, RoundName};
use keld_diagnostics::RoundsStatus;
use keld_env::sim::{Crash, SplitMix};
use keld_metadata::ConfigResourceType;
use keld_object_store::sim::{Outage, SimFaults};
use keld_record::{BatchBuilder, Compression};
use keld_replication::TransactionMarker;
use keld_tiering::{ClusterMarker, MARKER_KEY};
use keld_types::{
    ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, TopicName, TopicPartition, Uuid,
};
use keld_wire::messages as wire;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const SWEEP: CatalogQuery =
    CatalogQuery::Sweep { request: Id(Uuid::from_bytes([1; 16])), erased: None };

/// Runs `scenario` on a cluster that has `topics`, and panics with its journal if that fails.
fn simulate(
    random: &mut SplitMix,
    topics: Vec<TopicPlan>,
    scenario: fn(&mut World) -> Result<(), String>,
) {
    let mut world = World::new(random.next_u64(), &[]);
    let result = world.create(topics).and_then(|()| scenario(&mut world));
    if let Err(failure) = world.finish(result) {
        println!("{}", failure.journal);
        panic!("{}", failure.reason);
    }
}

fn require(condition: bool, failure: impl Into<String>) -> Result<(), String> {
    condition.then_some(()).ok_or(failure.into())
}

/// An object topic whose promise the scenario may end.
fn unchecked(name: &str, partitions: i32) -> TopicPlan {
    TopicPlan { is_switched: true, ..TopicPlan::tiered(name, partitions) }
}

fn plain(name: &str, partitions: i32) -> TopicPlan {
    unchecked(name, partitions)
        .with("keld.durability", "fsync")
        .with("remote.storage.enable", "false")
}

impl World {
    fn rounds(&self) -> Vec<String> {
        self.bucket.objects().into_keys().filter(|key| key.starts_with(ROUNDS)).collect()
    }

    fn round_statuses(&self) -> Vec<RoundsStatus> {
        self.statuses().into_iter().filter_map(|status| status.store?.rounds).collect()
    }

    fn await_swept(&mut self) -> Result<(), String> {
        self.wait(|world| {
            require(world.rounds().is_empty(), format!("{:?} remain", world.rounds()))
        })
    }

    fn await_obstacle(&mut self, text: &str) -> Result<(), String> {
        self.wait(|world| {
            let obstacles: Vec<_> =
                world.round_statuses().into_iter().filter_map(|it| it.sweep_obstacle).collect();
            require(
                obstacles.iter().any(|it| it.contains(text)),
                format!("the obstacles are {obstacles:?}"),
            )
        })
    }

    fn stop_producers(&mut self) -> Result<(), String> {
        self.clients().end();
        self.wait(|world| require(world.clients().history().producing == 0, "the producers go on"))
    }

    /// Produces one record on a new connection. Returns the error code and the latency.
    fn produce(&mut self, topic: usize, index: i32) -> Result<(ErrorCode, Duration), String> {
        let known = self.clients();
        let topics = (0..self.topics.len()).map(|at| known.topic(at).clone()).collect();
        let clients = Clients::new(self.admin.env(), 3, topics);
        let clock = std::sync::Arc::clone(&self.admin.env().clock);
        let outcome = self.call(async move {
            let mut builder = BatchBuilder::new(Compression::None);
            builder.append(clients.wall_ms(), None, Some(b"probe"), &[]).ok()?;
            let records = builder.finish().ok()?;
            let leader = clients.leader((topic, index)).await?;

            let began = clock.monotonic();
            let build = |version| clients.produce_request((topic, index), &records, version);
            let response: wire::ProduceResponse = leader.call_with(5 * SECOND, build).await.ok()?;
            let code = response.responses.first()?.partition_responses.first()?.error_code;
            Some((code, clock.monotonic() - began))
        });
        outcome?.ok_or("the producer gets no response".to_owned())
    }

    fn delete_topic(&mut self, name: &str) -> Result<(), String> {
        let name = Some(name.into());
        let topics =
            vec![wire::delete_topics_request::DeleteTopicState { name, ..Default::default() }];
        self.ask(wire::DeleteTopicsRequest { topics, timeout_ms: 5000, ..Default::default() })
            .map(drop)
    }

    fn set_broker_option(&mut self, name: &str, value: &str) -> Result<(), String> {
        self.ask(alter(ConfigResourceType::Broker.id(), "", &[(name, Some(value))])).map(drop)
    }
}

/// Each broker leads a partition of both topics, so their followers share every link.
fn slow_store(random: &mut SplitMix) {
    simulate(random, vec![TopicPlan::tiered("events", 3), plain("plain", 3)], |world| {
        world.start_producers(0);
        world.await_covered("events")?;
        world.bucket.set_faults(SimFaults { delay_max: SECOND / 2, ..SimFaults::default() });
        for at in 0..60 {
            let (code, latency) = world.produce(1, at % 3)?;
            let is_prompt = code.is_none() && latency < SECOND / 10;
            require(
                is_prompt,
                format!("O7: another topic's write gets {code:?} after {latency:?}"),
            )?;
        }

        let stores = world.statuses().into_iter().filter_map(|status| status.store);
        require(
            stores.map(|store| store.requests.get).all(|gets| gets > 10),
            "a follower got bytes",
        )
    });
}

fn outage(random: &mut SplitMix) {
    simulate(random, vec![unchecked("events", 3), plain("plain", 2)], |world| {
        world.start_producers(0);
        world.await_covered("events")?;
        world.run_for(SECOND)?;
        world.bucket.set_faults(SimFaults { outage: Some(Outage::Hang), ..SimFaults::default() });
        for _ in 0..12 {
            world.run_for(SECOND)?;
            require(world.is_in_sync(), "O1: the outage shrinks an ISR")?;
        }

        let (code, latency) = world.produce(0, 0)?;
        require(
            code == ErrorCode::NOT_ENOUGH_REPLICAS && latency < SECOND / 10,
            format!("{code:?} {latency:?}"),
        )?;
        require(world.produce(1, 0)?.0.is_none(), "another topic refuses writes")?;
        let statuses = world.round_statuses();
        let is_stalled =
            |it: &RoundsStatus| it.stalled_since_ms.is_some() && it.stall_cause.is_some();
        require(statuses.len() == 3 && statuses.iter().all(is_stalled), format!("{statuses:?}"))?;

        // A broker starts without the store, and the mode ends without it.
        let now = world.now();
        world.slots[2].end(&Crash::Killed, now);
        world.run_for(5 * SECOND)?;
        world.wait(|world| require(world.slots[2].node().is_some(), "a broker does not start"))?;
        world.ask(alter(
            ConfigResourceType::Topic.id(),
            "events",
            &[("keld.durability", Some("fsync"))],
        ))?;
        world.stop_producers()?;
        require(
            world.round_statuses().iter().all(|it| it.stalled_since_ms.is_none()),
            "the stall is still reported",
        )
    });
}

/// The commits on an object topic wait for the store, which must not hold up those on another.
fn transactions_beside_an_outage(random: &mut SplitMix) {
    simulate(random, vec![TopicPlan::tiered("events", 3), plain("plain", 3)], |world| {
        world.start_transactions(1);
        world.await_covered("events")?;
        world.bucket.set_faults(SimFaults { outage: Some(Outage::Hang), ..SimFaults::default() });

        // Markers of an unknown producer, sent as a coordinator sends them.
        for slot in &world.slots {
            let markers = slot.node().ok_or("a node is down")?.transactions.markers();
            let process = &slot.life().ok_or("a node is down")?.process;
            let marker = TransactionMarker {
                producer_id: ProducerId::new(1_000_000),
                producer_epoch: ProducerEpoch::new(0),
                committed: false,
                coordinator_epoch: 0,
                has_own_epoch: false,
            };
            let partitions = (0..3).map(|index| {
                TopicPartition::new(TopicName::new("events"), PartitionIndex::new(index))
            });
            let write = async move {
                markers.write(marker, partitions.collect(), || true).await;
            };
            process.env().spawn.spawn("markers", Box::pin(write));
        }
        world.run_for(2 * SECOND)?;
        let ended = |world: &World| world.transactions.as_ref().map_or(0, |it| it.ended());
        let before = ended(world);
        world.run_for(5 * SECOND)?;
        require(
            ended(world) > before + 40,
            format!("O7: only {} transactions ended", ended(world) - before),
        )
    });
}

fn lost_round(random: &mut SplitMix) {
    simulate(random, vec![unchecked("events", 1)], |world| {
        world.bucket.set_faults(SimFaults { delay_max: SECOND / 2, ..SimFaults::default() });
        world.start_producers(0);
        world.await_covered("events")?;
        world.run_for(3 * SECOND)?;

        // Rounds are lost until a follower is the first to notice.
        let mut known = world.rounds();
        while world.round_statuses().iter().all(|it| it.failed_downloads == 0) {
            world.step()?;
            for key in
                world.rounds().into_iter().filter(|key| !known.contains(key)).collect::<Vec<_>>()
            {
                world.bucket.replace(&key, bytes::Bytes::from_static(b"damaged"));
                known.push(key);
            }
            require(known.len() < 100, "no follower notices a damaged round")?;
        }
        world.run_for(5 * SECOND)?;
        world.await_covered("events")?;

        let damaged =
            world.bucket.objects().into_iter().filter(|(_, bytes)| bytes.as_ref() == b"damaged");
        damaged.for_each(|(key, _)| world.bucket.remove(&key));
        world.destroy();
        restore::restore_and_check(world, Loss::TOTAL)
    });
}

fn gap(random: &mut SplitMix) {
    simulate(random, vec![unchecked("events", 1)], |world| {
        world.start_producers(0);
        world.wait(|world| require(world.rounds().len() > 8, "too few rounds"))?;
        world.destroy();

        let (key, objects) = (world.rounds().swap_remove(3), world.bucket.objects());
        let header = RoundHeader::decode(&objects[&key]).map_err(|error| error.to_string())?;
        let first = header.ranges[0].offsets.start;
        world.bucket.replace(&key, objects[&key].slice(..20));
        restore::start_new_cluster(world, Loss::TOTAL)?;
        let refused = restore::plan(world).err().unwrap_or_default();
        require(refused.contains(&key) && refused.contains("damaged"), refused)?;

        world.bucket.remove(&key);
        let plan = restore::plan(world)?.ok_or("no catalog")?;
        let is_named =
            plan.warnings.iter().any(|it| it.contains(&format!("events-0: offsets {first} to")));
        let partition = plan.topics[0].partitions[0];
        require(is_named && partition.end == first && partition.not_stored > 0, format!("{plan:?}"))
    });
}

fn idle(random: &mut SplitMix) {
    let topics = vec![
        TopicPlan::tiered("events", 2).with("keld.remote.roll.ms", "1000"),
        TopicPlan::compacted("state-compacted", 2),
    ];
    simulate(random, topics, |world| {
        world.start_producers(0);
        world.start_transactions(1);
        world.run_for(8 * SECOND)?;
        let late =
            world.bucket.objects().into_iter().find(|(key, _)| RoundName::parse(key).is_some());
        world.stop_producers()?;
        world.await_swept()?;

        // A write that lands after its round was swept goes with the next sweep.
        let (key, bytes) = late.ok_or("no round")?;
        world.bucket.replace(&key, bytes);
        world.await_swept()?;

        world.run_for(10 * SECOND)?;
        let requests = |world: &World| {
            world
                .statuses()
                .into_iter()
                .map(|it| it.store.map(|it| it.requests))
                .collect::<Vec<_>>()
        };
        let before = requests(world);
        world.run_for(30 * SECOND)?;
        require(requests(world) == before, format!("O6: {before:?} became {:?}", requests(world)))
    });
}

fn deletion(random: &mut SplitMix) {
    simulate(random, vec![unchecked("events", 1), unchecked("other", 1)], |world| {
        world.set_broker_option("keld.topic.delete.grace.ms", "20000")?;
        world.start_producers(0);
        world.start_producers(1);
        world.run_for(6 * SECOND)?;
        world.stop_producers()?;

        // The rounds of the first topic outlive a sweep, until its grace period ends.
        let id = Id(world.clients().topic(0).id);
        let has_topic = |bytes: &bytes::Bytes| {
            RoundHeader::decode(bytes)
                .is_ok_and(|it| it.ranges.iter().any(|it| it.partition.0 == id))
        };
        let of_topic =
            |world: &World| world.bucket.objects().values().filter(|it| has_topic(it)).count();
        let before = of_topic(world);
        world.delete_topic("events")?;
        world.ask(alter(
            ConfigResourceType::Topic.id(),
            "other",
            &[("keld.remote.roll.ms", Some("100"))],
        ))?;
        world.run_for(12 * SECOND)?;
        require(before > 0 && of_topic(world) == before, "rounds go within the grace period")?;
        require(world.rounds().len() == before, "a deleted topic keeps the rounds of another")?;

        // The last object topic goes too, and so does the broker that sweeps.
        world.delete_topic("other")?;
        let now = world.now();
        world.slots[0].end(&Crash::Killed, now + 3 * SECOND);
        world.await_swept()
    });
}

fn trim(random: &mut SplitMix) {
    simulate(random, vec![unchecked("events", 1)], |world| {
        world.set_broker_option("keld.remote.delete.delay.ms", "20000")?;
        world.start_producers(0);
        world.run_for(6 * SECOND)?;
        world.stop_producers()?;

        let before = world.rounds();
        let replicas = world
            .slots
            .iter()
            .filter_map(|slot| slot.node())
            .flat_map(|node| node.partitions.partitions());
        let trimmed = replicas.filter(|it| it.topic_partition().topic.as_str() == "events");
        require(trimmed.filter(|it| it.delete_records(None).is_ok()).count() == 1, "no leader")?;
        world.run_for(12 * SECOND)?;
        require(
            !before.is_empty() && world.rounds() == before,
            "rounds go within the deletion delay",
        )?;
        world.await_swept()
    });
}

fn offline_partition(random: &mut SplitMix) {
    simulate(random, vec![TopicPlan { replicas: 1, ..TopicPlan::tiered("events", 3) }], |world| {
        world.start_producers(0);
        world.run_for(8 * SECOND)?;
        let now = world.now();
        world.slots[2].end(&Crash::Killed, now + 20 * SECOND);
        world.await_obstacle("has no leader")?;

        // A command's sweep does not wait for the segments to roll.
        world.await_in_sync()?;
        world.stop_producers()?;
        restore::query(world, 1, &SWEEP)?;
        require(world.rounds().is_empty(), format!("{:?} remain", world.rounds()))
    });
}

fn open_transaction(random: &mut SplitMix) {
    simulate(
        random,
        vec![TopicPlan::tiered("events", 2).with("keld.remote.roll.ms", "500")],
        |world| {
            world.set_broker_option("keld.remote.round.ms", "50")?;
            world.start_transactions(0);
            world.run_for(5 * SECOND)?;
            let is_open = |world: &World| {
                let replicas = world
                    .slots
                    .iter()
                    .filter_map(|slot| slot.node())
                    .flat_map(|node| node.partitions.partitions());
                let ends = replicas.filter(|it| it.has_rounds()).filter_map(|it| it.offsets());
                ends.filter(|it| it.last_stable < it.high_watermark).count() == 1
            };
            world.wait(|world| require(is_open(world), "no transaction is open"))?;
            world.workload.clone().kill();

            let swept = restore::query(world, 1, &SWEEP);
            let ends = world
                .slots
                .iter()
                .filter_map(|slot| slot.node())
                .flat_map(|node| node.partitions.partitions());
            let is_ended = ends
                .filter(|it| it.has_rounds())
                .filter_map(|it| it.offsets())
                .all(|it| it.last_stable == it.high_watermark);
            require(
                swept.is_ok() && is_ended,
                format!("the sweep ends before the transaction: {swept:?}"),
            )
        },
    );
}

fn growth(random: &mut SplitMix) {
    simulate(random, vec![TopicPlan::tiered("events", 1)], |world| {
        world.start_producers(0);
        world.await_covered("events")?;
        let topic = wire::create_partitions_request::CreatePartitionsTopic {
            name: "events".into(),
            count: 2,
            assignments: None,
            ..Default::default()
        };
        world.ask(wire::CreatePartitionsRequest {
            topics: vec![topic],
            timeout_ms: 5000,
            ..Default::default()
        })?;

        // The disks are lost as soon as the new partition has acknowledged a record.
        world.clients().start_producers((0, 1), 1);
        world.wait(|world| {
            require(world.clients().history().acknowledged_end.contains_key(&(0, 1)), "no record")
        })?;
        world.destroy();
        restore::restore_and_check(world, Loss::TOTAL)
    });
}

/// The mode is turned off and on again while the store hangs, and records commit in between.
fn switch_in_an_outage(random: &mut SplitMix) {
    let topic = TopicPlan { is_switched: true, ..TopicPlan::compacted("state-compacted", 1) };
    simulate(random, vec![topic], |world| {
        world.start_producers(0);
        world.await_covered("state-compacted")?;
        world.bucket.set_faults(SimFaults { delay_max: 3600 * SECOND, ..SimFaults::default() });
        // The catalog's reader hangs too.
        world.create_topics(&[TopicPlan::tiered("new", 1)])?;
        for is_object in [false, true] {
            world.switch("state-compacted", is_object)?;
            world.run_for(2 * SECOND)?;
        }

        let statuses = world.statuses().into_iter().flat_map(|status| status.object_topics);
        let mut covered: Vec<_> = statuses.map(|it| (it.topic, it.covered_partitions)).collect();
        covered.sort();
        let expected = ["new", "state-compacted"].map(|topic| (topic.to_owned(), 0));
        require(covered == expected, format!("the covered partitions are {covered:?}"))
    });
}

/// Health names the object topic of a mixed transaction only while the other topic lacks the mode.
fn mixed_transactions(random: &mut SplitMix) {
    let other = unchecked("tiered", 2).with("keld.durability", "fsync");
    simulate(random, vec![TopicPlan::tiered("transactions", 2), other], |world| {
        let is_named = |world: &World| {
            world.round_statuses().iter().any(|it| it.mixed_topics == ["transactions"])
        };
        world.start_transactions_across(0, Some(1));
        world.wait(|world| require(is_named(world), "no topic is named"))?;
        world.switch("tiered", true)?;
        world.run_for(5 * SECOND)?;
        require(!is_named(world), "the topic is still named")
    });
}

/// A probe's marker, which names no owner, arrives after the cluster has claimed the store.
fn late_marker(random: &mut SplitMix) {
    simulate(random, vec![TopicPlan::tiered("events", 1)], |world| {
        let marker = |world: &World| ClusterMarker::parse(&world.bucket.objects()[MARKER_KEY]);
        world.await_covered("events")?;
        let owned = marker(world).unwrap();
        world
            .bucket
            .replace(MARKER_KEY, ClusterMarker { owner: None, ..owned.clone() }.encode().into());
        world.start_producers(0);
        world.wait(|world| require(marker(world).unwrap() == owned, "the marker has no owner"))
    });
}

/// The store gets a version of the catalog from a broker whose metadata is newer than the writer's.
fn outdated_writer(random: &mut SplitMix) {
    simulate(random, vec![unchecked("events", 1)], |world| {
        let newest = |world: &World| {
            world.bucket.objects().into_iter().rfind(|(key, _)| key.contains("/metadata/")).unwrap()
        };
        world.await_covered("events")?;
        let (key, bytes) = newest(world);
        let mut metadata: Metadata = keld_catalog::decode(&bytes).unwrap();
        metadata.metadata_offset += 1_000_000;
        let (directory, name) = key.rsplit_once('/').unwrap();
        let time_ms: i64 = name.trim_end_matches(".json").parse().unwrap();
        let other = format!("{directory}/{:015}.json", time_ms + 1);
        world.bucket.replace(&other, keld_catalog::encode(&metadata).into());

        world.switch("events", false)?;
        world.run_for(20 * SECOND)?;
        require(newest(world).0 == other, "outdated metadata has replaced the catalog")?;

        // No broker ever gets that far, as after the quorum has lost records.
        world.run_for(60 * SECOND)?;
        world.wait(|world| require(newest(world).0 != other, "the catalog is never written again"))
    });
}

/// All nodes restart while a leader has taken only some of its records from the store.
fn interrupted_recovery(random: &mut SplitMix) {
    simulate(random, vec![TopicPlan::compacted("state-compacted", 1)], |world| {
        world.start_producers(0);
        world.await_covered("state-compacted")?;
        world.run_for(5 * SECOND)?;
        world.lose_replicas();
        world.bucket.set_faults(SimFaults { delay_max: SECOND / 2, ..SimFaults::default() });
        world.wait(|world| {
            let nodes = world.slots.iter().filter_map(|slot| slot.node());
            let mut replicas = nodes.flat_map(|node| node.partitions.partitions());
            let has_begun = replicas.any(|it| {
                it.awaits_remote_end() && it.offsets().is_some_and(|it| it.log_end.get() > 0)
            });
            require(has_begun, "no leader recovers")
        })?;

        let now = world.now();
        for slot in &mut world.slots {
            slot.end(&Crash::Killed, now);
        }
        world.bucket.set_faults(SimFaults::default());
        world.await_covered("state-compacted")?;
        world.run_for(2 * SECOND)?;
        world.destroy();
        restore::restore_and_check(world, Loss::TOTAL)
    });
}

#[test]
fn a_slow_store_delays_no_other_topic() {
    profiles::run(slow_store);
}

#[test]
fn an_outage_refuses_only_object_writes_until_the_mode_is_off() {
    profiles::run(outage);
}

#[test]
fn an_outage_delays_no_transaction_of_another_topic() {
    profiles::run(transactions_beside_an_outage);
}

#[test]
fn a_round_that_a_follower_finds_damaged_is_stored_again() {
    profiles::run(lost_round);
}

#[test]
fn a_restore_names_a_damaged_round_and_the_gap_of_a_missing_one() {
    profiles::run(gap);
}

#[test]
fn a_late_round_is_swept_and_an_idle_cluster_sends_no_request() {
    profiles::run(idle);
}

#[test]
fn a_deleted_topics_rounds_stay_for_its_grace_period() {
    profiles::run(deletion);
}

#[test]
fn a_trimmed_topics_rounds_stay_for_the_deletion_delay() {
    profiles::run(trim);
}

#[test]
fn a_sweep_waits_for_an_offline_partition_and_names_it() {
    profiles::run(offline_partition);
}

#[test]
fn a_sweep_waits_for_an_open_transaction() {
    profiles::run(open_transaction);
}

#[test]
fn a_new_partition_commits_only_what_a_restore_finds() {
    profiles::run(growth);
}

#[test]
fn coverage_is_current_while_the_store_hangs() {
    profiles::run(switch_in_an_outage);
}

#[test]
fn the_warning_of_mixed_transactions_ends_with_its_cause() {
    profiles::run(mixed_transactions);
}

#[test]
fn a_new_cluster_owns_its_store_despite_a_late_probe() {
    profiles::run(late_marker);
}

#[test]
fn a_writer_with_older_metadata_leaves_the_catalog_alone() {
    profiles::run(outdated_writer);
}

#[cfg(debug_assertions)]
#[test]
fn an_outdated_catalog_is_detected() {
    let bug = keld_types::InjectedBug::OutdatedCatalogWritten;
    profiles::assert_detected(bug, outdated_writer, "outdated metadata");
}

#[test]
fn a_leader_completes_an_interrupted_recovery() {
    profiles::run(interrupted_recovery);
}

#[cfg(debug_assertions)]
#[test]
fn a_half_recovered_log_is_detected() {
    let bug = keld_types::InjectedBug::InterruptedRecoveryEnds;
    profiles::assert_detected(bug, interrupted_recovery, "O3");
}

#[cfg(debug_assertions)]
#[test]
fn a_shared_fetcher_is_detected() {
    profiles::assert_detected(keld_types::InjectedBug::DownloadsShareFetcher, slow_store, "O7");
}
