//! Asks a broker for single schemas, on behalf of a user who may not read `_schemas`. The broker
//! applies the ACLs of the schema's subject (`docs/design/registry.md`).

use std::sync::Arc;

use keld_config::SCHEMA_QUERY;
use keld_env::BoxFuture;
use keld_wire::Str;
use keld_wire::messages::DescribeConfigsRequest;
use keld_wire::messages::describe_configs_request::DescribeConfigsResource;
use serde_json::Value;

use crate::client::Client;
use crate::external_registry::{ExternalRegistry, RegistryCallError, RegistryRequest};

/// The resource type of a topic in DescribeConfigs.
const TOPIC_RESOURCE: i8 = 2;

/// The Schema Registry inside the brokers. It serves only lookups by ID and by subject.
#[derive(Debug)]
pub(crate) struct BrokerRegistry(pub(crate) Client);

impl Client {
    /// The Schema Registry inside Keld's brokers, for a user who may not read `_schemas`. It serves
    /// `GET` requests for a schema by ID and for the versions of a subject, without query parameters,
    /// and applies the subject's ACLs.
    pub fn broker_schema_registry(&self) -> Arc<dyn ExternalRegistry> {
        Arc::new(BrokerRegistry(self.clone()))
    }
}

impl ExternalRegistry for BrokerRegistry {
    fn send(&self, request: RegistryRequest<'_>) -> BoxFuture<Result<Value, RegistryCallError>> {
        let key = format!("{SCHEMA_QUERY}{}", Value::from(request.path.to_vec()));
        Box::pin(look_up(self.0.clone(), key))
    }
}

async fn look_up(client: Client, key: String) -> Result<Value, RegistryCallError> {
    let resource = DescribeConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: Str::from_static("_schemas"),
        configuration_keys: Some(vec![key.into()]),
        ..DescribeConfigsResource::default()
    };
    let request =
        DescribeConfigsRequest { resources: vec![resource], ..DescribeConfigsRequest::default() };
    let response = client.call_any(request).await;
    let response = response.map_err(|error| RegistryCallError::Unavailable(error.to_string()))?;

    // The entries are the HTTP status, and then the body in parts.
    let entries = response.results.iter().flat_map(|result| &result.configs);
    let mut values = entries.filter_map(|entry| entry.value.as_deref());
    let Some(status) = values.next().and_then(|status| status.parse::<u16>().ok()) else {
        let message = "not authorized to read the topic _schemas, which stores the schemas: grant \
                       the user READ on it, set schema.registry.url, or use raw values";
        return Err(RegistryCallError::Rejected {
            status: 403,
            code: 403,
            message: message.to_owned(),
        });
    };
    let body: String = values.collect();
    match status {
        200 => serde_json::from_str(&body)
            .map_err(|error| RegistryCallError::Unavailable(error.to_string())),
        _ => Err(RegistryCallError::Rejected { status, code: status.into(), message: body }),
    }
}
