//! The words of access control lists, with Kafka's numbers and names.

use std::fmt;

macro_rules! words {
    (
        $(#[$doc:meta])*
        $name:ident { $($(#[$word_doc:meta])* $word:ident = $code:literal, $upper:literal;)* }
    ) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum $name {
            $($(#[$word_doc])* $word,)*
        }

        impl $name {
            /// Every word, in the order of the numbers.
            pub const WORDS: &'static [Self] = &[$(Self::$word,)*];

            /// The protocol's number.
            pub const fn code(self) -> i8 {
                match self {
                    $(Self::$word => $code,)*
                }
            }

            /// The word of a number.
            pub const fn from_code(code: i8) -> Option<Self> {
                match code {
                    $($code => Some(Self::$word),)*
                    _ => None,
                }
            }

            /// As Kafka's tools take it: `DescribeConfigs`.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$word => stringify!($word),)*
                }
            }

            /// The word of such a name, in any case.
            pub fn from_name(name: &str) -> Option<Self> {
                Self::WORDS.iter().copied().find(|word| word.name().eq_ignore_ascii_case(name))
            }
        }

        impl fmt::Display for $name {
            /// As Kafka prints it: `DESCRIBE_CONFIGS`.
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(match self {
                    $(Self::$word => $upper,)*
                })
            }
        }
    };
}

words! {
    /// What an entry is about.
    ResourceType {
        /// Topics.
        Topic = 2, "TOPIC";
        /// Groups of any kind.
        Group = 3, "GROUP";
        /// The cluster, whose one name is [`CLUSTER_NAME`](super::CLUSTER_NAME).
        Cluster = 4, "CLUSTER";
        /// Transactional ids.
        TransactionalId = 5, "TRANSACTIONAL_ID";
        /// Delegation tokens by their ids.
        DelegationToken = 6, "DELEGATION_TOKEN";
        /// Users, as owners of delegation tokens.
        User = 7, "USER";
    }
}

words! {
    /// How an entry's name is read.
    PatternType {
        /// The name itself; `*` is every name.
        Literal = 3, "LITERAL";
        /// Every name that begins so.
        Prefixed = 4, "PREFIXED";
    }
}

words! {
    /// Whether an entry gives or takes.
    Permission {
        /// It takes, whatever others give.
        Deny = 2, "DENY";
        /// It gives.
        Allow = 3, "ALLOW";
    }
}

words! {
    /// What is done to a resource.
    AclOperation {
        /// Everything.
        All = 2, "ALL";
        /// Read records, belong to a group.
        Read = 3, "READ";
        /// Write records.
        Write = 4, "WRITE";
        /// Create it.
        Create = 5, "CREATE";
        /// Delete it, or records of it.
        Delete = 6, "DELETE";
        /// Change it.
        Alter = 7, "ALTER";
        /// Know of it.
        Describe = 8, "DESCRIBE";
        /// What nodes do among themselves.
        ClusterAction = 9, "CLUSTER_ACTION";
        /// See its configuration.
        DescribeConfigs = 10, "DESCRIBE_CONFIGS";
        /// Change its configuration.
        AlterConfigs = 11, "ALTER_CONFIGS";
        /// Get a producer id without the right to write anywhere.
        IdempotentWrite = 12, "IDEMPOTENT_WRITE";
        /// Make delegation tokens for a user.
        CreateTokens = 13, "CREATE_TOKENS";
        /// See the delegation tokens of a user.
        DescribeTokens = 14, "DESCRIBE_TOKENS";
        /// Take part in a two-phase commit.
        TwoPhaseCommit = 15, "TWO_PHASE_COMMIT";
    }
}

impl ResourceType {
    /// What can be done to such a resource, beside everything.
    pub const fn operations(self) -> &'static [AclOperation] {
        use AclOperation as Op;
        match self {
            Self::Topic => &[
                Op::Read,
                Op::Write,
                Op::Create,
                Op::Delete,
                Op::Alter,
                Op::Describe,
                Op::DescribeConfigs,
                Op::AlterConfigs,
            ],
            Self::Group => {
                &[Op::Read, Op::Delete, Op::Describe, Op::DescribeConfigs, Op::AlterConfigs]
            }
            Self::Cluster => &[
                Op::Create,
                Op::Alter,
                Op::Describe,
                Op::ClusterAction,
                Op::DescribeConfigs,
                Op::AlterConfigs,
                Op::IdempotentWrite,
            ],
            Self::TransactionalId => &[Op::Write, Op::Describe, Op::TwoPhaseCommit],
            Self::DelegationToken => &[Op::Describe],
            Self::User => &[Op::CreateTokens, Op::DescribeTokens],
        }
    }
}

impl AclOperation {
    /// The operation as a bit by its number, as answers have it.
    pub const fn bit(self) -> u32 {
        1 << self.code()
    }

    /// What an entry that allows this allows, as bits.
    pub(super) const fn allowed_bits(self) -> u32 {
        match self {
            Self::All => u32::MAX,
            Self::Read | Self::Write | Self::Delete | Self::Alter => {
                self.bit() | Self::Describe.bit()
            }
            Self::AlterConfigs => self.bit() | Self::DescribeConfigs.bit(),
            _ => self.bit(),
        }
    }

    /// What an entry that denies this denies, as bits: nothing that others imply.
    pub(super) const fn denied_bits(self) -> u32 {
        match self {
            Self::All => u32::MAX,
            _ => self.bit(),
        }
    }
}
