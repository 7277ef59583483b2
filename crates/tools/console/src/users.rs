//! Endpoints for SCRAM users (`keld user`) and client quotas (`kafka-configs`).

use std::collections::BTreeMap;

use keld_client::{Admin, QuotaEntity, QuotaMatch};
use keld_ops::text_formatting::shell_quote;
use keld_ops::users::{self, PasswordPlan, PasswordRequest};
use serde_json::{Map, Value, json};

use crate::cli_connection_option::CommandTarget;
use crate::http_error::HttpError;

/// The combinations of entity types that can have quotas.
const KINDS: [&[&str]; 4] = [&["user"], &["client-id"], &["user", "client-id"], &["ip"]];

/// A web console operation that lists or changes users or their quotas.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum UserOperation {
    Users,
    Quotas,
    SetPassword,
    DeleteUser,
    SetQuota,
}

impl UserOperation {
    /// Formats the shell command that does the same as this operation on users or quotas.
    pub(crate) fn command(self, params: &Map<String, Value>, target: &CommandTarget) -> String {
        let script = format!("keld kafka-configs {}", target.script_options());
        let connection = target.explicit_option();
        let name =
            |name: &str| shell_quote(params.get(name).and_then(Value::as_str).unwrap_or_default());
        match self {
            Self::Users => format!("keld user list {connection}"),
            Self::Quotas => {
                format!("{script} --describe --entity-type users --entity-type clients")
            }
            Self::SetPassword => {
                format!("keld user passwd {} {connection}", name("user"))
            }
            Self::DeleteUser => {
                format!("keld user delete {} {connection}", name("user"))
            }
            Self::SetQuota => {
                let entity = |(kind, member): (&str, &str)| {
                    let is_given = params.get(member).is_some_and(|value| !value.is_null());
                    is_given
                        .then(|| format!(" --entity-type {kind} --entity-name {}", name(member)))
                };
                let entities = [("users", "user"), ("clients", "client_id"), ("ips", "ip")];
                let entities: String = entities.into_iter().filter_map(entity).collect();
                let change = match params.get("value").filter(|value| !value.is_null()) {
                    Some(value) => format!("--add-config {}={value}", name("name")),
                    None => format!("--delete-config {}", name("name")),
                };
                format!("{script} --alter{entities} {change}")
            }
        }
    }

    pub(crate) async fn answer(
        self,
        admin: &Admin,
        params: &Map<String, Value>,
    ) -> Result<Value, HttpError> {
        let text = |name: &str| {
            let text = params.get(name).and_then(Value::as_str).filter(|text| !text.is_empty());
            text.map(str::to_owned)
                .ok_or_else(|| HttpError::bad_request(format!("`{name}` is missing")))
        };
        match self {
            Self::Users => Ok(json!(users::list(admin).await?)),
            Self::Quotas => quotas(admin).await,
            Self::SetPassword => {
                let (user, password) = (text("user")?, text("password")?);
                let request = PasswordRequest { user, mechanisms: Vec::new(), iterations: None };
                let plan = PasswordPlan::create_or_change(admin, request).await?;
                Ok(json!(plan.apply(admin, &password.as_str().into()).await?))
            }
            Self::DeleteUser => {
                let user = text("user")?;
                if admin.describe_scram_credentials(std::slice::from_ref(&user)).await?.is_empty() {
                    return Err(HttpError::bad_request(format!("{user} has no password")));
                }
                Ok(json!(users::delete(admin, &user).await?))
            }
            Self::SetQuota => {
                let entity = entity(params)?;
                let value = params.get("value").filter(|value| !value.is_null());
                let number = |value: &Value| {
                    let text =
                        value.as_str().map(str::to_owned).unwrap_or_else(|| value.to_string());
                    text.parse().map_err(|_| HttpError::bad_request("`value` must be a number"))
                };
                let change = BTreeMap::from([(text("name")?, value.map(number).transpose()?)]);
                admin.alter_client_quotas(&entity, &change).await??;
                Ok(json!({ "done": "the quota is changed" }))
            }
        }
    }
}

async fn quotas(admin: &Admin) -> Result<Value, HttpError> {
    let mut rows = Vec::new();
    for kinds in KINDS {
        let wanted: Vec<_> = kinds.iter().map(|kind| (*kind, QuotaMatch::Any)).collect();
        for (entity, values) in admin.describe_client_quotas(&wanted).await? {
            let name = |kind: &str| match entity.get(kind) {
                None => Value::Null,
                // The default entity.
                Some(None) => json!("*"),
                Some(Some(name)) => json!(name),
            };
            for (what, value) in values {
                rows.push(json!({
                    "user": name("user"), "client_id": name("client-id"), "ip": name("ip"),
                    "name": what, "value": value,
                }));
            }
        }
    }
    Ok(rows.into())
}

/// Builds the quota entity, such as a user or client ID, that the request parameters name. The name
/// `*` selects the default entity.
fn entity(params: &Map<String, Value>) -> Result<QuotaEntity, HttpError> {
    let kinds = [("user", "user"), ("client-id", "client_id"), ("ip", "ip")];
    let named = kinds.into_iter().filter_map(|(kind, member)| {
        let name = params.get(member)?.as_str().filter(|name| !name.is_empty())?;
        Some((kind.to_owned(), (name != "*").then(|| name.to_owned())))
    });
    let entity: QuotaEntity = named.collect();
    if entity.is_empty() {
        return Err(HttpError::bad_request(
            "the quota needs an entity: `user`, `client_id` or `ip`",
        ));
    }
    Ok(entity)
}
