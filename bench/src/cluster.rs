//! The nodes of one program under test: a single process or a cluster.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, ensure};
use rustix::process::Signal;

use crate::external_programs::Tools;
use crate::node_properties::NodeIdentity;
use crate::procfs::{Cpu, Footprint};
use crate::raw_driver::{Client, NodeAddress, NodeReplicas};
use crate::server_process::{Server, now, pause};
use crate::system_under_test::Program;

/// Timeout for the nodes to discover each other.
const TIMEOUT: Duration = Duration::from_mins(2);

/// The interval between polls while waiting for the cluster's state to change.
const STEP: Duration = Duration::from_millis(2);

/// A Kafka or Keld cluster under benchmark. It has one or more nodes, with IDs starting at 1.
#[derive(Debug)]
pub(crate) struct Cluster {
    nodes: Vec<Server>,
}

impl Cluster {
    /// Formats and starts `nodes` nodes, and waits until each knows all the others.
    pub(crate) fn start(
        program: Program,
        tools: &Tools,
        nodes: usize,
        options: &[(&str, &str)],
    ) -> anyhow::Result<Self> {
        // The null broker has nothing to replicate.
        let nodes = if program == Program::NullBroker { 1 } else { nodes };
        let mut identities = NodeIdentity::of_cluster(nodes)?;
        if let [alone] = &mut *identities {
            alone.protect(&tools.certificates()?)?;
        }
        let nodes = identities
            .into_iter()
            .map(|identity| Server::prepare_in(identity, program, tools, options))
            .collect::<anyhow::Result<_>>()?;
        let mut cluster = Self { nodes };
        cluster.spawn()?;
        cluster.wait_until_formed()?;
        Ok(cluster)
    }

    /// Adds a broker that is not a voter, and waits until all nodes know it.
    pub(crate) fn join(&mut self, tools: &Tools, id: i32) -> anyhow::Result<()> {
        let identity = self.first().identity().new_broker(id)?;
        self.nodes.push(Server::prepare_in(identity, self.program(), tools, &[])?);
        self.spawn()?;
        self.wait_until_formed()
    }

    /// Starts the process of every stopped node, without waiting for the nodes to respond.
    pub(crate) fn spawn(&mut self) -> anyhow::Result<()> {
        for node in self.nodes.iter_mut().filter(|node| !node.is_running()) {
            node.spawn()?;
        }
        Ok(())
    }

    /// Asks all nodes to stop at once, and kills those that still run after `grace`.
    pub(crate) fn stop(&mut self, grace: Duration) -> anyhow::Result<()> {
        let began = now();
        for node in self.running() {
            node.signal(Signal::TERM)?;
        }
        for node in &mut self.nodes {
            while node.is_running() && !node.has_ended()? {
                if began.elapsed() > grace {
                    node.kill()?;
                } else {
                    pause(STEP);
                }
            }
        }
        Ok(())
    }

    /// Waits until every node responds and lists all the others in its metadata.
    fn wait_until_formed(&mut self) -> anyhow::Result<()> {
        for node in &mut self.nodes {
            node.first_answer()?;
        }
        if self.nodes.len() == 1 {
            return Ok(());
        }
        let began = now();
        for node in &self.nodes {
            let mut client = Client::connect(node.address())?;
            while client.metadata(&[], false)?.brokers.len() < self.nodes.len() {
                ensure!(
                    began.elapsed() < TIMEOUT,
                    "the nodes did not form a cluster: {}",
                    self.output_tail()
                );
                pause(STEP);
            }
        }
        Ok(())
    }

    pub(crate) fn program(&self) -> Program {
        self.first().program()
    }

    pub(crate) fn nodes(&self) -> &[Server] {
        &self.nodes
    }

    /// The server with node ID 1, which is the only server of a single-node cluster.
    pub(crate) fn first(&self) -> &Server {
        // `start` makes at least one.
        &self.nodes[0]
    }

    pub(crate) fn first_mut(&mut self) -> &mut Server {
        &mut self.nodes[0]
    }

    /// The bootstrap address.
    pub(crate) fn address(&self) -> SocketAddr {
        self.first().address()
    }

    /// The replication factor for topics created on this cluster.
    pub(crate) fn replicas(&self) -> i16 {
        if self.nodes.len() < 3 { 1 } else { 3 }
    }

    /// The topic configs that this cluster's size calls for: `min.insync.replicas=2` if topics are
    /// replicated. Durability configs are set separately.
    pub(crate) fn topic_options(&self) -> &'static [(&'static str, &'static str)] {
        if self.replicas() == 1 { &[] } else { &[("min.insync.replicas", "2")] }
    }

    /// Opens a client connection to one of the cluster's running nodes.
    pub(crate) fn client(&self) -> anyhow::Result<Client> {
        let node = self.running().next().context("no node is running")?;
        Client::connect(node.address())
    }

    /// All node addresses as a bootstrap list.
    pub(crate) fn bootstrap(&self) -> String {
        let addresses: Vec<String> =
            self.nodes.iter().map(|node| node.address().to_string()).collect();
        addresses.join(",")
    }

    pub(crate) fn node(&self, id: i32) -> anyhow::Result<&Server> {
        let node = self.nodes.iter().find(|node| node.identity().id() == id);
        node.with_context(|| format!("no node {id}"))
    }

    pub(crate) fn node_mut(&mut self, id: i32) -> anyhow::Result<&mut Server> {
        let node = self.nodes.iter_mut().find(|node| node.identity().id() == id);
        node.with_context(|| format!("no node {id}"))
    }

    /// The node ID and client address of each node.
    pub(crate) fn places(&self) -> Vec<NodeAddress> {
        self.nodes.iter().map(|node| (node.identity().id(), node.address())).collect()
    }

    /// The ID of any node other than `id`.
    pub(crate) fn other_than(&self, id: i32) -> anyhow::Result<i32> {
        let mut ids = self.nodes.iter().map(|node| node.identity().id());
        ids.find(|other| *other != id).context("there is no other node")
    }

    /// Waits for an active controller and returns its ID.
    pub(crate) fn controller(&self) -> anyhow::Result<i32> {
        let began = now();
        loop {
            match self.client()?.controller() {
                Ok(id) => return Ok(id),
                Err(error) if began.elapsed() > TIMEOUT => return Err(error),
                Err(_) => pause(STEP),
            }
        }
    }

    /// Waits until the counts of replicas and in-sync replicas on node `id` satisfy the predicate
    /// `wanted`. The counts are polled from another node's metadata.
    fn wait_for_replicas(
        &self,
        id: i32,
        timeout: Duration,
        wanted: impl Fn(NodeReplicas) -> bool,
    ) -> anyhow::Result<()> {
        let witness = self.running().find(|node| node.identity().id() != id);
        let mut client = Client::connect(witness.context("no other node is running")?.address())?;
        let began = now();
        loop {
            let replicas = client.replicas_of(id)?;
            if wanted(replicas) {
                return Ok(());
            }
            ensure!(
                began.elapsed() < timeout,
                "node {id} has {replicas:?} after {timeout:?}: {}",
                self.output_tail()
            );
            pause(STEP);
        }
    }

    /// Waits until node `id` has been removed from the ISR of every partition.
    pub(crate) fn wait_until_gone(&self, id: i32, timeout: Duration) -> anyhow::Result<()> {
        self.wait_for_replicas(id, timeout, |replicas| replicas.in_sync == 0)
    }

    /// Waits until a node has replicas and all of them are in sync.
    pub(crate) fn wait_until_in_sync(&self, id: i32, timeout: Duration) -> anyhow::Result<()> {
        let wanted = |one: NodeReplicas| one.all > 0 && one.in_sync == one.all;
        self.wait_for_replicas(id, timeout, wanted)
    }

    /// Restarts a node and returns the time until all its replicas are in sync.
    pub(crate) fn start_again(&mut self, id: i32, timeout: Duration) -> anyhow::Result<Duration> {
        self.node_mut(id)?.spawn()?;
        self.wait_until_in_sync(id, timeout)?;
        Ok(self.node(id)?.started().elapsed())
    }

    /// Waits until every partition of a topic is served by its leader, and all its replicas are in
    /// sync.
    pub(crate) fn wait_until_served(
        &self,
        topic: &str,
        partitions: u32,
        timeout: Duration,
    ) -> anyhow::Result<()> {
        if self.nodes.len() == 1 {
            return self.client()?.wait_until_served(topic, partitions, timeout);
        }
        let began = now();
        let mut client = self.client()?;
        while !client.is_in_sync(topic, partitions)? {
            ensure!(began.elapsed() < timeout, "{topic} is not in sync after {timeout:?}");
            pause(STEP);
        }
        for node in self.running() {
            let partitions_with_leader = client.led_by(topic, node.identity().id())?;
            let left = timeout.saturating_sub(began.elapsed());
            Client::connect(node.address())?.wait_until_all_served(
                topic,
                &partitions_with_leader,
                left,
            )?;
        }
        Ok(())
    }

    /// The total CPU time of the running nodes.
    pub(crate) fn cpu(&self) -> anyhow::Result<Cpu> {
        self.running().map(Server::cpu).try_fold(Cpu::default(), |all, one| Ok(all + one?))
    }

    /// The total memory, threads and descriptors of the running nodes.
    pub(crate) fn footprint(&self) -> anyhow::Result<Footprint> {
        self.running()
            .map(Server::footprint)
            .try_fold(Footprint::default(), |all, one| Ok(all + one?))
    }

    fn running(&self) -> impl Iterator<Item = &Server> {
        self.nodes.iter().filter(|node| node.is_running())
    }

    /// The last part of each node's process output, for error messages.
    pub(crate) fn output_tail(&self) -> String {
        let words: Vec<String> = self.nodes.iter().map(Server::output_tail).collect();
        words.join("\n")
    }
}
