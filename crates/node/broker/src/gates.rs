//! Connection authentication on secured listeners: the TLS handshake, then SASL.
//!
//! Each listener's [`Gate`] is built from its options at startup and rebuilt when they change. Open
//! connections are not affected.

mod accounts;
mod dialogue;
mod provider;
mod renewal;

use crate::audit::AuditLog;
use crate::facts::Facts;
use crate::repeats::Repeats;
use accounts::ListenerAccounts;
use bytes::{Buf as _, Bytes};
use dialogue::{Dialogue, Said, framed};
use keld_config::{ListenerName, ListenerProtection, NodeConfig};
use keld_env::{BoxFuture, Stream};
use keld_net::{Account, Answer, Arrival, Gate, Outcome, Session};
use keld_security::certificate::Certificate;
use keld_security::mapping::MappingRules;
use keld_transport::Receive;
use keld_transport::tls::{InvalidProtection, Refused, TlsAcceptor, TlsStream};
use keld_types::{Principal, Proof};
use renewal::Renewal;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::task::ready;
use std::time::Duration;

/// Rate limit for logging failed authentications.
type Turned = Arc<Repeats>;

/// Authenticates the connections of one listener.
#[derive(Debug)]
struct ListenerGate {
    facts: Arc<Facts>,
    tls: Option<TlsAcceptor>,
    mapping: MappingRules,
    accounts: Option<Arc<ListenerAccounts>>,
    turned: Turned,
    audit: Option<Arc<AuditLog>>,
}

/// The authenticators, by listener name.
pub(crate) type Gates = Vec<(String, Arc<dyn Gate>)>;

/// Builds the authenticators of all secured listeners. Blocks.
pub(crate) fn gates(
    facts: &Arc<Facts>,
    config: &NodeConfig,
    audit: Option<&Arc<AuditLog>>,
) -> Result<Gates, InvalidProtection> {
    let turned = Turned::default();
    let gate = |(name, options): (&ListenerName, &ListenerProtection)| {
        let mut gate = ListenerGate::new(facts, options, &turned)
            .map_err(|error| InvalidProtection(format!("listener {name}: {error}")))?;
        gate.audit = audit.cloned();
        Ok::<_, InvalidProtection>((name.as_str().to_owned(), Arc::new(gate) as Arc<dyn Gate>))
    };
    config.protection.listeners.iter().map(gate).collect()
}

impl ListenerGate {
    fn new(
        facts: &Arc<Facts>,
        options: &ListenerProtection,
        turned: &Turned,
    ) -> Result<Self, InvalidProtection> {
        let tls = options.ssl.as_ref().map(|ssl| TlsAcceptor::new(&facts.env, ssl)).transpose()?;
        let mapping = MappingRules::parse(&options.mapping_rules)
            .map_err(|error| InvalidProtection(error.to_string()))?;
        let accounts = options.sasl.as_ref().map(|sasl| ListenerAccounts::new(facts, sasl));
        let accounts = accounts.transpose()?.map(Arc::new);
        Ok(Self {
            facts: Arc::clone(facts),
            tls,
            mapping,
            accounts,
            turned: Arc::clone(turned),
            audit: None,
        })
    }

    async fn let_in(&self, arrival: Arrival) -> Result<Arrival, Turn> {
        let Arrival { mut stream, mut session, handler, receive, account } = arrival;
        if let Some(tls) = &self.tls {
            let accepted = tls.accept(stream).await?;
            if let Some(principal) = self.principal(&accepted)? {
                (session.principal, session.proof) = (principal, Proof::Own);
            }
            stream = Box::new(accepted);
        }
        let arrival = Arrival { stream, session, handler, receive, account };
        match &self.accounts {
            Some(accounts) => self.log_in(arrival, accounts).await,
            None => Ok(arrival),
        }
    }

    /// The principal from the client certificate, if there is one.
    fn principal(&self, stream: &TlsStream) -> Result<Option<Principal>, Turn> {
        let Some(der) = stream.peer_certificate() else { return Ok(None) };
        let certificate = Certificate::parse(der);
        let certificate =
            certificate.ok_or_else(|| Turn::Away("its certificate cannot be read".to_owned()))?;
        let name = certificate.subject();
        let user = self.mapping.apply(&name).ok_or_else(|| {
            Turn::Away(format!("No rules apply to {name}, rules {}", self.mapping.text()))
        })?;
        Ok(Some(Principal::new("User", user)))
    }

    /// Runs the SASL exchange.
    async fn log_in(
        &self,
        arrival: Arrival,
        accounts: &Arc<ListenerAccounts>,
    ) -> Result<Arrival, Turn> {
        let Arrival { mut stream, mut session, mut handler, mut receive, mut account } = arrival;
        let mut dialogue = Dialogue::new(Arc::clone(accounts));
        loop {
            let limit = accounts.receive_bytes_max;
            let frame = next_frame(&mut *stream, &mut receive, &mut account, limit).await?;
            match dialogue.take(frame) {
                Said::Ask(frame) => {
                    let outcome = match handler.handle(&mut session, frame) {
                        Answer::Now(outcome) => outcome,
                        Answer::Later(future) => future.await,
                    };
                    // Throttling does not apply before authentication.
                    let outcome = match outcome {
                        Outcome::Paused(outcome, _) => *outcome,
                        outcome => outcome,
                    };
                    let Outcome::Reply(answer) = outcome else {
                        return Err(Turn::Away("its ApiVersions cannot be answered".to_owned()));
                    };
                    let answer = answer.into_bytes().unwrap_or_default();
                    send(&mut *stream, framed(&answer)).await?;
                }
                Said::Answer(answer) => send(&mut *stream, answer).await?,
                Said::Known { answer, login } => {
                    send(&mut *stream, answer).await?;
                    session.principal = login.principal();
                    session.proof = login.proof;
                    if login.ends_at.is_some() {
                        let facts = Arc::clone(&self.facts);
                        handler = Arc::new(Renewal::new(facts, handler, login, accounts));
                    }
                    return Ok(Arrival { stream, session, handler, receive, account });
                }
                Said::Denied { answer, reason } => {
                    let pause = self.facts.config().protection.failure_delay_ms;
                    let clock = &self.facts.env.clock;
                    let pause = Duration::from_millis(u64::try_from(pause).unwrap_or(0));
                    clock.sleep_until(clock.monotonic() + pause).await;
                    if let Some(answer) = answer {
                        send(&mut *stream, answer).await?;
                    }
                    poll_fn(|context| stream.poll_shutdown(context)).await.ok();
                    return Err(Turn::Away(reason));
                }
            }
        }
    }

    fn note(&self, session: &Session, turn: Turn) {
        let (peer, listener) = (session.peer, &session.listener);
        let reason = match turn {
            Turn::Away(reason) => reason,
            Turn::Failed(error) if Refused::of(&error).is_some() => error.to_string(),
            Turn::Failed(error) => {
                return tracing::debug!(%peer, %listener, %error, "connection ended in its handshake");
            }
        };
        let now = self.facts.env.clock.monotonic();
        let said = format!("{} {listener} {reason}", peer.ip());
        if let Some(kept_back) = self.turned.say(said, now) {
            if let Some(audit) = &self.audit {
                audit.turned_away(peer.ip().to_canonical(), listener, &reason, kept_back);
            }
            let repeated = (kept_back > 0).then_some(kept_back);
            tracing::warn!(%peer, %listener, reason, repeated, "a client did not get in");
        }
    }
}

impl Gate for ListenerGate {
    fn enter(self: Arc<Self>, arrival: Arrival) -> BoxFuture<Option<Arrival>> {
        Box::pin(async move {
            let session = arrival.session.clone();
            match self.let_in(arrival).await {
                Ok(arrival) => {
                    if let Some(audit) = &self.audit {
                        let Session { principal, peer, listener, .. } = &arrival.session;
                        audit.entered(principal, peer.ip().to_canonical(), listener);
                    }
                    Some(arrival)
                }
                Err(turn) => {
                    self.note(&session, turn);
                    None
                }
            }
        })
    }
}

/// The reason a connection was not authenticated.
#[derive(Debug)]
enum Turn {
    /// The client was rejected for this reason.
    Away(String),
    /// The connection failed or was closed.
    Failed(io::Error),
}

impl From<io::Error> for Turn {
    fn from(error: io::Error) -> Self {
        Self::Failed(error)
    }
}

/// Reads the next frame from an unauthenticated client.
async fn next_frame(
    stream: &mut dyn Stream,
    receive: &mut Receive,
    account: &mut Account,
    limit: usize,
) -> Result<Bytes, Turn> {
    loop {
        match receive.next_frame(limit) {
            Ok(Some(frame)) => return Ok(frame),
            Ok(None) => {}
            Err(error) => {
                let text = "it speaks another protocol than the listener, TLS perhaps";
                return Err(Turn::Away(format!("{error}: {text}")));
            }
        }
        let read = poll_fn(|context| {
            let (buffer, limit) = ready!(account.poll_room(receive, context));
            stream.poll_read_buf(context, buffer, limit)
        });
        match read.await? {
            0 => return Err(Turn::Failed(io::ErrorKind::UnexpectedEof.into())),
            read => receive.received(read),
        }
    }
}

async fn send(stream: &mut dyn Stream, mut bytes: Bytes) -> io::Result<()> {
    while !bytes.is_empty() {
        let slices = [IoSlice::new(&bytes)];
        let written = poll_fn(|context| stream.poll_write(context, &slices)).await?;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        bytes.advance(written);
    }
    Ok(())
}
