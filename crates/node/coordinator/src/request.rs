//! Request metadata beyond the request body.

use keld_types::TopicName;
use std::fmt::Debug;
use std::sync::Arc;

/// Checks the ACLs of a request's principal on topics that the request does not list, such as those
/// that a regex subscription matches.
pub trait TopicAccess: Debug + Send + Sync {
    /// Whether the principal has DESCRIBE on `topic`.
    fn may_describe(&self, topic: &TopicName) -> bool;
}

/// The API version and client identity of a request.
#[derive(Clone, Debug)]
pub struct RequestContext {
    /// The request's API version.
    pub api_version: i16,
    /// The client ID from the request header, or empty.
    pub client_id: Arc<str>,
    /// The client's address as Kafka prints it, with a leading `/`.
    pub client_host: Arc<str>,
    /// Random bits for generating a new member ID.
    pub random: [u8; 16],
    /// The principal's topic ACLs, which limit the topics that a regex subscription matches. `None`
    /// if no authorizer is configured.
    pub topic_access: Option<Arc<dyn TopicAccess>>,
}

/// Maximum string length in a `__consumer_offsets` record.
pub(crate) const STRING_LENGTH_MAX: usize = 32_767;

/// Maximum length of the client ID or instance ID at the start of a generated member ID. It leaves
/// room for the dash and the UUID that follow.
const MEMBER_ID_PREFIX_MAX: usize = STRING_LENGTH_MAX - 37;

impl RequestContext {
    pub(crate) fn may_describe(&self, topic: &TopicName) -> bool {
        self.topic_access.as_ref().is_none_or(|access| access.may_describe(topic))
    }

    /// Generates a member ID that consists only of a UUID, for a group member that did not supply
    /// its own ID.
    pub(crate) fn short_id(&self) -> String {
        let mut bits = self.random;
        if keld_types::Uuid::from_random(bits).is_none() {
            // Change the first character, because a leading dash looks like a command-line flag.
            bits[0] ^= 0x80;
        }
        keld_types::Uuid::version_4(bits).to_string()
    }

    /// Generates a classic member ID: the instance or client ID, a dash and a random UUID.
    pub(crate) fn member_id(&self, instance_id: Option<&str>) -> String {
        let name = instance_id.unwrap_or(&self.client_id);
        let mut end = name.len().min(MEMBER_ID_PREFIX_MAX);
        while !name.is_char_boundary(end) {
            end -= 1;
        }
        let uuid = keld_types::Uuid::version_4(self.random).hyphenated();
        format!("{}-{uuid}", &name[..end])
    }
}
