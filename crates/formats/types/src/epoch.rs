//! Epochs: increasing counters that fence the holders of older values.

use crate::newtype::integer_newtype;

integer_newtype! {
    /// The leader epoch of a partition or of the quorum. Kafka's formats use −1 for none.
    LeaderEpoch(i32)
}
integer_newtype! {
    /// The partition epoch, which the controller increments on every change to a partition.
    PartitionEpoch(i32)
}
integer_newtype! {
    /// The broker epoch: the metadata offset of the broker's registration record.
    BrokerEpoch(i64)
}
integer_newtype! {
    /// The epoch of the active controller, which is the quorum's leader epoch.
    ControllerEpoch(i32)
}
integer_newtype! {
    /// The producer epoch, which fences earlier instances with the same producer ID.
    ProducerEpoch(i16)
}
integer_newtype! {
    /// The generation of a classic consumer group, which counts its completed rebalances.
    Generation(i32)
}

impl LeaderEpoch {
    /// The value for an unknown epoch, which is −1 in every Kafka format.
    pub const NONE: Self = Self::new(-1);

    /// A cluster link raises a mirror's leader epochs above the next multiple of this.
    pub const PER_CLUSTER: i32 = 1_000_000;

    /// How often a log with this epoch has become a mirror. Two epochs of one log that differ in
    /// this are of different clusters.
    pub const fn times_mirrored(self) -> i32 {
        self.get() / Self::PER_CLUSTER
    }
}

impl ProducerEpoch {
    /// The producer epoch that means "no producer", which is −1 in every Kafka format.
    pub const NONE: Self = Self::new(-1);
}

impl Generation {
    /// The generation −1, which consumers send when they commit offsets without being members of
    /// the group.
    pub const NONE: Self = Self::new(-1);
}
