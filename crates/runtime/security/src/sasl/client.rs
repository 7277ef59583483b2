//! The side of a client: what it sends, and whether it believes the answers.

use super::Mechanism;
use super::scram::{ScramHash, to_sasl_name};
use crate::base64;
use std::fmt;
use std::num::NonZeroU32;

/// A server that asks for more iterations is not believed: each costs time (CVE-2026-10143).
const ITERATIONS_MAX: u32 = 200_000;

/// Who a client is, and how it proves it.
#[derive(Clone, PartialEq, Eq)]
pub enum ClientLogin {
    /// By PLAIN.
    Plain {
        /// Its name.
        user: String,
        /// Its password.
        password: String,
    },
    /// By SCRAM.
    Scram {
        /// With this digest.
        hash: ScramHash,
        /// Its name.
        user: String,
        /// Its password.
        password: String,
        /// The name is the id of a delegation token, the password its secret.
        is_token: bool,
    },
    /// By OAUTHBEARER.
    OAuthBearer {
        /// The token.
        token: String,
    },
}

impl fmt::Debug for ClientLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ClientLogin").field(&self.mechanism()).finish()
    }
}

impl ClientLogin {
    /// The mechanism.
    pub fn mechanism(&self) -> Mechanism {
        match self {
            Self::Plain { .. } => Mechanism::Plain,
            Self::Scram { hash, .. } => Mechanism::Scram(*hash),
            Self::OAuthBearer { .. } => Mechanism::OAuthBearer,
        }
    }
}

/// An exchange as the client sees it: [`begin`](Self::begin), then an [`answer`](Self::answer) to each
/// message of the server.
#[derive(Debug)]
pub struct ClientExchange {
    login: ClientLogin,
    state: State,
}

#[derive(Debug)]
enum State {
    /// PLAIN and OAUTHBEARER: nothing but an empty message may come.
    One,
    /// SCRAM: the server's first message is due.
    First {
        bare: String,
        nonce: String,
    },
    /// SCRAM: its signature is due.
    Last {
        signature: Vec<u8>,
    },
    Over,
}

impl ClientExchange {
    /// The first message. `nonce` has letters that nobody can foresee.
    pub fn begin(login: ClientLogin, nonce: &str) -> (Self, Vec<u8>) {
        let (state, message) = match &login {
            ClientLogin::Plain { user, password } => (State::One, format!("\0{user}\0{password}")),
            ClientLogin::OAuthBearer { token } => {
                (State::One, format!("n,,\x01auth=Bearer {token}\x01\x01"))
            }
            ClientLogin::Scram { user, is_token, .. } => {
                let more = if *is_token { ",tokenauth=true" } else { "" };
                let bare = format!("n={},r={nonce}{more}", to_sasl_name(user));
                let message = format!("n,,{bare}");
                (State::First { bare, nonce: nonce.to_owned() }, message)
            }
        };
        (Self { login, state }, message.into_bytes())
    }

    /// Takes a message of the server; the next one to send, if there is one.
    pub fn answer(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, String> {
        match std::mem::replace(&mut self.state, State::Over) {
            State::One if message.is_empty() => Ok(None),
            // A token that is refused: the server waits to be told that this was read.
            State::One => {
                self.state = State::Over;
                Ok(Some(vec![1]))
            }
            State::First { bare, nonce } => self.prove(&bare, &nonce, message).map(Some),
            State::Last { signature } => {
                let text = std::str::from_utf8(message).unwrap_or_default();
                let given = text.strip_prefix("v=").and_then(|rest| rest.split(',').next());
                let given = given.and_then(base64::decode);
                if given.is_some_and(|given| super::are_equal(&given, &signature)) {
                    return Ok(None);
                }
                Err("the server does not know the password either: it is not who it says"
                    .to_owned())
            }
            State::Over => Err("the server goes on after the end".to_owned()),
        }
    }

    /// Whether the server has proven all that it has to.
    pub fn is_satisfied(&self) -> bool {
        matches!(self.state, State::Over)
    }

    fn prove(&mut self, bare: &str, own_nonce: &str, message: &[u8]) -> Result<Vec<u8>, String> {
        let ClientLogin::Scram { hash, password, .. } = &self.login else {
            return Err("not an exchange of SCRAM".to_owned());
        };
        let text = std::str::from_utf8(message).unwrap_or_default();
        let mut parts = text.split(',');
        let mut part = |name: &str| parts.next().and_then(|part| part.strip_prefix(name));
        let (nonce, salt, iterations) = (part("r="), part("s="), part("i="));
        let invalid = || "the server's first message of SCRAM cannot be read".to_owned();
        let nonce = nonce.ok_or_else(invalid)?;
        if !nonce.starts_with(own_nonce) || nonce.len() == own_nonce.len() {
            return Err("the server does not go on with the client's nonce".to_owned());
        }
        let salt = salt.and_then(base64::decode).ok_or_else(invalid)?;
        let iterations: NonZeroU32 =
            iterations.and_then(|count| count.parse().ok()).ok_or_else(invalid)?;
        if iterations.get() > ITERATIONS_MAX {
            return Err(format!("the server asks for {iterations} iterations of SCRAM"));
        }
        let salted = hash.salted_password(password, &salt, iterations);
        let (client_key, stored_key) = hash.client_and_stored_key(&salted);
        // "n,,", as nothing else was sent before the name.
        let without_proof = format!("c=biws,r={nonce}");
        let signed = format!("{bare},{text},{without_proof}");
        let proof = hash.sign(&stored_key, signed.as_bytes());
        let proof: Vec<u8> = proof.iter().zip(&client_key).map(|(one, two)| one ^ two).collect();
        let signature = hash.sign(&hash.server_key(&salted), signed.as_bytes());
        self.state = State::Last { signature };
        Ok(format!("{without_proof},p={}", base64::encode(&proof)).into_bytes())
    }
}
