//! Reconciles a cluster's topics, configs, schemas, users, ACLs, quotas, pipes, views and dashboards
//! with a directory.

mod batches;
mod change;
mod cluster;
mod desired_state;
mod file_names;
mod likely_mistakes;
mod passwords;
mod pipes;
mod plan;
mod prunable_resources;
mod reports;
mod schemas;
mod setting_change;
mod sql_runner;
mod unrecognised_files;
mod users;

use std::fmt;
use std::path::Path;

use keld_client::Admin;
use serde::{Serialize, Serializer};

use self::batches::batches;
use self::change::{Change, Setting};
use self::cluster::TargetCluster;
use self::desired_state::DesiredState;
pub use self::plan::PlanOptions;
use self::plan::{Plan, plan};
pub use self::sql_runner::SqlRunner;
use crate::command_error::{Failure, Outcome};
use crate::embedded_schema_registry::SchemaRegistry;
use crate::gaps::Gaps;
use crate::pipes::Pipes;
use crate::progress_reporter::Monitor;
use crate::sql_process::{self, INSTALL_HINT};

/// The displayable description of one change that `keld apply` makes to a cluster. It never
/// contains secrets.
#[derive(Clone, Debug, Serialize)]
pub struct ChangeReport {
    /// The kind of change: `create`, `change` or `delete`.
    change: &'static str,
    what: String,
    #[serde(serialize_with = "old_and_new")]
    settings: Vec<Setting>,
    #[serde(skip)]
    line: String,
}

fn old_and_new<S: Serializer>(settings: &[Setting], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(settings.iter().map(|it| (&it.name, [&it.from, &it.to])))
}

impl fmt::Display for ChangeReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.line)
    }
}

impl ChangeReport {
    fn of(change: &Change) -> Self {
        let (what, settings) = (change.what(), change.details());
        Self { change: change.verb(), what, settings, line: change.to_string() }
    }
}

/// The validated changes that make a cluster match the resources declared in a directory of files,
/// for `keld apply`.
#[derive(Debug)]
pub struct ApplyPlan {
    desired: DesiredState,
    cluster: TargetCluster,
    options: PlanOptions,
    plan: Plan,
    /// The declarations that the plan leaves out.
    pub incomplete: Gaps,
}

impl ApplyPlan {
    /// Builds the plan for `keld apply`: compares the resources declared in a directory with the
    /// cluster, and has the cluster validate every change.
    pub async fn new(
        admin: Admin,
        directory: &Path,
        options: PlanOptions,
        sql: SqlRunner,
        monitor: &mut dyn Monitor,
    ) -> Result<Self, Failure> {
        let mut desired = DesiredState::read(directory)?;
        for warning in likely_mistakes::check(directory, &desired)? {
            monitor.note(&format!("warning: {warning}"));
        }
        let unrecognised = unrecognised_files::entries(directory, &desired)?.join(", ");
        if !unrecognised.is_empty() {
            if options.prune {
                return Err(Failure::failed(format!(
                    "nothing was changed: --prune does not run with unrecognised files: {unrecognised}"
                ))
                .with_hint("rename them or move them elsewhere; `keld help apply` lists the names"));
            }
            monitor.note(&format!("warning: unrecognised files are ignored: {unrecognised}"));
        }
        let mut incomplete = Gaps::default();
        if desired.views.is_some()
            && let Err(missing) = sql_process::command()
        {
            // The topics that the views read are unknown, so none is safe to delete.
            if options.prune {
                return Err(missing);
            }
            incomplete.add("the files in `views` are not applied without keld-sql", INSTALL_HINT);
            desired.views = None;
        }
        let client = admin.client();
        let registry = match desired.subjects {
            Some(_) => {
                // Fail fast if no broker is reachable.
                admin.describe_cluster(false).await?;
                Some(SchemaRegistry::open(client.env(), client.clone()))
            }
            None => None,
        };
        let has_pipes = desired.pipes.is_some() || desired.classes.is_some();
        let pipes = has_pipes.then(|| Pipes::open(client.env(), client.clone()));
        let cluster = TargetCluster { admin, registry, pipes, sql };
        let mut plan =
            plan(&desired, &cluster.read_state(&desired, options.prune).await?, options)?;
        Box::pin(passwords::add_changed(&cluster.admin, &desired, &mut plan.changes, monitor))
            .await?;
        let mut declared = Vec::new();
        for batch in batches(&plan.changes) {
            cluster.apply_batch(batch, true, |_, _| {}).await?;
            if let [Change::Pipes(change)] = batch {
                declared.extend(change.declared());
            }
        }
        for note in crate::pipes::resume_notes(&cluster.admin, &declared).await {
            monitor.note(&note);
        }
        Ok(Self { desired, cluster, options, plan, incomplete })
    }

    /// Returns a short hash that identifies this plan's list of changes.
    pub fn id(&self) -> String {
        self.plan.id()
    }

    /// Returns the plan's changes to the cluster, in the order in which they are applied.
    pub fn changes(&self) -> Vec<ChangeReport> {
        self.plan.changes.iter().map(ChangeReport::of).collect()
    }

    /// Returns the plan's first destructive change, if any. A change is destructive if a later
    /// `keld apply` may be unable to restore what it removes.
    pub fn first_destructive(&self) -> Option<ChangeReport> {
        self.plan.changes.iter().find(|change| change.is_destructive()).map(ChangeReport::of)
    }

    /// Returns the topics that the plan deletes.
    pub fn deleted_topics(&self) -> Vec<&str> {
        self.plan.deleted_topics()
    }

    /// Returns notes about the differences between the declared state and the cluster that this
    /// plan does not remove.
    pub fn notes(&self) -> Vec<String> {
        let mut notes = self.plan.notes.clone();
        if !self.plan.left.is_empty() {
            let reason = if self.options.prune { "not owned" } else { "kept without --prune" };
            notes.push(format!("not declared, and {reason}: {}", self.plan.left.join(", ")));
        }
        notes
    }

    /// Fails if a password that the plan sets cannot be read. Call it before `execute`.
    pub fn check_passwords(&self) -> Outcome {
        for change in &self.plan.changes {
            if let Change::Password { password, .. } = change {
                password.secret.read()?;
            }
        }
        Ok(())
    }

    /// Fails if the cluster has changed since this plan was computed, for example while the user
    /// was at a confirmation prompt.
    pub async fn check_current(&self) -> Outcome {
        let state = self.cluster.read_state(&self.desired, self.options.prune).await?;
        if plan(&self.desired, &state, self.options)?.id() == self.id() {
            return Ok(());
        }
        Err(Failure::failed("nothing was changed: another client changed the cluster meanwhile")
            .with_hint("run it with --dry-run to see the current plan"))
    }

    /// Applies the changes in order and passes each to `on_applied`, with its warnings. Stops at the
    /// first failure, but the other changes of the same request are still applied and passed on.
    pub async fn execute(&self, mut on_applied: impl FnMut(ChangeReport, Vec<String>)) -> Outcome {
        for batch in batches(&self.plan.changes) {
            let report = |change: &Change, warnings: Vec<String>| {
                on_applied(ChangeReport::of(change), warnings);
            };
            self.cluster.apply_batch(batch, false, report).await?;
        }
        Ok(())
    }
}
