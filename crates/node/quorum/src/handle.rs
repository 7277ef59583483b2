//! What the rest of a node has of its quorum: commands in, replies out, and who decides.

use crate::active_controller::ActiveController;
use crate::event::{Event, VoterEdit, VoterRequest};
use crate::status::QuorumStatus;
use arc_swap::ArcSwapOption;
use keld_config::NodeConfig;
use keld_controller::{ApiError, Command, Reply};
use keld_env::Env;
use keld_types::{BrokerId, ClusterId, ErrorCode};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;

/// Commands that may wait for the driver. More than that, and requests are refused at once.
const SUBMISSIONS_MAX: usize = 4096;

/// Requests and answers of other nodes that may wait for the driver.
const EVENTS_MAX: usize = 1024;

/// A command on its way to the controller.
#[derive(Debug)]
pub(crate) struct Submission {
    pub(crate) command: Command,
    pub(crate) reply: oneshot::Sender<Reply>,
}

/// What the driver takes.
#[derive(Debug)]
pub(crate) struct Inbox {
    pub(crate) submissions: mpsc::Receiver<Submission>,
    pub(crate) events: mpsc::Receiver<Event>,
}

/// What the driver shares with those who ask.
#[derive(Debug)]
pub(crate) struct Shared {
    cluster_id: ClusterId,
    node_id: BrokerId,
    /// The listener by which controllers reach each other.
    controller_listener: Option<String>,
    /// The driver's end, until the driver takes it.
    inbox: Mutex<Option<Inbox>>,
    pub(crate) status: ArcSwapOption<QuorumStatus>,
    pub(crate) failure: watch::Sender<Option<String>>,
    /// Take no more commands.
    pub(crate) stop: CancellationToken,
    /// The driver runs until this is cancelled; before it ran, it is.
    pub(crate) stopped: watch::Sender<bool>,
    /// Who decides.
    pub(crate) controller: watch::Sender<ActiveController>,
    /// Why the nodes that this one asks do not let it in.
    refusal: ArcSwapOption<ApiError>,
}

impl Shared {
    /// A node of the quorum let this one in, or said why not.
    pub(crate) fn note_refusal(&self, refusal: Option<ApiError>) {
        let known = self.refusal.load();
        if known.as_deref() == refusal.as_ref() {
            return;
        }
        if let Some(error) = &refusal {
            tracing::error!(%error, "the quorum does not let this node in");
        }
        self.refusal.store(refusal.map(Arc::new));
    }
}

/// Asks the controller. Cheap to clone.
#[derive(Clone, Debug)]
pub struct QuorumHandle {
    sender: mpsc::Sender<Submission>,
    pub(crate) events: mpsc::Sender<Event>,
    pub(crate) shared: Arc<Shared>,
}

impl QuorumHandle {
    /// The handle of a node whose quorum is opened later ([`Self::open`]).
    pub fn new(config: &NodeConfig, cluster_id: ClusterId) -> Self {
        let (sender, submissions) = mpsc::channel(SUBMISSIONS_MAX);
        let (events, received) = mpsc::channel(EVENTS_MAX);
        let listener = config.controller_listener_names.first();
        let shared = Shared {
            cluster_id,
            node_id: config.node_id,
            controller_listener: listener.map(|name| name.as_str().to_owned()),
            inbox: Mutex::new(Some(Inbox { submissions, events: received })),
            status: ArcSwapOption::empty(),
            failure: watch::Sender::new(None),
            stop: CancellationToken::new(),
            stopped: watch::Sender::new(true),
            controller: watch::Sender::new(ActiveController::Unknown),
            refusal: ArcSwapOption::empty(),
        };
        Self { sender, events, shared: Arc::new(shared) }
    }

    /// What comes in for the driver; only the first caller gets it.
    pub(crate) fn take_inbox(&self) -> Option<Inbox> {
        self.shared.inbox.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    pub(crate) fn cluster_id(&self) -> &ClusterId {
        &self.shared.cluster_id
    }

    pub(crate) fn node_id(&self) -> BrokerId {
        self.shared.node_id
    }

    pub(crate) fn controller_listener(&self) -> Option<&str> {
        self.shared.controller_listener.as_deref()
    }

    /// Leader, epoch, offsets, voters; `None` before the driver was opened.
    pub fn status(&self) -> Option<Arc<QuorumStatus>> {
        self.shared.status.load_full()
    }

    /// Who the controller is now.
    pub fn active_controller(&self) -> ActiveController {
        self.shared.controller.borrow().clone()
    }

    /// Tells of changes of [`Self::active_controller`].
    pub fn watch_controller(&self) -> watch::Receiver<ActiveController> {
        self.shared.controller.subscribe()
    }

    /// Why the nodes of the quorum do not let this one in; `None` when none has refused it, or one
    /// has answered since.
    pub fn refusal(&self) -> Option<Arc<ApiError>> {
        self.shared.refusal.load_full()
    }

    /// Asks the leader, which must be this node, for other voters.
    pub async fn change_voter(
        &self,
        change: VoterEdit,
        when_committed: bool,
    ) -> Result<(), ApiError> {
        let (reply, done) = oneshot::channel();
        let request = VoterRequest { change, when_committed, reply };
        if self.events.try_send(Event::ChangeVoter(request)).is_err() {
            return Err(ApiError::bare(ErrorCode::REQUEST_TIMED_OUT));
        }
        done.await.unwrap_or_else(|_| Err(ApiError::bare(ErrorCode::NOT_LEADER_OR_FOLLOWER)))
    }

    /// Says why the quorum failed, once it did: the node must stop then.
    pub fn failure(&self) -> watch::Receiver<Option<String>> {
        self.shared.failure.subscribe()
    }

    /// A leader of several voters gives its leadership up while it can still be asked for its vote,
    /// and waits until another leads, at most for `timeout`.
    pub async fn hand_over(&self, env: &Env, timeout: Duration) {
        let has_others = |status: &QuorumStatus| status.is_leader && status.voter_states.len() > 1;
        if !self.status().is_some_and(|status| has_others(&status)) {
            return;
        }
        let mut controllers = self.watch_controller();
        if self.events.send(Event::Resign).await.is_err() {
            return;
        }
        let is_led = |known: &ActiveController| matches!(known, ActiveController::Remote { .. });
        tokio::select! {
            _ = controllers.wait_for(is_led) => {}
            () = env.clock.sleep_until(env.clock.monotonic() + timeout) => {
                tracing::info!("no other node took the quorum over in time");
            }
        }
    }

    /// Finishes the commands that wait, takes no more, and closes the metadata log.
    pub async fn stop(&self) {
        self.shared.stop.cancel();
        let mut stopped = self.shared.stopped.subscribe();
        if stopped.wait_for(|stopped| *stopped).await.is_err() {
            tracing::debug!("the quorum is gone already");
        }
    }

    /// Asks for a change; the future gives the reply once it is true.
    pub fn submit(&self, command: Command) -> impl Future<Output = Reply> + Send + use<> {
        let (reply, receiver) = oneshot::channel();
        let sent = self.sender.try_send(Submission { command, reply });
        async move {
            let refuse = |code, why: &str| Reply::Refused(ApiError::new(code, why));
            match sent {
                Ok(()) => receiver.await.unwrap_or_else(|_| {
                    refuse(ErrorCode::NOT_CONTROLLER, "the controller has stopped")
                }),
                Err(mpsc::error::TrySendError::Full(_)) => {
                    refuse(ErrorCode::REQUEST_TIMED_OUT, "the controller has too much to do")
                }
                Err(mpsc::error::TrySendError::Closed(_)) => {
                    refuse(ErrorCode::NOT_CONTROLLER, "the controller has stopped")
                }
            }
        }
    }
}
