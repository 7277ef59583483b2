//! Finding out who somebody is: the exchanges of SASL, one state machine a mechanism and side.
//!
//! [`Exchange`] is the side of a listener: a client's message in, a [`Step`] out. [`ClientExchange`]
//! is the other side. [`Accounts`] is what a listener knows of its users.

mod client;
mod oauthbearer;
mod plain;
pub mod scram;

pub use client::{ClientExchange, ClientLogin};

use crate::jwt::TokenOwner;
use scram::{ScramCredential, ScramHash};
use std::fmt;

/// How somebody proves who he is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Mechanism {
    /// A password as it is.
    Plain,
    /// Proof of a password that is never sent (RFC 5802).
    Scram(ScramHash),
    /// A token of an identity provider (RFC 7628).
    OAuthBearer,
}

impl Mechanism {
    /// All of them.
    pub const ALL: [Self; 4] = [
        Self::Plain,
        Self::Scram(ScramHash::Sha256),
        Self::Scram(ScramHash::Sha512),
        Self::OAuthBearer,
    ];

    /// The registered name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(hash) => hash.mechanism(),
            Self::OAuthBearer => "OAUTHBEARER",
        }
    }

    /// The mechanism of a name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|known| known.name() == name)
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// What a listener knows of those who may log in.
pub trait Accounts {
    /// Whether this is the password of a user of PLAIN, found out in the same time for all.
    fn is_password(&self, user: &str, password: &str) -> bool;

    /// What is kept of a user of SCRAM.
    fn scram(&self, hash: ScramHash, user: &str) -> Option<ScramCredential>;

    /// What a delegation token logs in with, and whom it stands for; by its id.
    fn delegated(&self, _hash: ScramHash, _id: &str) -> Option<(ScramCredential, TokenOwner)> {
        None
    }

    /// Whom a token names; the error is for the log.
    fn owner_of(&self, token: &str) -> Result<TokenOwner, String>;

    /// Letters that nobody can foresee, other ones each time.
    fn nonce(&self) -> String;

    /// Bytes that stay as they are while the process runs and that nobody else knows.
    fn secret(&self) -> [u8; 32];
}

/// Somebody who has proven who he is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Proven {
    /// The user's name.
    pub user: String,
    /// The groups that a token names.
    pub groups: Vec<String>,
    /// Until when the proof holds, in milliseconds since 1970, where it has an end.
    pub until_ms: Option<i64>,
    /// It was a delegation token.
    pub is_by_token: bool,
}

impl Proven {
    fn by_password(user: String) -> Self {
        Self { user, groups: Vec::new(), until_ms: None, is_by_token: false }
    }
}

/// What comes of a client's message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Send this, and wait for another message.
    Go(Vec<u8>),
    /// Send this; the exchange is over.
    Done(Vec<u8>, Proven),
}

/// Nobody is let in.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{reason}")]
pub struct Denied {
    /// Why, for the log.
    pub reason: String,
    /// What the client may know of it; most reasons would help somebody who guesses.
    pub told: Option<String>,
}

impl Denied {
    /// For a reason that the client may know.
    pub(crate) fn told(reason: impl Into<String>) -> Self {
        let reason = reason.into();
        Self { told: Some(reason.clone()), reason }
    }

    /// For a reason that only the log may have.
    pub(crate) fn hidden(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), told: None }
    }
}

/// The side of a listener.
#[derive(Debug)]
pub struct Exchange(State);

#[derive(Debug)]
enum State {
    Plain,
    Scram(scram::ServerExchange),
    OAuthBearer(oauthbearer::ServerExchange),
    Over,
}

impl Exchange {
    /// Before the first message.
    pub fn new(mechanism: Mechanism) -> Self {
        Self(match mechanism {
            Mechanism::Plain => State::Plain,
            Mechanism::Scram(hash) => State::Scram(scram::ServerExchange::new(hash)),
            Mechanism::OAuthBearer => State::OAuthBearer(oauthbearer::ServerExchange::default()),
        })
    }

    /// Takes a client's message. After anything but [`Step::Go`] the exchange is over.
    pub fn step(&mut self, message: &[u8], accounts: &dyn Accounts) -> Result<Step, Denied> {
        let step = match &mut self.0 {
            State::Plain => plain::check(message, accounts),
            State::Scram(exchange) => exchange.step(message, accounts),
            State::OAuthBearer(exchange) => exchange.step(message, accounts),
            State::Over => Err(Denied::hidden("the exchange is over")),
        };
        if !matches!(step, Ok(Step::Go(_))) {
            self.0 = State::Over;
        }
        step
    }
}

/// Whether two secrets are equal, in a time that says nothing of where they differ.
pub fn are_equal(one: &[u8], other: &[u8]) -> bool {
    let difference = one.iter().zip(other).fold(0, |sum, (one, other)| sum | (one ^ other));
    one.len() == other.len() && std::hint::black_box(difference) == 0
}

#[cfg(test)]
mod tests;
