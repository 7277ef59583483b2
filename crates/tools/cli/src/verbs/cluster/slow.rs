//! `keld cluster slow`: the slowest requests of the last hour with their latency breakdown.

use keld_client::Admin;
use serde_json::{Value, json};

use keld_ops::failure::Outcome;
use keld_ops::moment;
use keld_ops::slow::{slowest, spent};
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};

pub(super) async fn run(console: &mut Terminal, admin: &Admin, form: Form) -> Outcome {
    admin.client().refresh_topics([], false).await?;
    let requests = slowest(admin).await?;
    if form == Form::Json {
        console.json(requests.into());
        return Ok(());
    }
    if requests.is_empty() {
        console.line("no request of the last hour took a millisecond");
        return Ok(());
    }
    let now = moment::now(admin.client().env().clock.wall_ms());
    let mut rows =
        Rows::new(&["took_ms", "api", "spent", "client", "user", "host", "topics", "at", "broker"]);
    for request in requests {
        let of = |name: &str| request[name].clone();
        let text = |name: &str| match &request[name] {
            Value::String(text) if text.is_empty() => Value::Null,
            other => other.clone(),
        };
        let at = moment::shown(request["at_ms"].as_i64().unwrap_or_default(), &now);
        rows.push(vec![
            of("took_ms"),
            of("api"),
            json!(spent(&request)),
            text("client"),
            of("user"),
            of("host"),
            of("topics"),
            json!(at),
            of("broker"),
        ]);
    }
    rows.print(console, form);
    Ok(())
}
