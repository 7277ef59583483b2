//! The options with which a client fetches OAuth tokens (KIP-768).

use crate::parsed_values::Parsed;

/// The client properties for the token request, each with the JAAS option that it overrides.
const OPTIONS: [(&str, &str); 3] = [
    ("sasl.oauthbearer.client.credentials.client.id", "clientId"),
    (CLIENT_SECRET, "clientSecret"),
    ("sasl.oauthbearer.scope", "scope"),
];

pub(crate) const CLIENT_SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";

const EMPTY_LOGIN: &str =
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;";

/// Adds the client ID, secret and scope to `login`, an OAUTHBEARER client's JAAS entry. They are
/// kept there because `ConnectionProtection` is released with public fields, and cannot gain any.
pub(crate) fn with_client_options(login: Option<&str>, parsed: &Parsed) -> Option<String> {
    let mut added = String::new();
    for (name, option) in OPTIONS {
        let value = match name {
            CLIENT_SECRET => parsed.secret(name),
            _ => parsed.text_or_null(name),
        };
        if let Some(value) = value.filter(|value| !value.is_empty()) {
            let value = value.replace('\\', "\\\\").replace('"', "\\\"");
            added += &format!(" {option}=\"{value}\"");
        }
    }

    match login.unwrap_or(EMPTY_LOGIN).rsplit_once(';') {
        Some((entry, rest)) if !added.is_empty() => Some(format!("{entry}{added};{rest}")),
        _ => login.map(str::to_owned),
    }
}
