//! Gets a topic's definition from a broker, for a user who may read the topic but not the definitions.
//!
//! Without it, such a user would see every version of a view's rows, and other types.

use keld_client::ClientError;
use keld_node_requests::DescribeSqlTable;
use serde_json::Value;

use crate::definitions::{self, Definitions, View};
use crate::{ErrorKind, Result, StatementContext};

/// The definition that is named after `topic`, if there is one. A view has no query and no inputs.
pub(super) async fn of_topic(context: &StatementContext, topic: &str) -> Result<Definitions> {
    let Some(json) = ask(context, topic).await? else { return Ok(Definitions::new()) };
    let parse = || {
        let mut definition: Value = serde_json::from_str(&json)?;
        if let Value::Object(shown) = definition["view"].take()
            && let Value::Object(mut view) = serde_json::to_value(View::default())?
        {
            view.extend(shown);
            definition["view"] = view.into();
        }
        serde_json::from_value(definition)
    };
    let definition = parse().map_err(|error: serde_json::Error| {
        ErrorKind::Data
            .error(format!("the definition of {topic} is invalid: {error}"))
            .with_hint("upgrade keld-sql if a newer version wrote it")
    })?;
    Ok([(topic.to_owned(), definition)].into())
}

async fn ask(context: &StatementContext, topic: &str) -> Result<Option<String>> {
    let client = context.client();
    let request = DescribeSqlTable { topic: topic.to_owned() };
    let mut failure = None;
    for broker in client.refresh_topics([], false).await?.brokers.keys() {
        let deadline = client.env().clock.monotonic() + client.config().request_timeout;
        match context.admin().node_request(*broker, &request, deadline).await {
            Ok(Ok(json)) => return Ok(json),
            Ok(Err(reason)) => {
                let message = format!("broker {broker} cannot read the SQL definitions: {reason}");
                failure = Some(ErrorKind::Cluster.error(message));
            }
            Err(ClientError::Unsupported { .. }) => {}
            Err(error) => failure = Some(error.into()),
        }
    }

    if let Some(failure) = failure {
        return Err(failure);
    }
    context.progress().notice(format!(
        "declared tables and views are read as plain topics, because you lack Read on topic {}, \
         which brokers of Apache Kafka and Keld 0.5 need",
        definitions::TOPIC
    ));
    Ok(None)
}
