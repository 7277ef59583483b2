//! Erases the records of keys or of a condition from a topic, and from every topic and view that they
//! have reached (`docs/design/erasure.md`). The keys and the condition never leave this process: the
//! brokers get only offsets.

mod change_events;
mod confirmation;
mod derivation;
mod dropped_views;
mod hidden_copies;
mod lists;
mod other_copies;
mod plan;
mod replaced;
mod report;
mod scan;
mod views;
mod walk;

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use keld_client::Admin;
pub use keld_node_requests::CopyCounts;

pub use self::change_events::ErasedRows;
pub use self::confirmation::forget_mirror;
pub use self::hidden_copies::count_copies;
pub use self::plan::ErasePlan;
pub use self::replaced::ReplacedRecords;
pub(crate) use self::replaced::erasure_status;
pub use self::report::{EraseReport, OtherTopic, PartitionErasure};
use self::views::ViewErasure;
pub use self::views::{CurrentRows, ViewCleaning};
pub(crate) use self::views::{await_rebuilt, rebuild_effect};
pub(super) use self::walk::Walk;
pub use super::pipe_routes::forget_copy;
use crate::command_error::Failure;
use crate::progress_reporter::Monitor;
use crate::search::Search;

/// The records to erase.
#[derive(Debug)]
pub enum Selection {
    /// The records with one of these keys.
    Keys(BTreeSet<Bytes>),
    /// The records that match. In a compacted topic, all records of their keys.
    Condition(Search),
    /// All records of a purged topic.
    All,
    /// The records of a view's topic that are not its current rows.
    ReplacedRows(CurrentRows),
    /// The older change events of rows whose newest one is erased.
    OlderEvents(ErasedRows),
    /// The earlier output that a replay has replaced.
    Replayed(ReplacedRecords),
}

/// The options for the erasure of each topic.
#[derive(Clone, Copy, Debug)]
pub struct EraseOptions {
    /// Whether the deleted topics of the same name are purged.
    pub purges_deleted: bool,
    /// Whether to erase a delete that a pipe or a view has not read.
    pub allows_unread_deletes: bool,
    /// How long to wait for a broker that makes no progress.
    pub timeout: Duration,
}

/// One run of `keld topic erase`.
#[derive(Debug)]
pub struct Erasure<'a> {
    /// The client.
    pub admin: &'a Admin,
    /// The records to erase.
    pub selection: &'a Selection,
    /// The result of the search for them in the named topic.
    pub plan: &'a ErasePlan,
    /// The options for each topic.
    pub options: EraseOptions,
    /// The views to rebuild.
    pub cleaning: ViewCleaning,
    /// The IDs of the copies that the user has dealt with.
    pub confirmed: &'a [String],
}

impl Erasure<'_> {
    /// Searches all copies, and changes nothing.
    pub fn preview<'a>(
        &'a self,
        monitor: &'a mut dyn Monitor,
    ) -> BoxFuture<'a, Result<EraseReport, Failure>> {
        Box::pin(self.run(None, monitor))
    }

    /// Erases the records in the topic and in the copies, and waits for the brokers' confirmations.
    pub fn execute<'a>(
        &'a self,
        monitor: &'a mut dyn Monitor,
    ) -> BoxFuture<'a, Result<EraseReport, Failure>> {
        Box::pin(self.run(Some(self.options), monitor))
    }

    async fn run(
        &self,
        options: Option<EraseOptions>,
        monitor: &mut dyn Monitor,
    ) -> Result<EraseReport, Failure> {
        let Self { admin, selection, plan, cleaning, confirmed, .. } = *self;
        let topic = plan.topic();
        if let Some(options) = options {
            plan.check(admin, options).await?;
        }
        let sources = other_copies::purge_renamed_sources(admin, topic, options.is_some(), monitor);
        let sources = Box::pin(sources).await;
        let mut walk = Box::pin(Walk::new(admin, selection, options)).await?;

        // The topic goes first, so that its readers cannot copy the records behind the search.
        let mut report = match options {
            Some(options) => Box::pin(plan.execute(admin, options, monitor)).await?,
            None => Box::pin(plan.preview(admin, monitor)).await,
        };
        walk.start(plan, &report).await;
        Box::pin(walk.run(monitor)).await;

        // After a restore, the topic is confirmed only once those that share its segments are erased.
        if let Some(options) = options.filter(|_| walk.has_copies()) {
            if !report.outstanding.is_empty() {
                let again = Box::pin(ErasePlan::new(admin, topic, selection, monitor)).await?;
                report.continue_with(Box::pin(again.execute(admin, options, monitor)).await?);
            }
            Box::pin(walk.confirm_copies(monitor)).await;
        }
        walk.add_to(&mut report);
        report.notes.extend(sources);

        let views = ViewErasure { admin, options: self.options, cleaning, confirmed };
        Box::pin(views.add_to(&mut report, &walk, monitor)).await;
        Box::pin(other_copies::add_to(&mut report, admin, plan, walk.is_counted)).await;
        report.conclude(confirmed);
        Ok(report)
    }
}
