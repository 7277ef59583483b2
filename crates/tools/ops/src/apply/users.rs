//! User declarations: one file per user, with a password source, ACLs and quotas.
//!
//! ```text
//! password=env:ANNA_PASSWORD
//! read=topic:orders, group:billing
//! write,create=topic:orders.*
//! producer_byte_rate=1048576
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::path::Path;

use keld_config::nearest;
use keld_security::acl::{Acl, CLUSTER_NAME, PatternType, Permission, ResourceType, WILDCARD};
use keld_security::sasl::scram::{ITERATIONS_MAX, ITERATIONS_MIN, ScramHash};

use super::file_names::decoded;
use crate::acls::{operation_on, pattern};
use crate::command_error::Failure;
use crate::users::PasswordSource;

/// The quotas that a user or client ID can have.
const QUOTAS_OF_CLIENTS: [&str; 4] =
    ["producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"];

/// Quota values by Kafka's quota names.
pub(super) type Quotas = BTreeMap<String, f64>;

/// A user's desired state, as the user's file declares it for `keld apply`.
#[derive(Clone, PartialEq, Default, Debug)]
pub(super) struct User {
    pub(super) password: Option<Password>,
    pub(super) acls: BTreeSet<Acl>,
    pub(super) quotas: Quotas,
}

/// A SCRAM credential whose password is stored outside the user's file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Password {
    pub(super) secret: PasswordSource,
    /// The SCRAM hash algorithms for which the user gets a credential. Never empty.
    pub(super) hashes: Vec<ScramHash>,
    /// The SCRAM iteration count, if the user's file specifies one.
    pub(super) iterations: Option<NonZeroU32>,
}

/// Parses a reference to a secret: `env:NAME`, or `file:PATH` with a path relative to `folder`.
/// Invalid input may be the secret itself, so it must not be shown in errors.
fn parse_source(text: &str, folder: &Path) -> Option<PasswordSource> {
    match text.split_once(':')? {
        ("env", name) if !name.is_empty() => Some(PasswordSource::Variable(name.to_owned())),
        ("file", path) if !path.is_empty() => Some(PasswordSource::File(folder.join(path))),
        _other => None,
    }
}

/// The principal of a user name. `*` matches all users.
pub(super) fn principal(name: &str) -> String {
    format!("User:{name}")
}

impl User {
    /// Parses the file that declares a Kafka user's password, quotas and ACLs for `keld apply`.
    pub(super) fn read(
        name: &str,
        settings: &BTreeMap<String, String>,
        folder: &Path,
    ) -> Result<Self, Failure> {
        let mut user = Self::default();
        for (key, value) in settings {
            match key.as_str() {
                "password" => {
                    user.password = Some(password(settings, value, folder)?);
                }
                "scram" | "iterations" if settings.contains_key("password") => {}
                "scram" | "iterations" => {
                    return Err(Failure::failed(format!("{key} requires password")));
                }
                quota if QUOTAS_OF_CLIENTS.contains(&quota) => {
                    user.quotas.insert(key.clone(), number(key, value)?);
                }
                _acl => {
                    if let Some(quota) = nearest(key, QUOTAS_OF_CLIENTS) {
                        let message = format!("unknown quota {key}: did you mean {quota}?");
                        return Err(Failure::failed(message));
                    }
                    user.acls.extend(parse_acls(name, key, value)?);
                }
            }
        }
        Ok(user)
    }
}

fn password(
    settings: &BTreeMap<String, String>,
    value: &str,
    folder: &Path,
) -> Result<Password, Failure> {
    let secret = parse_source(value.trim(), folder).ok_or_else(|| {
        Failure::failed("password must name a variable or a file").with_hint(
            "write password=env:VARIABLE or password=file:PATH: a password cannot be written in this file",
        )
    })?;
    let names = settings.get("scram").map_or("SCRAM-SHA-512", String::as_str).split(',');
    let hashes = names.map(|name| {
        ScramHash::of_mechanism(name.trim()).ok_or_else(|| {
            Failure::failed(format!("scram={name}: expected SCRAM-SHA-256 or SCRAM-SHA-512"))
        })
    });
    let iterations = settings.get("iterations").map(|text| {
        let count = text.trim().parse().ok();
        let count = count.filter(|count| (ITERATIONS_MIN..=ITERATIONS_MAX).contains(count));
        count.and_then(NonZeroU32::new).ok_or_else(|| {
            Failure::failed(format!(
                "iterations={text} is not a number from {ITERATIONS_MIN} to {ITERATIONS_MAX}"
            ))
        })
    });
    let hashes = hashes.collect::<Result<_, _>>()?;
    Ok(Password { secret, hashes, iterations: iterations.transpose()? })
}

/// Parses a quota, which must be positive.
fn number(name: &str, text: &str) -> Result<f64, Failure> {
    let number = text.trim().parse::<f64>().ok();
    number
        .filter(|number| number.is_finite() && *number > 0.0)
        .ok_or_else(|| Failure::failed(format!("{name}={text} is not a number above 0")))
}

/// Parses the settings of the file that declares a client ID for `keld apply`. Such a file contains
/// only quotas.
pub(super) fn quotas(settings: &BTreeMap<String, String>) -> Result<Quotas, Failure> {
    let read = |(name, value): (&String, &String)| {
        if !QUOTAS_OF_CLIENTS.contains(&name.as_str()) {
            let hint = format!("the quotas are {}", QUOTAS_OF_CLIENTS.join(", "));
            return Err(Failure::failed(format!("unknown quota {name}")).with_hint(hint));
        }
        Ok((name.clone(), number(name, value)?))
    };
    settings.iter().map(read).collect()
}

/// Parses one line of a user's file into ACLs. The `key` and `value` have the form
/// `[deny.]OPERATION,...[@HOST]=KIND:NAME,...`.
fn parse_acls(user: &str, key: &str, value: &str) -> Result<BTreeSet<Acl>, Failure> {
    let (operations, host) = key.split_once('@').unwrap_or((key, WILDCARD));
    let (permission, operations) = match operations.strip_prefix("deny.") {
        Some(operations) => (Permission::Deny, operations),
        None => (Permission::Allow, operations),
    };
    let mut acls = BTreeSet::new();
    for resource in value.split(',').map(str::trim) {
        let (resource_type, pattern, name) = read_resource(resource)?;
        for operation in operations.split(',') {
            let operation = operation_on(operation, resource_type)
                .map_err(|failure| Failure::failed(failure.message()))?;
            acls.insert(Acl {
                resource_type,
                pattern,
                name: name.clone(),
                principal: principal(user),
                host: host.to_owned(),
                operation,
                permission,
            });
        }
    }
    Ok(acls)
}

fn read_resource(text: &str) -> Result<(ResourceType, PatternType, String), Failure> {
    let wrong = || {
        Failure::failed(format!("invalid ACL resource `{text}`")).with_hint(
            "write topic:NAME, group:NAME, transactional-id:NAME or cluster; a NAME may end in *",
        )
    };
    if text == "cluster" {
        return Ok((ResourceType::Cluster, PatternType::Literal, CLUSTER_NAME.to_owned()));
    }
    let (kind, name) = text.split_once(':').ok_or_else(wrong)?;
    let resource_type = match kind {
        "topic" => ResourceType::Topic,
        "group" => ResourceType::Group,
        "transactional-id" => ResourceType::TransactionalId,
        _other => return Err(wrong()),
    };
    let name = decoded(name.trim()).filter(|name| !name.is_empty()).ok_or_else(wrong)?;
    let (pattern, name) = pattern(&name);
    Ok((resource_type, pattern, name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<User, String> {
        let settings = keld_config::Properties::parse(text).expect("syntax");
        let read = User::read("anna", settings.as_map(), Path::new("/cluster"));
        read.map_err(|failure| failure.message().to_owned())
    }

    #[test]
    fn a_user_file_declares_a_password_acls_and_quotas() {
        let user = read(
            "password=file:secrets/anna\nscram=SCRAM-SHA-256,SCRAM-SHA-512\niterations=8192\n\
             read=topic:orders, group:billing\nwrite,create=topic:orders.*\n\
             deny.all@10.0.0.0/8=cluster\nproducer_byte_rate=1e6\n",
        )
        .expect("valid");
        let password = user.password.expect("a password");
        assert_eq!(password.secret, PasswordSource::File("/cluster/secrets/anna".into()));
        assert_eq!((password.hashes.len(), password.iterations), (2, NonZeroU32::new(8192)));
        assert_eq!(user.quotas, Quotas::from([("producer_byte_rate".to_owned(), 1e6)]));
        let acls: Vec<String> = user.acls.iter().map(ToString::to_string).collect();
        assert_eq!(
            acls,
            [
                "User:anna may READ topic orders",
                "User:anna may WRITE any topic with prefix orders.",
                "User:anna may CREATE any topic with prefix orders.",
                "User:anna may READ group billing",
                "User:anna is denied all operations on cluster kafka-cluster from 10.0.0.0/8",
            ]
        );
    }

    #[test]
    fn invalid_files_are_rejected_without_echoing_secrets() {
        for (text, reason) in [
            ("password=hush", "password must name a variable or a file"),
            ("scram=SCRAM-SHA-256", "scram requires password"),
            ("password=env:X\nscram=MD5", "scram=MD5: expected"),
            ("password=env:X\niterations=5", "iterations=5 is not a number from 4096 to 16384"),
            ("producer_byte_rate=much", "producer_byte_rate=much is not a number above 0"),
            ("producer_byterate=1000000", "producer_byterate: did you mean producer_byte_rate?"),
            ("raed=topic:orders", "unknown operation raed"),
            ("read=orders", "invalid ACL resource `orders`"),
            ("write=group:billing", "operation write does not apply to a group"),
        ] {
            let failure = read(text).expect_err(text);
            assert!(failure.contains(reason) && !failure.contains("hush"), "{failure}");
        }
    }

    #[test]
    fn secrets_are_read_from_files_and_environment_variables() {
        let dir = tempfile::tempdir().expect("temporary directory");
        std::fs::write(dir.path().join("anna"), "hush\r\n").expect("written");
        let at = |text: &str| parse_source(text, dir.path()).expect("a place").read();
        assert_eq!(at("file:anna").expect("readable"), "hush");
        assert_eq!(at("env:CARGO_PKG_NAME").expect("Cargo sets it"), env!("CARGO_PKG_NAME"));
        let missing = at("env:KELD_NOT_THERE").expect_err("missing");
        assert!(missing.message().contains("the variable KELD_NOT_THERE has no password"));
        assert!(at("file:bob").is_err());
    }
}
