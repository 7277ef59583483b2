//! Endpoints for the schema registry.

use keld_ops::command_error::Failure;
use keld_ops::embedded_schema_registry::SchemaRegistry;
use keld_ops::subjects::{self, NewSchema, Reference};

use crate::endpoint_definition::{
    Call, Endpoint, Handled, Param, Params, get, option, positional, post, reply, stdin,
};

const SUBJECT: &[Param] = &[positional("subject")];
const DIFF: &[Param] = &[positional("subject"), positional("from"), positional("to")];
const SCHEMA: &[Param] = &[
    positional("subject"),
    stdin("schema"),
    option("format", "--format"),
    option("reference", "--reference"),
];
const VERSION: &[Param] = &[positional("subject"), positional("version")];
const LEVEL: &[Param] = &[option("subject", "--subject")];
const SET_LEVEL: &[Param] = &[positional("level"), option("subject", "--subject")];

pub(super) const ENDPOINTS: &[Endpoint] = &[
    get("subjects", "schema list", &[], |call| Box::pin(list(call))),
    get("versions", "schema versions", SUBJECT, |call| Box::pin(versions(call))),
    get("template", "schema template", SUBJECT, |call| Box::pin(template(call))),
    get("differences", "schema diff", DIFF, |call| Box::pin(diff(call))),
    get("level", "schema config", LEVEL, |call| Box::pin(compatibility_level(call, None))),
    post("schemas/check", "schema check", SCHEMA, |call| Box::pin(check(call))),
    post("schemas/register", "schema register", SCHEMA, |call| Box::pin(register(call))),
    post("schemas/delete", "schema delete", VERSION, |call| Box::pin(delete(call))),
    post("schemas/level", "schema config", SET_LEVEL, |call| Box::pin(set_level(call))),
];

async fn registry(call: &Call) -> Result<SchemaRegistry, Failure> {
    SchemaRegistry::connect(call.admin.client()).await
}

fn new_schema(params: &Params) -> Result<NewSchema, Failure> {
    let references = params.texts("reference").iter().map(|text| Reference::parse(text));
    Ok(NewSchema {
        subject: params.required("subject")?,
        text: params.optional("schema")?.unwrap_or_default(),
        format: params.required("format")?,
        references: references.collect::<Result<_, _>>()?,
    })
}

async fn list(call: Call) -> Handled {
    reply(subjects::list(&registry(&call).await?, false).await?)
}

async fn versions(call: Call) -> Handled {
    let subject: String = call.params.required("subject")?;
    reply(subjects::versions(&registry(&call).await?, &subject).await?)
}

/// Responds with JSON as text, so that the page keeps every digit, or with null without a schema.
async fn template(call: Call) -> Handled {
    let subject: String = call.params.required("subject")?;
    reply(keld_ops::records::template(call.admin.client(), &subject).await?)
}

async fn diff(call: Call) -> Handled {
    let subject: String = call.params.required("subject")?;
    let from: String = call.params.required("from")?;
    let to = call.params.optional("to")?.unwrap_or_else(|| "latest".to_owned());
    reply(registry(&call).await?.compare(&subject, &from, &to).await?)
}

async fn check(call: Call) -> Handled {
    let schema = new_schema(&call.params)?;
    reply(subjects::check(&registry(&call).await?, &schema).await?)
}

async fn register(call: Call) -> Handled {
    let schema = new_schema(&call.params)?;
    reply(subjects::register(&registry(&call).await?, &schema).await?)
}

async fn delete(call: Call) -> Handled {
    let subject: String = call.params.required("subject")?;
    let version: Option<String> = call.params.optional("version")?;
    reply(subjects::delete(&registry(&call).await?, &subject, version.as_deref(), false).await?)
}

async fn set_level(call: Call) -> Handled {
    let level = call.params.optional("level")?;
    compatibility_level(call, level).await
}

/// Sets the Schema Registry compatibility level if `level` is given, and otherwise reads it.
async fn compatibility_level(call: Call, level: Option<String>) -> Handled {
    let subject: Option<String> = call.params.optional("subject")?;
    let registry = registry(&call).await?;
    reply(subjects::compatibility_level(&registry, subject.as_deref(), level.as_deref()).await?)
}
