//! Kafka's error codes, −1 to 136 (Apache Kafka 4.4.0).
//!
//! Lower layers return their own error types. Only the API handlers, the controller and the
//! coordinator choose codes.

use std::fmt;

/// A Kafka protocol error code. Unknown codes are preserved.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct ErrorCode(i16);

impl ErrorCode {
    /// The numeric code on the wire.
    pub const fn code(self) -> i16 {
        self.0
    }

    /// Wraps a code from the wire, known or not.
    pub const fn from_code(code: i16) -> Self {
        Self(code)
    }

    /// Whether this is the code `NONE` (0), which means success.
    pub const fn is_none(self) -> bool {
        self.0 == 0
    }

    /// Whether a client may retry the request.
    pub fn is_retriable(self) -> bool {
        NAMES.iter().any(|(code, _, retriable)| *code == self.0 && *retriable)
    }

    /// Kafka's name of the code, if it is one of Kafka 4.4's.
    pub fn name(self) -> Option<&'static str> {
        NAMES.iter().find(|(code, _, _)| *code == self.0).map(|(_, name, _)| *name)
    }

    /// Every code Kafka 4.4 knows, in order.
    pub fn all() -> impl Iterator<Item = Self> {
        NAMES.iter().map(|(code, _, _)| Self(*code))
    }

    /// Kafka error code −1.
    pub const UNKNOWN_SERVER_ERROR: Self = Self(-1);
    /// Kafka error code 0.
    pub const NONE: Self = Self(0);
    /// Kafka error code 1.
    pub const OFFSET_OUT_OF_RANGE: Self = Self(1);
    /// Kafka error code 2.
    pub const CORRUPT_MESSAGE: Self = Self(2);
    /// Kafka error code 3.
    pub const UNKNOWN_TOPIC_OR_PARTITION: Self = Self(3);
    /// Kafka error code 4.
    pub const INVALID_FETCH_SIZE: Self = Self(4);
    /// Kafka error code 5.
    pub const LEADER_NOT_AVAILABLE: Self = Self(5);
    /// Kafka error code 6.
    pub const NOT_LEADER_OR_FOLLOWER: Self = Self(6);
    /// Kafka error code 7.
    pub const REQUEST_TIMED_OUT: Self = Self(7);
    /// Kafka error code 8.
    pub const BROKER_NOT_AVAILABLE: Self = Self(8);
    /// Kafka error code 9.
    pub const REPLICA_NOT_AVAILABLE: Self = Self(9);
    /// Kafka error code 10.
    pub const MESSAGE_TOO_LARGE: Self = Self(10);
    /// Kafka error code 11.
    pub const STALE_CONTROLLER_EPOCH: Self = Self(11);
    /// Kafka error code 12.
    pub const OFFSET_METADATA_TOO_LARGE: Self = Self(12);
    /// Kafka error code 13.
    pub const NETWORK_EXCEPTION: Self = Self(13);
    /// Kafka error code 14.
    pub const COORDINATOR_LOAD_IN_PROGRESS: Self = Self(14);
    /// Kafka error code 15.
    pub const COORDINATOR_NOT_AVAILABLE: Self = Self(15);
    /// Kafka error code 16.
    pub const NOT_COORDINATOR: Self = Self(16);
    /// Kafka error code 17.
    pub const INVALID_TOPIC_EXCEPTION: Self = Self(17);
    /// Kafka error code 18.
    pub const RECORD_LIST_TOO_LARGE: Self = Self(18);
    /// Kafka error code 19.
    pub const NOT_ENOUGH_REPLICAS: Self = Self(19);
    /// Kafka error code 20.
    pub const NOT_ENOUGH_REPLICAS_AFTER_APPEND: Self = Self(20);
    /// Kafka error code 21.
    pub const INVALID_REQUIRED_ACKS: Self = Self(21);
    /// Kafka error code 22.
    pub const ILLEGAL_GENERATION: Self = Self(22);
    /// Kafka error code 23.
    pub const INCONSISTENT_GROUP_PROTOCOL: Self = Self(23);
    /// Kafka error code 24.
    pub const INVALID_GROUP_ID: Self = Self(24);
    /// Kafka error code 25.
    pub const UNKNOWN_MEMBER_ID: Self = Self(25);
    /// Kafka error code 26.
    pub const INVALID_SESSION_TIMEOUT: Self = Self(26);
    /// Kafka error code 27.
    pub const REBALANCE_IN_PROGRESS: Self = Self(27);
    /// Kafka error code 28.
    pub const INVALID_COMMIT_OFFSET_SIZE: Self = Self(28);
    /// Kafka error code 29.
    pub const TOPIC_AUTHORIZATION_FAILED: Self = Self(29);
    /// Kafka error code 30.
    pub const GROUP_AUTHORIZATION_FAILED: Self = Self(30);
    /// Kafka error code 31.
    pub const CLUSTER_AUTHORIZATION_FAILED: Self = Self(31);
    /// Kafka error code 32.
    pub const INVALID_TIMESTAMP: Self = Self(32);
    /// Kafka error code 33.
    pub const UNSUPPORTED_SASL_MECHANISM: Self = Self(33);
    /// Kafka error code 34.
    pub const ILLEGAL_SASL_STATE: Self = Self(34);
    /// Kafka error code 35.
    pub const UNSUPPORTED_VERSION: Self = Self(35);
    /// Kafka error code 36.
    pub const TOPIC_ALREADY_EXISTS: Self = Self(36);
    /// Kafka error code 37.
    pub const INVALID_PARTITIONS: Self = Self(37);
    /// Kafka error code 38.
    pub const INVALID_REPLICATION_FACTOR: Self = Self(38);
    /// Kafka error code 39.
    pub const INVALID_REPLICA_ASSIGNMENT: Self = Self(39);
    /// Kafka error code 40.
    pub const INVALID_CONFIG: Self = Self(40);
    /// Kafka error code 41.
    pub const NOT_CONTROLLER: Self = Self(41);
    /// Kafka error code 42.
    pub const INVALID_REQUEST: Self = Self(42);
    /// Kafka error code 43.
    pub const UNSUPPORTED_FOR_MESSAGE_FORMAT: Self = Self(43);
    /// Kafka error code 44.
    pub const POLICY_VIOLATION: Self = Self(44);
    /// Kafka error code 45.
    pub const OUT_OF_ORDER_SEQUENCE_NUMBER: Self = Self(45);
    /// Kafka error code 46.
    pub const DUPLICATE_SEQUENCE_NUMBER: Self = Self(46);
    /// Kafka error code 47.
    pub const INVALID_PRODUCER_EPOCH: Self = Self(47);
    /// Kafka error code 48.
    pub const INVALID_TXN_STATE: Self = Self(48);
    /// Kafka error code 49.
    pub const INVALID_PRODUCER_ID_MAPPING: Self = Self(49);
    /// Kafka error code 50.
    pub const INVALID_TRANSACTION_TIMEOUT: Self = Self(50);
    /// Kafka error code 51.
    pub const CONCURRENT_TRANSACTIONS: Self = Self(51);
    /// Kafka error code 52.
    pub const TRANSACTION_COORDINATOR_FENCED: Self = Self(52);
    /// Kafka error code 53.
    pub const TRANSACTIONAL_ID_AUTHORIZATION_FAILED: Self = Self(53);
    /// Kafka error code 54.
    pub const SECURITY_DISABLED: Self = Self(54);
    /// Kafka error code 55.
    pub const OPERATION_NOT_ATTEMPTED: Self = Self(55);
    /// Kafka error code 56.
    pub const KAFKA_STORAGE_ERROR: Self = Self(56);
    /// Kafka error code 57.
    pub const LOG_DIR_NOT_FOUND: Self = Self(57);
    /// Kafka error code 58.
    pub const SASL_AUTHENTICATION_FAILED: Self = Self(58);
    /// Kafka error code 59.
    pub const UNKNOWN_PRODUCER_ID: Self = Self(59);
    /// Kafka error code 60.
    pub const REASSIGNMENT_IN_PROGRESS: Self = Self(60);
    /// Kafka error code 61.
    pub const DELEGATION_TOKEN_AUTH_DISABLED: Self = Self(61);
    /// Kafka error code 62.
    pub const DELEGATION_TOKEN_NOT_FOUND: Self = Self(62);
    /// Kafka error code 63.
    pub const DELEGATION_TOKEN_OWNER_MISMATCH: Self = Self(63);
    /// Kafka error code 64.
    pub const DELEGATION_TOKEN_REQUEST_NOT_ALLOWED: Self = Self(64);
    /// Kafka error code 65.
    pub const DELEGATION_TOKEN_AUTHORIZATION_FAILED: Self = Self(65);
    /// Kafka error code 66.
    pub const DELEGATION_TOKEN_EXPIRED: Self = Self(66);
    /// Kafka error code 67.
    pub const INVALID_PRINCIPAL_TYPE: Self = Self(67);
    /// Kafka error code 68.
    pub const NON_EMPTY_GROUP: Self = Self(68);
    /// Kafka error code 69.
    pub const GROUP_ID_NOT_FOUND: Self = Self(69);
    /// Kafka error code 70.
    pub const FETCH_SESSION_ID_NOT_FOUND: Self = Self(70);
    /// Kafka error code 71.
    pub const INVALID_FETCH_SESSION_EPOCH: Self = Self(71);
    /// Kafka error code 72.
    pub const LISTENER_NOT_FOUND: Self = Self(72);
    /// Kafka error code 73.
    pub const TOPIC_DELETION_DISABLED: Self = Self(73);
    /// Kafka error code 74.
    pub const FENCED_LEADER_EPOCH: Self = Self(74);
    /// Kafka error code 75.
    pub const UNKNOWN_LEADER_EPOCH: Self = Self(75);
    /// Kafka error code 76.
    pub const UNSUPPORTED_COMPRESSION_TYPE: Self = Self(76);
    /// Kafka error code 77.
    pub const STALE_BROKER_EPOCH: Self = Self(77);
    /// Kafka error code 78.
    pub const OFFSET_NOT_AVAILABLE: Self = Self(78);
    /// Kafka error code 79.
    pub const MEMBER_ID_REQUIRED: Self = Self(79);
    /// Kafka error code 80.
    pub const PREFERRED_LEADER_NOT_AVAILABLE: Self = Self(80);
    /// Kafka error code 81.
    pub const GROUP_MAX_SIZE_REACHED: Self = Self(81);
    /// Kafka error code 82.
    pub const FENCED_INSTANCE_ID: Self = Self(82);
    /// Kafka error code 83.
    pub const ELIGIBLE_LEADERS_NOT_AVAILABLE: Self = Self(83);
    /// Kafka error code 84.
    pub const ELECTION_NOT_NEEDED: Self = Self(84);
    /// Kafka error code 85.
    pub const NO_REASSIGNMENT_IN_PROGRESS: Self = Self(85);
    /// Kafka error code 86.
    pub const GROUP_SUBSCRIBED_TO_TOPIC: Self = Self(86);
    /// Kafka error code 87.
    pub const INVALID_RECORD: Self = Self(87);
    /// Kafka error code 88.
    pub const UNSTABLE_OFFSET_COMMIT: Self = Self(88);
    /// Kafka error code 89.
    pub const THROTTLING_QUOTA_EXCEEDED: Self = Self(89);
    /// Kafka error code 90.
    pub const PRODUCER_FENCED: Self = Self(90);
    /// Kafka error code 91.
    pub const RESOURCE_NOT_FOUND: Self = Self(91);
    /// Kafka error code 92.
    pub const DUPLICATE_RESOURCE: Self = Self(92);
    /// Kafka error code 93.
    pub const UNACCEPTABLE_CREDENTIAL: Self = Self(93);
    /// Kafka error code 94.
    pub const INCONSISTENT_VOTER_SET: Self = Self(94);
    /// Kafka error code 95.
    pub const INVALID_UPDATE_VERSION: Self = Self(95);
    /// Kafka error code 96.
    pub const FEATURE_UPDATE_FAILED: Self = Self(96);
    /// Kafka error code 97.
    pub const PRINCIPAL_DESERIALIZATION_FAILURE: Self = Self(97);
    /// Kafka error code 98.
    pub const SNAPSHOT_NOT_FOUND: Self = Self(98);
    /// Kafka error code 99.
    pub const POSITION_OUT_OF_RANGE: Self = Self(99);
    /// Kafka error code 100.
    pub const UNKNOWN_TOPIC_ID: Self = Self(100);
    /// Kafka error code 101.
    pub const DUPLICATE_BROKER_REGISTRATION: Self = Self(101);
    /// Kafka error code 102.
    pub const BROKER_ID_NOT_REGISTERED: Self = Self(102);
    /// Kafka error code 103.
    pub const INCONSISTENT_TOPIC_ID: Self = Self(103);
    /// Kafka error code 104.
    pub const INCONSISTENT_CLUSTER_ID: Self = Self(104);
    /// Kafka error code 105.
    pub const TRANSACTIONAL_ID_NOT_FOUND: Self = Self(105);
    /// Kafka error code 106.
    pub const FETCH_SESSION_TOPIC_ID_ERROR: Self = Self(106);
    /// Kafka error code 107.
    pub const INELIGIBLE_REPLICA: Self = Self(107);
    /// Kafka error code 108.
    pub const NEW_LEADER_ELECTED: Self = Self(108);
    /// Kafka error code 109.
    pub const OFFSET_MOVED_TO_TIERED_STORAGE: Self = Self(109);
    /// Kafka error code 110.
    pub const FENCED_MEMBER_EPOCH: Self = Self(110);
    /// Kafka error code 111.
    pub const UNRELEASED_INSTANCE_ID: Self = Self(111);
    /// Kafka error code 112.
    pub const UNSUPPORTED_ASSIGNOR: Self = Self(112);
    /// Kafka error code 113.
    pub const STALE_MEMBER_EPOCH: Self = Self(113);
    /// Kafka error code 114.
    pub const MISMATCHED_ENDPOINT_TYPE: Self = Self(114);
    /// Kafka error code 115.
    pub const UNSUPPORTED_ENDPOINT_TYPE: Self = Self(115);
    /// Kafka error code 116.
    pub const UNKNOWN_CONTROLLER_ID: Self = Self(116);
    /// Kafka error code 117.
    pub const UNKNOWN_SUBSCRIPTION_ID: Self = Self(117);
    /// Kafka error code 118.
    pub const TELEMETRY_TOO_LARGE: Self = Self(118);
    /// Kafka error code 119.
    pub const INVALID_REGISTRATION: Self = Self(119);
    /// Kafka error code 120.
    pub const TRANSACTION_ABORTABLE: Self = Self(120);
    /// Kafka error code 121.
    pub const INVALID_RECORD_STATE: Self = Self(121);
    /// Kafka error code 122.
    pub const SHARE_SESSION_NOT_FOUND: Self = Self(122);
    /// Kafka error code 123.
    pub const INVALID_SHARE_SESSION_EPOCH: Self = Self(123);
    /// Kafka error code 124.
    pub const FENCED_STATE_EPOCH: Self = Self(124);
    /// Kafka error code 125.
    pub const INVALID_VOTER_KEY: Self = Self(125);
    /// Kafka error code 126.
    pub const DUPLICATE_VOTER: Self = Self(126);
    /// Kafka error code 127.
    pub const VOTER_NOT_FOUND: Self = Self(127);
    /// Kafka error code 128.
    pub const INVALID_REGULAR_EXPRESSION: Self = Self(128);
    /// Kafka error code 129.
    pub const REBOOTSTRAP_REQUIRED: Self = Self(129);
    /// Kafka error code 130.
    pub const STREAMS_INVALID_TOPOLOGY: Self = Self(130);
    /// Kafka error code 131.
    pub const STREAMS_INVALID_TOPOLOGY_EPOCH: Self = Self(131);
    /// Kafka error code 132.
    pub const STREAMS_TOPOLOGY_FENCED: Self = Self(132);
    /// Kafka error code 133.
    pub const SHARE_SESSION_LIMIT_REACHED: Self = Self(133);
    /// Kafka error code 134.
    pub const GROUP_DELETION_FAILED: Self = Self(134);
    /// Kafka error code 135.
    pub const STREAMS_TOPOLOGY_DESCRIPTION_UPDATE_FAILED: Self = Self(135);
    /// Kafka error code 136.
    pub const CONTROLLER_ID_NOT_REGISTERED: Self = Self(136);
}

/// Every known Kafka error as `(code, name, whether it is retriable)`.
const NAMES: &[(i16, &str, bool)] = &[
    (-1, "UNKNOWN_SERVER_ERROR", false),
    (0, "NONE", false),
    (1, "OFFSET_OUT_OF_RANGE", false),
    (2, "CORRUPT_MESSAGE", true),
    (3, "UNKNOWN_TOPIC_OR_PARTITION", true),
    (4, "INVALID_FETCH_SIZE", false),
    (5, "LEADER_NOT_AVAILABLE", true),
    (6, "NOT_LEADER_OR_FOLLOWER", true),
    (7, "REQUEST_TIMED_OUT", true),
    (8, "BROKER_NOT_AVAILABLE", false),
    (9, "REPLICA_NOT_AVAILABLE", true),
    (10, "MESSAGE_TOO_LARGE", false),
    (11, "STALE_CONTROLLER_EPOCH", false),
    (12, "OFFSET_METADATA_TOO_LARGE", false),
    (13, "NETWORK_EXCEPTION", true),
    (14, "COORDINATOR_LOAD_IN_PROGRESS", true),
    (15, "COORDINATOR_NOT_AVAILABLE", true),
    (16, "NOT_COORDINATOR", true),
    (17, "INVALID_TOPIC_EXCEPTION", false),
    (18, "RECORD_LIST_TOO_LARGE", false),
    (19, "NOT_ENOUGH_REPLICAS", true),
    (20, "NOT_ENOUGH_REPLICAS_AFTER_APPEND", true),
    (21, "INVALID_REQUIRED_ACKS", false),
    (22, "ILLEGAL_GENERATION", false),
    (23, "INCONSISTENT_GROUP_PROTOCOL", false),
    (24, "INVALID_GROUP_ID", false),
    (25, "UNKNOWN_MEMBER_ID", false),
    (26, "INVALID_SESSION_TIMEOUT", false),
    (27, "REBALANCE_IN_PROGRESS", false),
    (28, "INVALID_COMMIT_OFFSET_SIZE", false),
    (29, "TOPIC_AUTHORIZATION_FAILED", false),
    (30, "GROUP_AUTHORIZATION_FAILED", false),
    (31, "CLUSTER_AUTHORIZATION_FAILED", false),
    (32, "INVALID_TIMESTAMP", false),
    (33, "UNSUPPORTED_SASL_MECHANISM", false),
    (34, "ILLEGAL_SASL_STATE", false),
    (35, "UNSUPPORTED_VERSION", false),
    (36, "TOPIC_ALREADY_EXISTS", false),
    (37, "INVALID_PARTITIONS", false),
    (38, "INVALID_REPLICATION_FACTOR", false),
    (39, "INVALID_REPLICA_ASSIGNMENT", false),
    (40, "INVALID_CONFIG", false),
    (41, "NOT_CONTROLLER", true),
    (42, "INVALID_REQUEST", false),
    (43, "UNSUPPORTED_FOR_MESSAGE_FORMAT", false),
    (44, "POLICY_VIOLATION", false),
    (45, "OUT_OF_ORDER_SEQUENCE_NUMBER", false),
    (46, "DUPLICATE_SEQUENCE_NUMBER", false),
    (47, "INVALID_PRODUCER_EPOCH", false),
    (48, "INVALID_TXN_STATE", false),
    (49, "INVALID_PRODUCER_ID_MAPPING", false),
    (50, "INVALID_TRANSACTION_TIMEOUT", false),
    (51, "CONCURRENT_TRANSACTIONS", true),
    (52, "TRANSACTION_COORDINATOR_FENCED", false),
    (53, "TRANSACTIONAL_ID_AUTHORIZATION_FAILED", false),
    (54, "SECURITY_DISABLED", false),
    (55, "OPERATION_NOT_ATTEMPTED", false),
    (56, "KAFKA_STORAGE_ERROR", true),
    (57, "LOG_DIR_NOT_FOUND", false),
    (58, "SASL_AUTHENTICATION_FAILED", false),
    (59, "UNKNOWN_PRODUCER_ID", false),
    (60, "REASSIGNMENT_IN_PROGRESS", false),
    (61, "DELEGATION_TOKEN_AUTH_DISABLED", false),
    (62, "DELEGATION_TOKEN_NOT_FOUND", false),
    (63, "DELEGATION_TOKEN_OWNER_MISMATCH", false),
    (64, "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED", false),
    (65, "DELEGATION_TOKEN_AUTHORIZATION_FAILED", false),
    (66, "DELEGATION_TOKEN_EXPIRED", false),
    (67, "INVALID_PRINCIPAL_TYPE", false),
    (68, "NON_EMPTY_GROUP", false),
    (69, "GROUP_ID_NOT_FOUND", false),
    (70, "FETCH_SESSION_ID_NOT_FOUND", true),
    (71, "INVALID_FETCH_SESSION_EPOCH", true),
    (72, "LISTENER_NOT_FOUND", true),
    (73, "TOPIC_DELETION_DISABLED", false),
    (74, "FENCED_LEADER_EPOCH", true),
    (75, "UNKNOWN_LEADER_EPOCH", true),
    (76, "UNSUPPORTED_COMPRESSION_TYPE", false),
    (77, "STALE_BROKER_EPOCH", false),
    (78, "OFFSET_NOT_AVAILABLE", true),
    (79, "MEMBER_ID_REQUIRED", false),
    (80, "PREFERRED_LEADER_NOT_AVAILABLE", true),
    (81, "GROUP_MAX_SIZE_REACHED", false),
    (82, "FENCED_INSTANCE_ID", false),
    (83, "ELIGIBLE_LEADERS_NOT_AVAILABLE", true),
    (84, "ELECTION_NOT_NEEDED", true),
    (85, "NO_REASSIGNMENT_IN_PROGRESS", false),
    (86, "GROUP_SUBSCRIBED_TO_TOPIC", false),
    (87, "INVALID_RECORD", false),
    (88, "UNSTABLE_OFFSET_COMMIT", true),
    (89, "THROTTLING_QUOTA_EXCEEDED", true),
    (90, "PRODUCER_FENCED", false),
    (91, "RESOURCE_NOT_FOUND", false),
    (92, "DUPLICATE_RESOURCE", false),
    (93, "UNACCEPTABLE_CREDENTIAL", false),
    (94, "INCONSISTENT_VOTER_SET", false),
    (95, "INVALID_UPDATE_VERSION", false),
    (96, "FEATURE_UPDATE_FAILED", false),
    (97, "PRINCIPAL_DESERIALIZATION_FAILURE", false),
    (98, "SNAPSHOT_NOT_FOUND", false),
    (99, "POSITION_OUT_OF_RANGE", false),
    (100, "UNKNOWN_TOPIC_ID", true),
    (101, "DUPLICATE_BROKER_REGISTRATION", false),
    (102, "BROKER_ID_NOT_REGISTERED", false),
    (103, "INCONSISTENT_TOPIC_ID", true),
    (104, "INCONSISTENT_CLUSTER_ID", false),
    (105, "TRANSACTIONAL_ID_NOT_FOUND", false),
    (106, "FETCH_SESSION_TOPIC_ID_ERROR", true),
    (107, "INELIGIBLE_REPLICA", false),
    (108, "NEW_LEADER_ELECTED", false),
    (109, "OFFSET_MOVED_TO_TIERED_STORAGE", false),
    (110, "FENCED_MEMBER_EPOCH", false),
    (111, "UNRELEASED_INSTANCE_ID", false),
    (112, "UNSUPPORTED_ASSIGNOR", false),
    (113, "STALE_MEMBER_EPOCH", false),
    (114, "MISMATCHED_ENDPOINT_TYPE", false),
    (115, "UNSUPPORTED_ENDPOINT_TYPE", false),
    (116, "UNKNOWN_CONTROLLER_ID", false),
    (117, "UNKNOWN_SUBSCRIPTION_ID", false),
    (118, "TELEMETRY_TOO_LARGE", false),
    (119, "INVALID_REGISTRATION", false),
    (120, "TRANSACTION_ABORTABLE", false),
    (121, "INVALID_RECORD_STATE", false),
    (122, "SHARE_SESSION_NOT_FOUND", true),
    (123, "INVALID_SHARE_SESSION_EPOCH", true),
    (124, "FENCED_STATE_EPOCH", false),
    (125, "INVALID_VOTER_KEY", false),
    (126, "DUPLICATE_VOTER", false),
    (127, "VOTER_NOT_FOUND", false),
    (128, "INVALID_REGULAR_EXPRESSION", false),
    (129, "REBOOTSTRAP_REQUIRED", false),
    (130, "STREAMS_INVALID_TOPOLOGY", false),
    (131, "STREAMS_INVALID_TOPOLOGY_EPOCH", false),
    (132, "STREAMS_TOPOLOGY_FENCED", false),
    (133, "SHARE_SESSION_LIMIT_REACHED", true),
    (134, "GROUP_DELETION_FAILED", false),
    (135, "STREAMS_TOPOLOGY_DESCRIPTION_UPDATE_FAILED", false),
    (136, "CONTROLLER_ID_NOT_REGISTERED", false),
];

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => f.write_str(name),
            None => write!(f, "UNKNOWN_CODE_{}", self.0),
        }
    }
}

impl fmt::Debug for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
