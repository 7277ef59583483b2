//! The systems that the benchmarks compare. Each gets one column in the result tables.

use crate::floor;

/// A broker program. One process serves all of its [`Subject`]s, because they differ only in topic
/// configs or in the client.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Program {
    Keld,
    /// The earlier `keld` binary of `--baseline`.
    Baseline,
    Kafka,
    /// `keld-bench floor`.
    Floor,
}

impl Program {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Keld => "keld",
            Self::Baseline => "baseline",
            Self::Kafka => "kafka",
            Self::Floor => "floor",
        }
    }

    pub(crate) fn is_keld(self) -> bool {
        matches!(self, Self::Keld | Self::Baseline)
    }
}

/// A system under test: a program and its configuration.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Subject {
    /// Kafka's defaults: no fsync before an ack.
    Kafka,
    /// `flush.messages=1`, the topic's form of `log.flush.interval.messages=1`: an fsync before
    /// every ack.
    KafkaFsync,
    /// A pipe that runs in an earlier `keld` binary, against the current broker.
    BaselinePipe,
    /// An earlier `keld` binary as the broker, with its default durability.
    BaselineFsync,
    BaselineReplicated,
    /// `keld.durability=fsync`, Keld's default: records are on stable storage before their ack.
    KeldFsync,
    /// `keld.durability=replicated`, which gives Kafka's guarantee.
    KeldReplicated,
    /// `keld.durability=object`: the object store has the records too before their ack.
    KeldObject,
    /// The bound for `KeldFsync`.
    Floor,
    /// The floor without its journal, which is the bound for `KeldReplicated`.
    FloorUnsynced,
    /// The unsynced floor with the delays of rounds, which is the bound for `KeldObject`.
    FloorDelayed,
    /// rsyslog in place of a pipe, with Keld as its broker.
    Rsyslog,
    /// Debezium in place of a pipe, with Keld as its broker.
    Debezium,
}

impl Subject {
    pub(crate) const ALL: [Self; 13] = [
        Self::Kafka,
        Self::KafkaFsync,
        Self::BaselinePipe,
        Self::BaselineFsync,
        Self::BaselineReplicated,
        Self::KeldFsync,
        Self::KeldReplicated,
        Self::KeldObject,
        Self::Floor,
        Self::FloorUnsynced,
        Self::FloorDelayed,
        Self::Rsyslog,
        Self::Debezium,
    ];

    /// The column heading.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Kafka => "Kafka",
            Self::KafkaFsync => "Kafka with fsync",
            Self::BaselinePipe | Self::BaselineFsync => "Baseline",
            Self::BaselineReplicated => "Baseline `replicated`",
            Self::KeldFsync => "Keld default",
            Self::KeldReplicated => "Keld `replicated`",
            Self::KeldObject => "Keld `object`",
            Self::Floor | Self::FloorDelayed => "Floor",
            Self::FloorUnsynced => "Unsynced floor",
            Self::Rsyslog => "rsyslog",
            Self::Debezium => "Debezium",
        }
    }

    /// The name in the raw results.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Kafka => "kafka",
            Self::KafkaFsync => "kafka fsync",
            Self::BaselinePipe => "baseline",
            Self::BaselineFsync => "baseline fsync",
            Self::BaselineReplicated => "baseline replicated",
            Self::KeldFsync => "keld fsync",
            Self::KeldReplicated => "keld replicated",
            Self::Floor => "floor",
            Self::FloorUnsynced => "floor unsynced",
            Self::KeldObject => "keld object",
            Self::FloorDelayed => "floor delayed",
            Self::Rsyslog => "rsyslog",
            Self::Debezium => "debezium",
        }
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|subject| subject.name() == name)
    }

    /// Parses a value of `--subject`: a name with a hyphen in place of the space.
    pub(crate) fn parse(argument: &str) -> Result<Self, String> {
        let names = Self::ALL.map(|subject| subject.name().replace(' ', "-")).join(", ");
        Self::named(&argument.replace('-', " ")).ok_or(format!("choose from {names}"))
    }

    /// Whether the subject needs `--baseline`.
    pub(crate) fn is_baseline(self) -> bool {
        matches!(self, Self::BaselinePipe | Self::BaselineFsync | Self::BaselineReplicated)
    }

    pub(crate) fn program(self) -> Program {
        match self {
            Self::Kafka | Self::KafkaFsync => Program::Kafka,
            Self::BaselinePipe
            | Self::KeldFsync
            | Self::KeldReplicated
            | Self::KeldObject
            | Self::Rsyslog
            | Self::Debezium => Program::Keld,
            Self::BaselineFsync | Self::BaselineReplicated => Program::Baseline,
            Self::Floor | Self::FloorUnsynced | Self::FloorDelayed => Program::Floor,
        }
    }

    /// The topic configs that select this subject's durability.
    pub(crate) fn topic_options(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Kafka | Self::Floor => &[],
            Self::KafkaFsync => &[("flush.messages", "1")],
            Self::BaselinePipe
            | Self::BaselineFsync
            | Self::KeldFsync
            | Self::Rsyslog
            | Self::Debezium => &[("keld.durability", "fsync")],
            Self::BaselineReplicated | Self::KeldReplicated => &[("keld.durability", "replicated")],
            Self::KeldObject => &[("keld.durability", "object")],
            Self::FloorUnsynced | Self::FloorDelayed => &[floor::UNSYNCED],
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
        assert_eq!(Subject::parse("keld-fsync"), Ok(Subject::KeldFsync));
    }
}
