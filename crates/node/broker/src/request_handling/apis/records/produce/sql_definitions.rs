//! Authorizes the records of `_keld_sql`, which define SQL tables and views.
//!
//! A SQL server runs each view with its own credentials, and clients write definitions directly. So
//! Write on that topic alone must not grant the server's access. Tables share their names with
//! topics, so topic ACLs also decide who may use a name, and the broker needs no earlier definition.

use crate::common::view_topics;
use crate::network::request_context::RequestContext;
use crate::security::authorizer::Access;
use keld_definitions::sql::{self, Resources};
use keld_metadata::ClusterImage;
use keld_record::Record;
use keld_security::acl::{AclOperation, ResourceType};
use keld_types::ErrorCode;

/// Fails unless the writer may store `record`, which is a definition or its tombstone.
pub(super) fn authorize(
    context: &RequestContext,
    access: &Access,
    record: &Record,
) -> Result<(), ErrorCode> {
    let name = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default()).into_owned();
    let resources = record.value.as_deref().map(serde_json::from_slice::<Resources>);
    let resources = resources.transpose().map_err(|_| ErrorCode::INVALID_RECORD)?;
    let require = |operation: AclOperation, topic: &str| {
        let is_allowed = context.authorize(operation, ResourceType::Topic, topic)
            && access.may_delegate(context.host(), operation, topic);
        is_allowed.then_some(()).ok_or(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
    };

    if let Some(Resources { topic, view: Some(view) }) = &resources {
        // With another view's application ID, it would use and delete that view's state.
        let is_own = view.queries().all(|it| sql::is_application_of(&it.application, &name));
        if *topic != name || !is_own {
            return Err(ErrorCode::INVALID_RECORD);
        }
        if view.is_dropped {
            return require(AclOperation::Delete, &name);
        }
        require(AclOperation::Write, &name)?;
        if view.may_empty_topic() {
            require(AclOperation::Delete, &name)?;
        }
        let mut inputs = view.queries().flat_map(|it| it.tables.values());
        return inputs.try_for_each(|it| require(AclOperation::Read, &it.topic));
    }

    // Any other record would stop the view that has its name.
    let image = access.image();
    if has_internal_topics(&image, &name) {
        return require(AclOperation::Delete, &name);
    }

    if context.permits(AclOperation::Delete, ResourceType::Topic, &name) {
        return Ok(());
    }
    require(AclOperation::Write, &name)
}

fn has_internal_topics(image: &ClusterImage, view: &str) -> bool {
    let prefix = format!("{}{view}-", sql::APPLICATION_PREFIX);
    view_topics::with_prefix(image, &prefix).any(|it| sql::is_internal_topic_of(it.as_str(), view))
}
