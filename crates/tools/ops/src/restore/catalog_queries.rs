//! Queries Keld brokers about the restore catalog: the metadata and offsets that a cluster saves in
//! its object store, so that it can be rebuilt from there.

use std::time::Duration;

use futures_util::future::join_all;
use keld_catalog::{
    AdoptionStatus, CatalogQuery, CatalogResponse, Plan, PlanRequest, Problem, Source,
};
use keld_client::Admin;
use keld_types::BrokerId;

use crate::command_error::{Failure, Outcome};
use crate::progress_reporter::{Monitor, PhaseProgress};

/// The interval at which a restore polls a broker for a result that is not ready yet.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Lists the restore catalogs in the brokers' object store, newest first. A restore catalog holds
/// the metadata and offsets from which a cluster can be rebuilt.
pub async fn sources(admin: &Admin, monitor: &mut dyn Monitor) -> Result<Vec<Source>, Failure> {
    match ask_any(admin, &CatalogQuery::Sources, monitor).await? {
        CatalogResponse::Sources(sources) => Ok(sources),
        _other => Err(unsupported()),
    }
}

/// Makes every broker write its part of the restore catalog to the object store now. The catalog
/// holds the metadata and offsets from which the cluster can be rebuilt.
pub async fn flush(admin: &Admin, monitor: &mut dyn Monitor) -> Outcome {
    // The first broker writes the mark, which should see the others' copies.
    for broker in brokers(admin).await?.into_iter().rev() {
        ask(admin, broker, &CatalogQuery::Flush, monitor).await?;
    }
    Ok(())
}

pub(super) async fn plan(
    admin: &Admin,
    request: &PlanRequest,
    monitor: &mut dyn Monitor,
) -> Result<Plan, Failure> {
    match ask_any(admin, &CatalogQuery::Plan(request.clone()), monitor).await? {
        CatalogResponse::Plan(plan) => Ok(*plan),
        _other => Err(unsupported()),
    }
}

/// Makes this cluster the owner of its key prefix in the object store, and so the only cluster that
/// writes there. Sends the request to every broker, because each one remembers which cluster owns
/// the prefix.
pub(super) async fn take_over(admin: &Admin, monitor: &mut dyn Monitor) -> Outcome {
    for broker in brokers(admin).await? {
        ask(admin, broker, &CatalogQuery::TakeOver, monitor).await?;
    }
    Ok(())
}

/// Asks the brokers for the status of each partition that is being restored from the object store.
/// A broker that does not respond is left out.
pub(super) async fn adoptions(admin: &Admin, retry: bool) -> Result<Vec<AdoptionStatus>, Failure> {
    let name = CatalogQuery::Adoptions { retry }.to_string();
    let requests = brokers(admin).await?.into_iter().map(|id| admin.describe_lines(id, &name));
    let mut all = Vec::new();
    for lines in join_all(requests).await.into_iter().flatten() {
        match CatalogResponse::parse(&lines) {
            Some(CatalogResponse::Adoptions(statuses)) => all.extend(statuses),
            Some(CatalogResponse::Failed(problem)) => return Err(failure(problem)),
            _other => return Err(unsupported()),
        }
    }
    Ok(all)
}

/// The ids of the live brokers, ascending.
pub(super) async fn brokers(admin: &Admin) -> Result<Vec<BrokerId>, Failure> {
    let metadata = admin.client().refresh_topics([], false).await?;
    Ok(metadata.brokers.keys().copied().collect())
}

pub(super) fn failure(problem: Problem) -> Failure {
    Failure::failed(problem.message).with_hint(problem.hint)
}

async fn ask_any(
    admin: &Admin,
    query: &CatalogQuery,
    monitor: &mut dyn Monitor,
) -> Result<CatalogResponse, Failure> {
    let first = brokers(admin).await?.first().copied();
    ask(
        admin,
        first.ok_or_else(|| Failure::failed("the cluster has no live broker"))?,
        query,
        monitor,
    )
    .await
}

/// Sends `broker` a `query` about the restore catalog (the cluster metadata saved in the object
/// store), and repeats it until the result is ready. The wait is bounded, because each of the
/// broker's requests to the object store has a deadline.
async fn ask(
    admin: &Admin,
    broker: BrokerId,
    query: &CatalogQuery,
    monitor: &mut dyn Monitor,
) -> Result<CatalogResponse, Failure> {
    let (name, clock) = (query.to_string(), &admin.client().env().clock);
    monitor.start_phase();
    loop {
        let lines = admin.describe_lines(broker, &name).await?;
        match CatalogResponse::parse(&lines).ok_or_else(unsupported)? {
            CatalogResponse::Working { total: 0, .. } => {}
            CatalogResponse::Working { done, total } => {
                let label = "reading the store";
                monitor.progress(PhaseProgress { label, done, total, bytes: None });
            }
            CatalogResponse::Failed(problem) => return Err(failure(problem)),
            response => return Ok(response),
        }
        clock.sleep_until(clock.monotonic() + POLL_INTERVAL).await;
    }
}

fn unsupported() -> Failure {
    Failure::failed("the brokers cannot restore from an object store").with_hint(
        "run this version of Keld on every broker; `keld topic load` restores from a file",
    )
}
