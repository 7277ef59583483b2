//! Endpoints for dashboards. The page runs their queries through `api/sql`.

use keld_ops::dashboards;
use keld_ops::shared_reports::Done;

use crate::endpoint_definition::{
    Call, Endpoint, Handled, Param, flag, get, positional, post, reply, stdin,
};

const NAME: &[Param] = &[positional("name")];
const CREATE: &[Param] = &[positional("name"), stdin("text"), flag("replace", "--replace")];

pub(super) const ENDPOINTS: &[Endpoint] = &[
    get("dashboards", "dashboard list", &[], |call| Box::pin(list(call))),
    get("dashboard", "dashboard get", NAME, |call| Box::pin(read(call))),
    post("dashboards/create", "dashboard create", CREATE, |call| Box::pin(create(call))),
    post("dashboards/delete", "dashboard delete", NAME, |call| Box::pin(delete(call))),
];

async fn list(call: Call) -> Handled {
    reply(dashboards::list(&call.admin).await?)
}

async fn read(Call { admin, params }: Call) -> Handled {
    reply(dashboards::get(&admin, &params.required::<String>("name")?).await?)
}

async fn create(Call { admin, params }: Call) -> Handled {
    let name: String = params.required("name")?;
    let text: String = params.required("text")?;
    dashboards::create(&admin, &name, &text, params.flag("replace")?).await?;
    reply(Done::new(format!("saved dashboard {name}")))
}

async fn delete(Call { admin, params }: Call) -> Handled {
    let name: String = params.required("name")?;
    dashboards::delete(&admin, &name).await?;
    reply(Done::new(format!("deleted dashboard {name}")))
}
