//! Endpoints that read and change configs.

use keld_client::Admin;
use keld_ops::configs::{self, AlterRequest};

use crate::endpoint_definition::{
    Call, Endpoint, Handled, Param, flag, get, positional, post, reply, reply_with_notes,
};

const GET: &[Param] = &[positional("resource"), flag("all", "--all")];
const NAME: &[Param] = &[positional("name")];
const SET: &[Param] = &[positional("resource"), positional("settings")];
const UNSET: &[Param] = &[positional("resource"), positional("names")];

pub(super) const ENDPOINTS: &[Endpoint] = &[
    get("settings", "config get", GET, |call| Box::pin(list(call))),
    get("settings/meaning", "config explain", NAME, |call| Box::pin(explain(call))).offline(),
    post("settings/set", "config set", SET, |call| Box::pin(set(call))),
    post("settings/unset", "config unset", UNSET, |call| Box::pin(unset(call))),
];

async fn list(Call { admin, params }: Call) -> Handled {
    let resource = configs::parse_resource(&params.required::<String>("resource")?)?;
    reply(configs::get(&admin, &resource, params.flag("all")?).await?)
}

async fn explain(call: Call) -> Handled {
    reply(configs::explain(&call.params.required::<String>("name")?)?)
}

async fn set(Call { admin, params }: Call) -> Handled {
    let resource: String = params.required("resource")?;
    alter(&admin, AlterRequest::set(&resource, &params.non_empty("settings")?)?).await
}

async fn unset(Call { admin, params }: Call) -> Handled {
    let resource: String = params.required("resource")?;
    alter(&admin, AlterRequest::unset(&resource, params.non_empty("names")?)?).await
}

async fn alter(admin: &Admin, request: AlterRequest) -> Handled {
    let altered = configs::alter(admin, request).await?;
    reply_with_notes(&altered, altered.warning.iter().cloned().collect())
}
