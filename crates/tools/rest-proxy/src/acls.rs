//! REST v3: access control lists (ACLs).

use axum::http::StatusCode;
use keld_security::acl::{
    Acl, AclFilter, AclOperation, PatternFilter, PatternType, Permission, ResourceType,
};
use serde_json::{Value, json};

use crate::v3::{cluster_url, list, object};
use crate::{Call, RestError, RestRequest};

fn wrong(message: impl Into<String>) -> RestError {
    RestError::new(StatusCode::BAD_REQUEST, 400, message)
}

/// Parses an enum value. Returns `None` if it is absent or `ANY`.
fn word<T: Copy + std::fmt::Display>(
    name: &str,
    text: Option<&str>,
    words: &[T],
) -> Result<Option<T>, RestError> {
    let Some(text) = text.filter(|text| *text != "ANY") else { return Ok(None) };
    let found = words.iter().find(|word| word.to_string().eq_ignore_ascii_case(text));
    let known = || words.iter().map(T::to_string).collect::<Vec<_>>().join(", ");
    found.copied().map(Some).ok_or_else(|| wrong(format!("`{name}` is one of {}", known())))
}

pub(crate) async fn answer(call: Call, request: &RestRequest) -> Result<Value, RestError> {
    let at = cluster_url(request)?;
    let (admin, own) = (request.admin(), format!("{at}/acls"));
    if call == Call::CreateAcl {
        for created in admin.create_acls(&[acl(&request.json()?)?]).await? {
            created?;
        }
        return Ok(Value::Null);
    }
    let pattern = match request.text("pattern_type") {
        None | Some("ANY") => PatternFilter::Any,
        Some("MATCH") => PatternFilter::Match,
        text => word("pattern_type", text, PatternType::WORDS)?
            .map_or(PatternFilter::Any, PatternFilter::Is),
    };
    let filter = AclFilter {
        resource_type: word("resource_type", request.text("resource_type"), ResourceType::WORDS)?,
        pattern,
        name: request.text("resource_name").map(str::to_owned),
        principal: request.text("principal").map(str::to_owned),
        host: request.text("host").map(str::to_owned),
        operation: word("operation", request.text("operation"), AclOperation::WORDS)?,
        permission: word("permission", request.text("permission"), Permission::WORDS)?,
    };
    let row = |acl: &Acl| {
        object(
            "KafkaAcl",
            &own,
            json!({
                "cluster_id": request.cluster, "resource_type": acl.resource_type.to_string(),
                "resource_name": acl.name, "pattern_type": acl.pattern.to_string(),
                "principal": acl.principal, "host": acl.host,
                "operation": acl.operation.to_string(), "permission": acl.permission.to_string(),
            }),
        )
    };
    if call == Call::Acls {
        let found = admin.describe_acls(&filter).await?;
        return Ok(list("KafkaAclList", &own, found.iter().map(row).collect()));
    }
    if filter == AclFilter::ALL {
        return Err(wrong("say which rights are meant, such as ?principal=User:anna"));
    }
    let mut deleted = Vec::new();
    for found in admin.delete_acls(&[filter]).await? {
        deleted.extend(found?.iter().map(row));
    }
    Ok(json!({ "data": deleted }))
}

fn acl(body: &Value) -> Result<Acl, RestError> {
    let text = |name: &str| body[name].as_str().filter(|text| !text.is_empty());
    let missing = |name: &str| wrong(format!("`{name}` is missing"));
    let resource_type = word("resource_type", text("resource_type"), ResourceType::WORDS)?;
    let operation = word("operation", text("operation"), AclOperation::WORDS)?;
    let permission = word("permission", text("permission"), Permission::WORDS)?;
    let pattern = word("pattern_type", text("pattern_type"), PatternType::WORDS)?;
    Ok(Acl {
        resource_type: resource_type.ok_or_else(|| missing("resource_type"))?,
        pattern: pattern.unwrap_or(PatternType::Literal),
        name: text("resource_name").ok_or_else(|| missing("resource_name"))?.to_owned(),
        principal: text("principal").ok_or_else(|| missing("principal"))?.to_owned(),
        host: text("host").unwrap_or("*").to_owned(),
        operation: operation.ok_or_else(|| missing("operation"))?,
        permission: permission.ok_or_else(|| missing("permission"))?,
    })
}
