//! SASL re-authentication (KIP-368): a client must authenticate again on its connection before the
//! session expires, or the connection is closed.

use super::accounts::ListenerAccounts;
use super::dialogue::{Dialogue, Login, Said};
use crate::facts::Facts;
use bytes::{Buf as _, Bytes};
use keld_env::Monotonic;
use keld_net::{Answer, Outcome, RequestHandler, Session};
use keld_wire::ApiKey;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Minimum interval between re-authentications.
const PAUSE: Duration = Duration::from_secs(1);

/// Serves a connection's requests while its SASL session is valid.
pub(super) struct Renewal {
    facts: Arc<Facts>,
    inner: Arc<dyn RequestHandler>,
    accounts: Arc<ListenerAccounts>,
    state: Mutex<State>,
}

struct State {
    login: Login,
    since: Monotonic,
    /// Set during re-authentication.
    dialogue: Option<Dialogue>,
    /// Re-authentication failed. The next request closes the connection.
    is_refused: bool,
}

impl Renewal {
    pub(super) fn new(
        facts: Arc<Facts>,
        inner: Arc<dyn RequestHandler>,
        login: Login,
        accounts: &Arc<ListenerAccounts>,
    ) -> Self {
        let since = facts.env.clock.monotonic();
        let state = Mutex::new(State { login, since, dialogue: None, is_refused: false });
        Self { facts, inner, accounts: Arc::clone(accounts), state }
    }

    /// Whether ordinary requests may be served.
    fn serves(&self) -> bool {
        let state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let now = self.facts.env.clock.monotonic();
        state.dialogue.is_none() && state.login.ends_at.is_none_or(|ends_at| now < ends_at)
    }

    /// Handles the frame if it belongs to a re-authentication.
    fn renew(&self, session: &mut Session, frame: &Bytes) -> Option<Answer> {
        let key = frame.first_chunk::<2>().map(|key| i16::from_be_bytes(*key))?;
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.is_refused {
            return Some(Answer::Now(Outcome::Close));
        }
        let now = self.facts.env.clock.monotonic();
        if key == ApiKey::SaslHandshake.code() && state.dialogue.is_none() {
            if now.saturating_sub(state.since) < PAUSE {
                return None;
            }
            let dialogue = Dialogue::again(Arc::clone(&self.accounts), state.login.clone());
            state.dialogue = Some(dialogue);
        }
        let said = state.dialogue.as_mut()?.take(frame.clone());
        // Strip the length prefix, which the connection adds itself.
        let reply = |mut answer: Bytes| {
            answer.advance(4.min(answer.len()));
            Answer::Now(Outcome::Reply(answer.into()))
        };
        Some(match said {
            Said::Answer(answer) => reply(answer),
            Said::Known { answer, login } => {
                tracing::debug!(user = login.user, "login renewed");
                // The user is the same, but the groups may have changed.
                session.principal = login.principal();
                (state.login, state.since, state.dialogue) = (login, now, None);
                reply(answer)
            }
            Said::Ask(_) => Answer::Now(Outcome::Close),
            Said::Denied { answer, reason } => {
                tracing::warn!(user = state.login.user, reason, "a login was not renewed");
                // The exchange stays open, so no further request is served.
                state.is_refused = true;
                answer.map_or(Answer::Now(Outcome::Close), reply)
            }
        })
    }
}

impl RequestHandler for Renewal {
    fn handle(&self, session: &mut Session, frame: Bytes) -> Answer {
        if let Some(answer) = self.renew(session, &frame) {
            return answer;
        }
        if self.serves() {
            return self.inner.handle(session, frame);
        }
        Answer::Now(Outcome::Close)
    }

    fn sent(&self, session: &Session, took: Duration) {
        self.inner.sent(session, took);
    }

    fn closed(&self, session: &Session) {
        self.inner.closed(session);
    }

    fn handle_produce(
        &self,
        session: &mut Session,
        frames: &mut Vec<Bytes>,
        answers: &mut Vec<Answer>,
    ) {
        if self.serves() {
            return self.inner.handle_produce(session, frames, answers);
        }
        frames.clear();
        answers.push(Answer::Now(Outcome::Close));
    }
}
