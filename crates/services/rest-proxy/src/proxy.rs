//! The proxy's state on one node, and the entry point for requests.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::http::uri::Scheme;
use axum::http::{Method, header};
use axum::response::Response;
use keld_client::Client;
use keld_env::Env;
use keld_http::access::Identity;

use crate::dry_run::is_validate_only;
use crate::error::{RestError, Result};
use crate::password_revocation::require_unrevoked;
use crate::produce_throttles::ProduceThrottles;
use crate::producer_pool::ProducerPool;
use crate::request::Request;
use crate::routes::Route;
use crate::schemas::SchemaCaches;
use crate::v2::consumers::Consumers;

/// The state of one node's REST proxy: its consumer instances, producers, schema caches and
/// throttles.
#[derive(Debug, Default)]
pub struct RestProxy {
    consumers: Consumers,
    producers: Arc<ProducerPool>,
    schemas: SchemaCaches,
    throttles: Arc<ProduceThrottles>,
}

/// The authenticated sender of a request.
#[derive(Debug)]
pub struct Caller {
    /// A Kafka client that connects with the caller's credentials.
    pub client: Client,
    /// The authenticated caller. A consumer instance belongs to the caller who created it.
    pub identity: Identity,
    /// An identifier of the credentials with which the REST request was sent. Requests with the
    /// same identifier share a schema cache and idle producers.
    pub session: String,
    /// The ID of the cluster that `client` connects to.
    pub cluster_id: String,
}

impl RestProxy {
    /// Handles one HTTP request to the REST proxy. Dropping the future cancels the request.
    pub async fn handle(
        &self,
        route: Route,
        caller: Caller,
        head: Parts,
        body: Vec<u8>,
    ) -> Result<Response> {
        let Route { operation, params } = route;
        let query = head.uri.query().unwrap_or_default();
        let request = Request {
            validate_only: is_validate_only(operation, query, &body)?,
            query: form_urlencoded::parse(query.as_bytes()).into_owned().collect(),
            schemas: self.schemas.for_session(&caller.session, &caller.identity, &caller.client),
            throttles: self.throttles(),
            producers: Arc::clone(&self.producers),
            session: caller.session,
            client: caller.client,
            identity: caller.identity,
            cluster_id: caller.cluster_id,
            base_url: base_url(&head),
            params,
            headers: head.headers,
            body,
        };
        // Browsers send text and form bodies cross-site without a CORS preflight.
        let content_type = request.header("content-type").to_ascii_lowercase();
        let essence = content_type.split(';').next().unwrap_or_default();
        if head.method != Method::GET && !content_type.is_empty() && !essence.contains("json") {
            let message =
                format!("unsupported Content-Type {content_type}: send a JSON media type");
            return Err(RestError::from_status(StatusCode::UNSUPPORTED_MEDIA_TYPE, message));
        }
        if let Some(id) = request.optional_param("cluster").filter(|id| *id != request.cluster_id) {
            let message = format!("cluster {id} not found: this is cluster {}", request.cluster_id);
            return Err(RestError::not_found(404, message));
        }
        let response = (operation.handler)(&request, &self.consumers).await?;
        if operation.is_read_only() {
            require_unrevoked(&request.identity)?;
        }
        Ok(response)
    }

    /// The throttles of this node's HTTP producers.
    pub fn throttles(&self) -> Arc<ProduceThrottles> {
        Arc::clone(&self.throttles)
    }

    /// Closes the consumer instances that are idle or whose password has been changed or deleted,
    /// so that their groups rebalance. Also closes idle producers. Call it periodically.
    pub fn close_ended_consumers(&self, env: &Env) {
        self.consumers.close_ended(env, |_| true);
        self.producers.close_idle(env.clock.monotonic());
    }
}

/// Returns the URL scheme and host with which the HTTP client addressed this server. HTTP/2 has the
/// host in the URI instead of a header.
fn base_url(head: &Parts) -> String {
    let scheme = head.extensions.get::<Scheme>().map_or("http", Scheme::as_str);
    let host = head.headers.get(header::HOST).and_then(|host| host.to_str().ok());
    let host = host.or(head.uri.authority().map(|authority| authority.as_str()));
    format!("{scheme}://{}", host.unwrap_or_default())
}
