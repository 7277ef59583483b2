//! Endpoints for cluster links.

use std::time::Duration;

use keld_config::Properties;
use keld_ops::command_error::Failure;
use keld_ops::links::{self, MirrorSelection, NewLink, PromoteOptions, SourceSecurity};
use keld_ops::topics;

use crate::endpoint_definition::{
    Call, Endpoint, Handled, Param, Params, flag, get, option, positional, post, redacted, reply,
    reply_with_notes,
};

const LINK: &[Param] = &[positional("link")];
const DRY_RUN: Param = flag("dry_run", "--dry-run");
const MIRRORS: &[Param] = &[positional("link"), positional("topic"), DRY_RUN];
const PROMOTE: &[Param] = &[
    positional("link"),
    positional("topic"),
    option("timeout", "--timeout"),
    flag("accept_loss", "--accept-loss"),
    DRY_RUN,
];
const DELETE: &[Param] = &[positional("link"), DRY_RUN];
const CREATE: &[Param] = &[
    positional("link"),
    option("from", "--from"),
    security("tls"),
    security("ca_certificates"),
    security("certificate"),
    security("key"),
    security("mechanism"),
    security("username"),
    security("password"),
    option("topics", "--topics"),
    option("exclude", "--exclude"),
    option("groups", "--groups"),
    option("acls", "--acls"),
    option("prefix", "--prefix"),
    option("replication_factor", "--replication-factor"),
    flag("pipes", "--pipes"),
    flag("unseen", "--unseen"),
    DRY_RUN,
];

/// Declares a secret TLS or SASL parameter for connecting to a link's source cluster. The
/// equivalent CLI command shows `--from-config=source.properties` in place of its value.
const fn security(name: &'static str) -> Param {
    redacted(name, |_| "--from-config=source.properties".to_owned())
}

pub(super) const ENDPOINTS: &[Endpoint] = &[
    get("links", "link list", &[], |call| Box::pin(list(call))),
    get("link", "link describe", LINK, |call| Box::pin(describe(call))),
    get("link/drill", "link drill", LINK, |call| Box::pin(drill(call))),
    post("links/create", "link create", CREATE, |call| Box::pin(create(call))),
    post("links/delete", "link delete", DELETE, |call| Box::pin(delete(call))),
    post("links/pause", "link pause", MIRRORS, |call| Box::pin(set_paused(call, true))),
    post("links/resume", "link resume", MIRRORS, |call| Box::pin(set_paused(call, false))),
    post("links/promote", "link promote", PROMOTE, |call| Box::pin(promote(call))),
    post("links/failover", "link failover", MIRRORS, |call| Box::pin(failover(call))),
];

fn selection(params: &Params) -> Result<MirrorSelection, Failure> {
    Ok(MirrorSelection {
        link: params.required("link")?,
        topics: topics::names(params.texts("topic"))?,
        dry_run: params.flag("dry_run")?,
    })
}

async fn list(call: Call) -> Handled {
    reply(links::list(&call.admin).await?)
}

async fn describe(Call { admin, params }: Call) -> Handled {
    reply(links::describe(&admin, &params.required::<String>("link")?).await?)
}

async fn drill(Call { admin, params }: Call) -> Handled {
    reply(links::drill(&admin, &params.required::<String>("link")?).await?)
}

async fn create(Call { admin, params }: Call) -> Handled {
    let text_or = |name: &str, default: &str| {
        params.optional::<String>(name).map(|text| text.unwrap_or_else(|| default.to_owned()))
    };
    let text = |name: &str| text_or(name, "");
    let link = NewLink {
        link: params.required("link")?,
        from: Some(params.required("from")?),
        source_properties: Properties::new(),
        topics: text_or("topics", "*")?,
        exclude: text("exclude")?,
        groups: text_or("groups", "*")?,
        acls: text("acls")?,
        prefix: text("prefix")?,
        has_pipes: params.flag("pipes")?,
        replication_factor: params.optional("replication_factor")?,
        skip_source_check: params.flag("unseen")?,
        dry_run: params.flag("dry_run")?,
    };
    let security = SourceSecurity {
        tls: params.flag("tls")?,
        ca_certificates: text("ca_certificates")?,
        certificate: text("certificate")?,
        key: text("key")?,
        mechanism: text("mechanism")?,
        username: text("username")?,
        password: text("password")?,
    };
    let created = links::create_for_remote_user(&admin, link, &security).await?;
    reply_with_notes(created.mirrors, created.warnings)
}

async fn delete(Call { admin, params }: Call) -> Handled {
    let link: String = params.required("link")?;
    reply(links::delete(&admin, &link, params.flag("dry_run")?).await?)
}

async fn set_paused(Call { admin, params }: Call, is_paused: bool) -> Handled {
    if !params.texts("topic").is_empty() {
        return Err(Failure::usage("a link is paused and resumed as a whole: omit `topic`"));
    }
    let link: String = params.required("link")?;
    reply(links::set_paused(&admin, &link, is_paused, params.flag("dry_run")?).await?)
}

async fn promote(Call { admin, params }: Call) -> Handled {
    let (selection, mut notes) = (selection(&params)?, Vec::new());
    let timeout = params.optional::<u32>("timeout")?.map(|it| Duration::from_secs(it.into()));
    let options = PromoteOptions { timeout, accepts_loss: params.flag("accept_loss")? };
    let progress = |line| notes.push(line);
    let promoted =
        links::promote(&admin, &selection, options, std::future::pending(), progress).await?;
    notes.extend(promoted.warnings);
    reply_with_notes(promoted.topics, notes)
}

async fn failover(Call { admin, params }: Call) -> Handled {
    let promoted = links::failover(&admin, &selection(&params)?).await?;
    reply_with_notes(promoted.topics, promoted.warnings)
}
