//! Keeps the term of a pipe's cluster in the comments of its publications, so that one cluster at a
//! time consumes the slot (`docs/design/failover.md#terms`).

use keld_pipes::postgres::literal;

use super::slot::{OwnerLabel, companion_name};
use super::system_catalogs;
use crate::connector_traits::SourceContext;
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;

/// Stores this cluster's claim, and ends the stream of a predecessor that still runs.
///
/// A source checks the label again once it holds the slot. So a predecessor either sees the claim, or holds
/// the slot by now.
pub(super) async fn store_claim(
    ctx: &SourceContext,
    control: &mut PgConnection,
    slot: &str,
    owner: &OwnerLabel,
) -> Result<(), PipeError> {
    if owner.claim.is_empty() {
        return Ok(());
    }
    let mut statements = Vec::new();
    let mut is_labelled = false;
    for name in [slot.to_owned(), companion_name(slot, "inserts")] {
        let publication = system_catalogs::publication(control, &name).await?;
        let label = publication.and_then(|it| OwnerLabel::parse(&it.comment));
        is_labelled |= label.is_some();
        if let Some(label) = label.filter(|it| ctx.fence.claim(&it.claim).is_some()) {
            let (cluster, claim) = (owner.cluster.clone(), owner.claim.clone());
            statements.push(OwnerLabel { cluster, claim, ..label }.statement(&name));
        }
    }
    // Without a claim, two clusters would end each other's streams. A standby server takes no comment.
    if !is_labelled || control.value("SELECT pg_is_in_recovery()").await? == "t" {
        return Ok(());
    }
    if !statements.is_empty() {
        control.rows(&statements.join("; ")).await?;
    }

    // Every start repeats this, in case the last one ended after the comments. Only one node of this
    // cluster runs the source, and a missing privilege only delays the start.
    let terminate = format!(
        "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots \
         WHERE slot_name = {} AND active",
        literal(slot)
    );
    control.attempt(&terminate).await.map(drop)
}
