//! A cluster of Keld or Kafka nodes, with fault injection.
//!
//! Traffic between nodes passes through a [`Network`], while tests send admin requests directly to
//! the nodes. Data directories outlive the processes. Methods that act on a node or wait for a
//! condition panic with the reason if they fail.

mod cluster_config;
mod network_route;
mod partition_state;

pub use cluster_config::{ClusterPlan, NodePlan};
pub use partition_state::PartitionState;

use crate::admin::ask;
use crate::node::{Broker, CLUSTER_ID, NodeOptions, TestNode};
use crate::node_id_and_roles::{Member, Roles};
use crate::proxy::Network;
use crate::virtual_switch::Switch;
use crate::wait::eventually_within;
use anyhow::{Context, Result, anyhow, bail, ensure};
use keld_wire::Rpc;
use keld_wire::messages::MetadataRequest;
use network_route::Route;
use partition_state::{metadata_of, states};
use rustix::process::Signal;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

/// How long a test waits for the cluster to reach an expected state. It allows for elections and
/// JVM startup on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Debug)]
struct ClusterNode {
    node: TestNode,
    roles: Roles,
    route: Route,
    /// Whether the node is paused or disconnected from the virtual network, so that requests to it
    /// would hang.
    is_silent: bool,
}

/// A running cluster. Dropping it kills every process.
#[derive(Debug)]
pub struct TestCluster {
    places: BTreeMap<i32, ClusterNode>,
    network: Network,
    switch: Option<Switch>,
    plan: ClusterPlan,
    quorum: String,
}

impl TestCluster {
    /// Formats and starts every node, and waits until all brokers appear in the metadata.
    pub fn start(plan: ClusterPlan) -> Result<Self> {
        let plan = plan.with_layout_applied();
        let network = Network::default();
        let mut switch = plan.is_on_switch.then(Switch::start).transpose()?;
        let ids = (1..).zip(&plan.nodes);
        let ways: Result<Vec<Route>> =
            ids.clone().map(|(id, _)| Route::new(&network, switch.as_mut(), id)).collect();
        let ways = ways?;
        let controllers = ids.zip(&ways).filter(|((_, node), _)| node.roles.is_controller());
        let quorum = if plan.is_dynamic {
            let addresses: Vec<String> =
                controllers.map(|(_, route)| route.controllers()).collect();
            format!("controller.quorum.bootstrap.servers={}", addresses.join(","))
        } else {
            let voters =
                controllers.map(|((id, _), route)| format!("{id}@{}", route.controllers()));
            format!("controller.quorum.voters={}", voters.collect::<Vec<_>>().join(","))
        };
        let mut cluster = Self { places: BTreeMap::new(), network, switch, plan, quorum };
        let nodes = cluster.plan.nodes.clone();
        for ((id, node), route) in (1..).zip(&nodes).zip(ways) {
            cluster.place(id, node, route)?;
        }
        cluster.format_all()?;
        let ids: Vec<i32> = cluster.places.keys().copied().collect();
        cluster.start_all(&ids)?;
        cluster.await_brokers(&cluster.brokers());
        Ok(cluster)
    }

    fn place(&mut self, id: i32, plan: &NodePlan, route: Route) -> Result<()> {
        let [advertised_port, advertised_controller_port] = route.ports();
        let member = Member {
            id,
            roles: plan.roles,
            address: route.address(),
            advertised_port,
            advertised_controller_port,
            quorum: self.quorum.clone(),
        };
        let mut properties = self.plan.properties.clone();
        properties.extend(plan.properties.iter().cloned());
        let options = NodeOptions {
            properties,
            log_dirs: 1,
            small_disk: plan.small_disk,
            extra_listener: plan.extra_listener.clone(),
            member: Some(member),
            space: route.space().cloned(),
            ..NodeOptions::default()
        };
        let node = TestNode::prepared(plan.broker, options)?;
        let roles = plan.roles;
        self.places.insert(id, ClusterNode { node, roles, route, is_silent: false });
        Ok(())
    }

    /// Formats the storage of all nodes. This runs in parallel, because each JVM takes a second to
    /// start.
    fn format_all(&self) -> Result<()> {
        thread::scope(|scope| {
            let ids = self.places.keys();
            let running: Vec<_> = ids.map(|id| scope.spawn(move || self.format(*id))).collect();
            running
                .into_iter()
                .try_for_each(|done| done.join().map_err(|_| anyhow!("a format panicked"))?)
        })
    }

    fn format(&self, id: i32) -> Result<()> {
        let place = self.find(id)?;
        let mut arguments = vec!["-t", CLUSTER_ID];
        if self.plan.is_dynamic && place.roles.is_controller() {
            arguments.push(if id == 1 { "--standalone" } else { "--no-initial-controllers" });
        }
        let (status, output) = place.node.format(&arguments)?;
        ensure!(status.success(), "format node {id}: {status}\n{output}");
        Ok(())
    }

    /// Starts nodes concurrently, because none serves clients until the quorum has formed.
    fn start_all(&mut self, ids: &[i32]) -> Result<()> {
        for id in ids {
            self.spawn(*id)?;
        }
        for id in ids {
            let mut attempts = 5;
            while !self.find_mut(*id)?.node.has_started()? {
                attempts -= 1;
                ensure!(attempts > 0, "no free port for node {id}");
                self.spawn(*id)?;
            }
        }
        Ok(())
    }

    /// Spawns node `id` without waiting until it is ready. Tests also use this when they expect the
    /// startup to fail.
    pub fn spawn(&mut self, id: i32) -> Result<()> {
        let network = self.network.clone();
        let place = self.find_mut(id)?;
        place.node.spawn()?;
        place.is_silent = false;
        network.set_pid(id, place.node.pid());
        place.route.set_targets(place.node.port(), place.node.controller_port());
        Ok(())
    }

    fn find(&self, id: i32) -> Result<&ClusterNode> {
        self.places.get(&id).with_context(|| format!("there is no node {id}"))
    }

    fn find_mut(&mut self, id: i32) -> Result<&mut ClusterNode> {
        self.places.get_mut(&id).with_context(|| format!("there is no node {id}"))
    }

    #[track_caller]
    fn done<T>(result: Result<T>) -> T {
        result.unwrap_or_else(|error| panic!("{error:#}"))
    }

    /// Returns the proxy network between the nodes, through which tests inject delays and network
    /// partitions.
    pub fn network(&self) -> &Network {
        &self.network
    }

    /// Returns node `id`.
    #[track_caller]
    pub fn node(&self, id: i32) -> &TestNode {
        &Self::done(self.find(id)).node
    }

    /// Returns node `id` mutably.
    #[track_caller]
    pub fn node_mut(&mut self, id: i32) -> &mut TestNode {
        &mut Self::done(self.find_mut(id)).node
    }

    /// The IDs of all brokers.
    pub fn brokers(&self) -> Vec<i32> {
        let places = self.places.iter().filter(|(_, place)| place.roles.is_broker());
        places.map(|(id, _)| *id).collect()
    }

    /// The IDs of the brokers that are running and are neither paused nor disconnected from the
    /// virtual network.
    pub fn running_brokers(&self) -> Vec<i32> {
        let runs = |place: &ClusterNode| place.node.pid().is_some() && !place.is_silent;
        let places = self.places.iter().filter(|(_, place)| place.roles.is_broker() && runs(place));
        places.map(|(id, _)| *id).collect()
    }

    /// The IDs of all nodes.
    pub fn ids(&self) -> Vec<i32> {
        self.places.keys().copied().collect()
    }

    /// Bootstrap servers: the advertised addresses of all brokers, running or not.
    pub fn bootstrap(&self) -> String {
        let brokers = self.places.values().filter(|place| place.roles.is_broker());
        brokers.map(|place| place.route.brokers()).collect::<Vec<String>>().join(",")
    }

    /// Bootstrap controllers: the advertised addresses of all controllers.
    pub fn bootstrap_controllers(&self) -> String {
        let controllers = self.places.values().filter(|place| place.roles.is_controller());
        controllers.map(|place| place.route.controllers()).collect::<Vec<String>>().join(",")
    }

    /// Adds and formats a node without starting it, and returns its ID.
    #[track_caller]
    pub fn prepare_node(&mut self, plan: &NodePlan) -> i32 {
        let id = self.places.keys().last().map_or(1, |last| last + 1);
        Self::done(Route::new(&self.network, self.switch.as_mut(), id).and_then(|route| {
            self.place(id, plan, route)?;
            self.format(id)
        }));
        id
    }

    /// Adds and starts a node, waits until it responds, and returns its ID.
    #[track_caller]
    pub fn add_node(&mut self, plan: &NodePlan) -> i32 {
        let id = self.prepare_node(plan);
        self.restart(id);
        id
    }

    /// Stops a node and removes it from the cluster.
    #[track_caller]
    pub fn remove_node(&mut self, id: i32) {
        self.stop(id);
        self.places.remove(&id);
    }

    /// Kills a node with SIGKILL.
    #[track_caller]
    pub fn kill(&mut self, id: i32) {
        self.network.set_pid(id, None);
        let place = Self::done(self.find_mut(id));
        place.node.kill();
        place.route.forget_ports();
    }

    /// Stops a node cleanly with SIGTERM.
    #[track_caller]
    pub fn stop(&mut self, id: i32) {
        let place = Self::done(self.find_mut(id));
        Self::done(place.node.stop());
        place.route.forget_ports();
        self.network.set_pid(id, None);
    }

    /// Freezes a node with SIGSTOP.
    #[track_caller]
    pub fn pause(&mut self, id: i32) {
        let place = Self::done(self.find_mut(id));
        Self::done(place.node.signal(Signal::STOP));
        place.is_silent = true;
    }

    /// Resumes a paused node.
    #[track_caller]
    pub fn resume(&mut self, id: i32) {
        let place = Self::done(self.find_mut(id));
        Self::done(place.node.signal(Signal::CONT));
        place.is_silent = false;
    }

    fn switch(&mut self) -> Result<&mut Switch> {
        self.switch.as_mut().context("the cluster is not on a switch")
    }

    /// Disconnects a node from the virtual network switch, so that all packets to and from it are
    /// dropped.
    #[track_caller]
    pub fn unplug(&mut self, id: i32) {
        Self::done(self.switch().and_then(|switch| switch.plug(id, false)));
        Self::done(self.find_mut(id)).is_silent = true;
    }

    /// Reconnects node `id` to the virtual network switch after `unplug`.
    #[track_caller]
    pub fn plug(&mut self, id: i32) {
        Self::done(self.switch().and_then(|switch| switch.plug(id, true)));
        Self::done(self.find_mut(id)).is_silent = false;
    }

    /// Drops all packets from the nodes in `from` to the nodes in `to`, including responses.
    /// Clients can still reach every node.
    #[track_caller]
    pub fn lose(&mut self, from: &[i32], to: &[i32]) {
        let switch = Self::done(self.switch());
        for one in from {
            for other in to.iter().filter(|other| *other != one) {
                Self::done(switch.lose(*one, *other));
            }
        }
    }

    /// Stops the packet loss that [`Self::lose`] injected. Nodes that are disconnected from the
    /// virtual switch stay disconnected.
    #[track_caller]
    pub fn stop_dropping_packets(&mut self) {
        Self::done(self.switch().and_then(Switch::heal));
    }

    /// Starts a stopped node and waits until it responds.
    #[track_caller]
    pub fn restart(&mut self, id: i32) {
        self.restart_all(&[id]);
    }

    /// Starts nodes concurrently and waits until they respond.
    #[track_caller]
    pub fn restart_all(&mut self, ids: &[i32]) {
        Self::done(self.start_all(ids));
    }

    /// Deletes all data of a stopped node and formats it again.
    #[track_caller]
    pub fn wipe(&mut self, id: i32) {
        Self::done(self.find(id).and_then(|place| place.node.wipe()));
        Self::done(self.format(id));
    }

    /// Makes the stopped node `id` run the implementation `broker` (Keld or Kafka) on its existing
    /// data from its next start.
    #[track_caller]
    pub fn hand_over(&mut self, id: i32, broker: Broker) {
        Self::done(self.find_mut(id).and_then(|place| place.node.hand_over(broker)));
    }

    /// Sends a request to broker `id`.
    pub fn ask_node<R: Rpc>(&self, id: i32, request: R) -> Result<R::Response> {
        ask(&self.find(id)?.node.bootstrap(), request)
    }

    /// Sends a request to each running broker in turn and returns the first response.
    pub fn ask<R: Rpc + Clone>(&self, request: R) -> Result<R::Response> {
        let mut reasons = Vec::new();
        for id in self.running_brokers() {
            match self.ask_node(id, request.clone()) {
                Ok(answer) => return Ok(answer),
                Err(error) => reasons.push(format!("node {id}: {error:#}")),
            }
        }
        bail!("no broker responds to {}: {}", R::NAME, reasons.join("; "))
    }

    /// Waits until the metadata of each broker in `ids` lists exactly these brokers.
    #[track_caller]
    pub fn await_brokers(&self, ids: &[i32]) {
        let wanted: BTreeSet<i32> = ids.iter().copied().collect();
        eventually_within("all brokers are in the metadata", TIMEOUT, || {
            for id in ids {
                let request =
                    MetadataRequest { topics: Some(vec![]), ..MetadataRequest::default() };
                let answer = self.ask_node(*id, request)?;
                let found: BTreeSet<i32> = answer.brokers.iter().map(|one| one.node_id).collect();
                ensure!(found == wanted, "node {id} lists {found:?}");
            }
            Ok(())
        });
    }

    /// The current state of a topic's partitions according to broker `id`.
    pub fn partitions_seen_by(&self, id: i32, topic: &str) -> Result<Vec<PartitionState>> {
        states(self.ask_node(id, metadata_of(topic))?, topic)
    }

    /// The current state of a topic's partitions according to any running broker.
    pub fn partitions(&self, topic: &str) -> Result<Vec<PartitionState>> {
        states(self.ask(metadata_of(topic))?, topic)
    }

    /// Waits until a broker reports that every partition of `topic` satisfies `wanted`.
    #[track_caller]
    pub fn await_partitions(
        &self,
        what: &str,
        topic: &str,
        wanted: impl Fn(&PartitionState) -> bool,
    ) -> Vec<PartitionState> {
        eventually_within(what, TIMEOUT, || {
            let found = self.partitions(topic)?;
            ensure!(found.iter().all(&wanted), "{found:?}");
            Ok(found)
        })
    }

    /// Waits until every running broker reports a leader and a full ISR for every partition.
    #[track_caller]
    pub fn await_in_sync(&self, topic: &str) -> Vec<PartitionState> {
        let what = "all replicas are in sync";
        self.await_partitions_on_all_brokers(what, topic, PartitionState::is_in_sync)
    }

    /// Waits until every running broker reports that every partition of `topic` satisfies `wanted`.
    #[track_caller]
    pub fn await_partitions_on_all_brokers(
        &self,
        what: &str,
        topic: &str,
        wanted: impl Fn(&PartitionState) -> bool,
    ) -> Vec<PartitionState> {
        eventually_within(what, TIMEOUT, || {
            let mut last = Vec::new();
            for id in self.running_brokers() {
                last = self.partitions_seen_by(id, topic)?;
                ensure!(last.iter().all(&wanted), "according to node {id}: {last:?}");
            }
            ensure!(!last.is_empty(), "no broker is running");
            Ok(last)
        })
    }

    /// Waits until the partition has a leader that is not the broker `but`, and returns the
    /// leader's ID.
    #[track_caller]
    pub fn await_leader(&self, topic: &str, partition: i32, but: Option<i32>) -> i32 {
        eventually_within("the partition has a leader", TIMEOUT, || {
            let found = self.partitions(topic)?;
            let state = found.iter().find(|one| one.index == partition);
            let state = state.with_context(|| format!("no partition {partition}"))?;
            ensure!(state.leader >= 0 && Some(state.leader) != but, "{state:?}");
            Ok(state.leader)
        })
    }

    /// Waits until there is an active controller other than `but`, and returns its ID.
    #[track_caller]
    pub fn await_controller(&self, but: Option<i32>) -> i32 {
        eventually_within("there is an active controller", TIMEOUT, || {
            let answer = self.ask(crate::admin::describe_metadata_quorum())?;
            let leader = answer.topics.first().and_then(|topic| topic.partitions.first());
            let leader = leader.map_or(-1, |partition| partition.leader_id);
            ensure!(leader >= 0 && Some(leader) != but, "{answer:?}");
            Ok(leader)
        })
    }

    /// The concatenated segments of a partition's log on one node.
    pub fn log_bytes(&self, id: i32, topic: &str, partition: i32) -> Result<Vec<u8>> {
        let folder = self.log_directory(id, topic, partition)?;
        let mut segments = Vec::new();
        for entry in fs::read_dir(&folder).with_context(|| folder.display().to_string())? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "log") {
                segments.push(path);
            }
        }
        segments.sort();
        let mut bytes = Vec::new();
        for segment in segments {
            bytes.extend(fs::read(segment)?);
        }
        Ok(bytes)
    }

    /// The directory of a partition's log on one node.
    pub fn log_directory(&self, id: i32, topic: &str, partition: i32) -> Result<PathBuf> {
        let node = &self.find(id)?.node;
        let folder = node.log_dir().join(format!("{topic}-{partition}"));
        if node.has_small_disk() { node.seen_by_node(&folder) } else { Ok(folder) }
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        self.network.close();
    }
}
