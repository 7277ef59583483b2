//! `keld secure`: audits what is exposed to whom and suggests fixes.
//!
//! The input is either a running cluster's broker configs and ACLs, or a `server.properties` file.
//! [`audit`] evaluates it without any I/O.

mod audit;

use std::os::unix::fs::PermissionsExt as _;

use clap::Args;
use keld_client::{Admin, ConfigResource, ConfigResourceType};
use keld_config::describe::is_secret;
use keld_config::{NodeConfig, Properties, Scope, definition};
use keld_env::Env;
use keld_security::acl::AclFilter;
use keld_types::ErrorCode;
use serde_json::{Value, json};

use super::{Connect, Shown};
use audit::{Finding, Findings, Level};
use keld_ops::failure::{Failure, Outcome};
use keld_ops::shared::properties;
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, beside};

pub(super) const EXAMPLES: &str = "\
Examples:
  keld secure                        # the cluster that runs
  keld secure server.properties      # a node that does not run yet
  keld secure -o json | jq -r '.findings[] | select(.level == \"critical\") | .do'

The exit status is 0 where nothing is open that should not be, else 1.";

#[derive(Debug, Args)]
pub(super) struct Secure {
    /// Audit this server.properties instead of the running cluster.
    file: Option<String>,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
}

pub(super) async fn run(console: &mut Terminal, env: &Env, verb: Secure) -> Outcome {
    let (what, findings) = match &verb.file {
        Some(file) => (file.clone(), of_file(file)?),
        None => of_cluster(&verb.connect.admin(env)?).await?,
    };
    let is_secure = findings.keys().all(|finding| finding.level == Level::Note);
    match verb.shown.form() {
        Form::Json => console.json(as_json(&what, &findings, is_secure)),
        Form::Table => print(console, &what, &findings),
    }
    if is_secure { Ok(()) } else { Err(Failure::Silent) }
}

fn of_file(file: &str) -> Result<Findings, Failure> {
    let given = properties(Some(file))?;
    let config = NodeConfig::from_properties(&given)
        .map_err(|error| Failure::failed(format!("{file}: {error}")))?;
    let mut findings = audit::node(&config, None);
    let is_password = |name: &str| {
        let is_known = definition(Scope::Broker, name).is_some() || name.ends_with("jaas.config");
        is_known && is_secret(Scope::Broker, name)
    };
    let mode = std::fs::metadata(file).map(|metadata| metadata.permissions().mode());
    if given.iter().any(|(name, _)| is_password(name)) && mode.is_ok_and(|mode| mode & 0o004 != 0) {
        findings.push(Finding {
            level: Level::Warning,
            open: format!("{file}, which has passwords,"),
            to: "everybody who has an account on this machine".to_owned(),
            may: "read them".to_owned(),
            remedy: format!("chmod 640 {file}"),
        });
    }
    Ok(findings.into_iter().map(|finding| (finding, Vec::new())).collect())
}

async fn of_cluster(admin: &Admin) -> Result<(String, Findings), Failure> {
    let cluster = admin.describe_cluster(false).await?;
    let acls = match admin.describe_acls(&AclFilter::ALL).await {
        Ok(acls) => Some(acls),
        // There is no authorizer, which the broker configs also show.
        Err(error) if error.code() == Some(ErrorCode::SECURITY_DISABLED) => Some(Vec::new()),
        // Without permission to list ACLs, audit the configs alone.
        Err(error) if error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => None,
        Err(error) => return Err(error.into()),
    };
    let brokers: Vec<ConfigResource> = cluster
        .brokers
        .iter()
        .map(|broker| ConfigResource::new(ConfigResourceType::Broker, broker.broker_id.to_string()))
        .collect();
    let mut findings = Findings::new();
    for (broker, entries) in admin.describe_configs(&brokers, false, false).await? {
        let place = format!("broker {}", broker.name);
        let entries = entries.map_err(|error| {
            Failure::failed(format!("{place}: {error}"))
                .with_hint("ask as somebody who may see the configuration of the cluster")
        })?;
        let mut given = Properties::new();
        for entry in entries.iter().filter(|entry| !entry.is_default()) {
            if let Some(value) = &entry.value {
                given.set(&*entry.name, &**value);
            }
        }
        let config = NodeConfig::from_properties(&given)
            .map_err(|error| Failure::failed(format!("{place}: {error}")))?;
        for finding in audit::node(&config, acls.as_deref()) {
            findings.entry(finding).or_default().push(place.clone());
        }
    }
    let of_acls = acls.iter().flat_map(|acls| audit::acls(acls));
    findings.extend(of_acls.map(|finding| (finding, Vec::new())));
    Ok((format!("cluster {}", cluster.cluster_id), findings))
}

fn print(console: &mut Terminal, what: &str, findings: &Findings) {
    let count = |level| findings.keys().filter(|finding| finding.level == level).count();
    let verdict = match (count(Level::Critical), count(Level::Warning)) {
        (0, 0) => "nothing is open that should not be".to_owned(),
        (0, warnings) => format!("warnings: {warnings}"),
        (critical, warnings) => format!("critical: {critical}, warnings: {warnings}"),
    };
    console.line(format!("{what}: {verdict}"));
    let columns = console.columns;
    for (finding, places) in findings {
        let Finding { level, open, to, may, remedy } = finding;
        let at =
            if places.is_empty() { String::new() } else { format!(" ({})", places.join(", ")) };
        console.line("");
        let text = format!("{open} is open to {to}, to {may}{at}");
        console.line(beside(&format!("{:<9}", level.name()), &text, columns));
        for (place, line) in remedy.lines().enumerate() {
            let word = if place == 0 { "do:" } else { "   " };
            console.line(format!("{:9} {word} {line}", ""));
        }
    }
}

fn as_json(what: &str, findings: &Findings, is_secure: bool) -> Value {
    let findings = findings.iter().map(|(finding, places)| {
        json!({
            "level": finding.level.name(),
            "open": finding.open,
            "to": finding.to,
            "may": finding.may,
            "do": finding.remedy,
            "places": places,
        })
    });
    json!({ "what": what, "secure": is_secure, "findings": findings.collect::<Vec<_>>() })
}
