//! Endpoints for cluster links.

use keld_ops::command_error::Failure;
use keld_ops::links::{self, MirrorSelection};
use keld_ops::topics;

use crate::endpoint::{
    Call, Endpoint, Handled, Param, Params, flag, get, positional, post, reply, reply_with_notes,
};

const LINK: &[Param] = &[positional("link")];
const MIRRORS: &[Param] = &[positional("link"), positional("topic"), flag("dry_run", "--dry-run")];

pub(super) const ENDPOINTS: &[Endpoint] = &[
    get("links", "link list", &[], |call| Box::pin(list(call))),
    get("link", "link describe", LINK, |call| Box::pin(describe(call))),
    post("links/pause", "link pause", MIRRORS, |call| Box::pin(set_paused(call, true))),
    post("links/resume", "link resume", MIRRORS, |call| Box::pin(set_paused(call, false))),
    post("links/promote", "link promote", MIRRORS, |call| Box::pin(promote(call))),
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

async fn set_paused(Call { admin, params }: Call, is_paused: bool) -> Handled {
    if !params.texts("topic").is_empty() {
        return Err(Failure::usage("a link is paused and resumed as a whole: omit `topic`"));
    }
    let link: String = params.required("link")?;
    reply(links::set_paused(&admin, &link, is_paused, params.flag("dry_run")?).await?)
}

async fn promote(Call { admin, params }: Call) -> Handled {
    let (selection, mut notes) = (selection(&params)?, Vec::new());
    let progress = |line| notes.push(line);
    let promoted =
        links::promote(&admin, &selection, None, std::future::pending(), progress).await?;
    notes.extend(promoted.warnings);
    reply_with_notes(promoted.topics, notes)
}

async fn failover(Call { admin, params }: Call) -> Handled {
    let promoted = links::failover(&admin, &selection(&params)?).await?;
    reply_with_notes(promoted.topics, promoted.warnings)
}
