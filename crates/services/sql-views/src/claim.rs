//! Lets one server or statement at a time rebuild, repair or refresh a view.
//!
//! A claim is a status with the key `<view>:claim/<random>`. Its holder has written it, and has then
//! found no other, so of two that compete at least one withdraws.

use std::time::Duration;

use futures_util::future::BoxFuture;
use keld_sql_engine::{Result, StatementContext};
use keld_transport::timer;

use crate::status::{self, HEARTBEAT_INTERVAL, Status, Statuses};

/// The backoff is random up to this, so that two competitors do not withdraw for ever.
const BACKOFF_MS_MAX: u64 = 1000;

/// Runs `work` once no other process has a claim on the view `name`. If this future is dropped, the
/// claim expires like the status of a killed server.
pub(crate) async fn exclusively<T>(
    context: &StatementContext,
    name: &str,
    work: BoxFuture<'_, Result<T>>,
) -> Result<T> {
    let env = context.client().env();
    let subject = format!("{name}:claim");
    let key = status::key(&subject, &format!("{:016x}", env.random.next_u64()));

    let mut statuses = Statuses::default();
    let mut is_written = false;
    loop {
        statuses.catch_up(context).await?;
        let now_ms = env.clock.wall_ms();
        let is_taken = statuses.of(&subject).any(|(other, it)| *other != key && it.is_live(now_ms));
        match (is_taken, is_written) {
            (false, true) => break,
            (false, false) => renew(context, &key).await?,
            (true, true) => status::write(context, &key, None).await?,
            (true, false) => {}
        }
        is_written = !is_taken;
        if is_taken {
            let backoff = Duration::from_millis(env.random.next_u64() % BACKOFF_MS_MAX);
            timer::sleep(&*env.clock, backoff).await;
        }
    }

    let result = tokio::select! {
        result = work => result,
        result = hold(context, &key) => result,
    };
    // It expires anyway.
    status::write(context, &key, None).await.ok();
    result
}

/// Returns only if the claim cannot be renewed.
async fn hold<T>(context: &StatementContext, key: &str) -> Result<T> {
    loop {
        timer::sleep(&*context.client().env().clock, HEARTBEAT_INTERVAL).await;
        renew(context, key).await?;
    }
}

async fn renew(context: &StatementContext, key: &str) -> Result<()> {
    let status = Status { written_ms: context.client().env().clock.wall_ms(), ..Status::default() };
    status::write(context, key, Some(&status)).await
}
