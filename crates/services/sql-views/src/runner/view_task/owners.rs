//! Stops a view whose owner is gone or has lost a permission.

use std::time::Duration;

use keld_node_requests::OwnerVerdict;
use keld_sql_engine::{ErrorKind, Result, SqlError};

use super::ViewTask;
use crate::lineage::alter_statement;
use crate::statements::note_lost_owner;

/// How long a view relies on a check that has passed.
const MAX_AGE: Duration = Duration::from_secs(5);

impl ViewTask {
    /// Fails with [`ErrorKind::Denied`] unless every owner may use the view's topics.
    pub(super) async fn check_owner(&self) -> Result<()> {
        if let Some(reason) = &self.view.lost_owner {
            return Err(self.needs_new_owner(reason));
        }
        let context = &self.runner.monitoring;
        let now = context.client().env().clock.monotonic();
        if now < *self.permitted_until.lock() {
            return Ok(());
        }

        for owner in &self.owners {
            let principal = owner.principal.to_string();
            match self.runner.owner_acls.of_view(context, owner, &self.name, &self.view).await? {
                OwnerVerdict::Allowed => {}
                OwnerVerdict::Lacks(permission) => {
                    return Err(ErrorKind::Denied.error(format!(
                        "the view's owner {principal} lacks {permission}: the view continues once \
                         an ACL grants it"
                    )));
                }
                OwnerVerdict::Gone(reason) => {
                    let reason = format!("the view has lost its owner {principal}: {reason}");
                    if let Err(error) =
                        note_lost_owner(context, &self.name, &principal, &reason).await
                    {
                        tracing::warn!(view = self.name, %error, "cannot store that {reason}");
                    }
                    return Err(self.needs_new_owner(&reason));
                }
            }
        }
        *self.permitted_until.lock() = now + MAX_AGE;
        Ok(())
    }

    fn needs_new_owner(&self, reason: &str) -> SqlError {
        let statement = alter_statement(&self.name, &self.view, "OWNER TO CURRENT_USER");
        ErrorKind::Denied.error(format!("{reason}. To continue, run {statement}"))
    }
}
