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
            /// All variants of this ACL enum, in the order of their Kafka protocol codes.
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
        /// The ACL applies to topics.
        Topic = 2, "TOPIC";
        /// The ACL applies to groups of any type, such as consumer groups.
        Group = 3, "GROUP";
        /// The cluster, always named [`CLUSTER_NAME`](super::CLUSTER_NAME).
        Cluster = 4, "CLUSTER";
        /// The ACL applies to transactional IDs.
        TransactionalId = 5, "TRANSACTIONAL_ID";
        /// The ACL applies to delegation tokens, which are named by token ID.
        DelegationToken = 6, "DELEGATION_TOKEN";
        /// The ACL applies to users, as owners of delegation tokens.
        User = 7, "USER";
    }
}

words! {
    /// How an ACL's resource name is matched.
    PatternType {
        /// The ACL applies to the resource with exactly this name. The name `*` matches every
        /// resource.
        Literal = 3, "LITERAL";
        /// The ACL applies to every resource whose name starts with the ACL's resource name.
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
        /// The ACL operation that stands for every operation.
        All = 2, "ALL";
        /// The ACL operation for consuming records or joining a group.
        Read = 3, "READ";
        /// The ACL operation for producing records.
        Write = 4, "WRITE";
        /// The ACL operation for creating a resource.
        Create = 5, "CREATE";
        /// The ACL operation for deleting a resource or its records.
        Delete = 6, "DELETE";
        /// The ACL operation for altering a resource.
        Alter = 7, "ALTER";
        /// The ACL operation for reading a resource's metadata.
        Describe = 8, "DESCRIBE";
        /// The ACL operation for sending inter-node requests.
        ClusterAction = 9, "CLUSTER_ACTION";
        /// The ACL operation for reading a resource's configuration.
        DescribeConfigs = 10, "DESCRIBE_CONFIGS";
        /// The ACL operation for changing a resource's configuration.
        AlterConfigs = 11, "ALTER_CONFIGS";
        /// The ACL operation for obtaining a producer ID without write access to any topic.
        IdempotentWrite = 12, "IDEMPOTENT_WRITE";
        /// The ACL operation for creating delegation tokens for a user.
        CreateTokens = 13, "CREATE_TOKENS";
        /// The ACL operation for listing a user's delegation tokens.
        DescribeTokens = 14, "DESCRIBE_TOKENS";
        /// The ACL operation for taking part in a two-phase commit.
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

    /// Returns the operations that an allow ACL for this operation permits, as a bit set. It
    /// includes implied operations: for example, `Read` implies `Describe`.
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

    /// Returns the operations that a deny ACL for this operation forbids, as a bit set. Unlike an
    /// allow ACL, a deny ACL implies no other operations.
    pub(super) const fn denied_bits(self) -> u32 {
        match self {
            Self::All => u32::MAX,
            _ => self.bit(),
        }
    }
}
