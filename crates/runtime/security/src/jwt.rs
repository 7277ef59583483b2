//! Validates JSON Web Tokens (RFC 7519) against an identity provider's key set (JWKS, RFC 7517).
//!
//! A token needs a signature from a known key with a supported algorithm, the expected issuer and
//! audience, and valid timestamps. `none` and HMAC algorithms are never accepted.

use keld_types::base64;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::Value;

/// The maximum size of a JWT in bytes. Larger tokens are rejected without parsing.
const TOKEN_BYTES_MAX: usize = 64 * 1024;

/// Settings for validating a JWT's claims.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JwtValidationConfig {
    /// `sasl.oauthbearer.expected.issuer`: the issuer that a JWT must name. `None` accepts any
    /// issuer.
    pub issuer: Option<String>,
    /// `sasl.oauthbearer.expected.audience`: the token must name one of these. Empty accepts any.
    pub audiences: Vec<String>,
    /// `sasl.oauthbearer.sub.claim.name`: the claim that holds the user name.
    pub user_claim: String,
    /// `keld.oauthbearer.groups.claim.name`: the claim that holds the user's groups.
    pub groups_claim: String,
    /// `sasl.oauthbearer.clock.skew.seconds` converted to milliseconds: the clock difference that
    /// is tolerated when a JWT's validity period is checked.
    pub clock_skew_ms: i64,
}

/// The identity and expiry of a validated token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TokenOwner {
    /// The user name.
    pub user: String,
    /// The user's groups according to the token.
    pub groups: Vec<String>,
    /// The token's expiry in Unix milliseconds.
    pub until_ms: i64,
}

/// An identity provider's public keys (JWKS).
#[derive(Clone, Debug, Default)]
pub struct JsonWebKeySet(Vec<ProviderKey>);

#[derive(Clone, Debug)]
struct ProviderKey {
    id: Option<String>,
    algorithm: Option<String>,
    key: PublicKey,
}

#[derive(Clone, Debug)]
enum PublicKey {
    Rsa {
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
    /// An elliptic curve public key, which is a point on P-256 or P-384.
    Curve {
        curve: String,
        point: Vec<u8>,
    },
    Ed25519(Vec<u8>),
}

impl JsonWebKeySet {
    /// Parses a JWKS document. Unsupported keys are skipped, and it is an error if none is left.
    pub fn parse(text: &str) -> Result<Self, String> {
        let set: Value = serde_json::from_str(text)
            .map_err(|error| format!("the JWKS is not valid JSON: {error}"))?;
        let keys = set.get("keys").and_then(Value::as_array);
        let keys = keys.ok_or("the JWKS has no `keys` array")?;
        let known: Vec<ProviderKey> = keys.iter().filter_map(ProviderKey::parse).collect();
        if known.is_empty() {
            return Err(format!(
                "the JWKS has no supported signing key (keys found: {})",
                keys.len()
            ));
        }
        Ok(Self(known))
    }

    /// Whether the JWT `token` names a signing key (`kid`) that is missing from this key set.
    pub fn lacks_key_of(&self, token: &str) -> bool {
        let header = token.split('.').next().filter(|_| token.len() <= TOKEN_BYTES_MAX);
        let header = header.and_then(json);
        let id = header.as_ref().and_then(|header| header.get("kid")).and_then(Value::as_str);
        id.is_some_and(|id| !self.0.iter().any(|known| known.id.as_deref() == Some(id)))
    }

    /// Validates `token` at `now_ms`, in Unix milliseconds. The error is for the log and must not
    /// be sent to the client.
    pub fn check(
        &self,
        token: &str,
        rules: &JwtValidationConfig,
        now_ms: i64,
    ) -> Result<TokenOwner, String> {
        if token.len() > TOKEN_BYTES_MAX {
            return Err(format!("the token is longer than {TOKEN_BYTES_MAX} bytes"));
        }
        let (signed, signature) = token.rsplit_once('.').ok_or("the token has no signature")?;
        let (header, claims) = signed.split_once('.').ok_or("the token has no claims")?;
        let header = json(header).ok_or("the token's header is malformed")?;
        let signature =
            base64::decode_url(signature).ok_or("the token's signature is malformed")?;
        self.check_signature(&header, signed.as_bytes(), &signature)?;
        let claims = json(claims).ok_or("the token's claims are malformed")?;
        check_claims(&claims, rules, now_ms)
    }

    fn check_signature(
        &self,
        header: &Value,
        signed: &[u8],
        signature: &[u8],
    ) -> Result<(), String> {
        let text = |name: &str| header.get(name).and_then(Value::as_str);
        let algorithm = text("alg").ok_or("the token has no `alg` header")?;
        if header.get("crit").is_some() {
            return Err("the token requires unsupported extensions (`crit`)".to_owned());
        }
        let id = text("kid");
        let mut fitting = self.0.iter().filter(|known| {
            let is_named = id.is_none() || known.id.is_none() || known.id.as_deref() == id;
            is_named && known.algorithm.as_deref().is_none_or(|own| own == algorithm)
        });
        let verified = fitting.any(|known| known.key.verifies(algorithm, signed, signature));
        if verified {
            return Ok(());
        }
        let id = id.unwrap_or("not set");
        Err(format!("no key verifies the signature (algorithm {algorithm}, key id {id})"))
    }
}

fn json(part: &str) -> Option<Value> {
    serde_json::from_slice(&base64::decode_url(part)?).ok()
}

fn check_claims(
    claims: &Value,
    rules: &JwtValidationConfig,
    now_ms: i64,
) -> Result<TokenOwner, String> {
    let text = |name: &str| claims.get(name).and_then(Value::as_str);
    let time_ms = |name: &str| {
        let seconds = claims.get(name)?;
        let seconds = seconds.as_i64().or_else(|| seconds.as_f64().map(whole))?;
        seconds.checked_mul(1000)
    };
    let until_ms = time_ms("exp").ok_or("the token has no `exp` claim")?;
    if until_ms.saturating_add(rules.clock_skew_ms) <= now_ms {
        return Err("the token has expired".to_owned());
    }
    let issued_ms = time_ms("iat").ok_or("the token has no `iat` claim")?;
    let begins_ms = time_ms("nbf").unwrap_or(issued_ms).max(issued_ms);
    if begins_ms.saturating_sub(rules.clock_skew_ms) > now_ms {
        return Err("the token is not valid yet".to_owned());
    }
    let issuer = text("iss").unwrap_or_default();
    if let Some(expected) = rules.issuer.as_ref().filter(|expected| *expected != issuer) {
        return Err(format!("the token's issuer is {issuer:?}, not {expected:?}"));
    }
    let audiences: Vec<&str> = match claims.get("aud") {
        Some(Value::String(one)) => vec![one],
        Some(Value::Array(many)) => many.iter().filter_map(Value::as_str).collect(),
        _ => Vec::new(),
    };
    let is_expected = |audience: &&str| rules.audiences.iter().any(|known| known == audience);
    if !rules.audiences.is_empty() && !audiences.iter().any(is_expected) {
        return Err(format!("the token is for {audiences:?}, not for {:?}", rules.audiences));
    }
    let user = text(&rules.user_claim).map(str::trim).filter(|user| !user.is_empty());
    let user = user
        .ok_or_else(|| format!("the token has no `{}` claim with a user name", rules.user_claim))?;
    Ok(TokenOwner { user: user.to_owned(), groups: groups(claims, &rules.groups_claim), until_ms })
}

/// Reads a user's groups from the JWT claim named `claim`, which holds an array or a
/// space-separated string. `claim` may be a nested path such as `realm_access.roles`.
fn groups(claims: &Value, claim: &str) -> Vec<String> {
    let inner = || claim.split('.').try_fold(claims, |claims, name| claims.get(name));
    match claims.get(claim).or_else(inner) {
        Some(Value::String(names)) => names.split_whitespace().map(str::to_owned).collect(),
        Some(Value::Array(names)) => {
            names.iter().filter_map(Value::as_str).map(str::to_owned).collect()
        }
        _none => Vec::new(),
    }
}

/// Truncates fractional seconds, saturating at the range of `i64`.
#[allow(clippy::cast_possible_truncation, reason = "the cast saturates, which is what is wanted")]
fn whole(seconds: f64) -> i64 {
    seconds as i64
}

impl ProviderKey {
    fn parse(key: &Value) -> Option<Self> {
        let text = |name: &str| key.get(name).and_then(Value::as_str);
        if text("use").is_some_and(|used| used != "sig") {
            return None;
        }
        let number = |name: &str| base64::decode_url(text(name)?);
        let unsigned = |name: &str| {
            let digits = number(name)?;
            let zeros = digits.iter().take_while(|digit| **digit == 0).count();
            digits.get(zeros..).map(<[u8]>::to_vec)
        };
        let key = match text("kty")? {
            "RSA" => PublicKey::Rsa { modulus: unsigned("n")?, exponent: unsigned("e")? },
            "EC" => {
                let point = [vec![4], number("x")?, number("y")?].concat();
                PublicKey::Curve { curve: text("crv")?.to_owned(), point }
            }
            "OKP" if text("crv")? == "Ed25519" => PublicKey::Ed25519(number("x")?),
            _other => return None,
        };
        Some(Self {
            id: text("kid").map(str::to_owned),
            algorithm: text("alg").map(str::to_owned),
            key,
        })
    }
}

impl PublicKey {
    fn verifies(&self, algorithm: &str, signed: &[u8], by: &[u8]) -> bool {
        let plain = |method: &'static dyn VerificationAlgorithm, key: &[u8]| {
            UnparsedPublicKey::new(method, key).verify(signed, by).is_ok()
        };
        match self {
            Self::Rsa { modulus, exponent } => {
                let method = match algorithm {
                    "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
                    "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
                    "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
                    "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
                    "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
                    _ => return false,
                };
                let key = RsaPublicKeyComponents { n: modulus, e: exponent };
                key.verify(method, signed, by).is_ok()
            }
            Self::Curve { curve, point } => match (algorithm, &**curve) {
                ("ES256", "P-256") => plain(&signature::ECDSA_P256_SHA256_FIXED, point),
                ("ES384", "P-384") => plain(&signature::ECDSA_P384_SHA384_FIXED, point),
                _ => false,
            },
            Self::Ed25519(key) => algorithm == "EdDSA" && plain(&signature::ED25519, key),
        }
    }
}

#[cfg(test)]
mod tests;
