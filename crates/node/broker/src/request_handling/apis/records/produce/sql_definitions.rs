//! Authorizes the records of `_keld_sql`, which define SQL tables and views.
//!
//! A SQL server runs each view with its own credentials, and clients write definitions directly. So
//! Write on that topic alone must neither grant the server's access nor affect other users' topics.

use std::collections::BTreeMap;

use crate::network::request_context::RequestContext;
use keld_metadata::ClusterImage;
use keld_record::Record;
use keld_security::acl::{AclOperation, ResourceType};
use keld_types::{ErrorCode, TopicName};
use serde::Deserialize;

pub(super) const TOPIC: &str = "_keld_sql";

/// The fields of `keld-sql-engine`'s `Definition` that name resources.
#[derive(Deserialize)]
struct Definition {
    topic: String,
    view: Option<View>,
}

#[derive(Deserialize)]
struct View {
    tables: BTreeMap<String, Table>,
    application: String,
    is_dropped: bool,
}

#[derive(Deserialize)]
struct Table {
    topic: String,
}

/// Fails unless the writer may store `record`, which is a definition or its tombstone.
pub(super) fn authorize(
    context: &RequestContext,
    image: &ClusterImage,
    record: &Record,
) -> Result<(), ErrorCode> {
    let name = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default()).into_owned();
    let definition = record.value.as_deref().map(serde_json::from_slice::<Definition>);
    let definition = definition.transpose().map_err(|_| ErrorCode::INVALID_RECORD)?;
    let require = |operation: AclOperation, topic: &str| {
        let is_allowed = context.authorize(operation, ResourceType::Topic, topic);
        is_allowed.then_some(()).ok_or(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
    };

    if let Some(Definition { topic, view: Some(view) }) = &definition {
        // With another view's application ID, it would use and delete that view's state.
        if *topic != name || after_application(&view.application, &name) != Some("") {
            return Err(ErrorCode::INVALID_RECORD);
        }
        if view.is_dropped {
            return require(AclOperation::Delete, &name);
        }
        require(AclOperation::Write, &name)?;
        return view.tables.values().try_for_each(|it| require(AclOperation::Read, &it.topic));
    }

    // Any other record would stop the view, or change or hide the topic, that has its name.
    let is_internal =
        |topic: &str| after_application(topic, &name).is_some_and(|suffix| suffix.starts_with('-'));
    if image.topics_by_name().any(|topic| is_internal(topic.name.as_str())) {
        return require(AclOperation::Delete, &name);
    }
    let may_change = [AclOperation::Write, AclOperation::Delete]
        .into_iter()
        .any(|operation| context.permits(operation, ResourceType::Topic, &name));
    if may_change || image.topic(&TopicName::new(name.as_str())).is_none() {
        return Ok(());
    }
    require(AclOperation::Read, &name)
}

/// The rest of `text` after an application ID of `view`, which is `_keld-sql-<view>-<8 hex digits>`.
fn after_application<'t>(text: &'t str, view: &str) -> Option<&'t str> {
    let rest = text.strip_prefix("_keld-sql-")?.strip_prefix(view)?.strip_prefix('-')?;
    let (id, rest) = rest.split_at_checked(8)?;
    id.bytes().all(|byte| byte.is_ascii_hexdigit()).then_some(rest)
}
