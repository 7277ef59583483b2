//! Finds out whether pipes or views that the user may not read use a topic.
//!
//! A broker reads all definitions with the node's permissions, and responds with counts only.

use std::collections::BTreeMap;

use keld_client::Admin;
use keld_node_requests::{CountTopicUsers, TopicUsers};

use super::graph::FlowGraph;
use crate::command_error::Failure;
use crate::node_requests;

/// The number of pipes and SQL definitions that use each of `topics` although `graph` lacks them.
/// Topics without any are left out. The user needs DELETE on all `topics`.
pub(crate) async fn hidden_users(
    admin: &Admin,
    graph: &FlowGraph,
    topics: &[String],
) -> Result<BTreeMap<String, usize>, Failure> {
    let hidden = graph.hidden;
    if topics.is_empty() || !(hidden.pipes || hidden.views) {
        return Ok(BTreeMap::new());
    }

    let request = CountTopicUsers { topics: topics.to_vec() };
    let metadata = admin.client().refresh_topics([], false).await?;
    let mut failure = Failure::failed("this user may not read them, and no broker can count them");
    for broker in metadata.brokers.keys() {
        match node_requests::ask(admin, *broker, &request).await {
            Ok(Some(Some(counts))) => {
                let counts = counts.into_iter().map(|(topic, users)| {
                    let pipes = if hidden.pipes { users.pipes } else { 0 };
                    (topic, pipes + if hidden.views { users.views } else { 0 })
                });
                return Ok(counts.filter(|(_, count)| *count > 0).collect());
            }
            Ok(_) => {}
            Err(error) if error.is_topic_denied() => return Err(error.into()),
            Err(error) => failure = error.into(),
        }
    }
    Err(failure)
}

/// The users of each topic of `request` in `graph`.
pub(super) fn count(graph: &FlowGraph, request: &CountTopicUsers) -> BTreeMap<String, TopicUsers> {
    let by_topic = graph.users_by_topic();
    let of_topic = |topic: &String| {
        let users = by_topic.get(topic.as_str()).map(Vec::as_slice).unwrap_or_default();
        let pipes = users.iter().filter(|it| it.kind == "pipe").count();
        (topic.clone(), TopicUsers { pipes, views: users.len() - pipes })
    };
    request.topics.iter().map(of_topic).collect()
}
