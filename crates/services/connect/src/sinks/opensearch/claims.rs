//! Keeps the term of a pipe's cluster in a document (`docs/design/failover.md#terms`).
//!
//! A bulk request cannot depend on that document, so the requests of one interval can pass a new claim.

use std::sync::Arc;
use std::time::Duration;

use keld_env::Monotonic;
use keld_transport::timer;
use serde_json::{Value, json};

use super::api::SearchApi;
use crate::connector_traits::SinkContext;
use crate::pipe_error::PipeError;
use crate::sinks::http::retriable;

/// The index that has one document for each pipe. The first claim creates it.
const INDEX: &str = "keld-terms";

/// How long a sink writes without reading the claim again.
pub(super) const WRITING_INTERVAL: Duration = Duration::from_secs(1);

/// The same for a sink that has nothing to write.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Claims {
    checked_at: Option<Monotonic>,
    idle_check_at: Option<Monotonic>,
    /// The status with which the server refuses the document. The sink then asks no more.
    refusal: Option<u16>,
}

/// The stored claim, which may be empty, or the status of a refusal.
async fn read(api: &mut SearchApi) -> Result<Result<String, u16>, PipeError> {
    let answer = api.send("GET", &path(api), &Value::Null).await?;
    match answer.status {
        200 | 404 => {
            let document: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
            Ok(Ok(document["_source"]["claim"].as_str().unwrap_or_default().to_owned()))
        }
        400 | 403 | 405 | 501 => Ok(Err(answer.status)),
        _ => Err(retriable(&answer, api.ctx.worker.env.clock.wall_ms())),
    }
}

/// Fails if the sink of `ctx` cannot reach its server, or must not write it.
pub(crate) async fn probe(ctx: SinkContext) -> Result<(), PipeError> {
    let mut api = SearchApi::new(ctx);
    let found = read(&mut api).await.map_err(|error| error.context("sink.url"))?;
    let release = || format!("delete the document {}", path(&api));
    api.ctx.origins.fence.check(&found.unwrap_or_default(), release).await
}

fn path(api: &SearchApi) -> String {
    format!("{INDEX}/_doc/{}", api.ctx.pipe.name)
}

impl Claims {
    /// Fails if a successor has claimed the pipe, and otherwise stores this cluster's claim. It does
    /// nothing within `interval` after a success.
    pub(super) async fn check(
        &mut self,
        api: &mut SearchApi,
        interval: Duration,
    ) -> Result<(), PipeError> {
        let now = api.ctx.worker.env.clock.monotonic();
        if self.refusal.is_some() || self.checked_at.is_some_and(|at| now < at + interval) {
            return Ok(());
        }
        let found = match read(api).await? {
            Ok(found) => found,
            Err(status) => {
                self.refusal = Some(status);
                return Ok(());
            }
        };

        let (fence, path) = (api.ctx.origins.fence.clone(), path(api));
        let release = || format!("delete the document {path}");
        fence.check(&found, release).await?;
        if let Some(claim) = fence.claim(&found) {
            // The version keeps a slow claim from replacing that of a later term.
            let path = format!("{path}?version_type=external_gte&version={}", fence.term.number);
            let answer = api.send("PUT", &path, &json!({ "claim": claim })).await?;
            match answer.status {
                200 | 201 => {}
                400 | 403..=405 | 501 => self.refusal = Some(answer.status),
                // A later term has come first, or an unrelated cluster's number is higher.
                409 => {
                    let found = read(api).await?.unwrap_or_default();
                    fence.check(&found, release).await?;
                    self.refusal = Some(answer.status);
                }
                _ => return Err(retriable(&answer, api.ctx.worker.env.clock.wall_ms())),
            }
        }
        self.checked_at = Some(now);
        Ok(())
    }

    /// Like [`Self::check`], but a server that is away or slow is no failure.
    pub(super) async fn check_idle(&mut self, api: &mut SearchApi) -> Result<(), PipeError> {
        let clock = Arc::clone(&api.ctx.worker.env.clock);
        let now = clock.monotonic();
        if self.idle_check_at.is_some_and(|at| now < at) {
            return Ok(());
        }
        self.idle_check_at = Some(now + IDLE_INTERVAL);
        let check = Box::pin(self.check(api, IDLE_INTERVAL));
        match timer::until(&*clock, now + WRITING_INTERVAL * 2, check).await {
            Ok(Err(error)) if !error.is_transient() => Err(error),
            _ => Ok(()),
        }
    }

    /// Says that the claim could not be stored, if this cluster needs one.
    pub(super) fn warning(&self, api: &SearchApi) -> Option<String> {
        let status = self.refusal.filter(|_| api.ctx.origins.fence.term.number > 0)?;
        Some(format!(
            "the former primary can still write, because the server refuses {} with status {status}: \
             let the pipe's user read and write index {INDEX}, and restart the pipe",
            path(api)
        ))
    }
}
