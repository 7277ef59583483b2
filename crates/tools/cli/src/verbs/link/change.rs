//! `keld link pause`, `resume` and `delete`.

use std::collections::BTreeMap;

use keld_client::{Admin, ConfigOperation, ConfigResource};
use keld_config::link_option;
use keld_env::Env;

use super::LinkName;
use super::query::{self, all_brokers};
use keld_ops::failure::{Failure, Outcome};
use keld_ops::shared::words;
use keld_terminal::console::Terminal;

pub(super) type Changes = BTreeMap<ConfigResource, Vec<(String, ConfigOperation)>>;

pub(super) async fn alter(admin: &Admin, changes: &Changes) -> Outcome {
    for (resource, result) in admin.alter_configs(changes, false).await? {
        result.map_err(|error| Failure::failed(format!("{}: {}", resource.name, words(&error))))?;
    }
    Ok(())
}

pub(super) async fn pause(
    console: &mut Terminal,
    env: &Env,
    one: LinkName,
    is_paused: bool,
) -> Outcome {
    let admin = one.connect.admin(env)?;
    query::link(&admin, &one.link).await?;
    let done = if is_paused { "paused" } else { "resumed" };
    if !one.dry_run {
        let value = ConfigOperation::Set(is_paused.to_string());
        let change = vec![(link_option(&one.link, "paused"), value)];
        alter(&admin, &BTreeMap::from([(all_brokers(), change)])).await?;
    }
    one.shown.done(console, &outcome(one.dry_run, &format!("{done} {}", one.link)));
    Ok(())
}

pub(super) async fn delete(console: &mut Terminal, env: &Env, one: LinkName) -> Outcome {
    let admin = one.connect.admin(env)?;
    let options = query::link(&admin, &one.link).await?;
    let mirrors = query::mirrors(&admin).await?;
    let own: Vec<&str> = mirrors
        .iter()
        .filter(|(_, link)| **link == one.link)
        .map(|(name, _)| name.as_str())
        .collect();
    if !own.is_empty() {
        return Err(Failure::failed(format!("{} has mirrors: {}", one.link, own.join(", ")))
            .with_hint(format!(
                "`keld link promote {0}` or `failover {0}` makes them writable",
                one.link
            )));
    }
    if !one.dry_run {
        let remove = |option: &String| (link_option(&one.link, option), ConfigOperation::Delete);
        let changes = BTreeMap::from([(all_brokers(), options.keys().map(remove).collect())]);
        alter(&admin, &changes).await?;
    }
    one.shown.done(console, &outcome(one.dry_run, &format!("deleted {}", one.link)));
    Ok(())
}

fn outcome(is_dry: bool, done: &str) -> String {
    if is_dry { format!("would have {done}; nothing was changed") } else { done.to_owned() }
}
