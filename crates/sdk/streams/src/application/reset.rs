//! The safe way to start an application over, for error messages.
//!
//! Deleting only the state restarts every aggregate from zero, and deleting only the group counts
//! every record twice. So does a reset that omits an input, which is why the command is complete.

use super::Settings;
use crate::topology_graph::{Plan, Topic};
use std::collections::BTreeSet;

/// The end of a sentence that begins with "To start over, ".
pub(super) fn advice(plan: &Plan, settings: &Settings) -> String {
    let inputs = plan.readers.iter().filter_map(|reader| match &reader.topic {
        Topic::External(name) => Some(name.as_str()),
        Topic::Repartition(_) => None,
    });
    let inputs = inputs.collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(",");
    let servers: Vec<String> = settings.client.bootstrap.iter().map(ToString::to_string).collect();

    format!(
        "stop all instances and run `keld kafka-streams-application-reset --bootstrap-server {} \
         --application-id {} --input-topics {inputs}`, which deletes the state and rewinds the inputs",
        servers.join(","),
        settings.application
    )
}
