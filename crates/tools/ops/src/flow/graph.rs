//! The dependency graph of sources, topics, pipes, views, groups and sinks. Performs no I/O.

use std::collections::{BTreeMap, BTreeSet};

use keld_command::sql_declarations::DeclaredSql;
use keld_definitions::sql::{Resources, ViewResources};
use keld_pipes::{CLASS, Classes, Pipe, PipeDirection};
use serde::{Deserialize, Serialize};

/// The objects that records flow through.
#[derive(Clone, Debug, Default, Serialize)]
pub struct FlowGraph {
    /// The objects by their ID, which is `KIND:NAME`.
    pub nodes: BTreeMap<String, FlowNode>,
    /// Why the graph may be incomplete.
    pub notes: Vec<String>,
    /// The definitions that this version cannot parse, such as `pipe web`. Each also has a note.
    #[serde(skip)]
    pub(crate) unparsed: Vec<String>,
    /// The kinds of definitions that could not be read.
    #[serde(skip)]
    pub(crate) hidden: HiddenKinds,
}

/// The kinds of definitions that a graph lacks. ACLs hide all definitions of a kind, or none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HiddenKinds {
    pub(crate) pipes: bool,
    pub(crate) views: bool,
}

/// One object. A figure that is `None` is unknown, or does not apply.
#[derive(Clone, Debug, Default, Serialize)]
pub struct FlowNode {
    /// `source`, `topic`, `pipe`, `view`, `group` or `sink`, or `table` for a SQL table or a plain
    /// view, which hold no records.
    pub kind: &'static str,
    /// The object's name. That of a source or a sink is its type.
    pub name: String,
    /// The objects from which records come, by ID.
    pub inputs: BTreeMap<String, Relation>,
    /// The state of a pipe, a view or a group, or that a topic was not found.
    pub state: Option<String>,
    /// The error or the warning of a pipe or a view.
    pub problem: Option<String>,
    /// The offsets that the object has not processed.
    pub lag: Option<i64>,
    /// The records that a pipe has rejected since it started.
    pub errors: Option<u64>,
    /// Whether this is a topic that only a file of `keld apply` names.
    #[serde(skip)]
    pub(crate) is_missing: bool,
    pub(super) per_second: Option<f64>,
    /// The sum of a topic's end offsets. Two readings give its rate.
    pub(super) end_offsets: Option<i64>,
}

/// How records get from one object to another.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Relation {
    /// One object names the other as its input or output.
    Records,
    /// A pattern in a pipe's `from` matches the topic.
    Pattern,
    /// A pipe looks keys up in the topic.
    Lookup,
    /// The topic has the events of one class, which also gives it configs.
    Class,
    /// The topic has the records that a pipe rejects.
    DeadLetters,
    /// The topic has a view's state.
    State,
}

#[derive(Deserialize)]
struct PlainView {
    plain_query: String,
}

/// The kind and the name of an object.
type Key<'a> = (&'static str, &'a str);

fn id((kind, name): Key<'_>) -> String {
    format!("{kind}:{name}")
}

/// The kind of node that a declared SQL object has.
pub(crate) fn sql_kind(object: &DeclaredSql) -> &'static str {
    if object.has_topic { "view" } else { "table" }
}

impl FlowGraph {
    /// The object `key`, which is added if it is new.
    pub(super) fn node(&mut self, key: Key<'_>) -> &mut FlowNode {
        let new = || FlowNode { kind: key.0, name: key.1.to_owned(), ..FlowNode::default() };
        self.nodes.entry(id(key)).or_insert_with(new)
    }

    pub(super) fn connect(&mut self, from: Key<'_>, to: Key<'_>, relation: Relation) {
        self.node(from);
        self.node(to).inputs.insert(id(from), relation);
    }

    /// Adds `pipe`, with those of the existing `topics` that its patterns and prefixes stand for.
    pub(super) fn add_pipe(&mut self, pipe: &Pipe, classes: &Classes, topics: &[&str]) {
        let own = ("pipe", pipe.name.as_str());
        let candidates: &[&str] = if pipe.topic_patterns().next().is_some() { topics } else { &[] };
        let matched =
            candidates.iter().filter(|it| pipe.consumes(it)).map(|it| (*it, Relation::Pattern));
        let lookups = pipe.lookup_topics().map(|topic| (topic, Relation::Lookup));
        let named = pipe.consumed_topics().map(|topic| (topic, Relation::Records));
        for (topic, relation) in matched.chain(lookups).chain(named) {
            self.connect(("topic", topic), own, relation);
        }
        for topic in pipe.output_topics(classes) {
            let relation =
                if topic == pipe.errors { Relation::DeadLetters } else { Relation::Records };
            self.connect(own, ("topic", &topic), relation);
        }

        let PipeDirection::In { kind, options, to, .. } = &pipe.way else {
            if pipe.target_topic().is_none() {
                self.connect(own, ("sink", &pipe.name), Relation::Records);
                pipe.kind().name.clone_into(&mut self.node(("sink", &pipe.name)).name);
            }
            return;
        };
        self.connect(("source", &pipe.name), own, Relation::Records);
        kind.name.clone_into(&mut self.node(("source", &pipe.name)).name);

        if matches!(kind.name, "postgres" | "mysql") {
            let prefix =
                Some(options.text("prefix")).filter(|it| !it.is_empty()).unwrap_or(&pipe.name);
            let prefix = format!("{prefix}.");
            for topic in topics
                .iter()
                .filter(|it| it.starts_with(&prefix) && it[prefix.len()..].contains('.'))
            {
                self.connect(own, ("topic", topic), Relation::Records);
            }
        } else if to.contains(CLASS) {
            for class in classes.iter().filter(|class| pipe.may_assign(class)) {
                self.connect(own, ("topic", &to.replace(CLASS, &class.name)), Relation::Class);
            }
        }
    }

    /// Records that the graph lacks `definition`, because this version cannot parse it.
    pub(super) fn add_unparsed(&mut self, definition: String) {
        self.notes.push(format!("the flow is partial: this version cannot read {definition}"));
        self.unparsed.push(definition);
    }

    /// Adds the SQL definition `json`.
    pub(super) fn add_sql(&mut self, name: &str, json: &[u8], topics: &[&str]) {
        // The inputs of a plain view are not stored, so each word of its query may be one.
        if let Ok(PlainView { plain_query }) = serde_json::from_slice(json) {
            let is_separator = |it: char| !it.is_ascii_alphanumeric() && !"._-".contains(it);
            let query = plain_query.to_lowercase();
            let words: BTreeSet<&str> = query.split(is_separator).collect();
            for topic in topics.iter().filter(|it| words.contains(it.to_lowercase().as_str())) {
                self.connect(("topic", topic), ("table", name), Relation::Records);
            }
            return;
        }

        let Ok(Resources { topic, view, .. }) = serde_json::from_slice(json) else {
            self.add_unparsed(format!("SQL definition {name}"));
            return;
        };
        match view {
            Some(_) => self.connect(("view", name), ("topic", &topic), Relation::Records),
            None => self.connect(("topic", &topic), ("table", name), Relation::Records),
        }
        for query in view.iter().flat_map(ViewResources::queries) {
            for input in query.tables.values() {
                self.connect(("topic", &input.topic), ("view", name), Relation::Records);
            }
            let prefix = format!("{}-", query.application);
            for topic in topics.iter().filter(|topic| topic.starts_with(&prefix)) {
                let is_dead_letters =
                    matches!(topic.strip_prefix(&prefix), Some("dead-letters" | "late"));
                let relation =
                    if is_dead_letters { Relation::DeadLetters } else { Relation::State };
                self.connect(("view", name), ("topic", topic), relation);
            }
        }
    }

    /// Adds the SQL objects that files declare. Their inputs replace the stored ones.
    pub(super) fn declare_sql(&mut self, objects: &BTreeMap<String, DeclaredSql>) {
        for (name, object) in objects {
            self.node((sql_kind(object), name)).inputs.clear();
            if object.has_topic {
                self.connect(("view", name), ("topic", name), Relation::Records);
            }
        }

        for (name, object) in objects {
            for input in &object.inputs {
                // In a query, a table hides the topic with its name.
                let is_table =
                    object.kind != "table" && self.nodes.contains_key(&id(("table", input)));
                let from = (if is_table { "table" } else { "topic" }, input.as_str());
                // The graph leaves out the internal topics that nothing reads.
                if !self.nodes.contains_key(&id(from)) {
                    self.node(from).is_missing = !input.starts_with('_');
                }
                self.connect(from, (sql_kind(object), name), Relation::Records);
            }
        }
    }

    /// The objects from which records flow directly to `key`.
    pub(crate) fn inputs_of<'a>(
        &'a self,
        key: Key<'_>,
    ) -> impl Iterator<Item = &'a FlowNode> + use<'a> {
        let ids = self.nodes.get(&id(key)).into_iter().flat_map(|node| node.inputs.keys());
        ids.filter_map(|id| self.nodes.get(id))
    }

    /// The objects whose records can reach `key`, nearest first.
    pub(crate) fn upstream(&self, key: Key<'_>) -> Vec<&FlowNode> {
        let start = id(key);
        self.reached(vec![&start], true)
            .into_iter()
            .skip(1)
            .filter_map(|id| self.nodes.get(id))
            .collect()
    }

    /// The objects that write `topic`, and then those that read it by name.
    pub fn users_of(&self, topic: &str) -> Vec<&FlowNode> {
        self.users_by_topic().remove(topic).unwrap_or_default()
    }

    /// [`Self::users_of`] for every topic that has users.
    pub(crate) fn users_by_topic(&self) -> BTreeMap<&str, Vec<&FlowNode>> {
        let mut users: BTreeMap<&str, Vec<&FlowNode>> = BTreeMap::new();
        for topic in self.nodes.values().filter(|node| node.kind == "topic") {
            for writer in topic.inputs.keys().filter_map(|id| self.nodes.get(id)) {
                users.entry(topic.name.as_str()).or_default().push(writer);
            }
        }
        for reader in self.nodes.values() {
            let named = reader.inputs.iter().filter(|(_, it)| **it != Relation::Pattern);
            for topic in named.filter_map(|(id, _)| id.strip_prefix("topic:")) {
                users.entry(topic).or_default().push(reader);
            }
        }
        users
    }

    /// The objects to which records flow directly from `node`.
    pub fn outputs_of(&self, node: &FlowNode) -> impl Iterator<Item = (&FlowNode, Relation)> {
        let from = id((node.kind, &node.name));
        self.nodes.values().filter_map(move |to| Some((to, *to.inputs.get(&from)?)))
    }

    /// The objects to which records flow directly from `topic`.
    pub(crate) fn readers_of(&self, topic: &str) -> impl Iterator<Item = (&FlowNode, Relation)> {
        self.nodes.get(&id(("topic", topic))).into_iter().flat_map(|node| self.outputs_of(node))
    }

    /// The objects that the records of `topic` can reach, nearest first.
    pub fn downstream(&self, topic: &str) -> Vec<&FlowNode> {
        let start = id(("topic", topic));
        let reached = self.reached(vec![&start], false);
        reached.into_iter().skip(1).filter_map(|id| self.nodes.get(id)).collect()
    }

    /// `ids`, and then the IDs downstream or upstream of them, nearest first.
    fn reached<'a>(&'a self, mut ids: Vec<&'a String>, is_upstream: bool) -> Vec<&'a String> {
        // A node lists only its inputs.
        let mut outputs: BTreeMap<&String, Vec<&String>> = BTreeMap::new();
        if !is_upstream {
            for (to, node) in &self.nodes {
                for from in node.inputs.keys() {
                    outputs.entry(from).or_default().push(to);
                }
            }
        }

        let mut seen: BTreeSet<&String> = ids.iter().copied().collect();
        let mut next = 0;
        while let Some(id) = ids.get(next).copied() {
            let neighbours: Vec<&String> = match self.nodes.get(id) {
                Some(node) if is_upstream => node.inputs.keys().collect(),
                _ => outputs.remove(id).unwrap_or_default(),
            };
            ids.extend(neighbours.into_iter().filter(|it| seen.insert(*it)));
            next += 1;
        }
        ids
    }

    /// Whether an event class gives `topic` its configs.
    pub(crate) fn is_class_topic(&self, topic: &str) -> bool {
        let node = self.nodes.get(&id(("topic", topic)));
        node.is_some_and(|node| node.inputs.values().any(|it| *it == Relation::Class))
    }

    /// Keeps the objects with the name or the ID `name`, and all upstream and downstream of them.
    pub(super) fn focus(&mut self, name: &str) {
        let named = self.nodes.iter().filter(|(id, node)| *id == name || node.name == name);
        let named: Vec<&String> = named.map(|(id, _)| id).collect();
        let reached = [true, false].map(|is_upstream| self.reached(named.clone(), is_upstream));
        let kept: BTreeSet<String> = reached.into_iter().flatten().cloned().collect();
        self.nodes.retain(|id, _| kept.contains(id));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_lookup_table_reaches_every_pipe_view_and_state_topic_behind_it() {
        let topics = ["orders", "users", "sales", "app-state"];
        let mut graph = FlowGraph::default();
        let settings =
            [("from", "orders"), ("to", "sales"), ("step.1", "enrich users by .id as .user")];
        let settings: BTreeMap<String, String> =
            settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let pipe = Pipe::parse("pricing", &settings, keld_connect::KINDS).expect("valid");
        graph.add_pipe(&pipe, &Classes::default(), &topics);
        let view = json!({ "tables": { "s": { "topic": "sales" } }, "application": "app", "is_dropped": false });
        for (name, definition) in [
            ("revenue", json!({ "topic": "revenue", "view": view })),
            ("recent", json!({ "topic": "", "plain_query": "select *\nfrom ORDERS" })),
            ("broken", json!(7)),
        ] {
            graph.add_sql(name, definition.to_string().as_bytes(), &topics);
        }

        let names = |nodes: Vec<&FlowNode>| {
            Vec::from_iter(nodes.iter().map(|it| it.name.as_str())).join(" ")
        };
        assert_eq!(
            names(graph.downstream("users")),
            "pricing pricing-errors sales revenue app-state revenue"
        );
        assert_eq!(names(graph.upstream(("view", "revenue"))), "sales pricing orders users");
        assert_eq!(names(graph.users_of("orders")), "pricing recent");
        assert_eq!(names(graph.users_of("sales")), "pricing revenue");
        assert!(graph.users_of("unknown").is_empty());
        assert_eq!(graph.notes.len(), 1);
        assert_eq!(graph.unparsed, ["SQL definition broken"]);
    }
}
