//! Changes the Iceberg tables of a pipe.

use keld_connect::{ColumnRename, rename_table_column};
use keld_env::Env;
use keld_pipes::{Pipe, PipeDirection};

pub use keld_connect::RenamedColumn;

use crate::command_error::Failure;

/// Renames a column in the table of `topic`, or else in each table that `pipe` writes. A table that
/// already has the new name is left as it is, so the call can be repeated after a failure.
pub async fn rename_column(
    env: &Env,
    pipe: &Pipe,
    topic: Option<String>,
    (from, to): (&str, &str),
) -> Result<Vec<RenamedColumn>, Failure> {
    let PipeDirection::Out { from: topics, .. } = &pipe.way else {
        return Err(Failure::failed(format!("pipe {} is a source and has no table", pipe.name)));
    };
    if topic.is_none() && pipe.topic_patterns().next().is_some() {
        return Err(Failure::failed(format!("pipe {} has a pattern in `from`", pipe.name))
            .with_hint("name each table's topic with --topic"));
    }
    let mut renamed = Vec::new();
    for topic in topic.map_or_else(|| topics.clone(), |topic| vec![topic]) {
        let rename = ColumnRename { topic, from: from.to_owned(), to: to.to_owned() };
        let result = rename_table_column(env, pipe, &rename).await;
        renamed.push(result.map_err(|error| Failure::failed(error.to_string()))?);
    }
    Ok(renamed)
}
