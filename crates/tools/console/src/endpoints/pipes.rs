//! Endpoints for pipes. A pipe is always given by name and settings, so no local file is read.

use keld_http::access::{AclOperation, Rule};
use keld_ops::command_error::Failure;
use keld_ops::pipes::{self, Explanation, NewPipe};
use keld_ops::text_formatting::shell_quote;

use crate::endpoint_definition::{
    Call, Endpoint, Handled, Param, flag, get, positional, post, redacted, reply, reply_with_notes,
};

const PIPE: &[Param] = &[positional("pipe")];
const CONFIG: Param =
    redacted("config", |pair| format!("--config={}", shell_quote(&pipes::redact_pair(pair))));
const CREATE: &[Param] = &[positional("pipe"), CONFIG, flag("replace", "--replace")];
const TEST: &[Param] = &[positional("pipe"), CONFIG, redacted("sample", |_| "< SAMPLE".to_owned())];

/// The permission required to create a pipe (built-in connector). The console checks it itself
/// before it validates or tests a pipe, because those write nothing and so no broker would check
/// it.
const MAY_CREATE: Rule = Rule::Topic(AclOperation::Write, pipes::TOPIC);

pub(super) const ENDPOINTS: &[Endpoint] = &[
    get("pipes", "pipe list", &[], |call| Box::pin(list(call))),
    get("pipe", "pipe explain", PIPE, |call| Box::pin(explain(call))),
    post("pipes/create", "pipe create --named", CREATE, |call| Box::pin(create(call))),
    get("pipes/connectors", "pipe explain", &[], |_| Box::pin(connectors())).offline(),
    post("pipes/validate", "pipe create --named", CREATE, |call| Box::pin(validate(call)))
        .requiring(MAY_CREATE),
    post("pipes/test", "pipe test", TEST, |call| Box::pin(test(call))).requiring(MAY_CREATE),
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

async fn connectors() -> Handled {
    reply(pipes::connector_forms())
}

fn new_pipe(call: &Call) -> Result<NewPipe, Failure> {
    let name = name(call)?;
    let settings = pipes::parse_settings(call.params.texts("config"))?;
    if settings.is_empty() {
        return Err(Failure::failed(format!("pipe {name} has no settings"))
            .with_hint("add at least a source or a sink, such as source=http"));
    }
    Ok(NewPipe { name, settings, replace: call.params.flag("replace")? })
}

async fn validate(call: Call) -> Handled {
    reply(pipes::validate(&call.admin, new_pipe(&call)?).await?)
}

async fn test(call: Call) -> Handled {
    let settings = pipes::parse_settings(call.params.texts("config"))?;
    let sample: String = call.params.optional("sample")?.unwrap_or_default();
    reply(pipes::test_sample(&call.admin, &name(&call)?, settings, &sample).await?)
}

async fn create(call: Call) -> Handled {
    let mut pipe = new_pipe(&call)?;
    pipes::keep_secrets(&call.admin, &mut pipe).await?;
    let created = pipes::create(&call.admin, pipe).await?;
    reply_with_notes(
        &created,
        created.hint.into_iter().map(str::to_owned).chain(created.notes.clone()).collect(),
    )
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
