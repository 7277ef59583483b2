//! Sends the requests other than `_bulk`, for claims, unchanged values and sweeps.

use std::collections::BTreeMap;

use keld_transport::https::{Endpoint, HttpResponse, Request};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{REQUEST_TIMEOUT, RESPONSE_BYTES_MAX};
use crate::connector_traits::SinkContext;
use crate::pipe_error::PipeError;
use crate::sinks::http::{endpoint, head, retriable};

pub(super) struct SearchApi {
    pub(super) ctx: SinkContext,
    /// By path. There are a few for each index.
    endpoints: BTreeMap<String, Endpoint>,
}

/// The URL of `path`, which may have a query, on the server of `sink.url`.
pub(super) fn url_of(base: &str, path: &str) -> String {
    let (server, query) = base.split_once('?').unwrap_or((base, ""));
    let server = server.trim_end_matches('/');
    match (query, path.contains('?')) {
        ("", _) => format!("{server}/{path}"),
        (query, true) => format!("{server}/{path}&{query}"),
        (query, false) => format!("{server}/{path}?{query}"),
    }
}

impl SearchApi {
    pub(super) fn new(ctx: SinkContext) -> Self {
        Self { ctx, endpoints: BTreeMap::new() }
    }

    /// Sends `body`, unless it is null.
    pub(super) async fn send(
        &mut self,
        method: &str,
        path: &str,
        body: &Value,
    ) -> Result<HttpResponse, PipeError> {
        let SinkContext { worker, options, .. } = &self.ctx;
        let target = match self.endpoints.get(path) {
            Some(known) => known.clone(),
            None => {
                endpoint(worker, options, "sink.url", url_of(options.text("url"), path)).await?
            }
        };
        self.endpoints.insert(path.to_owned(), target.clone());

        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request = Request {
            method,
            head: &head(options, "application/json")?,
            body: body.as_bytes(),
            answer_bytes_max: RESPONSE_BYTES_MAX,
            timeout: REQUEST_TIMEOUT,
        };
        target.ask(request).await.map_err(PipeError::unavailable)
    }

    /// Like [`Self::send`], but parses the response. Returns `None` for status 404.
    pub(super) async fn call<Response: DeserializeOwned>(
        &mut self,
        method: &str,
        path: &str,
        body: &Value,
    ) -> Result<Option<Response>, PipeError> {
        let answer = self.send(method, path, body).await?;
        match answer.status {
            200 => serde_json::from_slice(&answer.body).map(Some).map_err(|error| {
                PipeError::config(format!("the response to {path} is not valid: {error}"))
            }),
            404 => Ok(None),
            _ => Err(retriable(&answer, self.ctx.worker.env.clock.wall_ms()).context(path)),
        }
    }
}
