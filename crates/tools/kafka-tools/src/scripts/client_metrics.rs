//! `kafka-client-metrics`: manage client metrics subscriptions.

use keld_client::{Admin, ConfigOperation, ConfigResource, ConfigResourceType};
use keld_env::Env;

use crate::options::{OptionSpec, Options, flag, value};
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::kafka_error_messages::kafka_message;
use keld_ops::shared_arguments::{admin, client_config, joined, properties};
use keld_terminal::stdio::Terminal;

pub(super) const PURPOSE: &str =
    "This tool helps to manipulate and describe client metrics configurations.";

pub(super) const SPECS: &[OptionSpec] = &[
    value("bootstrap-server", "host:port,...", "REQUIRED: the brokers to connect to."),
    value("command-config", "file", "Properties file with client configs."),
    flag("alter", "Create or alter a subscription."),
    flag("delete", "Delete a subscription."),
    flag("describe", "Show subscriptions."),
    flag("list", "List the names of subscriptions."),
    value("name", "name", "The subscription's name."),
    flag("generate-name", "Generate a random name."),
    value("interval", "ms", "Push interval in milliseconds. An empty value resets it."),
    value("match", "k1=v1,k2=v2", "Client selectors, such as client_id=PATTERN."),
    value("metrics", "m1,m2", "Prefixes of the metric names to collect."),
];

const ACTIONS: [&str; 4] = ["alter", "delete", "describe", "list"];

/// The command-line options of `kafka-client-metrics --alter`, each with the subscription config
/// that it sets.
const SETTINGS: [(&str, &str); 3] =
    [("interval", "interval.ms"), ("metrics", "metrics"), ("match", "match")];

pub(super) async fn run(terminal: &mut Terminal, env: &Env, options: &Options) -> Outcome {
    let action = options.exactly_one(
        &ACTIONS,
        "Command must include exactly one action: --alter, --delete, --describe or --list.",
    )?;
    let bootstrap = options
        .get("bootstrap-server")
        .ok_or_else(|| Failure::failed("--bootstrap-server must be specified."))?;
    check(options)?;
    let file = properties(options.get("command-config"))?;
    let admin = admin(env, client_config(bootstrap, &file, "admin-1")?);
    let done = match action {
        "alter" => alter(terminal, env, &admin, options).await,
        "delete" => delete(terminal, &admin, options.required("name")?).await,
        "describe" => describe(terminal, &admin, options.get("name")).await,
        _ => names(&admin).await.map(|names| terminal.line(names.join("\n"))),
    };
    done.map_err(|failure| {
        let reason = failure.message();
        terminal.line(format!("Error while executing client metrics command : {reason}"));
        Failure::Silent
    })
}

fn check(options: &Options) -> Outcome {
    let of_alter = ["generate-name", "interval", "match", "metrics"];
    for action in ["delete", "describe", "list"] {
        options.exclude(action, &of_alter)?;
    }
    options.exclude("list", &["name"])?;
    let has_name = options.has("name");
    if options.has("alter") && has_name == options.has("generate-name") {
        return Err(Failure::failed(
            "One of --name or --generate-name must be specified with --alter.",
        ));
    }
    let interval = options.get("interval").filter(|text| !text.is_empty());
    if interval.is_some_and(|text| text.parse::<i32>().is_err()) {
        return Err(Failure::failed(
            "Invalid interval value. Enter an integer, or leave empty to reset.",
        ));
    }
    if options.has("delete") && !has_name {
        return Err(Failure::failed(
            "A client metrics resource name must be specified with --delete.",
        ));
    }
    Ok(())
}

fn resource(name: &str) -> ConfigResource {
    ConfigResource::new(ConfigResourceType::ClientMetrics, name)
}

async fn names(admin: &Admin) -> Result<Vec<String>, Failure> {
    let found = admin.list_config_resources(&[ConfigResourceType::ClientMetrics]).await?;
    Ok(found.into_iter().map(|resource| resource.name).collect())
}

async fn change(admin: &Admin, name: &str, changes: Vec<(String, ConfigOperation)>) -> Outcome {
    let altered = admin.alter_configs(&[(resource(name), changes)].into(), false).await?;
    altered
        .into_values()
        .try_for_each(|result| result.map_err(|error| Failure::failed(kafka_message(&error))))
}

async fn alter(terminal: &mut Terminal, env: &Env, admin: &Admin, options: &Options) -> Outcome {
    let drawn = env.random.uuid().to_string();
    let name = options.get("name").unwrap_or(&drawn);
    let changes = SETTINGS.into_iter().filter_map(|(option, setting)| {
        // Repeated options form one list.
        let values = options.all(option);
        let value = if option == "interval" {
            options.get(option)?.to_owned()
        } else {
            joined(values, ",")
        };
        let operation = match value.is_empty() {
            true if values.is_empty() => return None,
            true => ConfigOperation::Delete,
            false => ConfigOperation::Set(value),
        };
        Some((setting.to_owned(), operation))
    });
    change(admin, name, changes.collect()).await?;
    terminal.line(format!("Altered client metrics config for {name}."));
    Ok(())
}

async fn entries(admin: &Admin, name: &str) -> Result<Vec<(String, String)>, Failure> {
    let described = admin.describe_configs(&[resource(name)], false, false).await?;
    let mut found = Vec::new();
    for entries in described.into_values() {
        let entries = entries.map_err(|error| Failure::failed(kafka_message(&error)))?.into_iter();
        found.extend(
            entries.map(|entry| (entry.name, entry.value.unwrap_or_else(|| "null".to_owned()))),
        );
    }
    Ok(found)
}

async fn delete(terminal: &mut Terminal, admin: &Admin, name: &str) -> Outcome {
    let settings = entries(admin, name).await?.into_iter();
    let changes = settings.map(|(setting, _)| (setting, ConfigOperation::Delete));
    change(admin, name, changes.collect()).await?;
    terminal.line(format!("Deleted client metrics config for {name}."));
    Ok(())
}

async fn describe(terminal: &mut Terminal, admin: &Admin, only: Option<&str>) -> Outcome {
    let mut names = names(admin).await?;
    if let Some(only) = only {
        names.retain(|name| name == only);
        if names.is_empty() {
            terminal.line(format!(
                "The client metric resource {only} doesn't exist and doesn't have dynamic config."
            ));
        }
    }
    for name in names {
        terminal.line(format!("Client metrics configs for {name} are:"));
        for (setting, value) in entries(admin, &name).await? {
            terminal.line(format!("  {setting}={value}"));
        }
    }
    Ok(())
}
