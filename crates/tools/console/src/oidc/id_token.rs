//! Validates ID tokens (OpenID Connect Core 1.0, section 3.1.3.7).

use keld_config::OidcConfig;
use keld_security::jwt::{JsonWebKeySet, JwtValidationConfig, TokenOwner};
use keld_types::{Principal, base64};
use serde::Deserialize;
use serde_json::Value;

use super::error::OidcError;

/// The user that a valid ID token describes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct IdToken {
    pub(super) owner: TokenOwner,
    /// The provider's permanent identifier of the user.
    pub(super) subject: String,
}

/// The login or token refresh for which an ID token must have been issued.
#[derive(Clone, Copy, Debug)]
pub(super) enum Exchange<'a> {
    Login { nonce: &'a str },
    Refresh { previous: &'a IdToken },
}

/// The OpenID Connect claims of an ID token that generic JWT validation does not check.
#[derive(Deserialize)]
struct Claims {
    sub: String,
    nonce: Option<String>,
    azp: Option<String>,
}

/// Validates an OpenID Connect ID token: its signature, issuer, audience and validity period. Also
/// checks that it was issued for the login or token refresh that `exchange` describes.
/// `user_info` is the provider's UserInfo response, which supplies the claims that the token lacks.
pub(super) fn validate(
    token: &str,
    user_info: Option<&Value>,
    keys: &JsonWebKeySet,
    config: &OidcConfig,
    exchange: Exchange<'_>,
    now_ms: i64,
) -> Result<IdToken, OidcError> {
    let rules = JwtValidationConfig {
        issuer: Some(config.issuer.clone()),
        audiences: vec![config.client_id.clone()],
        user_claim: config.user_claim.clone(),
        groups_claim: config.groups_claim.clone(),
        has_strict_claims: config.has_strict_claims,
        clock_skew_ms: config.clock_skew_ms,
    };
    let owner = keys.check_with_user_info(token, user_info, &rules, now_ms);
    let owner = owner.map_err(|error| OidcError::InvalidIdToken(error.to_string()))?;
    let invalid = |reason: &str| Err(OidcError::InvalidIdToken(reason.to_owned()));
    let claims = token.split('.').nth(1).and_then(base64::decode_url);
    let Some(claims) = claims.and_then(|json| serde_json::from_slice::<Claims>(&json).ok()) else {
        return invalid("its `sub`, `nonce` or `azp` claim is missing or not a string");
    };
    if claims.azp.is_some_and(|party| party != config.client_id) {
        return invalid("it was issued to another client (`azp`)");
    }
    if user_info.is_some_and(|info| info["sub"] != claims.sub.as_str()) {
        return invalid("the UserInfo response describes another user (`sub`)");
    }
    if owner.user == Principal::anonymous().name() {
        return invalid("its user name is reserved for unauthenticated clients");
    }
    match exchange {
        Exchange::Login { nonce } if claims.nonce.as_deref() != Some(nonce) => {
            invalid("its `nonce` belongs to another login")
        }
        Exchange::Refresh { previous }
            if previous.subject != claims.sub || previous.owner.user != owner.user =>
        {
            invalid("it names another user than at login")
        }
        _ => Ok(IdToken { owner, subject: claims.sub }),
    }
}

#[cfg(test)]
mod tests {
    use keld_types::base64::encode_url;
    use ring::signature::{Ed25519KeyPair, KeyPair as _};
    use serde_json::json;

    use super::*;

    fn key(seed: u8) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).expect("a key")
    }

    /// Builds and validates an ID token. It is signed with `key(signer)`, and has valid claims
    /// except for those that `changes` overrides. Its field `user_info` is the UserInfo response.
    fn check(signer: u8, changes: &Value, exchange: Exchange<'_>) -> Result<IdToken, String> {
        let mut claims = json!({ "iss": "https://id.example", "aud": "keld", "sub": "17",
            "email": "anna@example", "groups": ["staff"], "nonce": "n", "iat": 90, "exp": 200 });
        for (name, value) in changes.as_object().expect("an object") {
            claims[name] = value.clone();
        }
        let parts = [json!({ "alg": "EdDSA" }), claims];
        let signed = parts.map(|part| encode_url(part.to_string().as_bytes())).join(".");
        let token =
            format!("{signed}.{}", encode_url(key(signer).sign(signed.as_bytes()).as_ref()));
        let public = encode_url(key(1).public_key().as_ref());
        let keys = json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": public }] });
        let keys = JsonWebKeySet::parse(&keys.to_string()).expect("a key set");
        let config = OidcConfig {
            issuer: "https://id.example".to_owned(),
            client_id: "keld".to_owned(),
            client_secret: None,
            redirect_uri: "https://keld.example/console/".to_owned(),
            scopes: Vec::new(),
            user_claim: "email".to_owned(),
            groups_claim: "groups".to_owned(),
            has_strict_claims: true,
            clock_skew_ms: 0,
            truststore: None,
            has_provider_logout: true,
        };
        let user_info = changes.get("user_info");
        validate(&token, user_info, &keys, &config, exchange, 100_000)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn only_a_signed_current_token_for_this_client_and_login_is_accepted() {
        let login = Exchange::Login { nonce: "n" };
        let valid = check(1, &json!({}), login).expect("valid");
        assert_eq!((&*valid.owner.user, &*valid.subject), ("anna@example", "17"));
        assert_eq!(valid.owner.groups, ["staff"]);
        let refresh = Exchange::Refresh { previous: &valid };
        assert!(check(1, &json!({ "nonce": null }), refresh).is_ok());
        let elsewhere = json!({ "groups": null, "user_info": { "sub": "17", "groups": ["ops"] } });
        assert_eq!(check(1, &elsewhere, login).expect("valid").owner.groups, ["ops"]);
        for (signer, changes, exchange, expected) in [
            (1, json!({ "user_info": { "sub": "18" } }), login, "UserInfo"),
            (1, json!({ "email_verified": false }), login, "not verified"),
            (2, json!({}), login, "signature"),
            (1, json!({ "iss": "https://other.example" }), login, "issuer"),
            (1, json!({ "aud": "other" }), login, "other"),
            (1, json!({ "aud": ["keld", "other"], "azp": "other" }), login, "another client"),
            (1, json!({ "exp": 99 }), login, "expired"),
            (1, json!({ "nonce": "m" }), login, "another login"),
            (1, json!({ "nonce": null }), login, "another login"),
            (1, json!({ "email": null }), login, "`email`"),
            (1, json!({ "email": "ANONYMOUS" }), login, "reserved"),
            (1, json!({ "sub": "18" }), refresh, "another user"),
        ] {
            let error = check(signer, &changes, exchange).expect_err("invalid");
            assert!(error.contains(expected), "{changes}: {error}");
        }
    }
}
