//! Endpoints for pipes. A pipe is always given by name and settings, so no local file is read.

use keld_ops::command_error::Failure;
use keld_ops::pipes::{self, Explanation, NewPipe};

use crate::endpoint::{
    Call, Endpoint, Handled, Param, flag, get, option, positional, post, reply, reply_with_notes,
};

const PIPE: &[Param] = &[positional("pipe")];
const CREATE: &[Param] =
    &[positional("pipe"), option("config", "--config"), flag("replace", "--replace")];

pub(super) const ENDPOINTS: &[Endpoint] = &[
    get("pipes", "pipe list", &[], |call| Box::pin(list(call))),
    get("pipe", "pipe explain", PIPE, |call| Box::pin(explain(call))),
    post("pipes/create", "pipe create --named", CREATE, |call| Box::pin(create(call))),
    post("pipes/pause", "pipe pause", PIPE, |call| Box::pin(pause(call))),
    post("pipes/resume", "pipe resume", PIPE, |call| Box::pin(resume(call))),
    post("pipes/delete", "pipe delete", PIPE, |call| Box::pin(delete(call))),
];

fn name(call: &Call) -> Result<String, Failure> {
    call.params.required("pipe")
}

async fn list(call: Call) -> Handled {
    reply(pipes::list(&call.admin).await?)
}

async fn explain(call: Call) -> Handled {
    match pipes::explain(&call.admin, &name(&call)?).await? {
        Explanation::Pipe(details) => reply(details),
        Explanation::Connectors(docs) => match &docs[..] {
            [doc] => reply(doc),
            source_and_sink => reply(source_and_sink),
        },
    }
}

async fn create(call: Call) -> Handled {
    let name = name(&call)?;
    let settings = pipes::parse_settings(call.params.texts("config"))?;
    if settings.is_empty() {
        return Err(Failure::failed(format!("pipe {name} has no settings"))
            .with_hint("add at least a source or a sink, such as source=http"));
    }
    let pipe = NewPipe { name, settings, replace: call.params.flag("replace")? };
    let created = pipes::create(&call.admin, pipe).await?;
    reply_with_notes(&created, created.hint.into_iter().map(str::to_owned).collect())
}

async fn pause(call: Call) -> Handled {
    reply(pipes::pause(&call.admin, &name(&call)?).await?)
}

async fn resume(call: Call) -> Handled {
    reply(pipes::resume(&call.admin, &name(&call)?).await?)
}

async fn delete(call: Call) -> Handled {
    reply(pipes::delete(&call.admin, &name(&call)?).await?)
}
