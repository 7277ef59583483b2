//! The systems that the benchmarks compare. Each is a server program with a durability setting, and
//! gets one column in the result tables.

/// A server program that the benchmarks run. One process serves all of its measured configurations
/// (`Subject` values), because they differ only in topic configs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Program {
    /// The null broker, which acks immediately and discards records.
    NullBroker,
    Keld,
    /// Keld with an authorizer enabled. The benchmark case sets the ACLs and quotas.
    KeldGuarded,
    /// Apache Kafka with the values of its stock `server.properties`.
    Kafka,
    /// Apache Kafka with as many threads of each kind as this machine has processors.
    KafkaTuned,
}

impl Program {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::NullBroker => "ceiling",
            Self::Keld => "keld",
            Self::KeldGuarded => "keld-guarded",
            Self::Kafka => "kafka",
            Self::KafkaTuned => "kafka-tuned",
        }
    }

    /// The settings in which this program's configuration differs from Kafka's stock
    /// `server.properties`.
    pub(crate) fn options(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::KafkaTuned => &[("num.network.threads", "2"), ("num.io.threads", "2")],
            Self::KeldGuarded => &[
                (
                    "authorizer.class.name",
                    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                ),
                ("allow.everyone.if.no.acl.found", "true"),
            ],
            Self::NullBroker | Self::Keld | Self::Kafka => &[],
        }
    }
}

/// A system under test: a program and its configuration, such as Keld with fsync.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Subject {
    NullBroker,
    /// `keld.durability=fsync`, Keld's default: acks=all after the records are on stable storage.
    KeldFsync,
    /// Keld with `keld.durability=replicated`, which acknowledges records without an fsync, as
    /// Kafka does by default.
    KeldReplicated,
    /// Keld with `keld.durability=memory`, its weakest durability level.
    KeldMemory,
    /// Keld with `keld.durability=replicated`, and with ACL checks and quota accounting enabled.
    KeldGuarded,
    /// Kafka's defaults: no fsync before an ack.
    Kafka,
    /// Kafka with `flush.messages=1`: an fsync before every ack.
    KafkaFlush,
    /// Kafka's defaults with two network and two I/O threads.
    KafkaTuned,
    /// A stream processing application, built with the `keld-streams` library, that runs against a
    /// Keld node.
    KeldStreams,
    /// A Kafka Streams application that runs against a Keld node.
    KafkaStreams,
    /// Kafka's MirrorMaker 2, which writes to Keld.
    MirrorMaker,
    /// Debezium in Kafka Connect, which writes to Keld.
    Debezium,
    /// rsyslog's Kafka output, which writes to Keld.
    Rsyslog,
}

impl Subject {
    pub(crate) const ALL: [Self; 13] = [
        Self::NullBroker,
        Self::KeldFsync,
        Self::KeldReplicated,
        Self::KeldMemory,
        Self::KeldGuarded,
        Self::Kafka,
        Self::KafkaFlush,
        Self::KafkaTuned,
        Self::KeldStreams,
        Self::KafkaStreams,
        Self::MirrorMaker,
        Self::Debezium,
        Self::Rsyslog,
    ];

    /// The column heading for this system under test in result tables.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::NullBroker => "Null broker",
            Self::KeldFsync => "Keld `fsync`",
            Self::KeldReplicated => "Keld `replicated`",
            Self::KeldMemory => "Keld `memory`",
            Self::KeldGuarded => "Keld with ACLs",
            Self::Kafka => "Kafka",
            Self::KafkaFlush => "Kafka with fsync",
            Self::KafkaTuned => "Kafka, tuned",
            Self::KeldStreams => "`keld-streams`",
            Self::KafkaStreams => "Kafka Streams",
            Self::MirrorMaker => "MirrorMaker 2",
            Self::Debezium => "Debezium",
            Self::Rsyslog => "rsyslog",
        }
    }

    /// The name of this system under test in the raw results and in plots.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::NullBroker => "ceiling",
            Self::KeldFsync => "keld fsync",
            Self::KeldReplicated => "keld replicated",
            Self::KeldMemory => "keld memory",
            Self::KeldGuarded => "keld guarded",
            Self::Kafka => "kafka",
            Self::KafkaFlush => "kafka flush",
            Self::KafkaTuned => "kafka tuned",
            Self::KeldStreams => "keld-streams",
            Self::KafkaStreams => "kafka streams",
            Self::MirrorMaker => "mirrormaker",
            Self::Debezium => "debezium",
            Self::Rsyslog => "rsyslog",
        }
    }

    /// Looks up a system under test by its name in the raw results.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|subject| subject.name() == name)
    }

    pub(crate) fn program(self) -> Program {
        match self {
            Self::NullBroker => Program::NullBroker,
            Self::KeldFsync
            | Self::KeldReplicated
            | Self::KeldMemory
            | Self::KeldStreams
            | Self::MirrorMaker
            | Self::Debezium
            | Self::Rsyslog
            | Self::KafkaStreams => Program::Keld,
            Self::KeldGuarded => Program::KeldGuarded,
            Self::Kafka | Self::KafkaFlush => Program::Kafka,
            Self::KafkaTuned => Program::KafkaTuned,
        }
    }

    /// The topic configs that select the durability of this system under test.
    pub(crate) fn topic_options(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::NullBroker
            | Self::Kafka
            | Self::KafkaTuned
            | Self::MirrorMaker
            | Self::Debezium
            | Self::Rsyslog => &[],
            Self::KeldFsync | Self::KeldStreams | Self::KafkaStreams => {
                &[("keld.durability", "fsync")]
            }
            Self::KeldReplicated | Self::KeldGuarded => &[("keld.durability", "replicated")],
            Self::KeldMemory => &[("keld.durability", "memory")],
            Self::KafkaFlush => &[("flush.messages", "1")],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Subject;

    #[test]
    fn subject_names_round_trip() {
        for subject in Subject::ALL {
            assert_eq!(Subject::named(subject.name()), Some(subject));
        }
        assert_eq!(Subject::named("redis"), None);
    }
}
