//! `kafka-configs` for users, clients and IPs: quotas and SCRAM credentials.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use keld_client::{Admin, ApiError, QuotaEntity, QuotaMatch, ScramChange};
use keld_security::sasl::scram::{ITERATIONS_MIN, ScramHash};

use super::added;
use crate::options::Options;
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::kafka_error_messages::exception;
use keld_terminal::stdio::Terminal;

const USERS: &str = "users";
const CLIENTS: &str = "clients";
const IPS: &str = "ips";
/// The names of the quota configs that users and client IDs can have.
pub const CLIENT_QUOTAS: [&str; 4] =
    ["producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"];
const IP_QUOTAS: [&str; 1] = ["connection_creation_rate"];

/// Whether `kind` is a `kafka-configs` entity type that has quotas, such as `users`.
pub(super) fn is_quota_entity_type(kind: &str) -> bool {
    matches!(kind, USERS | CLIENTS | IPS)
}

/// Returns two names for the `kafka-configs` entity type `kind`: the one in the Kafka protocol, and
/// the one that the tool prints.
fn names_of(kind: &str) -> (&'static str, &'static str) {
    match kind {
        USERS => ("user", "user-principal"),
        CLIENTS => ("client-id", "client-id"),
        _ => ("ip", "ip"),
    }
}

/// The quota entity that `kafka-configs` acts on, as a list of entity types and a parallel list of
/// names. An empty name selects the default entity.
pub(super) struct QuotaTarget {
    pub(super) kinds: Vec<String>,
    pub(super) names: Vec<String>,
}

impl QuotaTarget {
    pub(super) fn check(&self, options: &Options) -> Outcome {
        let addresses = self.names.iter().filter(|name| self.is(IPS) && !name.is_empty());
        for name in addresses {
            if name.parse::<std::net::IpAddr>().is_err() {
                return Err(Failure::failed(format!(
                    "The entity name for ips must be a valid IP or resolvable host, but it is: {name}"
                )));
            }
        }
        if !options.has("alter") {
            return Ok(());
        }
        if self.names.len() > self.kinds.len() {
            return Err(Failure::failed("More entity names specified than entity types"));
        }
        if self.names.is_empty() {
            return Err(Failure::failed(
                "An entity-name or default entity must be specified with --alter of users, \
                 clients, brokers or ips",
            ));
        }
        super::check_changes(options)
    }

    fn is(&self, kind: &str) -> bool {
        self.kinds.iter().any(|known| known == kind)
    }

    fn filter(&self) -> Result<Vec<(&'static str, QuotaMatch)>, Failure> {
        if self.names.len() > self.kinds.len() {
            return Err(Failure::failed("More entity names specified than entity types"));
        }
        let names = self.names.iter().map(Some).chain(std::iter::repeat(None));
        let filter = self.kinds.iter().zip(names).map(|(kind, name)| {
            let filter = match name {
                None => QuotaMatch::Any,
                Some(name) if name.is_empty() => QuotaMatch::Default,
                Some(name) => QuotaMatch::Name(name.clone()),
            };
            (names_of(kind).0, filter)
        });
        Ok(filter.collect())
    }
}

pub(super) async fn describe(
    terminal: &mut Terminal,
    admin: &Admin,
    quota_target: &QuotaTarget,
) -> Outcome {
    for (entity, quotas) in admin.describe_client_quotas(&quota_target.filter()?).await? {
        let parts = [USERS, CLIENTS, IPS].into_iter().filter_map(|kind| {
            let (key, shown) = names_of(kind);
            Some(match entity.get(key)? {
                Some(name) => format!("{shown} '{name}'"),
                None => format!("the default {shown}"),
            })
        });
        let parts: Vec<String> = parts.collect();
        let quotas =
            quotas.iter().map(|(key, value)| format!("{key}={}", format_java_double(*value)));
        let quotas: Vec<String> = quotas.collect();
        terminal.line(format!("Quota configs for {} are {}", parts.join(", "), quotas.join(", ")));
    }
    if quota_target.is(USERS)
        && !quota_target.is(CLIENTS)
        && !quota_target.names.iter().any(String::is_empty)
    {
        for (user, known) in admin.describe_scram_credentials(&quota_target.names).await? {
            let known = known.iter().filter_map(|(id, iterations)| {
                let hash = ScramHash::of_id(*id)?;
                Some(format!("{}=iterations={iterations}", hash.mechanism()))
            });
            let known: Vec<String> = known.collect();
            terminal.line(format!(
                "SCRAM credential configs for user-principal '{user}' are {}",
                known.join(", ")
            ));
        }
    }
    Ok(())
}

/// Formats a double as Java does.
pub(in crate::scripts) fn format_java_double(value: f64) -> String {
    if (1e-3..1e7).contains(&value) {
        return format!("{value:?}");
    }
    let text = format!("{value:E}");
    match text.split_once('E') {
        Some((digits, exponent)) if !digits.contains('.') => format!("{digits}.0E{exponent}"),
        _ => text,
    }
}

pub(super) async fn alter(
    terminal: &mut Terminal,
    admin: &Admin,
    quota_target: &QuotaTarget,
    options: &Options,
) -> Outcome {
    let added = added(options)?;
    let deleted = options.all("delete-config").iter().flat_map(|names| names.split(','));
    let deleted: Vec<&str> = deleted.map(str::trim).collect();
    let kind = quota_target.kinds.first().map_or(USERS, String::as_str);
    let names = || added.keys().map(String::as_str).chain(deleted.iter().copied());
    let known: &[&str] = if kind == IPS { &IP_QUOTAS } else { &CLIENT_QUOTAS };
    let of_users = quota_target.is(USERS) && !quota_target.is(CLIENTS);
    let others = names().filter(|name| !known.contains(name));
    let others: Vec<&str> =
        others.filter(|name| !of_users || ScramHash::of_mechanism(name).is_none()).collect();
    if !others.is_empty() {
        let (what, entity_type) = match kind {
            IPS => ("connection quota", IPS),
            _ if of_users => ("quota and SCRAM credential", USERS),
            _ => ("quota", CLIENTS),
        };
        let (done, listed) = if added.keys().any(|name| others.contains(&name.as_str())) {
            ("added", others.join(", "))
        } else {
            ("deleted", others.join(", "))
        };
        return Err(Failure::failed(format!(
            "Only {what} configs can be {done} for '{entity_type}' using --bootstrap-server. \
             Unexpected config names: {listed}"
        )));
    }
    let has_passwords = of_users && names().any(|name| ScramHash::of_mechanism(name).is_some());
    let altered = if has_passwords {
        if quota_target.names.iter().any(String::is_empty) {
            return Err(Failure::failed(
                "The use of --entity-default or --user-defaults is not allowed with User SCRAM \
                 Credentials using --bootstrap-server.",
            ));
        }
        if names().any(|name| ScramHash::of_mechanism(name).is_none()) {
            return Err(Failure::failed(
                "Cannot alter both quota and SCRAM credential configs simultaneously for 'users' \
                 using --bootstrap-server.",
            ));
        }
        let mut changes = Vec::new();
        changes.extend(
            deleted
                .iter()
                .filter_map(|name| ScramHash::of_mechanism(name))
                .map(ScramChange::Delete),
        );
        for (name, value) in &added {
            if let Some(hash) = ScramHash::of_mechanism(name) {
                changes.push(password(hash, value)?);
            }
        }
        let user = quota_target.names.first().map_or("", String::as_str);
        admin.alter_scram_credentials(user, &changes).await?
    } else {
        quotas(admin, quota_target, &added, &deleted).await?
    };
    altered.map_err(|error: ApiError| {
        Failure::failed(format!(
            "Error while executing config command with args '{}'\n{}",
            options.line,
            exception(&error)
        ))
    })?;
    let name = quota_target.names.first().map_or("", String::as_str);
    terminal.line(if name.is_empty() {
        format!("Completed updating default config for {kind} in the cluster.")
    } else {
        format!("Completed updating config for {} {name}.", kind.trim_end_matches('s'))
    });
    Ok(())
}

/// Parses a SCRAM credential setting such as `iterations=8192,password=secret`.
fn password(hash: ScramHash, text: &str) -> Result<ScramChange, Failure> {
    let mechanism = hash.mechanism();
    // Unlike Kafka, do not echo the input: it may contain the password.
    let invalid = || {
        let form = "expected [iterations=<number>,password=<password>]";
        Failure::failed(format!("Invalid credential property {mechanism}: {form}"))
    };
    let (iterations, rest) = match text.strip_prefix("iterations=") {
        None => ("", text),
        Some(rest) => rest.split_once(',').ok_or_else(invalid)?,
    };
    let password = rest.strip_prefix("password=").ok_or_else(invalid)?;
    let iterations = match iterations {
        "" | "-1" => i64::from(ITERATIONS_MIN),
        given => given.parse().map_err(|_| invalid())?,
    };
    let accepted = u32::try_from(iterations).ok().filter(|count| *count >= ITERATIONS_MIN);
    let accepted = accepted.and_then(NonZeroU32::new).ok_or_else(|| {
        Failure::failed(format!(
            "Iterations {iterations} is less than the minimum {ITERATIONS_MIN} required for \
             {mechanism}"
        ))
    })?;
    Ok(ScramChange::Set { hash, iterations: accepted, password: password.to_owned() })
}

async fn quotas(
    admin: &Admin,
    quota_target: &QuotaTarget,
    added: &BTreeMap<String, String>,
    deleted: &[&str],
) -> Result<Result<(), ApiError>, Failure> {
    if quota_target.kinds.len() != quota_target.names.len() {
        return Err(Failure::failed(
            "Exactly one entity name must be specified for every entity type",
        ));
    }
    let before = admin.describe_client_quotas(&quota_target.filter()?).await?;
    let before = before.into_iter().next().map(|(_, quotas)| quotas).unwrap_or_default();
    let missing: Vec<&str> =
        deleted.iter().copied().filter(|name| !before.contains_key(*name)).collect();
    if !missing.is_empty() {
        return Err(Failure::failed(format!("Invalid config(s): {}", missing.join(","))));
    }
    let mut changes: BTreeMap<String, Option<f64>> =
        deleted.iter().map(|name| ((*name).to_owned(), None)).collect();
    for (name, value) in added {
        let number = value.parse().map_err(|_| {
            Failure::failed(format!("Cannot parse quota configuration value for {name}: {value}"))
        })?;
        changes.insert(name.clone(), Some(number));
    }
    let names =
        quota_target.names.iter().map(|name| Some(name.clone()).filter(|name| !name.is_empty()));
    let kinds = quota_target.kinds.iter().map(|kind| names_of(kind).0.to_owned());
    let entity: QuotaEntity = kinds.zip(names).collect();
    Ok(admin.alter_client_quotas(&entity, &changes).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_printed_as_java_prints_them() {
        for (value, text) in
            [(1024.0, "1024.0"), (0.5, "0.5"), (1e7, "1.0E7"), (12_345_678.0, "1.2345678E7")]
        {
            assert_eq!(format_java_double(value), text);
        }
    }

    #[test]
    fn passwords_are_read_with_their_iterations() {
        let read = |text| match password(ScramHash::Sha256, text) {
            Ok(ScramChange::Set { iterations, password, .. }) => {
                format!("{iterations} {password}")
            }
            Ok(other) => format!("{other:?}"),
            Err(failure) => failure.message().to_owned(),
        };
        assert_eq!(read("password=a,b=c"), "4096 a,b=c");
        assert_eq!(read("iterations=8192,password=x"), "8192 x");
        assert_eq!(read("iterations=-1,password=x"), "4096 x");
        assert!(read("iterations=5,password=x").contains("less than the minimum 4096"));
        assert!(!read("secret").contains("secret"));
    }
}
