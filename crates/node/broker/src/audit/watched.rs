//! Requests that change something, from before they are carried out to their answers.
//!
//! What the controller is asked is told by the broker that the client asked: who it was is known there.
//! Only the controller knows the values before, so it gives the broker an [`Account`].

use super::changes::Changes;
use super::event::{Caller, Event};
use super::log::AuditLog;
use bytes::Bytes;
use keld_metadata::ClusterImage;
use keld_types::Principal;
use keld_wire::{ApiKey, Decoder, Request, Response, parse_request, parse_response};
use serde_json::Value;
use std::net::IpAddr;
use std::sync::Arc;

/// A client's request, for the log of the node that it was sent to.
#[derive(Debug)]
pub(crate) struct Watched {
    log: Arc<AuditLog>,
    principal: Principal,
    host: IpAddr,
    api: ApiKey,
    version: i16,
    client_id: String,
    changes: Changes,
}

impl Watched {
    /// Looks at a request: its version and its body. `None` where it changes nothing.
    pub(crate) fn of(
        log: &Arc<AuditLog>,
        who: &Caller<'_>,
        client_id: &str,
        (version, body): (i16, Bytes),
    ) -> Option<Self> {
        // What cannot be read is told by whoever serves it.
        let request = Request::decode(who.api, &mut Decoder::new(body), version).ok()?;
        Some(Self {
            changes: Changes::of(&log.facts.image(), &request)?,
            log: Arc::clone(log),
            principal: who.principal.clone(),
            host: who.host,
            api: who.api,
            version,
            client_id: client_id.to_owned(),
        })
    }

    /// This node has answered.
    pub(crate) fn answered(self, response: &Response) {
        let Self { log, principal, host, api, client_id, changes, .. } = self;
        let caller = Caller { principal: &principal, host, api };
        log.changed(&caller, &client_id, changes.told(response));
    }

    /// The controller has answered, and gives this account of it; Apache Kafka gives none.
    pub(crate) fn answered_elsewhere(self, answer: &Bytes, account: Option<&Bytes>) {
        let account: Option<Vec<Event>> =
            account.and_then(|account| serde_json::from_slice(account).ok());
        if let Some(results) = account {
            let caller = Caller { principal: &self.principal, host: self.host, api: self.api };
            self.log.changed(&caller, &self.client_id, results);
        } else if let Ok((_, response, _)) = parse_response(answer.clone(), self.api, self.version)
        {
            self.answered(&response);
        }
    }
}

/// What a controller tells the broker that forwarded a request.
#[derive(Debug)]
pub(crate) struct Account {
    api: ApiKey,
    version: i16,
    changes: Changes,
}

impl Account {
    /// Looks at a request with its header. `None` where it changes nothing.
    pub(crate) fn begin(image: &ClusterImage, request: Bytes) -> Option<Self> {
        let (preamble, request, _) = parse_request(request).ok()?;
        let changes = Changes::of(image, &request)?;
        Some(Self { api: preamble.api_key, version: preamble.version(), changes })
    }

    /// The account, once the answer is there.
    pub(crate) fn end(self, answer: &Bytes) -> Option<Bytes> {
        let (_, response, _) = parse_response(answer.clone(), self.api, self.version).ok()?;
        Some(Value::Array(self.changes.told(&response)).to_string().into())
    }
}
