//! Error messages as Kafka's tools print them.

use keld_client::ApiError;
use keld_types::ErrorCode;

/// The message that Kafka's tools print for an error: the broker's, or else the error code's
/// default.
pub fn kafka_message(error: &ApiError) -> String {
    match &error.message {
        Some(message) => message.clone(),
        None => default_message(error.code).map_or_else(|| error.code.to_string(), str::to_owned),
    }
}

/// Formats a broker's error as Kafka's tools print it, with the name of the Java exception class
/// before the message.
pub fn exception(error: &ApiError) -> String {
    let name = match error.code {
        ErrorCode::GROUP_ID_NOT_FOUND => "GroupIdNotFoundException",
        ErrorCode::NON_EMPTY_GROUP => "GroupNotEmptyException",
        ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC => "GroupSubscribedToTopicException",
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => "UnknownTopicOrPartitionException",
        ErrorCode::INVALID_GROUP_ID => "InvalidGroupIdException",
        ErrorCode::INVALID_CONFIG => "InvalidConfigurationException",
        ErrorCode::INVALID_REQUEST => "InvalidRequestException",
        ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE => "PreferredLeaderNotAvailableException",
        ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE => "EligibleLeadersNotAvailableException",
        _ => return kafka_message(error),
    };
    format!("org.apache.kafka.common.errors.{name}: {}", kafka_message(error))
}

/// Kafka's default messages for error codes that brokers send without one.
fn default_message(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::GROUP_ID_NOT_FOUND => "The group id does not exist.",
        ErrorCode::NON_EMPTY_GROUP => "The group is not empty.",
        ErrorCode::INVALID_GROUP_ID => "The group id is invalid.",
        ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC => {
            "Deleting offsets of a topic is forbidden while the consumer group is actively \
             subscribed to it."
        }
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => "This server does not host this topic-partition.",
        ErrorCode::INVALID_PARTITIONS => "Number of partitions is below 1.",
        ErrorCode::INVALID_REPLICATION_FACTOR => {
            "Replication factor is below 1 or larger than the number of available brokers."
        }
        ErrorCode::COORDINATOR_NOT_AVAILABLE => "The coordinator is not available.",
        ErrorCode::UNKNOWN_MEMBER_ID => "The coordinator is not aware of this member.",
        _ => return None,
    })
}
