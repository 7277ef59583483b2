//! `keld config`: configs of topics, brokers, groups and client metrics.

use std::collections::BTreeMap;

use clap::Subcommand;
use keld_client::{ConfigOperation, ConfigResource, ConfigResourceType};
use keld_config::Scope;
use keld_env::Env;
use serde_json::json;

use super::confirm::deletes;
use super::{Connect, Shown};
use keld_ops::failure::{Failure, Outcome};
use keld_ops::shared::{meant, settings, words};
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows, beside};

pub(super) const EXAMPLES: &str = "\
Examples:
  keld config get topic:orders
  keld config get broker:1 --all
  keld config set topic:orders retention.ms=86400000
  keld config set brokers log.retention.ms=86400000        # the default of all brokers
  keld config unset topic:orders retention.ms
  keld config explain retention.ms";

#[derive(Debug, Subcommand)]
pub(super) enum Config {
    /// Show a resource's configs.
    Get {
        /// topic:NAME, broker:ID, brokers, group:NAME or client-metrics:NAME.
        resource: String,
        /// Include defaults and static configs.
        #[arg(short, long)]
        all: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Set configs.
    Set {
        /// topic:NAME, broker:ID, brokers, group:NAME or client-metrics:NAME.
        resource: String,
        /// KEY=VALUE, or KEY+=ITEM and KEY-=ITEM to edit a list.
        #[arg(required = true)]
        settings: Vec<String>,
        /// Validate without applying.
        #[arg(long)]
        validate_only: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Remove config overrides, restoring the defaults.
    Unset {
        /// topic:NAME, broker:ID, brokers, group:NAME or client-metrics:NAME.
        resource: String,
        /// Config names.
        #[arg(required = true)]
        names: Vec<String>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Show a config's documentation. Needs no broker.
    Explain {
        /// Config name.
        name: String,
        #[command(flatten)]
        shown: Shown,
    },
}

pub(super) async fn run(console: &mut Terminal, env: &Env, verb: Config) -> Outcome {
    match verb {
        Config::Get { resource, all, connect, shown } => {
            let resource = parse_resource(&resource)?;
            let described = connect
                .admin(env)?
                .describe_configs(std::slice::from_ref(&resource), false, false)
                .await?;
            let mut rows = Rows::new(&["name", "value", "source", "read_only", "sensitive"]);
            for entries in described.into_values() {
                let mut entries = entries.map_err(|error| failure(&resource, &error))?;
                entries.sort_by(|left, right| left.name.cmp(&right.name));
                let own = |source: i8| !matches!(source, 4 | 5);
                for entry in entries.iter().filter(|entry| all || own(entry.source)) {
                    rows.push(vec![
                        json!(entry.name),
                        json!(entry.value),
                        json!(entry.source_name()),
                        json!(entry.is_read_only),
                        json!(entry.is_sensitive),
                    ]);
                }
            }
            rows.print(console, shown.form());
            Ok(())
        }
        Config::Set { resource, settings, validate_only, connect, shown } => {
            let operations =
                settings.iter().map(|text| parse_setting(text)).collect::<Result<Vec<_>, _>>()?;
            let done =
                alter(console, env, &connect, (&resource, operations), validate_only).await?;
            shown.done(console, &done);
            Ok(())
        }
        Config::Unset { resource, names, connect, shown } => {
            let operations =
                names.into_iter().map(|name| (name, ConfigOperation::Delete)).collect();
            let done = alter(console, env, &connect, (&resource, operations), false).await?;
            shown.done(console, &done);
            Ok(())
        }
        Config::Explain { name, shown } => explain(console, &name, shown.form()),
    }
}

async fn alter(
    console: &mut Terminal,
    env: &Env,
    connect: &Connect,
    (resource, operations): (&str, Vec<(String, ConfigOperation)>),
    validate_only: bool,
) -> Result<String, Failure> {
    let parsed = parse_resource(resource)?;
    let deleting = operations.iter().find(|(name, _)| deletes(name)).filter(|_| !validate_only);
    if let Some((name, _)) = deleting {
        connect.confirm(console, &format!("change {name} of {resource}"))?;
    }
    let names: Vec<String> = operations.iter().map(|(name, _)| name.clone()).collect();
    let hint = meant(parsed.resource_type, settings(&operations));
    let changes = BTreeMap::from([(parsed.clone(), operations)]);
    for result in connect.admin(env)?.alter_configs(&changes, validate_only).await?.into_values() {
        result.map_err(|error| {
            let failure = failure(&parsed, &error);
            match &hint {
                Some(hint) => failure.with_hint(hint),
                None => failure,
            }
        })?;
    }
    if let Some(hint) = hint {
        // Brokers accept unknown config names.
        console.error(format!("warning: a name is not known and has no effect; {hint}"));
    }
    let done = if validate_only { "valid" } else { "changed" };
    Ok(format!("{done}: {resource} {}", names.join(", ")))
}

fn failure(resource: &ConfigResource, error: &keld_client::ApiError) -> Failure {
    let failure = Failure::failed(format!("{}: {}", resource.name, words(error)));
    match error.advice() {
        Some(advice) => failure.with_hint(advice),
        None => failure,
    }
}

fn parse_resource(text: &str) -> Result<ConfigResource, Failure> {
    let (kind, name) = text.split_once(':').unwrap_or((text, ""));
    let kind = match (kind, name.is_empty()) {
        ("topic", false) => ConfigResourceType::Topic,
        ("broker", false) if name.parse::<i32>().is_ok() => ConfigResourceType::Broker,
        ("brokers", true) => ConfigResourceType::Broker,
        ("group", false) => ConfigResourceType::Group,
        ("client-metrics", false) => ConfigResourceType::ClientMetrics,
        _ => {
            return Err(Failure::usage(format!(
                "`{text}` is not a resource: write topic:NAME, broker:ID, brokers, group:NAME or \
                 client-metrics:NAME"
            )));
        }
    };
    Ok(ConfigResource::new(kind, name))
}

fn parse_setting(text: &str) -> Result<(String, ConfigOperation), Failure> {
    let (name, value) =
        text.split_once('=').ok_or_else(|| Failure::usage(format!("`{text}` is not KEY=VALUE")))?;
    let value = value.to_owned();
    Ok(
        match name
            .strip_suffix('+')
            .map(|name| (name, true))
            .or_else(|| name.strip_suffix('-').map(|name| (name, false)))
        {
            Some((name, true)) => (name.to_owned(), ConfigOperation::Append(value)),
            Some((name, false)) => (name.to_owned(), ConfigOperation::Subtract(value)),
            None => (name.to_owned(), ConfigOperation::Set(value)),
        },
    )
}

fn explain(console: &mut Terminal, name: &str, form: Form) -> Outcome {
    let scopes = [Scope::Topic, Scope::Broker, Scope::Group, Scope::ClientMetrics, Scope::Link];
    let mut found = false;
    let mut rows = Rows::new(&["name", "scope", "type", "default", "valid", "support", "what"]);
    for row in scopes.into_iter().filter_map(|scope| keld_config::definition(scope, name)) {
        found = true;
        let whose = match row.scope {
            Scope::Topic => "topic",
            Scope::Broker => "broker",
            Scope::Group => "group",
            Scope::ClientMetrics => "client metrics",
            Scope::Link => "link",
        };
        let valid = row.validator.to_string();
        if form == Form::Json {
            let support = match row.support {
                keld_config::Support::Honoured => "honoured".to_owned(),
                keld_config::Support::Accepted(reason) => format!("has no effect: {reason}"),
                keld_config::Support::Refused(reason) => format!("refused: {reason}"),
            };
            rows.push(vec![
                json!(name),
                json!(whose),
                json!(row.kind.name().to_lowercase()),
                json!(row.default),
                json!(valid),
                json!(support),
                json!(row.documentation),
            ]);
            continue;
        }
        let columns = console.columns;
        console.line(beside(&format!("{name} ({whose}):"), row.documentation, columns));
        let default = row.default.unwrap_or("none");
        let valid = if valid.is_empty() { String::new() } else { format!(", valid {valid}") };
        console.line(format!("  {}, default {default}{valid}", row.kind.name().to_lowercase()));
        match row.support {
            keld_config::Support::Honoured => {}
            keld_config::Support::Accepted(reason) => {
                console.line(format!("  has no effect: {reason}"));
            }
            keld_config::Support::Refused(reason) => console.line(format!("  refused: {reason}")),
        }
    }
    if found {
        if form == Form::Json {
            rows.print(console, form);
        }
        return Ok(());
    }
    let failure = Failure::failed(format!("{name} is not a setting"));
    if let Some(instead) = keld_config::removed(name) {
        return Err(failure.with_hint(instead));
    }
    let names = scopes.into_iter().flat_map(keld_config::definitions_of).map(|row| row.name);
    Err(match keld_config::nearest(name, names) {
        Some(near) => failure.with_hint(format!("did you mean {near}?")),
        None => failure.with_hint("docs/config.md lists all of them"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_and_settings_are_read() {
        let resource = parse_resource("topic:a:b").expect("valid");
        assert_eq!(
            (resource.resource_type, resource.name.as_str()),
            (ConfigResourceType::Topic, "a:b")
        );
        assert_eq!(parse_resource("brokers").expect("valid").name, "");
        for bad in ["topic", "broker:x", "brokers:1", "x:y"] {
            assert!(parse_resource(bad).is_err(), "{bad}");
        }
        let set = |text| parse_setting(text).expect("valid");
        assert_eq!(set("a=b=c"), ("a".into(), ConfigOperation::Set("b=c".into())));
        assert_eq!(set("a+=b"), ("a".into(), ConfigOperation::Append("b".into())));
        assert_eq!(set("a-=b"), ("a".into(), ConfigOperation::Subtract("b".into())));
        assert!(parse_setting("a").is_err());
    }
}
