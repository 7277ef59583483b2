//! The users of `keld console`, who authenticate with HTTP Basic.

use std::collections::BTreeMap;

use keld_config::Secret;
use keld_http::access::{
    Action, AuthenticationError, AuthenticationMethods, Caller, Decision, SecurityBackend,
    SecurityEvent, StoredPassword,
};
use keld_ops::command_error::Failure;
use keld_ops::input_files;
use keld_security::jwt::TokenOwner;
use keld_types::Principal;

/// The passwords of the console's users, by name. The default has none, and admits every caller.
#[derive(Debug, Default)]
pub struct ConsoleUsers(BTreeMap<String, Secret>);

impl ConsoleUsers {
    /// Reads a properties file with a `name=password` line for each user.
    pub fn read(path: &str) -> Result<Self, Failure> {
        let invalid = |reason: String| {
            Failure::failed(format!("{path}: {reason}"))
                .with_hint("write one name=password line for each user")
        };
        let mut users = BTreeMap::new();
        for (name, password) in input_files::properties(Some(path))?.iter() {
            if name.is_empty() || name.contains(':') {
                return Err(invalid("a user name is empty or contains a colon".to_owned()));
            }
            if password.trim().is_empty() {
                return Err(invalid(format!("{name} has no password")));
            }
            users.insert(name.to_owned(), Secret::from(password.trim()));
        }
        if users.is_empty() {
            return Err(invalid("there are no users".to_owned()));
        }
        Ok(Self(users))
    }
}

impl SecurityBackend for ConsoleUsers {
    fn methods(&self) -> AuthenticationMethods {
        let anonymous = self.0.is_empty();
        AuthenticationMethods { password: !anonymous, token: false, anonymous }
    }

    fn passwords(&self, user: &str) -> Vec<StoredPassword> {
        self.0.get(user).cloned().map(StoredPassword::Plain).into_iter().collect()
    }

    fn token_owner(&self, _token: &str) -> Result<TokenOwner, AuthenticationError> {
        Err(AuthenticationError("the console accepts no bearer tokens".to_owned()))
    }

    fn certificate_principal(&self, _der: &[u8]) -> Result<Principal, AuthenticationError> {
        Err(AuthenticationError("the console accepts no client certificates".to_owned()))
    }

    /// Allows every action. Authorization is left to the brokers, which apply the ACLs of the user
    /// in the cluster's connection profile.
    fn authorize(&self, _caller: Caller<'_>, _action: Action<'_>) -> Decision {
        Decision::Allowed
    }

    fn record(&self, event: SecurityEvent<'_>) {
        if let SecurityEvent::LoginFailed { host, reason, .. } = event {
            tracing::warn!(%host, reason, "authentication failed");
        }
    }
}
