//! Lists the declared pipes and views with their progress, for a broker's retention
//! (`docs/design/retention-holds.md`).

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt as _};
use keld_client::Admin;
use keld_definitions::PIPE_ID_PREFIX;
pub use keld_diagnostics::{DeclaredReader, ReaderName};
use keld_pipes::Ownership;
use keld_types::GroupId;
use serde_json::Value;

use super::{CONCURRENCY_MAX, Definitions};
use crate::command_error::Failure;
use crate::pipes::in_time;
use crate::sql_definitions::{inputs, views_of};

/// Whether a pipe with this ownership may read a topic.
pub type ReadPermission = dyn Fn(Option<&Ownership>, &str) -> bool + Send + Sync;

/// A pipe or view with its group.
struct Declaration {
    name: ReaderName,
    group: GroupId,
    /// `None` for a pipe that this release cannot parse, whose committed offsets name its topics.
    topics: Option<Vec<String>>,
    /// The lookup tables of a stream. It follows them without a group, so it has no known progress.
    lookups: Vec<String>,
}

/// Every pipe and view that consumes a topic. Fails if a definition cannot be read. `admin` has the
/// node's permissions.
pub fn declared_readers<'a>(
    admin: &'a Admin,
    may_read: &'a ReadPermission,
) -> BoxFuture<'a, Result<Vec<DeclaredReader>, Failure>> {
    Box::pin(async move {
        let definitions = Definitions::read_available(admin).await?;
        if let Some(cause) = definitions.notes.first() {
            return Err(Failure::failed(cause.clone()));
        }

        let declarations = declarations(definitions, may_read).into_iter();
        let readers: Vec<_> = declarations.map(|it| Box::pin(with_progress(admin, it))).collect();
        Ok(stream::iter(readers).buffered(CONCURRENCY_MAX).collect().await)
    })
}

fn declarations(definitions: Definitions, may_read: &ReadPermission) -> Vec<Declaration> {
    let Definitions { topics, state, pipes, unparsed_pipes, sql, .. } = definitions;
    let of_pipe = |name: &str, topics| Declaration {
        name: ReaderName::Pipe(name.to_owned()),
        group: GroupId::new(format!("{PIPE_ID_PREFIX}{name}")),
        topics,
        lookups: Vec::new(),
    };

    let mut declarations: Vec<_> = unparsed_pipes.iter().map(|name| of_pipe(name, None)).collect();
    for pipe in &pipes {
        // A tenant must not prolong the retention of a topic by naming it.
        let names = topics.iter().map(|topic| topic.name.as_str());
        let read =
            names.filter(|it| pipe.consumes(it) && may_read(state.owners.get(&pipe.name), it));
        declarations.push(of_pipe(&pipe.name, Some(read.map(str::to_owned).collect())));
    }
    for (name, view) in views_of(sql) {
        // A scheduled view reads its inputs whole each time.
        let queries = [&view, &view["replacement"]["view"]];
        for query in queries.into_iter().filter(|query| query["refresh_ms"].is_null()) {
            let Some(application) = query["application"].as_str() else { continue };
            let is_consumed =
                |input: &&Value| query["is_materialized"] == true || input["rows"] == "records";
            let (consumed, lookups): (Vec<&Value>, Vec<&Value>) =
                inputs(query).into_iter().partition(is_consumed);
            declarations.push(Declaration {
                name: ReaderName::View(name.clone()),
                group: GroupId::new(application),
                topics: Some(topics_of(&consumed)),
                lookups: topics_of(&lookups),
            });
        }
    }
    declarations.retain(|it| it.topics.as_ref().is_none_or(|topics| !topics.is_empty()));
    declarations
}

fn topics_of(inputs: &[&Value]) -> Vec<String> {
    inputs.iter().filter_map(|input| input["topic"].as_str()).map(str::to_owned).collect()
}

/// Whether `group` is known to have a member.
async fn is_running(admin: &Admin, group: &GroupId) -> bool {
    let described = in_time(admin, admin.describe_groups(std::slice::from_ref(group))).await;
    described.unwrap_or_default().into_values().flatten().any(|it| !it.members.is_empty())
}

async fn with_progress(admin: &Admin, declaration: Declaration) -> DeclaredReader {
    let Declaration { name, group, topics: declared, lookups } = declaration;
    let committed = in_time(admin, admin.list_group_offsets(&group, None)).await;
    let mut is_progress_known = committed.is_ok();

    let mut topics: BTreeMap<String, BTreeMap<i32, i64>> = BTreeMap::new();
    topics.extend(declared.iter().flatten().map(|topic| (topic.clone(), BTreeMap::new())));
    for (partition, commit) in committed.unwrap_or_default() {
        if declared.is_some() && !topics.contains_key(partition.topic.as_str()) {
            continue;
        }
        let offsets = topics.entry(partition.topic.to_string()).or_default();
        is_progress_known &= commit.is_ok();
        offsets.extend(commit.map(|it| (partition.partition.get(), it.offset.get())));
    }

    if !lookups.is_empty() && !is_running(admin, &group).await {
        topics.extend(lookups.into_iter().map(|topic| (topic, BTreeMap::new())));
    }
    DeclaredReader { name, topics, is_progress_known }
}
