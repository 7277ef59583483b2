//! Reads a cluster's dependency graph, for `keld flow`, the console, `keld apply`, rename and erasure.
//!
//! Everything is read with the user's own client, so the graph has only what the user may see.

mod graph;
mod hidden_users;
mod readers;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt as _};
use keld_client::{Admin, ClientError, OffsetSpec, TopicListing};
use keld_command::sql_declarations::DeclaredSql;
use keld_connect::KINDS;
pub use keld_node_requests::{CountTopicUsers, TopicUsers};
use keld_pipes::{Classes, Pipe, State};
use keld_types::{IsolationLevel, PartitionIndex, TopicPartition};

use self::graph::HiddenKinds;
pub(crate) use self::graph::sql_kind;
pub use self::graph::{FlowGraph, FlowNode, Relation};
pub(crate) use self::hidden_users::hidden_users;
pub use self::readers::{DeclaredReader, ReadPermission, ReaderName, declared_readers};
use crate::cluster::health::views::{self, Views};
use crate::command_error::Failure;
use crate::pipes::{self, Pipes};
pub use crate::sql_definitions::row_definition;
use crate::topic_visibility::may_miss_topics;
use crate::{groups, sql_definitions};

/// How many consumer groups the graph has. Each costs several requests.
const GROUPS_MAX: usize = 200;

/// How many lags are measured at once.
const CONCURRENCY_MAX: usize = 16;

type Settings = BTreeMap<String, String>;

/// The definitions from which the graph is built.
struct Definitions {
    topics: Vec<TopicListing>,
    state: State,
    pipes: Vec<Pipe>,
    /// The names of the pipes that this version cannot parse.
    unparsed_pipes: Vec<String>,
    sql: BTreeMap<String, Bytes>,
    notes: Vec<String>,
    hidden: HiddenKinds,
}

/// The graph with each object's state and lag. With `name`, only the flows through that object.
pub fn read<'a>(
    admin: &'a Admin,
    name: Option<&'a str>,
) -> BoxFuture<'a, Result<FlowGraph, Failure>> {
    Box::pin(async move {
        let definitions = Definitions::read(admin).await?;
        let mut graph = definitions.graph();
        add_topics(admin, &mut graph, &definitions.topics).await?;
        add_pipe_states(admin, &mut graph, &definitions).await;
        graph.nodes.retain(|_, node| node.kind != "table");

        let mut views = Views::new();
        if !definitions.sql.is_empty() {
            match unless_denied(views::visible_views(admin).await, &mut false)? {
                Some(visible) => views = visible,
                None => graph.notes.push("this user may not read the states of views".to_owned()),
            }
        }
        let mut lags = Vec::new();
        for (view, _) in views.values() {
            lags.push(Box::pin(views::lag(admin, view)));
        }
        let lags: Vec<_> = stream::iter(lags).buffered(CONCURRENCY_MAX).collect().await;
        for ((name, (_, problem)), lag) in views.iter().zip(lags) {
            let node = graph.node(("view", name));
            node.lag = lag.ok();
            node.problem = problem.as_ref().map(|it| it.what.clone());
        }
        add_groups(admin, &mut graph, &definitions, &views).await?;

        let Some(name) = name else { return Ok(graph) };
        graph.focus(name);
        if graph.nodes.is_empty() {
            let hint =
                graph.notes.pop().unwrap_or_else(|| "omit the name to list them all".to_owned());
            return Err(Failure::failed(format!("found no topic, pipe, view or group {name}"))
                .with_hint(hint));
        }
        Ok(graph)
    })
}

/// The graph of all definitions, without states and groups. It has a note for each kind of definition
/// that cannot be read.
pub fn dependencies(admin: &Admin) -> BoxFuture<'_, Result<FlowGraph, Failure>> {
    Box::pin(async move { Ok(Definitions::read_available(admin).await?.graph()) })
}

/// The [`dependencies`], and for each view also the inputs of its earlier queries, whose data it can
/// still have. Also returns the pipes.
pub(crate) async fn data_lineage(admin: &Admin) -> Result<(FlowGraph, Vec<Pipe>), Failure> {
    let definitions = Definitions::read_available(admin).await?;
    let mut graph = definitions.graph();
    for (name, view) in sql_definitions::views_of(definitions.sql) {
        for topic in sql_definitions::former_inputs(&view) {
            graph.connect(("topic", topic), ("view", &name), Relation::Records);
        }
    }
    Ok((graph, definitions.pipes))
}

/// A broker's response to `request`. `admin` has the node's permissions.
pub fn count_users<'a>(
    admin: &'a Admin,
    request: &'a CountTopicUsers,
) -> BoxFuture<'a, Option<BTreeMap<String, TopicUsers>>> {
    Box::pin(async move {
        let graph = dependencies(admin).await.ok()?;
        graph.notes.is_empty().then(|| hidden_users::count(&graph, request))
    })
}

/// The graph of pipes and views once `pipes`, `classes` and `sql` are applied, and the cluster's
/// pipes that are `is_deleted` are gone.
pub(crate) async fn declared(
    admin: &Admin,
    pipes: Option<&BTreeMap<String, Settings>>,
    classes: Option<&Settings>,
    sql: &BTreeMap<String, DeclaredSql>,
    is_deleted: impl Fn(&str) -> bool,
) -> Result<FlowGraph, Failure> {
    let mut definitions = Definitions::read(admin).await?;
    if let Some(pipes) = pipes {
        definitions.unparsed_pipes.retain(|name| !pipes.contains_key(name) && !is_deleted(name));
        definitions.pipes.retain(|pipe| !pipes.contains_key(&pipe.name) && !is_deleted(&pipe.name));
        definitions
            .pipes
            .extend(pipes.iter().filter_map(|(name, it)| Pipe::parse(name, it, KINDS).ok()));
    }
    if let Some(classes) = classes {
        definitions.state.classes = Classes::parse(classes).map_err(Failure::failed)?;
    }

    // A CDC pipe or a pattern may also stand for a topic that only a declaration names so far.
    let mut graph = definitions.graph();
    graph.declare_sql(sql);
    let named = graph.nodes.values().filter(|it| it.kind == "topic" && it.is_missing);
    let named: Vec<String> = named.map(|it| it.name.clone()).collect();
    let named: Vec<&str> = named.iter().map(String::as_str).collect();
    for pipe in &definitions.pipes {
        graph.add_pipe(pipe, &definitions.state.classes, &named);
    }
    Ok(graph)
}

/// The value, or the default if the user may not read it, which `is_partial` then records.
fn unless_denied<T: Default>(
    read: Result<T, ClientError>,
    is_partial: &mut bool,
) -> Result<T, ClientError> {
    match read {
        Err(error) if error.is_topic_denied() => {
            *is_partial = true;
            Ok(T::default())
        }
        read => read,
    }
}

impl Definitions {
    async fn read(admin: &Admin) -> Result<Self, Failure> {
        let topics = admin.list_topics(true).await?;
        let may_miss = may_miss_topics(admin).await?;
        let mut hidden = HiddenKinds { pipes: may_miss, views: may_miss };

        // Asking for a hidden topic by name would be audited as a denied request.
        let mut state = State::default();
        if topics.iter().any(|topic| topic.name.as_str() == pipes::TOPIC) {
            hidden.pipes = false;
            let read = pipes::live_state(&Pipes::of(admin), admin).await;
            state = unless_denied(read, &mut hidden.pipes)?;
        }
        let mut sql = BTreeMap::new();
        if topics.iter().any(|topic| topic.name.as_str() == keld_definitions::sql::TOPIC) {
            hidden.views = false;
            sql = unless_denied(sql_definitions::read(admin).await, &mut hidden.views)?;
        }

        let partial = "the flow is partial: it has only the objects that this user may see";
        let is_partial = may_miss || hidden.pipes || hidden.views;
        let notes = Vec::from_iter(is_partial.then(|| partial.to_owned()));
        Ok(Self { hidden, ..Self::new(topics, state, sql, notes) })
    }

    /// Adds a note for each kind of definition that cannot be read.
    async fn read_available(admin: &Admin) -> Result<Self, Failure> {
        let topics = admin.list_topics(true).await?;
        let mut notes = Vec::new();
        let mut hidden = HiddenKinds::default();
        let state = Pipes::of(admin).state().await.unwrap_or_else(|error| {
            hidden.pipes = true;
            notes.push(format!("cannot check the pipes: {error}"));
            State::default()
        });
        let sql = sql_definitions::read(admin).await.unwrap_or_else(|error| {
            hidden.views = true;
            notes.push(format!("cannot check the SQL views: {error}"));
            BTreeMap::new()
        });
        Ok(Self { hidden, ..Self::new(topics, state, sql, notes) })
    }

    fn new(
        topics: Vec<TopicListing>,
        state: State,
        sql: BTreeMap<String, Bytes>,
        notes: Vec<String>,
    ) -> Self {
        let mut pipes = Vec::new();
        let mut unparsed_pipes = Vec::new();
        for (name, definition) in &state.pipes {
            match definition.parse(name, KINDS) {
                Ok(pipe) => pipes.push(pipe),
                Err(_) => unparsed_pipes.push(name.clone()),
            }
        }
        Self { topics, state, pipes, unparsed_pipes, sql, notes, hidden: HiddenKinds::default() }
    }

    fn graph(&self) -> FlowGraph {
        let mut graph =
            FlowGraph { notes: self.notes.clone(), hidden: self.hidden, ..FlowGraph::default() };
        let topics: Vec<&str> = self.topics.iter().map(|topic| topic.name.as_str()).collect();
        for topic in topics.iter().filter(|topic| !topic.starts_with('_')) {
            graph.node(("topic", topic));
        }
        for pipe in &self.pipes {
            graph.add_pipe(pipe, &self.state.classes, &topics);
        }
        for name in &self.unparsed_pipes {
            graph.add_unparsed(format!("pipe {name}"));
        }
        for (name, json) in &self.sql {
            graph.add_sql(name, json, &topics);
        }
        graph
    }
}

async fn add_topics(
    admin: &Admin,
    graph: &mut FlowGraph,
    topics: &[TopicListing],
) -> Result<(), Failure> {
    let mut wanted = BTreeMap::new();
    for topic in topics {
        let node = graph.nodes.get(&format!("topic:{}", topic.name));
        if node.is_none_or(|node| node.inputs.values().any(|it| *it == Relation::State)) {
            continue;
        }
        for index in (0..).take(topic.partitions) {
            wanted.insert(
                TopicPartition::new(topic.name.clone(), PartitionIndex::new(index)),
                OffsetSpec::Latest,
            );
        }
        graph.node(("topic", topic.name.as_str())).end_offsets = Some(0);
    }
    for (partition, listed) in admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await? {
        let node = graph.node(("topic", partition.topic.as_str()));
        node.end_offsets =
            node.end_offsets.zip(listed.as_ref().ok()).map(|(sum, it)| sum + it.offset.get());
        if let Err(error) = listed {
            node.problem = Some(format!("{partition}: {error}"));
        }
    }

    // Leave out the dead-letter topics that no record has needed, and the state of views.
    let existing: BTreeSet<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
    let absence = if may_miss_topics(admin).await? { "hidden or not found" } else { "not found" };
    graph.nodes.retain(|_, node| {
        let is_missing = node.kind == "topic" && !existing.contains(node.name.as_str());
        node.state = is_missing.then(|| absence.to_owned());
        let is_unused = is_missing || node.name.starts_with('_') && node.end_offsets == Some(0);
        !node
            .inputs
            .values()
            .any(|it| *it == Relation::State || is_unused && *it == Relation::DeadLetters)
    });
    Ok(())
}

async fn add_pipe_states(admin: &Admin, graph: &mut FlowGraph, definitions: &Definitions) {
    // Otherwise each pipe with a pattern would list all topics again.
    let mut resolved = Vec::new();
    for pipe in &definitions.pipes {
        resolved.push(match pipe.topic_patterns().next() {
            Some(_) => pipe.with_topics(definitions.topics.iter().map(|it| it.name.as_str())),
            None => pipe.clone(),
        });
    }
    let lags: Vec<_> = resolved.iter().map(|pipe| pipes::lag(admin, pipe)).collect();
    let lags: Vec<_> = stream::iter(lags).buffered(CONCURRENCY_MAX).collect().await;
    for (pipe, lag) in definitions.pipes.iter().zip(lags) {
        let (state, problem) = pipes::overall_state(&definitions.state, &pipe.name);
        let activity = pipes::activity(&definitions.state, pipe);

        let node = graph.node(("pipe", &pipe.name));
        node.state = Some(state.to_owned());
        node.problem = Some(problem).filter(|it| !it.is_empty());
        node.lag = lag;
        node.errors = activity.errors;
        node.per_second = activity.per_second;
    }
}

async fn add_groups(
    admin: &Admin,
    graph: &mut FlowGraph,
    definitions: &Definitions,
    views: &Views,
) -> Result<(), Failure> {
    let mut listed = admin.list_groups(&[], &[]).await?;
    // The group of a `keld pipe run` stays, because it is the only trace of that pipe.
    listed.retain(|listing| {
        let name = listing.group.as_str();
        !groups::pipe_of(name).is_some_and(|pipe| definitions.state.pipes.contains_key(pipe))
            && views.values().all(|(view, _)| view.application != name)
    });
    if listed.len() > GROUPS_MAX {
        graph
            .notes
            .push(format!("the flow is partial: it has {GROUPS_MAX} of {} groups", listed.len()));
        listed.sort_by_key(|listing| listing.state == "Empty");
        listed.truncate(GROUPS_MAX);
    }

    let lags: Vec<_> =
        listed.iter().map(|listing| Box::pin(groups::lag(admin, &listing.group))).collect();
    let lags: Vec<_> = stream::iter(lags).buffered(CONCURRENCY_MAX).collect().await;
    for (listing, lags) in listed.iter().zip(lags) {
        let own = ("group", listing.group.as_str());
        let partitions = lags.as_ref().map_or(&[][..], |lags| &lags.partitions);
        for partition in partitions {
            graph.connect(("topic", &partition.topic), own, Relation::Records);
        }

        let node = graph.node(own);
        node.state = Some(listing.state.to_lowercase());
        node.lag = partitions
            .iter()
            .map(|it| it.lag)
            .sum::<Option<i64>>()
            .filter(|_| !partitions.is_empty());
        node.problem = lags.err().map(|failure| failure.message().to_string());
    }
    // A user may describe a group whose topics are all hidden.
    graph.nodes.retain(|_, it| it.kind != "group" || !it.inputs.is_empty() || it.problem.is_some());
    Ok(())
}
