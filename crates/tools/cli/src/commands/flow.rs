//! `keld flow`: shows how records flow through topics, pipes, views and groups.

use clap::Args;
use keld_env::Env;
use keld_ops::command_error::Outcome;
use keld_terminal::output::{OutputFormat, ReportTable};
use keld_terminal::stdio::Terminal;
use serde_json::json;

use super::{Connect, OutputArgs};

pub(super) const EXAMPLES: &str = "\
Examples:
  keld flow                      # every topic, pipe, view and group, with its inputs
  keld flow orders               # everything upstream and downstream of orders";

#[derive(Debug, Args)]
pub(super) struct Flow {
    /// Show only the flows through this topic, pipe, view or group.
    name: Option<String>,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: OutputArgs,
}

pub(super) async fn run(terminal: &mut Terminal, env: &Env, flow: Flow) -> Outcome {
    let graph = keld_ops::flow::read(&flow.connect.admin(env)?, flow.name.as_deref()).await?;
    if flow.shown.form() == OutputFormat::Json {
        terminal.report(&graph);
        return Ok(());
    }

    let mut table = ReportTable::new(&["object", "inputs", "state", "lag", "errors", "problem"]);
    for (id, node) in graph.nodes.iter().filter(|(_, node)| node.kind != "source") {
        let inputs: Vec<_> = node.inputs.keys().collect();
        table.push(vec![
            json!(id),
            json!(inputs),
            json!(node.state),
            json!(node.lag),
            json!(node.errors),
            json!(node.problem),
        ]);
    }
    table.print(terminal, OutputFormat::Table);
    graph.notes.iter().for_each(|note| terminal.error(format!("note: {note}")));
    Ok(())
}
