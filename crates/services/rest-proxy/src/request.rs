//! An authenticated request with its parameters, and helpers that build successful responses.

use std::sync::Arc;

use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use keld_client::{Admin, Client};
use keld_http::access::Identity;
use keld_types::{PartitionIndex, TopicName, TopicPartition};
use serde::{Deserialize, Serialize};

use crate::error::{RestError, Result};
use crate::json::Object;
use crate::produce_throttles::ProduceThrottles;
use crate::producer_pool::ProducerPool;
use crate::schemas::SchemaCache;

/// An HTTP request to the REST proxy, with a Kafka client that authenticates as the requesting
/// user.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) client: Client,
    pub(crate) identity: Identity,
    /// Identifies the caller's credentials and address.
    pub(crate) session: String,
    pub(crate) cluster_id: String,
    /// The scheme and host that the client used, for links in responses.
    pub(crate) base_url: String,
    /// The decoded path parameters by name.
    pub(crate) params: Vec<(&'static str, String)>,
    pub(crate) query: Vec<(String, String)>,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Vec<u8>,
    /// Whether the request is a dry run, which only validates a change. It can be true only on
    /// routes that support dry runs.
    pub(crate) validate_only: bool,
    pub(crate) schemas: Arc<SchemaCache>,
    pub(crate) producers: Arc<ProducerPool>,
    pub(crate) throttles: Arc<ProduceThrottles>,
}

impl Request {
    pub(crate) fn admin(&self) -> Admin {
        Admin::new(self.client.clone())
    }

    /// A path parameter, if the route has it.
    pub(crate) fn optional_param(&self, name: &str) -> Option<&str> {
        self.params.iter().find(|(known, _)| *known == name).map(|(_, value)| value.as_str())
    }

    /// A path parameter of the route.
    pub(crate) fn param(&self, name: &str) -> &str {
        self.optional_param(name).unwrap_or_default()
    }

    /// The path parameter `topic`.
    pub(crate) fn topic(&self) -> Result<TopicName> {
        self.param("topic").parse().map_err(|_| RestError::topic_not_found())
    }

    /// The path parameters `topic` and `partition`.
    pub(crate) fn partition(&self) -> Result<TopicPartition> {
        let index = self.param("partition").parse::<i32>().ok().filter(|index| *index >= 0);
        let index = index.ok_or_else(RestError::partition_not_found)?;
        Ok(TopicPartition::new(self.topic()?, PartitionIndex::new(index)))
    }

    /// A header's value. It is empty if the header is missing.
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }

    /// Returns the value of the URL query parameter `name`, or `None` if it is missing or empty.
    pub(crate) fn query(&self, name: &str) -> Option<&str> {
        let pair = self.query.iter().find(|(known, _)| known == name);
        pair.map(|(_, value)| value.as_str()).filter(|value| !value.is_empty())
    }

    /// An integer query parameter.
    pub(crate) fn query_integer(&self, name: &str) -> Result<Option<i64>> {
        let invalid = |_| RestError::bad_request(format!("`{name}` must be an integer"));
        self.query(name).map(|text| text.parse().map_err(invalid)).transpose()
    }

    /// Parses the body of a v3 request. An empty body counts as `{}`.
    pub(crate) fn json<'a, T: Deserialize<'a>>(&'a self) -> Result<T> {
        self.parse_body(RestError::bad_request)
    }

    /// Parses the JSON body of a v2 API request. Unlike with [`Self::json`], an object with invalid
    /// fields fails with HTTP 422 and the given `error_code`.
    pub(crate) fn json_v2<'a, T: Deserialize<'a>>(&'a self, error_code: u32) -> Result<T> {
        self.parse_body(|message| RestError::unprocessable(error_code, message))
    }

    fn parse_body<'a, T: Deserialize<'a>>(
        &'a self,
        invalid_fields: impl Fn(String) -> RestError,
    ) -> Result<T> {
        let body = if self.body.is_empty() { b"{}" } else { &self.body[..] };
        serde_json::from_slice(body).map(|Object(parsed)| parsed).map_err(|error| {
            let message = format!("invalid request body: {error}");
            if error.is_data() && body.trim_ascii_start().starts_with(b"{") {
                invalid_fields(message)
            } else {
                RestError::bad_request(message)
            }
        })
    }
}

/// Builds a 200 OK response with `body` as JSON.
pub(crate) fn ok(body: impl Serialize) -> Result<Response> {
    Ok(axum::Json(body).into_response())
}

/// Builds an empty 204 No Content response.
pub(crate) fn no_content() -> Result<Response> {
    Ok(StatusCode::NO_CONTENT.into_response())
}
