//! `keld cluster slow`: the slowest requests of the last hour with their latency breakdown.

use keld_client::Admin;
use serde_json::json;

use keld_ops::failure::Outcome;
use keld_ops::moment;
use keld_ops::slow::slowest;
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};

pub(super) async fn run(console: &mut Terminal, admin: &Admin, form: Form) -> Outcome {
    let requests = slowest(admin).await?;
    if form == Form::Json {
        console.report(&requests);
        return Ok(());
    }
    if requests.is_empty() {
        console.line("no request took 1 ms or more in the last hour");
        return Ok(());
    }
    let now = moment::now(admin.client().env().clock.wall_ms());
    let mut rows =
        Rows::new(&["took_ms", "api", "spent", "client", "user", "host", "topics", "at", "broker"]);
    for request in requests {
        rows.push(vec![
            json!(request.took_ms),
            json!(request.api),
            json!(request.breakdown()),
            json!(Some(&request.client).filter(|client| !client.is_empty())),
            json!(request.user),
            json!(request.host),
            json!(request.topics),
            json!(moment::shown(request.at_ms, &now)),
            json!(request.broker),
        ]);
    }
    rows.print(console, form);
    Ok(())
}
