//! The configuration of a test cluster.

use crate::controller_layout::Layout;
use crate::node::Broker;
use crate::node_id_and_roles::Roles;
use crate::small_disk::SmallDisk;

/// The configuration of one node.
#[derive(Clone, Debug)]
pub struct NodePlan {
    /// The implementation that the node runs: Keld or Apache Kafka.
    pub broker: Broker,
    /// Whether the node is a broker, a controller or both.
    pub roles: Roles,
    /// Lines of `server.properties` for this node only.
    pub properties: Vec<(String, String)>,
    /// If set, the node's data is on a size-limited volume, so that a test can fill the disk.
    pub small_disk: Option<SmallDisk>,
    /// A further client listener of a broker, such as `SASL_PLAINTEXT://127.0.0.1:9095`.
    pub extra_listener: Option<String>,
}

impl NodePlan {
    /// Creates the configuration of a test node with default properties and a normal disk.
    pub fn new(broker: Broker, roles: Roles) -> Self {
        Self { broker, roles, properties: Vec::new(), small_disk: None, extra_listener: None }
    }
}

/// The configuration of a cluster. Node IDs start at 1.
#[derive(Clone, Debug)]
pub struct ClusterPlan {
    pub(super) nodes: Vec<NodePlan>,
    pub(super) properties: Vec<(String, String)>,
    pub(super) is_dynamic: bool,
    pub(super) is_on_switch: bool,
    layout: Layout,
}

impl ClusterPlan {
    /// A cluster with test settings: a three-second session timeout and replica lag limit,
    /// replication factor 3 and `min.insync.replicas=2`.
    pub fn new(nodes: Vec<NodePlan>) -> Self {
        let properties = [
            ("broker.session.timeout.ms", "3000"),
            ("broker.heartbeat.interval.ms", "500"),
            ("replica.lag.time.max.ms", "3000"),
            ("replica.fetch.backoff.ms", "200"),
            ("default.replication.factor", "3"),
            ("offsets.topic.replication.factor", "3"),
            ("offsets.topic.num.partitions", "3"),
            ("min.insync.replicas", "2"),
            ("auto.create.topics.enable", "false"),
            ("auto.leader.rebalance.enable", "false"),
        ];
        let own = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        let properties = properties.map(own).to_vec();
        Self { nodes, properties, is_dynamic: false, is_on_switch: false, layout: Layout::Combined }
    }

    /// Returns the configuration of a cluster of `count` Keld nodes, each both broker and
    /// controller.
    pub fn keld(count: usize) -> Self {
        Self::new(vec![NodePlan::new(Broker::Keld, Roles::Both); count])
    }

    /// One Keld controller (node 1) and `brokers` Keld brokers.
    pub fn keld_with_dedicated_controller(brokers: usize) -> Self {
        let mut nodes = vec![NodePlan::new(Broker::Keld, Roles::Controller)];
        nodes.extend(vec![NodePlan::new(Broker::Keld, Roles::Broker); brokers]);
        Self::new(nodes)
    }

    /// Sets a property on every node. A later value overrides an earlier one.
    #[must_use]
    pub fn with(mut self, name: &str, value: &str) -> Self {
        self.properties.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Sets a property on node `id` only.
    #[must_use]
    pub fn with_node_option(mut self, id: i32, name: &str, value: &str) -> Self {
        let index = usize::try_from(id - 1).unwrap_or(usize::MAX);
        if let Some(node) = self.nodes.get_mut(index) {
            node.properties.push((name.to_owned(), value.to_owned()));
        }
        self
    }

    /// Puts the data of node `id` on a size-limited volume, so that a test can fill the disk.
    #[must_use]
    pub fn with_small_disk(mut self, id: i32, disk: SmallDisk) -> Self {
        let index = usize::try_from(id - 1).unwrap_or(usize::MAX);
        if let Some(node) = self.nodes.get_mut(index) {
            node.small_disk = Some(disk);
        }
        self
    }

    /// Sets whether controllers run in the brokers' processes or in their own. `KELD_TEST_LAYOUT`
    /// overrides this setting.
    ///
    /// With [`Layout::Dedicated`], the combined nodes become brokers and keep their IDs. Up to
    /// three controllers are added with the next IDs. A plan that assigns roles itself or has a
    /// dynamic quorum is not changed.
    #[must_use]
    pub fn with_layout(self, layout: Layout) -> Self {
        Self { layout, ..self }
    }

    pub(super) fn with_layout_applied(mut self) -> Self {
        let is_combined = self.nodes.iter().all(|node| node.roles == Roles::Both);
        if self.layout.or_from_env() == Layout::Dedicated && is_combined && !self.is_dynamic {
            let controller = |node: &NodePlan| NodePlan::new(node.broker, Roles::Controller);
            let controllers: Vec<NodePlan> = self.nodes.iter().take(3).map(controller).collect();
            self.nodes.iter_mut().for_each(|node| node.roles = Roles::Broker);
            self.nodes.extend(controllers);
        }
        self
    }

    /// Uses a dynamic quorum, with node 1 as the only initial voter.
    #[must_use]
    pub fn dynamic(mut self) -> Self {
        self.is_dynamic = true;
        self
    }

    /// Runs each node in its own network namespace, without proxies. The test must use
    /// [`in_own_network`](crate::in_own_network).
    #[must_use]
    pub fn on_switch(mut self) -> Self {
        self.is_on_switch = true;
        self
    }
}
