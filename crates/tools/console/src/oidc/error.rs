//! The failures of single sign-on. Their messages are shown on the login page and contain no token.

use axum::http::StatusCode;

/// The maximum number of characters of the identity provider's response that an error message
/// quotes.
const QUOTE_CHARS_MAX: usize = 300;

/// A login or a token refresh failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum OidcError {
    /// The provider did not respond, or responded with a server error. A retry can succeed.
    #[error("the identity provider is unavailable: {endpoint}: {cause}")]
    Unavailable { endpoint: &'static str, cause: String },
    /// The provider's response violates OpenID Connect or contradicts the settings.
    #[error("the identity provider's {endpoint} is not usable: {cause}")]
    InvalidResponse { endpoint: &'static str, cause: String },
    /// The provider responded with an OAuth error code.
    #[error("the identity provider refused the request: {code}{}", parenthesized(.description))]
    Denied { code: String, description: Option<String> },
    #[error("the identity provider's ID token was rejected: {0}")]
    InvalidIdToken(String),
    #[error("this login was not started in this browser, or it has expired")]
    UnknownLogin,
    #[error("single sign-on cannot start: {0}")]
    Setup(String),
}

fn parenthesized(text: &Option<String>) -> String {
    text.as_ref().map(|text| format!(" ({text})")).unwrap_or_default()
}

impl OidcError {
    pub(super) fn denied(code: &str, description: Option<&str>) -> Self {
        let quote = |text: &str| text.chars().take(QUOTE_CHARS_MAX).collect::<String>();
        Self::Denied { code: quote(code), description: description.map(quote) }
    }

    /// Whether a later attempt can succeed, because the identity provider was unavailable or sent
    /// an invalid response, and did not reject the user.
    pub(crate) fn is_retriable(&self) -> bool {
        matches!(self, Self::Unavailable { .. } | Self::InvalidResponse { .. })
    }

    pub(crate) fn status(&self) -> StatusCode {
        match self {
            Self::Unavailable { .. } | Self::Setup(_) => StatusCode::SERVICE_UNAVAILABLE,
            Self::InvalidResponse { .. } => StatusCode::BAD_GATEWAY,
            Self::Denied { .. } | Self::InvalidIdToken(_) | Self::UnknownLogin => {
                StatusCode::UNAUTHORIZED
            }
        }
    }

    /// Returns a hint that tells the user or the administrator how to fix this single sign-on
    /// error.
    pub(crate) fn hint(&self) -> &'static str {
        match self {
            Self::Unavailable { .. } => {
                "try again, and check that the node can reach keld.console.oidc.issuer"
            }
            Self::InvalidResponse { .. } => "check keld.console.oidc.issuer",
            Self::Denied { code, .. } => match code.as_str() {
                "access_denied" => {
                    "ask the provider's administrator for access to this application"
                }
                "invalid_client" | "unauthorized_client" => {
                    "check keld.console.oidc.client.id and keld.console.oidc.client.secret"
                }
                "invalid_scope" => "check keld.console.oidc.scopes",
                _ => "try again",
            },
            Self::InvalidIdToken(_) => "check the keld.console.oidc options and the node's clock",
            Self::Setup(_) => "check keld.console.oidc.truststore.location, and restart the node",
            Self::UnknownLogin => "try again, with cookies enabled",
        }
    }
}
