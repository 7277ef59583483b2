//! The ACL enums, with Kafka's protocol codes and names.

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
            /// All variants, in order of their codes.
            pub const WORDS: &'static [Self] = &[$(Self::$word,)*];

            /// The number that represents this value in Kafka's ACL requests.
            pub const fn code(self) -> i8 {
                match self {
                    $(Self::$word => $code,)*
                }
            }

            /// Converts a number from Kafka's ACL requests. Returns `None` if it matches no
            /// variant.
            pub const fn from_code(code: i8) -> Option<Self> {
                match code {
                    $($code => Some(Self::$word),)*
                    _ => None,
                }
            }

            /// The name that Kafka's tools accept, such as `DescribeConfigs`.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$word => stringify!($word),)*
                }
            }

            /// Looks up a variant by the name that Kafka's tools accept, such as `DescribeConfigs`,
            /// ignoring case.
            pub fn from_name(name: &str) -> Option<Self> {
                Self::WORDS.iter().copied().find(|word| word.name().eq_ignore_ascii_case(name))
            }
        }

        impl fmt::Display for $name {
            /// Formats the name as Kafka prints it, such as `DESCRIBE_CONFIGS`.
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(match self {
                    $(Self::$word => $upper,)*
                })
            }
        }
    };
}

words! {
    /// The type of resource that an ACL applies to.
    ResourceType {
        /// Topics.
        Topic = 2, "TOPIC";
        /// Groups of any type, such as consumer groups.
        Group = 3, "GROUP";
        /// The cluster, always named [`CLUSTER_NAME`](super::CLUSTER_NAME).
        Cluster = 4, "CLUSTER";
        /// Transactional IDs.
        TransactionalId = 5, "TRANSACTIONAL_ID";
        /// Delegation tokens, named by token ID.
        DelegationToken = 6, "DELEGATION_TOKEN";
        /// Users, as owners of delegation tokens.
        User = 7, "USER";
    }
}

words! {
    /// How an ACL's resource name is matched.
    PatternType {
        /// Matches the exact name. `*` matches every name.
        Literal = 3, "LITERAL";
        /// Matches every name with this prefix.
        Prefixed = 4, "PREFIXED";
    }
}

words! {
    /// Whether an ACL allows or denies access.
    Permission {
        /// Denies access, overriding any ACL that allows it.
        Deny = 2, "DENY";
        /// Allows access.
        Allow = 3, "ALLOW";
    }
}

words! {
    /// An operation that an ACL allows or denies.
    AclOperation {
        /// Every operation.
        All = 2, "ALL";
        /// Consume records or join a group.
        Read = 3, "READ";
        /// Produce records.
        Write = 4, "WRITE";
        /// Create the resource.
        Create = 5, "CREATE";
        /// Delete the resource or its records.
        Delete = 6, "DELETE";
        /// Alter the resource.
        Alter = 7, "ALTER";
        /// Read the resource's metadata.
        Describe = 8, "DESCRIBE";
        /// Send inter-node requests.
        ClusterAction = 9, "CLUSTER_ACTION";
        /// Read the resource's configuration.
        DescribeConfigs = 10, "DESCRIBE_CONFIGS";
        /// Change the resource's configuration.
        AlterConfigs = 11, "ALTER_CONFIGS";
        /// Obtain a producer ID without write access to any topic.
        IdempotentWrite = 12, "IDEMPOTENT_WRITE";
        /// Create delegation tokens for a user.
        CreateTokens = 13, "CREATE_TOKENS";
        /// List a user's delegation tokens.
        DescribeTokens = 14, "DESCRIBE_TOKENS";
        /// Take part in a two-phase commit.
        TwoPhaseCommit = 15, "TWO_PHASE_COMMIT";
    }
}

impl ResourceType {
    /// The operations that apply to this resource type, excluding `All`.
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
    /// The operation's bit in the authorized operations field of responses.
    pub const fn bit(self) -> u32 {
        1 << self.code()
    }

    /// The bit set of the operations that an ACL permits when it allows this operation, including
    /// implied ones.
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

    /// The bit set of the operations that an ACL forbids when it denies this operation. Unlike
    /// allowing, denying implies no other operations.
    pub(super) const fn denied_bits(self) -> u32 {
        match self {
            Self::All => u32::MAX,
            _ => self.bit(),
        }
    }
}
