//! Decides how a run of the view ends, and words the error of a view that has failed.

use keld_client::{ClientError, ErrorCode};
use keld_sql_engine::{ErrorKind, Result, SqlError};
use keld_streams::ApplicationError;

use super::{RunEnd, ViewTask, application_error};
use crate::lineage::{alter_statement, rebuild_statement};
use crate::operators::input_guard::Interruption;
use crate::statements::Repair;

impl ViewTask {
    pub(super) fn after_exit(&self, ended: Result<(), ApplicationError>) -> Result<RunEnd> {
        match ended {
            Ok(()) => Ok(RunEnd::Stopped),
            Err(error @ ApplicationError::PartitionsAdded { .. }) => {
                self.after_interruption(Interruption::Restart(error.to_string()))
            }
            Err(ApplicationError::CannotResume { cause, .. }) => {
                Ok(RunEnd::NeedsRepair(Repair::LostState(cause)))
            }
            Err(ApplicationError::Client(ClientError::Api { what, error }))
                if error.code == ErrorCode::OFFSET_OUT_OF_RANGE =>
            {
                let cause = format!("records were deleted before the view had read them ({what})");
                Ok(RunEnd::NeedsRepair(Repair::LostState(cause)))
            }
            Err(error) => Err(application_error(error)),
        }
    }

    pub(super) fn after_interruption(&self, interruption: Interruption) -> Result<RunEnd> {
        match interruption {
            Interruption::Restart(reason) => {
                tracing::info!(view = self.name, reason, "restarting a view");
                Ok(RunEnd::Restart)
            }
            Interruption::ColumnChanged { cause, is_declared: false }
                if self.view.is_materialized =>
            {
                Ok(RunEnd::NeedsRepair(Repair::LostState(cause)))
            }
            Interruption::ColumnChanged { cause, is_declared } => {
                let first = if is_declared { "declare the table again, and then " } else { "" };
                Err(ErrorKind::Data
                    .error(format!("{cause}: {first}run CREATE OR REPLACE for the view")))
            }
            Interruption::Widened { cause, table } => {
                Ok(RunEnd::NeedsRepair(Repair::WiderColumns { cause, table }))
            }
            Interruption::BadRecord { position, reason } => Err(self.bad_record(position, &reason)),
            Interruption::LostRecords(cause) => Err(self.lost_records(&cause)),
            Interruption::Failed(message) => Err(ErrorKind::Data.error(message)),
        }
    }

    /// The error of a view whose next rows may depend on the records that `cause` describes.
    pub(super) fn lost_records(&self, cause: &str) -> SqlError {
        let accept = self.way_to_set("lost_records = 'accept'");
        ErrorKind::Data.error(format!("{cause}. To continue without them, {accept}"))
    }

    /// Fails while no user has accepted the state of a restored view.
    pub(super) fn check_restore(&self) -> Result<()> {
        if !self.view.is_restored {
            return Ok(());
        }
        Err(ErrorKind::Data.error(format!(
            "the view was restored from a backup, or failed over without a cut, so it may lack or repeat \
             the changes around that time. To continue with its rows, {}. To compute it from the records that are left, run {}",
            self.way_to_set("lost_records = 'accept'"),
            rebuild_statement(&self.name, &self.view)
        )))
    }

    fn bad_record(&self, position: Option<String>, reason: &str) -> SqlError {
        let problem = match position {
            Some(position) => format!("{position} is a bad record"),
            None => "a row cannot be computed".to_owned(),
        };
        // A reason can quote a value, which the readers of statuses may not be allowed to see.
        let mut shown = reason;
        if !self.owners.is_empty() {
            tracing::warn!(view = self.name, reason, "{problem}");
            shown = "the view's query and the server's log have the cause";
        }
        ErrorKind::Data.error(format!(
            "{problem}: {shown}. Change the query with CREATE OR REPLACE, or to skip and count such \
             records, {}",
            self.way_to_set("bad_records = 'skip'")
        ))
    }

    fn way_to_set(&self, option: &str) -> String {
        if self.topic != self.name {
            return format!("add the option {option}");
        }
        format!("run {}", alter_statement(&self.name, &self.view, &format!("SET ({option})")))
    }
}
