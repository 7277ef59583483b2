//! The client side of SASL: builds the client's messages and verifies the server's.

use super::Mechanism;
use super::scram::{ScramHash, to_sasl_name};
use keld_types::base64;
use std::fmt;
use std::num::NonZeroU32;

/// The largest SCRAM iteration count that the client accepts from a server, which bounds its CPU
/// time (CVE-2026-10143).
const ITERATIONS_MAX: u32 = 200_000;

/// The reason a client aborts a SASL exchange.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ClientExchangeError {
    /// The server's first SCRAM message cannot be parsed.
    #[error("the server's first SCRAM message is malformed")]
    Malformed,
    /// The server's nonce does not start with the client's, or adds nothing to it.
    #[error("the server's SCRAM nonce does not extend the client's")]
    Nonce,
    /// The server's SCRAM iteration count would cost the client too much CPU time.
    #[error("the server requires {0} SCRAM iterations, more than the limit of {ITERATIONS_MAX}")]
    TooManyIterations(NonZeroU32),
    /// The server did not prove that it has the user's credential.
    #[error("the server's SCRAM signature is invalid, so its identity cannot be verified")]
    ServerSignature,
    /// The server sent a message that the mechanism does not allow at this point.
    #[error("the server sent an unexpected SASL message")]
    UnexpectedMessage,
}

impl From<ClientExchangeError> for String {
    fn from(error: ClientExchangeError) -> Self {
        error.to_string()
    }
}

/// A client's SASL mechanism and credentials.
#[derive(Clone, PartialEq, Eq)]
pub enum ClientCredentials {
    /// SASL/PLAIN credentials.
    Plain {
        /// The user name.
        user: String,
        /// The password.
        password: String,
    },
    /// SASL/SCRAM credentials.
    Scram {
        /// The SCRAM hash function.
        hash: ScramHash,
        /// The user name.
        user: String,
        /// The password.
        password: String,
        /// Whether `user` is a delegation token ID and `password` its HMAC.
        is_token: bool,
    },
    /// SASL/OAUTHBEARER credentials.
    OAuthBearer {
        /// The bearer token.
        token: String,
    },
}

impl fmt::Debug for ClientCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ClientLogin").field(&self.mechanism()).finish()
    }
}

impl ClientCredentials {
    /// The SASL mechanism of these credentials.
    pub fn mechanism(&self) -> Mechanism {
        match self {
            Self::Plain { .. } => Mechanism::Plain,
            Self::Scram { hash, .. } => Mechanism::Scram(*hash),
            Self::OAuthBearer { .. } => Mechanism::OAuthBearer,
        }
    }
}

/// The client side of a SASL exchange. Call [`begin`](Self::begin), then [`answer`](Self::answer)
/// for each server message.
#[derive(Debug)]
pub struct ClientExchange {
    login: ClientCredentials,
    state: State,
}

#[derive(Debug)]
enum State {
    /// The client has sent its only PLAIN or OAUTHBEARER message, and awaits the server's empty
    /// success response.
    One,
    /// SCRAM: awaiting the server-first message.
    First {
        bare: String,
        nonce: String,
    },
    /// The client has sent its final SCRAM message and awaits the server's signature.
    Last {
        signature: Vec<u8>,
    },
    Over,
}

impl ClientExchange {
    /// Starts the client side of SASL authentication. Returns its state and the first message to
    /// send. `nonce` must be unpredictable.
    pub fn begin(login: ClientCredentials, nonce: &str) -> (Self, Vec<u8>) {
        let (state, message) = match &login {
            ClientCredentials::Plain { user, password } => {
                (State::One, format!("\0{user}\0{password}"))
            }
            ClientCredentials::OAuthBearer { token } => {
                (State::One, format!("n,,\x01auth=Bearer {token}\x01\x01"))
            }
            ClientCredentials::Scram { user, is_token, .. } => {
                let more = if *is_token { ",tokenauth=true" } else { "" };
                let bare = format!("n={},r={nonce}{more}", to_sasl_name(user));
                let message = format!("n,,{bare}");
                (State::First { bare, nonce: nonce.to_owned() }, message)
            }
        };
        (Self { login, state }, message.into_bytes())
    }

    /// Processes a server message and returns the next message to send, if any.
    pub fn answer(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, ClientExchangeError> {
        match std::mem::replace(&mut self.state, State::Over) {
            State::One if message.is_empty() => Ok(None),
            // The token was rejected, and the server waits for an acknowledgement (RFC 7628).
            State::One => {
                self.state = State::Over;
                Ok(Some(vec![1]))
            }
            State::First { bare, nonce } => self.prove(&bare, &nonce, message).map(Some),
            State::Last { signature } => {
                let text = std::str::from_utf8(message).unwrap_or_default();
                let given = text.strip_prefix("v=").and_then(|rest| rest.split(',').next());
                let given = given.and_then(base64::decode);
                if given.is_some_and(|given| super::constant_time_eq(&given, &signature)) {
                    return Ok(None);
                }
                Err(ClientExchangeError::ServerSignature)
            }
            State::Over => Err(ClientExchangeError::UnexpectedMessage),
        }
    }

    /// Whether the SASL exchange has ended, so that no further server message is expected.
    pub fn is_satisfied(&self) -> bool {
        matches!(self.state, State::Over)
    }

    fn prove(
        &mut self,
        bare: &str,
        own_nonce: &str,
        message: &[u8],
    ) -> Result<Vec<u8>, ClientExchangeError> {
        let ClientCredentials::Scram { hash, password, .. } = &self.login else {
            return Err(ClientExchangeError::UnexpectedMessage);
        };
        let text = std::str::from_utf8(message).unwrap_or_default();
        let mut parts = text.split(',');
        let mut part = |name: &str| parts.next().and_then(|part| part.strip_prefix(name));
        let (nonce, salt, iterations) = (part("r="), part("s="), part("i="));
        let invalid = || ClientExchangeError::Malformed;
        let nonce = nonce.ok_or_else(invalid)?;
        if !nonce.starts_with(own_nonce) || nonce.len() == own_nonce.len() {
            return Err(ClientExchangeError::Nonce);
        }
        let salt = salt.and_then(base64::decode).ok_or_else(invalid)?;
        let iterations: NonZeroU32 =
            iterations.and_then(|count| count.parse().ok()).ok_or_else(invalid)?;
        if iterations.get() > ITERATIONS_MAX {
            return Err(ClientExchangeError::TooManyIterations(iterations));
        }
        let salted = hash.salted_password(password, &salt, iterations);
        let (client_key, stored_key) = hash.client_and_stored_key(&salted);
        // `biws` is the Base64 of the GS2 header `n,,`.
        let without_proof = format!("c=biws,r={nonce}");
        let signed = format!("{bare},{text},{without_proof}");
        let proof = hash.sign(&stored_key, signed.as_bytes());
        let proof: Vec<u8> = proof.iter().zip(&client_key).map(|(one, two)| one ^ two).collect();
        let signature = hash.sign(&hash.server_key(&salted), signed.as_bytes());
        self.state = State::Last { signature };
        Ok(format!("{without_proof},p={}", base64::encode(&proof)).into_bytes())
    }
}
