//! Decides which node reads the directories of a stored `file` pipe.
//!
//! Each node reads its own directories. Nodes that see the same ones share one set of positions and
//! one transactional ID, and elect the reader. That ID fences the previous reader, so a wrong
//! election repeats no line.

mod claims;
mod directories;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use keld_client::Admin;
use keld_pipes::FileActivity;
use keld_pipes::Options;
use keld_transport::timer;
use keld_types::GroupId;
use serde::Deserialize as _;

use self::claims::{Claims, NodeView};
use self::directories::Directory;
use crate::config_store::make_topic;
use crate::connector_traits::{Source, SourceContext};
use crate::leader_election::run_as_leader_of;
use crate::pipe_context::{PipeContext, group_id};
use crate::pipe_error::PipeError;
use crate::pipe_offsets::store;
use crate::pipe_transactions::PipeTransactions;
use crate::source_offsets::{PositionReader, TOPIC, to_value};
use crate::worker_context::WorkerContext;
use crate::worker_context::{AllowedDirectories, DirectoryGuard};

/// The name of the stored [`Claims`] among the pipe's positions.
const CLAIMS: &str = "*/directories";

/// How often a node compares its directories with the stored claims.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How often a node tries to store its claim while other nodes store theirs, and the most by which
/// each attempt lengthens the random backoff.
const ATTEMPTS_MAX: u64 = 20;
const BACKOFF_STEP_MS: u64 = 200;

const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(10);

/// This node's part of the pipe.
#[derive(PartialEq, Eq, Debug)]
struct Assignment {
    role: Role,
    guards: Vec<DirectoryGuard>,
}

#[derive(PartialEq, Eq, Debug)]
enum Role {
    /// No other node sees the directories of the named claim.
    Reader(String),
    /// The nodes that see the directories of the named claim elect their reader.
    Candidate(String),
    /// The directories belong to the claims of other nodes.
    Standby,
    /// The directories of a shared claim are missing here.
    Unmounted,
}

struct Placement<'a> {
    job: &'a PipeContext,
    patterns: Arc<[String]>,
    reader: PositionReader,
}

/// Runs the `file` source on this node's part of the pipe. Returns the error, or `None` if the pipe
/// was cancelled.
pub(crate) async fn run(
    job: &PipeContext,
    source: Source,
    ctx: SourceContext,
) -> Option<PipeError> {
    let mut placement = match job.end.run_until_cancelled(Placement::new(job, &ctx)).await? {
        Ok(placement) => placement,
        Err(error) => return Some(error),
    };
    let clock = &*job.worker.env.clock;
    loop {
        let assignment = match job.end.run_until_cancelled(placement.claim()).await? {
            Ok(assignment) => assignment,
            Err(error) => return Some(error),
        };

        // Cancelled instead of dropped, so that a candidate leaves its group.
        let term = PipeContext { end: job.end.child_token(), ..job.clone() };
        let watch = async {
            while !placement.has_changed(&assignment).await {
                timer::sleep(clock, CHECK_INTERVAL).await;
            }
            term.end.cancel();
            std::future::pending::<Infallible>().await
        };
        let ended = tokio::select! {
            biased;
            ended = Box::pin(read(&term, source, ctx.clone(), &assignment)) => ended,
            never = watch => match never {},
        };

        // A node that joins the claim fences this one, which is no failure.
        let deadline = clock.monotonic() + CHECK_INTERVAL;
        if ended.is_some()
            && !timer::until(clock, deadline, placement.has_changed(&assignment))
                .await
                .unwrap_or(false)
        {
            return ended;
        }
    }
}

async fn read(
    job: &PipeContext,
    source: Source,
    mut ctx: SourceContext,
    assignment: &Assignment,
) -> Option<PipeError> {
    let allowed = Box::new(job.worker.folders.clone());
    ctx.worker.folders = AllowedDirectories::Guarded(allowed, assignment.guards.clone().into());
    job.report.warn_of_input("");

    match &assignment.role {
        Role::Reader(claim) => {
            ctx.worker.name.clone_from(claim);
            return job.end.run_until_cancelled((source.run)(ctx)).await?.err();
        }
        Role::Candidate(claim) => {
            ctx.worker.name.clone_from(claim);
            job.report.follows(FileActivity::default());
            let group = GroupId::new(format!("{}/{claim}", group_id(&job.pipe)));
            let start = move || (source.run)(ctx.clone());
            return run_as_leader_of(job, group, &start, None).await;
        }
        Role::Standby => job.report.stands_by(),
        Role::Unmounted => {
            job.report.warn_of_input(&format!(
                "no file matches {}: check source.paths and keld.pipes.folders, and that the \
                 directory is mounted",
                job.pipe.options().text("paths")
            ));
            job.report.opened();
        }
    }
    job.report.follows(FileActivity::default());
    job.end.cancelled().await;
    None
}

/// Fails unless this node may read a directory of the `file` source with these `options`.
pub(crate) async fn check_directories(
    worker: &WorkerContext,
    options: &Options,
) -> Result<(), PipeError> {
    let patterns: Vec<String> = options.list("paths").map(str::to_owned).collect();
    let allowed = worker.folders.clone();
    let check = move || {
        let found = directories::find(&patterns, allowed.entries());
        let mut existing = found.iter().filter(|it| it.path.is_dir()).peekable();
        if existing.peek().is_none() {
            return Err(PipeError::config(format!(
                "no directory of {} exists within keld.pipes.folders",
                patterns.join(",")
            )));
        }
        existing.try_for_each(|directory| allowed.check(&directory.path))
    };
    let checked = worker.env.block("identify directories", check).await;
    checked.unwrap_or_else(|| Err(PipeError::unavailable("the node is stopping")))
}

impl<'a> Placement<'a> {
    async fn new(job: &'a PipeContext, ctx: &SourceContext) -> Result<Self, PipeError> {
        let client = &job.worker.client;
        make_topic(client, TOPIC).await?;
        let reader = PositionReader::new(client, &format!("{}/", job.pipe.name)).await?;
        let mut placement =
            Self { job, patterns: ctx.options.list("paths").map(str::to_owned).collect(), reader };
        placement.reader.is_wanted = |key| key.ends_with(CLAIMS);
        Ok(placement)
    }

    /// Stores this node's claim, unless the stored one is current.
    async fn claim(&mut self) -> Result<Assignment, PipeError> {
        let env = &self.job.worker.env;
        let mut attempts = 0;
        loop {
            let (assignment, changed) = self.plan().await?;
            if changed.is_none() {
                return Ok(assignment);
            }

            // A transaction that this node left open in a crash would hide later claims for a minute.
            let deadline = env.clock.monotonic() + CHECK_INTERVAL;
            if let Role::Reader(claim) = &assignment.role
                && timer::until(&*env.clock, deadline, self.reader.catch_up()).await.is_err()
            {
                self.fence(claim).await?;
            }

            // The fence comes before the read, so the commit fails if another node stores meanwhile.
            let transactions = self.fence("*").await?;
            self.reader.catch_up().await?;
            let (_, Some(claims)) = self.plan().await? else { continue };
            let claims = to_value(&claims);
            let change = vec![(CLAIMS.to_owned(), Some(claims.clone()))];
            attempts += 1;
            match store(transactions, &self.job.pipe.name, change).await {
                // Another pipe's open transaction may keep the reader from the new record.
                Ok(()) => drop(self.reader.known.insert(CLAIMS.to_owned(), claims)),
                Err(error) if attempts >= ATTEMPTS_MAX => return Err(error),
                Err(_) => {
                    let backoff_ms = env.random.below(attempts * BACKOFF_STEP_MS);
                    timer::sleep(&*env.clock, Duration::from_millis(backoff_ms)).await;
                }
            }
        }
    }

    async fn fence(&self, worker: &str) -> Result<PipeTransactions, PipeError> {
        let job = self.job;
        let id = (job.pipe.name.as_str(), worker);
        PipeTransactions::init(&job.worker.client, &job.report, id, TRANSACTION_TIMEOUT).await
    }

    /// The source reports the failures of the cluster and of the file system, so they are no change.
    async fn has_changed(&mut self, current: &Assignment) -> bool {
        let planned = self.plan().await;
        planned.is_ok_and(|(assignment, changed)| changed.is_some() || assignment != *current)
    }

    /// This node's assignment, and the claims to store first, if they change.
    async fn plan(&mut self) -> Result<(Assignment, Option<Claims>), PipeError> {
        let job = self.job;
        let directories = self.directories().await?;
        while self.reader.read_more().await? {}
        let stored = self.reader.known.get(CLAIMS).and_then(|it| Claims::deserialize(it).ok());
        let stored = stored.unwrap_or_default();

        let mut claims = stored.clone();
        // The text as it was given, because a reference in it may have another value on each node.
        let paths = job.pipe.settings.get("source.paths").map_or("", String::as_str);
        let own =
            claims.place(&NodeView { node: &job.worker.name, paths, directories: &directories });
        let assignment = self.assignment(&claims, own, &directories).await?;
        Ok((assignment, (claims != stored).then_some(claims)))
    }

    async fn directories(&self) -> Result<Vec<Directory>, PipeError> {
        let patterns = Arc::clone(&self.patterns);
        let allowed = self.job.worker.folders.clone();
        let find = move || directories::find(&patterns, allowed.entries());

        let _wait = self.job.report.wait_for("the file system");
        let found = self.job.worker.env.block("identify directories", find).await;
        found.ok_or_else(|| PipeError::unavailable("the node is stopping"))
    }

    /// Also reports a directory whose claim has no node that could read it.
    async fn assignment(
        &self,
        claims: &Claims,
        own: Option<String>,
        directories: &[Directory],
    ) -> Result<Assignment, PipeError> {
        let owners = directories.iter().filter_map(|it| Some((it, claims.owner(&it.id)?)));
        let mut foreign: Vec<_> = owners.filter(|(_, name)| Some(*name) != own.as_ref()).collect();
        let is_standby = !foreign.is_empty();
        if is_standby {
            let live = self.live_nodes().await?;
            foreign.retain(|(_, name)| claims.nodes(name).all(|node| !live.contains(node)));
        }

        let role = match (own, foreign.first()) {
            (Some(name), _) if claims.nodes(&name).count() > 1 => Role::Candidate(name),
            (Some(name), _) => Role::Reader(name),
            (None, Some((_, name))) => Role::Candidate((*name).clone()),
            (None, None) if is_standby => Role::Standby,
            (None, None) => Role::Unmounted,
        };
        let used = match &role {
            Role::Reader(name) | Role::Candidate(name) => Some(name),
            Role::Standby | Role::Unmounted => None,
        };
        let readers = |name: &str| claims.nodes(name).collect::<Vec<_>>().join(" or ");

        let unread = foreign.iter().find(|(_, name)| Some(*name) != used);
        self.job.report.isolates(unread.map(|(directory, name)| {
            format!(
                "the shared directory {} is read by node {}, which does not run the pipe: start it \
                 there, or leave only that directory in source.paths",
                directory.path.display(),
                readers(name)
            )
        }));

        let guards = directories.iter().map(|directory| DirectoryGuard {
            path: directory.path.clone(),
            device: directory.device,
            refusal: match claims.owner(&directory.id) {
                None => Some("its directory was empty, and is read soon".to_owned()),
                owner if owner == used => None,
                Some(name) => Some(format!("node {} reads this shared directory", readers(name))),
            },
        });
        let guards = guards.collect();
        Ok(Assignment { role, guards })
    }

    /// The IDs of the brokers that are up and may run the pipe.
    async fn live_nodes(&self) -> Result<BTreeSet<String>, PipeError> {
        let admin = Admin::new(self.job.worker.client.clone());
        let brokers = admin.describe_cluster(false).await?.brokers;
        let allowed = &self.job.pipe.nodes;
        let ids = brokers.iter().map(|broker| broker.broker_id);
        Ok(ids
            .filter(|id| allowed.is_empty() || allowed.contains(id))
            .map(|id| id.to_string())
            .collect())
    }
}
