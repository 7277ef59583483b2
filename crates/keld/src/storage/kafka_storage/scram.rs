//! `--add-scram`: SCRAM credentials that are written when a cluster is formatted.
//!
//! ```text
//! SCRAM-SHA-256=[name=alice,iterations=8192,password=alice-secret]
//! SCRAM-SHA-512=[name=alice,salt="Base64",saltedpassword="Base64"]
//! ```

use keld_env::Env;
use keld_metadata::{MetadataRecord, VersionedRecord};
use keld_quorum::StorageError;
use keld_security::sasl::scram::{ITERATIONS_MAX, ITERATIONS_MIN, ScramCredential, ScramHash};
use keld_types::base64;
use keld_wire::Str;
use keld_wire::metadata_records::UserScramCredentialRecord;
use std::collections::BTreeMap;
use std::num::NonZeroU32;

/// Parses one `--add-scram` argument into a credential record.
pub(super) fn credential(env: &Env, argument: &str) -> Result<VersionedRecord, StorageError> {
    let refused = |text: String| Err(StorageError::refused(text));
    let argument = argument.trim();
    let Some((mechanism, config)) = argument.split_once('=') else {
        return refused(format!("Failed to find equals sign in SCRAM argument '{argument}'"));
    };
    let Some(hash) = ScramHash::of_mechanism(mechanism) else {
        return refused(format!("The add-scram mechanism {mechanism} is not supported."));
    };
    let Some(config) = config.strip_prefix('[') else {
        return refused("Expected configuration string to start with [".to_owned());
    };
    let Some(config) = config.strip_suffix(']') else {
        return refused("Expected configuration string to end with ]".to_owned());
    };
    let mut parts = BTreeMap::new();
    for part in config.split(',') {
        let Some((name, value)) = part.split_once('=') else {
            return refused(format!("No equals sign found in SCRAM component: {part}"));
        };
        let unquoted = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
        parts.insert(name, unquoted.unwrap_or(value));
    }
    let Some(name) = parts.remove("name") else {
        return refused("You must supply 'name' to add-scram".to_owned());
    };
    let salt = match parts.remove("salt") {
        None => None,
        Some(text) => match base64::decode(text) {
            Some(salt) => Some(salt),
            None => return refused(format!("Failed to decode given salt: {text}")),
        },
    };
    let iterations = match parts.remove("iterations") {
        None => ITERATIONS_MIN,
        Some(text) => match text.parse::<i32>() {
            Ok(count) => u32::try_from(count).unwrap_or(0),
            Err(_) => return refused(format!("Failed to parse iterations count: {text}")),
        },
    };
    let (password, salted) = (parts.remove("password"), parts.remove("saltedpassword"));
    if !parts.is_empty() {
        let names: Vec<&str> = parts.into_keys().collect();
        return refused(format!("Unknown SCRAM configurations: {}", names.join(", ")));
    }
    for (fits, sign, bound) in [
        (iterations >= ITERATIONS_MIN, ">=", ITERATIONS_MIN),
        (iterations <= ITERATIONS_MAX, "<=", ITERATIONS_MAX),
    ] {
        if !fits {
            let mechanism = hash.mechanism().replace('-', "_");
            return refused(format!(
                "The 'iterations' value must be {sign} {bound} for add-scram using {mechanism}"
            ));
        }
    }
    let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
    let (salted, salt) = match (password, salted, salt) {
        (Some(password), _, salt) => {
            let salt = salt.unwrap_or_else(|| random_salt(env));
            (hash.salted_password(password, &salt, iterations), salt)
        }
        (None, Some(text), Some(salt)) => match base64::decode(text) {
            Some(salted) => (salted, salt),
            None => return refused("Failed to decode given saltedPassword".to_owned()),
        },
        (None, Some(_), None) => {
            return refused("You must supply 'salt' with 'saltedpassword' to add-scram".to_owned());
        }
        (None, None, _) => {
            let text = "You must supply one of 'password' or 'saltedpassword' to add-scram";
            return refused(text.to_owned());
        }
    };
    Ok(record(hash, name, &salted, salt, iterations))
}

fn random_salt(env: &Env) -> Vec<u8> {
    format!("{}", env.random.uuid()).into_bytes()
}

/// A credential record for a user and password, with a random salt.
pub(in crate::storage) fn user(
    env: &Env,
    hash: ScramHash,
    name: &str,
    password: &str,
) -> VersionedRecord {
    let iterations = NonZeroU32::new(ITERATIONS_MIN).unwrap_or(NonZeroU32::MIN);
    let salt = random_salt(env);
    let salted = hash.salted_password(password, &salt, iterations);
    record(hash, name, &salted, salt, iterations)
}

fn record(
    hash: ScramHash,
    name: &str,
    salted: &[u8],
    salt: Vec<u8>,
    iterations: NonZeroU32,
) -> VersionedRecord {
    let credential = ScramCredential::of_salted(hash, salted, salt, iterations);
    let record = UserScramCredentialRecord {
        name: Str::from(name),
        mechanism: hash.id(),
        salt: credential.salt.into(),
        stored_key: credential.stored_key.into(),
        server_key: credential.server_key.into(),
        iterations: i32::try_from(iterations.get()).unwrap_or(i32::MAX),
        ..UserScramCredentialRecord::default()
    };
    MetadataRecord::from(record).at(0)
}
