//! The ACLs of subjects.
//!
//! Kafka has no resource type for subjects, so a subject's own ACLs are topic ACLs on the name
//! `/subjects/NAME`. No topic can have that name, and no prefix of a topic name matches it. The
//! subjects `TOPIC-key` and `TOPIC-value` of the default context also have the ACLs of their topic.

use super::RequestContext;
use crate::error::{RegistryError, RegistryErrorKind};
use crate::subject::{DEFAULT_CONTEXT, Subject};
use keld_http::access::{AclOperation, on_cluster, on_topic};

impl RequestContext<'_> {
    /// Whether the caller may perform the route's operation on `subject`. Nothing is logged.
    pub(super) fn allows(&self, subject: &Subject) -> bool {
        self.caller.is_none_or(|caller| {
            let topic = topic_of(subject).map(|topic| on_topic(self.operation, topic));
            caller.allows_either(on_topic(self.operation, &resource_name(subject)), topic)
        })
    }

    /// Like [`Self::allows`], for a qualified name from the registry's state.
    pub(super) fn allows_name(&self, name: &str) -> bool {
        self.caller.is_none() || self.allows(&Subject::of_record(name))
    }

    /// Fails unless the caller may perform `operation` on `subject`.
    pub(super) fn require(
        &self,
        operation: AclOperation,
        subject: &Subject,
    ) -> Result<(), RegistryError> {
        let Some(caller) = self.caller else { return Ok(()) };
        let topic = topic_of(subject).map(|topic| on_topic(operation, topic));
        Ok(caller.require_either(on_topic(operation, &resource_name(subject)), topic)?)
    }

    /// Parses a subject name and follows its alias. The caller must be authorized for the route's
    /// operation on both the alias and its target. Otherwise an alias on the caller's own subject
    /// would give access to any other subject.
    pub(super) fn authorized_subject(&self, name: &str) -> Result<Subject, RegistryError> {
        let named = Subject::parse(name, self.context)?;
        self.require(self.operation, &named)?;
        let target = self.subject(name)?;
        if target != named {
            self.require(self.operation, &target)?;
        }
        Ok(target)
    }

    /// Authorizes access to the config or mode of a subject or of a whole schema context.
    pub(super) fn authorize_scope(&self, scope: &Subject) -> Result<(), RegistryError> {
        match self.caller {
            _ if !scope.is_context() => self.require(self.operation, scope),
            Some(caller) if self.operation != AclOperation::Describe => {
                Ok(caller.require(on_cluster(self.operation))?)
            }
            _ => Ok(()),
        }
    }

    /// Whether the caller may describe a subject that uses the schema ID `id` of `context`.
    pub(super) fn allows_id(&self, context: &str, id: i32) -> bool {
        self.caller.is_none()
            || self.state.holders(context, id).iter().any(|(name, _)| self.allows_name(name))
    }

    /// Builds the error for a schema ID that [`Self::allows_id`] denies. One of the schema's
    /// subjects is named in the audit log, but not in the message to the client.
    pub(super) fn denied_id(&self, context: &str, id: i32) -> RegistryError {
        let holders = self.state.holders(context, id);
        let subject = holders.first().map(|(name, _)| Subject::of_record(name));
        match subject.and_then(|subject| self.require(AclOperation::Describe, &subject).err()) {
            Some(error) if error.reason == RegistryErrorKind::Unauthenticated => error,
            _ => RegistryError::new(
                RegistryErrorKind::ForbiddenSchema,
                format!(
                    "not authorized to read schema {id}: it requires DESCRIBE on a subject that \
                     uses it, or on that subject's topic"
                ),
            ),
        }
    }
}

fn resource_name(subject: &Subject) -> String {
    format!("/subjects/{subject}")
}

/// The topic that a subject is named after.
fn topic_of(subject: &Subject) -> Option<&str> {
    let name = subject.name();
    let topic = name.strip_suffix("-value").or_else(|| name.strip_suffix("-key"))?;
    // A name with a slash could otherwise pass for the ACL resource of another subject.
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let is_topic = !topic.is_empty() && topic.bytes().all(is_legal);
    (is_topic && subject.context() == DEFAULT_CONTEXT).then_some(topic)
}
