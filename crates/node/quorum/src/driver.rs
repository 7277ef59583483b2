//! The task that turns what comes in into turns of the core. What a turn committed goes to the node as
//! a [`Publication`], so that a long publication does not keep the quorum waiting.

use crate::active_controller::ActiveController;
use crate::core::{Core, Outgoing, Turn};
use crate::error::QuorumError;
use crate::event::Event;
use crate::handle::{Inbox, QuorumHandle, Submission};
use crate::rpc::{ExchangeError, Identity, exchange};
use keld_config::{BrokerLayers, NodeConfig};
use keld_controller::{ApiError, Reply};
use keld_env::{Env, Monotonic};
use keld_log::LogDirectory;
use keld_metadata::{ClusterImage, LoadedDelta};
use keld_raft::Millis;
use keld_transport::Peer;
use keld_types::ErrorCode;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// How many commands share one sync at most.
const ROUND_LENGTH: usize = 256;

/// Turns that may wait for their publication; the driver waits when there are more.
const PUBLICATIONS_MAX: usize = 256;

/// How long a leader that stops waits for the others to be told.
const RESIGN_GRACE: Duration = Duration::from_millis(500);

/// What was committed, for the node to become; then the replies are true.
#[derive(Debug)]
pub struct Publication {
    /// The changes, in order.
    pub deltas: Vec<LoadedDelta>,
    /// With them the node has all that was committed at this time.
    pub complete_as_of: Option<Monotonic>,
    released: Vec<(oneshot::Sender<Reply>, Reply)>,
}

impl Publication {
    /// The node is what the changes say: whoever waits for them is answered.
    pub fn release(self) {
        for (sender, reply) in self.released {
            if sender.send(reply).is_err() {
                tracing::debug!("whoever asked for a metadata change is gone");
            }
        }
    }
}

/// Publications as they come, each after the one before; they end with the quorum.
pub type Publications = mpsc::Receiver<Publication>;

/// A quorum whose log was read and whose driver does not run yet.
#[derive(Debug)]
pub struct OpenQuorum {
    env: Env,
    core: Core,
    handle: QuorumHandle,
    inbox: Inbox,
}

impl QuorumHandle {
    /// Reads the metadata log in `directory`. The only voter of a quorum leads when this returns; any
    /// other node finds its quorum once the driver runs. A quorum is opened once.
    pub async fn open(
        &self,
        env: &Env,
        config: Arc<NodeConfig>,
        layers: BrokerLayers,
        directory: Arc<LogDirectory>,
    ) -> Result<OpenQuorum, QuorumError> {
        let inbox = self.take_inbox().ok_or(QuorumError::Stopped)?;
        let own = env.clone();
        let open = move || Core::open(config, layers, own, &directory);
        let mut core = env.block("open quorum", open).await.ok_or(QuorumError::Stopped)??;
        self.shared.status.store(Some(Arc::new(core.status())));
        self.shared.controller.send_replace(core.active_controller());
        // What the open of the only voter committed is in the image already.
        core.forget_deltas();
        Ok(OpenQuorum { env: env.clone(), core, handle: self.clone(), inbox })
    }
}

impl OpenQuorum {
    /// All that is known to be committed.
    pub fn image(&self) -> &ClusterImage {
        self.core.image()
    }

    /// Whether this node is the whole quorum.
    pub fn is_alone(&self) -> bool {
        self.core.is_alone()
    }

    /// Starts the driver. The node must take the publications, or the quorum waits.
    pub fn run(self) -> Publications {
        let Self { env, core, handle, inbox } = self;
        handle.shared.stopped.send_replace(false);
        let (publications, published) = mpsc::channel(PUBLICATIONS_MAX);
        let driver = Driver {
            env: env.clone(),
            identity: Arc::new(core.identity().clone()),
            core: Arc::new(Mutex::new(core)),
            handle,
            inbox,
            publications,
            told_complete: None,
        };
        env.spawn.spawn("quorum", Box::pin(driver.run()));
        published
    }
}

struct Driver {
    env: Env,
    core: Arc<Mutex<Core>>,
    handle: QuorumHandle,
    inbox: Inbox,
    publications: mpsc::Sender<Publication>,
    identity: Arc<Identity>,
    /// As of when the node was told last that it has everything.
    told_complete: Option<Monotonic>,
}

impl Driver {
    async fn run(mut self) {
        // The core may have something to say already: votes, a fetch.
        let mut goes_on = self.turn(Vec::new(), Vec::new()).await;
        while goes_on {
            let (events, submissions, is_last) = self.next().await;
            goes_on = self.turn(events, submissions).await && !is_last;
        }
        self.resign().await;
        self.inbox.submissions.close();
        self.inbox.events.close();
        let (core, env) = (Arc::clone(&self.core), self.env.clone());
        let close = move || {
            let now_ms = env.clock.wall_ms();
            if let Err(error) = lock(&core).close(now_ms) {
                tracing::error!(%error, "the metadata log cannot be closed cleanly");
            }
        };
        self.env.spawn.blocking("quorum-close", Box::new(close)).await;
        self.handle.shared.controller.send_replace(ActiveController::Unknown);
        self.handle.shared.stopped.send_replace(true);
    }

    /// A leader that stops tells the others, so that they need not wait for it.
    async fn resign(&mut self) {
        let is_leader = self.handle.status().is_some_and(|status| status.is_leader);
        if !is_leader || lock(&self.core).is_alone() {
            return;
        }
        let env = self.env.clone();
        let until = env.clock.monotonic() + RESIGN_GRACE;
        let mut goes_on = self.turn(vec![Event::Resign], Vec::new()).await;
        let mut answers = 0;
        while goes_on && answers < lock(&self.core).others() {
            let event = tokio::select! {
                biased;
                event = self.inbox.events.recv() => event,
                () = env.clock.sleep_until(until) => None,
            };
            let Some(event) = event else { return };
            answers += usize::from(matches!(event, Event::Answered { .. }));
            goes_on = self.turn(vec![event], Vec::new()).await;
        }
    }

    /// Waits for something to come in, until the core, a snapshot or an idle record is due, or until
    /// the stop; takes what is there.
    async fn next(&mut self) -> (Vec<Event>, Vec<Submission>, bool) {
        let env = &self.env;
        let (wait_ms, deadline) = {
            let core = lock(&self.core);
            (core.due_in_ms(env.clock.wall_ms()), core.deadline())
        };
        let mut until = env.clock.monotonic() + Duration::from_millis(wait_ms);
        if deadline != Millis::NEVER {
            until = until.min(Duration::from_millis(deadline.get()));
        }
        let timer = env.clock.sleep_until(until);
        let stop = self.handle.shared.stop.clone();
        let (mut events, mut submissions) = (Vec::new(), Vec::new());
        let mut is_last = false;
        tokio::select! {
            biased;
            () = stop.cancelled() => is_last = true,
            event = self.inbox.events.recv() => events.extend(event),
            submission = self.inbox.submissions.recv() => match submission {
                Some(first) => submissions.push(first),
                // Every handle is gone.
                None => is_last = true,
            },
            () = timer => {}
        }
        while events.len() < ROUND_LENGTH
            && let Ok(event) = self.inbox.events.try_recv()
        {
            events.push(event);
        }
        while submissions.len() < ROUND_LENGTH {
            match self.inbox.submissions.try_recv() {
                Ok(next) => submissions.push(next),
                Err(_) => return (events, submissions, is_last),
            }
        }
        (events, submissions, false)
    }

    /// Whether the driver may go on.
    async fn turn(&mut self, events: Vec<Event>, submissions: Vec<Submission>) -> bool {
        let (sender, receiver) = oneshot::channel();
        let (core, env) = (Arc::clone(&self.core), self.env.clone());
        let handle = self.handle.clone();
        let work = move || {
            let mut core = lock(&core);
            let result = core.turn(events, submissions, env.clock.wall_ms());
            handle.shared.status.store(Some(Arc::new(core.status())));
            let controller = core.active_controller();
            handle.shared.controller.send_if_modified(|known| {
                let is_new = !known.is_same(&controller);
                *known = controller;
                is_new
            });
            drop(core);
            if sender.send(result).is_err() {
                tracing::debug!("nobody waits for the turn");
            }
        };
        self.env.spawn.blocking("quorum-turn", Box::new(work)).await;
        let failure = match receiver.await {
            Ok(Ok(Turn { released, deltas, sends, complete_as_of })) => {
                for outgoing in sends {
                    self.send(outgoing);
                }
                let publication = Publication { deltas, released, complete_as_of };
                if self.publish(publication).await {
                    return true;
                }
                "the publisher ended".to_owned()
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => "a turn was not finished".to_owned(),
        };
        tracing::error!(error = %failure, "the metadata quorum failed; the node must stop");
        self.handle.shared.failure.send_replace(Some(failure));
        false
    }

    /// Hands the node what it must become. False when nobody takes it any more.
    async fn publish(&mut self, publication: Publication) -> bool {
        let complete_as_of = publication.complete_as_of;
        if publication.released.is_empty() && publication.deltas.is_empty() {
            // That nothing changed is told when there is room: the next turn says it again.
            if complete_as_of != self.told_complete
                && self.publications.try_send(publication).is_ok()
            {
                self.told_complete = complete_as_of;
            }
            return true;
        }
        self.told_complete = complete_as_of;
        self.publications.send(publication).await.is_ok()
    }

    /// Asks another node beside the driver; what comes of it is an event.
    fn send(&self, outgoing: Outgoing) {
        let Outgoing { to, peer, request_id, request } = outgoing;
        let (identity, events) = (Arc::clone(&self.identity), self.handle.events.clone());
        let clock = Arc::clone(&self.env.clock);
        let shared = Arc::clone(&self.handle.shared);
        let ask = async move {
            let timeout = clock.monotonic() + identity.timeout;
            let answered = match &peer {
                Some(peer) => tokio::select! {
                    biased;
                    answered = exchange(peer, &identity, request) => {
                        let foreign = answered.as_ref().is_err_and(ExchangeError::is_foreign);
                        if foreign || answered.is_ok() {
                            shared.note_refusal(foreign.then(|| foreign_cluster(peer, &identity)));
                        }
                        answered.map_err(|error| (error.to_string(), error.is_refused()))
                    }
                    () = clock.sleep_until(timeout) => {
                        Err(("it does not answer".to_owned(), false))
                    }
                },
                None => Err(("nobody knows where it is".to_owned(), false)),
            };
            let event = match answered {
                Ok(exchanged) => Event::Answered {
                    from: to,
                    request_id,
                    answer: exchanged.answer,
                    located: exchanged.located,
                },
                Err((reason, is_refused)) => {
                    tracing::debug!(to = to.get(), reason, "a node of the quorum does not answer");
                    Event::Failed { to, request_id, is_refused }
                }
            };
            // The driver may have ended.
            events.send(event).await.ok();
        };
        self.env.spawn.spawn("quorum request", Box::pin(ask));
    }
}

fn foreign_cluster(peer: &Peer, own: &Identity) -> ApiError {
    let why = format!("{} is not of cluster {}, as this node is", peer.address(), own.cluster_id);
    ApiError::new(ErrorCode::INCONSISTENT_CLUSTER_ID, why)
}

fn lock(core: &Mutex<Core>) -> std::sync::MutexGuard<'_, Core> {
    core.lock().unwrap_or_else(PoisonError::into_inner)
}
