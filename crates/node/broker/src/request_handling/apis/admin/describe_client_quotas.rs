//! DescribeClientQuotas: lists the quotas that match a filter.

use super::AdminApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_metadata::QuotaEntity;
use keld_types::ErrorCode;
use keld_wire::messages::describe_client_quotas_request::ComponentData;
use keld_wire::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use keld_wire::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};
use std::collections::BTreeMap;
use std::sync::Arc;

const KINDS: [&str; 3] = ["user", "client-id", IP];
const IP: &str = "ip";

/// A DescribeClientQuotas filter on one component of a quota entity, such as its user or its client
/// id.
#[derive(Clone, PartialEq, Eq, Debug)]
enum ComponentFilter {
    Exactly(String),
    Default,
    Any,
}

pub(crate) fn handle(
    api: &Arc<AdminApi>,
    _context: &RequestContext,
    request: DescribeClientQuotasRequest,
) -> Reply {
    let wanted = match filter(&request.components) {
        Ok(wanted) => wanted,
        Err((error_code, why)) => {
            let response = DescribeClientQuotasResponse {
                error_code,
                error_message: Some(why.into()),
                entries: None,
                ..DescribeClientQuotasResponse::default()
            };
            return response.into();
        }
    };
    let image = api.node_context.image();
    let chosen = image.client_quotas.iter().filter(|(entity, _)| {
        // An empty strict filter matches nothing.
        let has_all = if request.strict {
            !wanted.is_empty() && entity.pairs().len() == wanted.len()
        } else {
            true
        };
        has_all && wanted.iter().all(|(kind, wanted)| fits(entity, kind, wanted))
    });
    let entries = chosen.map(|(entity, quotas)| EntryData {
        entity: entity
            .pairs()
            .iter()
            .map(|(kind, name)| EntityData {
                entity_type: kind.as_str().into(),
                entity_name: name.as_deref().map(Into::into),
                ..EntityData::default()
            })
            .collect(),
        values: quotas
            .iter()
            .map(|(key, value)| ValueData {
                key: key.as_str().into(),
                value: *value,
                ..ValueData::default()
            })
            .collect(),
        ..EntryData::default()
    });
    DescribeClientQuotasResponse {
        error_message: None,
        entries: Some(entries.collect()),
        ..DescribeClientQuotasResponse::default()
    }
    .into()
}

fn fits(entity: &QuotaEntity, kind: &str, wanted: &ComponentFilter) -> bool {
    let part = entity.pairs().iter().find(|(known, _)| known == kind);
    part.is_some_and(|(_, name)| match wanted {
        ComponentFilter::Any => true,
        ComponentFilter::Default => name.is_none(),
        ComponentFilter::Exactly(wanted) => name.as_ref() == Some(wanted),
    })
}

fn filter(
    components: &[ComponentData],
) -> Result<BTreeMap<&str, ComponentFilter>, (ErrorCode, String)> {
    let invalid = |why: String| (ErrorCode::INVALID_REQUEST, why);
    let mut wanted = BTreeMap::new();
    for component in components {
        let kind = component.entity_type.as_str();
        if kind.is_empty() {
            return Err(invalid("Invalid empty entity type.".to_owned()));
        }
        if wanted.contains_key(kind) {
            return Err(invalid(format!(
                "Entity type {kind} cannot appear more than once in the filter."
            )));
        }
        if !KINDS.contains(&kind) {
            return Err((
                ErrorCode::UNSUPPORTED_VERSION,
                format!("Unsupported entity type {kind}"),
            ));
        }
        let superfluous = |matching: &str| {
            invalid(format!("Request specified {matching}, but also specified a match string."))
        };
        let one = match (component.match_type, &component.r#match) {
            (0, Some(name)) => ComponentFilter::Exactly(name.to_string()),
            (0, None) => {
                return Err(invalid(
                    "Request specified MATCH_TYPE_EXACT, but set match string to null.".to_owned(),
                ));
            }
            (1, None) => ComponentFilter::Default,
            (1, Some(_)) => return Err(superfluous("MATCH_TYPE_DEFAULT")),
            (2, None) => ComponentFilter::Any,
            (2, Some(_)) => return Err(superfluous("MATCH_TYPE_SPECIFIED")),
            (other, _) => return Err(invalid(format!("Unknown match type {other}"))),
        };
        wanted.insert(kind, one);
    }
    if wanted.contains_key(IP) && wanted.len() > 1 {
        return Err(invalid(
            "Invalid entity filter component combination. IP filter component should not be used \
             with user or clientId filter component."
                .to_owned(),
        ));
    }
    Ok(wanted)
}
