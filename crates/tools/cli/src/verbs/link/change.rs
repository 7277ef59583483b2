//! What changes links and mirrors: pause, promote, failover, failback, delete.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_client::{Admin, ConfigOperation, ConfigResource, ConfigResourceType};
use keld_config::link_option;
use keld_env::Env;
use keld_links::{MIRROR_LINK, MIRROR_OPTIONS, MIRROR_SOURCE_ID};
use keld_types::TopicName;
use serde_json::json;

use super::look::{self, Survey, all_brokers, missing, told as told_missing};
use super::{One, Several};
use crate::console::Console;
use crate::failure::{Failure, Outcome};
use crate::output::{Form, Rows};
use crate::shared::words;
use crate::stop::Stop;

/// Where nothing is written the source is asked twice a second, so all is here up to a second ago.
const QUIET_S: f64 = 2.0;
/// Between two looks while something is missing.
const PAUSE: Duration = Duration::from_millis(250);

type Changes = BTreeMap<ConfigResource, Vec<(String, ConfigOperation)>>;

async fn alter(admin: &Admin, changes: &Changes) -> Outcome {
    for (resource, result) in admin.alter_configs(changes, false).await? {
        result.map_err(|error| Failure::failed(format!("{}: {}", resource.name, words(&error))))?;
    }
    Ok(())
}

pub(super) async fn pause(console: &mut Console, env: &Env, one: One, is_paused: bool) -> Outcome {
    let admin = one.connect.admin(env)?;
    look::link(&admin, &one.link).await?;
    let done = if is_paused { "paused" } else { "resumed" };
    if !one.dry_run {
        let value = ConfigOperation::Set(is_paused.to_string());
        let change = vec![(link_option(&one.link, "paused"), value)];
        alter(&admin, &BTreeMap::from([(all_brokers(), change)])).await?;
    }
    one.shown.done(console, &told(one.dry_run, &format!("{done} {}", one.link)));
    Ok(())
}

pub(super) async fn delete(console: &mut Console, env: &Env, one: One) -> Outcome {
    let admin = one.connect.admin(env)?;
    let options = look::link(&admin, &one.link).await?;
    let mirrors = look::mirrors(&admin).await?;
    let own: Vec<&str> = mirrors
        .iter()
        .filter(|(_, link)| **link == one.link)
        .map(|(name, _)| name.as_str())
        .collect();
    if !own.is_empty() {
        return Err(Failure::failed(format!("{} has mirrors: {}", one.link, own.join(", ")))
            .with_hint(format!("`keld link promote {0}` or `failover {0}` ends them", one.link)));
    }
    if !one.dry_run {
        let remove = |option: &String| (link_option(&one.link, option), ConfigOperation::Delete);
        let changes = BTreeMap::from([(all_brokers(), options.keys().map(remove).collect())]);
        alter(&admin, &changes).await?;
    }
    one.shown.done(console, &told(one.dry_run, &format!("deleted {}", one.link)));
    Ok(())
}

fn told(is_dry: bool, done: &str) -> String {
    if is_dry { format!("would have {done}; nothing was changed") } else { done.to_owned() }
}

/// The mirrors that are meant: those that are named, or all of the link.
async fn meant(admin: &Admin, several: &Several) -> Result<BTreeSet<TopicName>, Failure> {
    look::link(admin, &several.link).await?;
    let mirrors = look::mirrors(admin).await?;
    let is_own = |name: &TopicName| mirrors.get(name) == Some(&several.link);
    let named = several.topics.any()?;
    if let Some(other) = named.iter().find(|name| !is_own(name)) {
        return Err(Failure::failed(format!("{other} is no mirror by link {}", several.link))
            .with_hint(format!("see `keld link describe {}`", several.link)));
    }
    if !named.is_empty() {
        return Ok(named.into_iter().collect());
    }
    let all: BTreeSet<TopicName> = mirrors.keys().filter(|name| is_own(name)).cloned().collect();
    if all.is_empty() {
        return Err(Failure::failed(format!("link {} has no mirrors", several.link)));
    }
    Ok(all)
}

pub(super) async fn failover(console: &mut Console, env: &Env, several: Several) -> Outcome {
    let admin = several.connect.admin(env)?;
    let topics = meant(&admin, &several).await?;
    let survey = Survey::take(&admin, &several.link).await?;
    hand_over(console, env, &admin, &several, &topics, &survey).await
}

/// Waits until two looks in a row find nothing missing, nothing new between them, and offsets that were
/// carried after the first.
pub(super) async fn promote(console: &mut Console, env: &Env, several: Several) -> Outcome {
    let admin = several.connect.admin(env)?;
    let topics = meant(&admin, &several).await?;
    let mut stop = Stop::on_signals(env)?;
    let mut quiet_since = None;
    let mut before = Vec::new();
    let survey = loop {
        let survey = Survey::take(&admin, &several.link).await?;
        if several.dry_run {
            break survey;
        }
        let now = env.clock.monotonic();
        let (records, seconds) = missing(survey.of(&topics));
        let ends: Vec<_> =
            survey.of(&topics).map(|it| (it.topic.clone(), it.index, it.source_end)).collect();
        let has_all =
            topics.iter().all(|topic| survey.of(&topics).any(|it| *it.topic == *topic.as_str()));
        let is_recent = seconds.is_some_and(|seconds| seconds < QUIET_S);
        let is_quiet = has_all && records == 0 && is_recent && ends == before;
        before = ends;
        if !is_quiet {
            quiet_since = None;
        }
        let since = *quiet_since.get_or_insert(now);
        let quiet_ms = i64::try_from(now.saturating_sub(since).as_millis()).unwrap_or(i64::MAX);
        if is_quiet && (0..quiet_ms).contains(&survey.groups_ms) {
            break survey;
        }
        let what =
            if survey.words.is_empty() { String::new() } else { format!(" ({})", survey.words) };
        console.status(&format!("missing: {}{what}", told_missing((records, seconds))));
        tokio::select! {
            () = stop.wished() => {
                console.clear_status();
                return Err(Failure::failed("interrupted: nothing was changed"));
            }
            () = env.clock.sleep_until(now + PAUSE) => {}
        }
    };
    console.clear_status();
    hand_over(console, env, &admin, &several, &topics, &survey).await
}

/// Makes mirrors topics of this cluster, and says what may be lost with that.
async fn hand_over(
    console: &mut Console,
    env: &Env,
    admin: &Admin,
    several: &Several,
    topics: &BTreeSet<TopicName>,
    survey: &Survey,
) -> Outcome {
    let began = env.clock.monotonic();
    if !several.dry_run {
        let end = || {
            let options = MIRROR_OPTIONS.into_iter();
            options.map(|name| (name.to_owned(), ConfigOperation::Delete)).collect::<Vec<_>>()
        };
        let topic =
            |name: &TopicName| ConfigResource::new(ConfigResourceType::Topic, name.as_str());
        let changes: Changes = topics.iter().map(|name| (topic(name), end())).collect();
        alter(admin, &changes).await?;
    }
    let took = env.clock.monotonic().saturating_sub(began);
    let mut rows = Rows::new(&["topic", "missing_records", "missing_s"]);
    for name in topics {
        let only = BTreeSet::from([name.clone()]);
        let (records, seconds) = missing(survey.of(&only));
        rows.push(vec![json!(name.as_str()), json!(records), json!(seconds)]);
    }
    rows.print(console, several.shown.form());
    if several.shown.form() == Form::Table {
        let count = topics.len();
        console.error(match several.dry_run {
            true => "nothing was changed; without --dry-run clients may write to these".to_owned(),
            false => format!("{count} topics take records since {} ms ago", took.as_millis()),
        });
    }
    Ok(())
}

pub(super) async fn failback(console: &mut Console, env: &Env, several: Several) -> Outcome {
    let admin = several.connect.admin(env)?;
    look::link(&admin, &several.link).await?;
    let mirrors = look::mirrors(&admin).await?;
    let mut topics: BTreeSet<TopicName> = several.topics.any()?.into_iter().collect();
    if topics.is_empty() {
        let survey = Survey::take(&admin, &several.link).await?;
        let taken = survey.troubles.keys().map(|name| TopicName::new(name.as_str()));
        topics = taken.filter(|name| !mirrors.contains_key(name)).collect();
    }
    if let Some(other) = topics.iter().find_map(|name| Some((name, mirrors.get(name)?))) {
        return Err(Failure::failed(format!(
            "{} is a mirror already, by link {}",
            other.0, other.1
        )));
    }
    if topics.is_empty() {
        return Err(Failure::failed("no topic of this cluster has the name of one at the source")
            .with_hint(format!("name topics: keld link failback {} TOPIC", several.link)));
    }
    let names = topics.iter().map(TopicName::as_str).collect::<Vec<_>>().join(", ");
    let done = format!("{names} follow {}, and lose what it does not have", several.link);
    if several.dry_run {
        several.shown.done(console, &format!("would make {done}; nothing was changed"));
        return Ok(());
    }
    several.connect.confirm(console, &format!("let {done}"))?;
    // Without the source's id the link begins anew with it: what is here so far may be cut.
    let begin = || {
        vec![
            (MIRROR_LINK.to_owned(), ConfigOperation::Set(several.link.clone())),
            (MIRROR_SOURCE_ID.to_owned(), ConfigOperation::Delete),
        ]
    };
    let topic = |name: &TopicName| ConfigResource::new(ConfigResourceType::Topic, name.as_str());
    alter(&admin, &topics.iter().map(|name| (topic(name), begin())).collect()).await?;
    several.shown.done(console, &done);
    Ok(())
}
