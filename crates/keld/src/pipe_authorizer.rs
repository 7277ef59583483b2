//! Adapts the broker's authorizer for pipes (built-in connectors), so that they can check ACLs, and
//! has the broker check the owner of each stored pipe.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};

use keld_broker::{Node, PipeGuard};
use keld_client::{Admin, Client};
use keld_connect::{PipeAuthorizer, StoredPipeAccess};
use keld_env::{BoxFuture, Env};
use keld_ops::command_error::Failure;
use keld_ops::flow::{self, CountTopicUsers, TopicUsers};
use keld_ops::topics::erase::{CopyCounts, count_copies};
use keld_pipes::{CurrentGroups, Login, OwnerGone, TOPIC};
use keld_record::Record;
use keld_security::acl::Action;
use keld_types::{ErrorCode, Offset, Principal, TopicName};
use tokio::sync::{Semaphore, oneshot};

use crate::internal_client::own_client;

/// Returns an authorizer for pipes (built-in connectors) that checks the ACLs of `node`. It denies
/// everything once the node has been dropped.
pub(crate) fn of(node: &Arc<Node>) -> Arc<dyn PipeAuthorizer> {
    Arc::new(NodeAuthorizer(Arc::downgrade(node)))
}

/// Guards the pipes' topics on a broker with an authorizer. Any broker may lead them, whether or
/// not it runs pipes.
pub(crate) fn guard_topics(node: &Arc<Node>, env: &Env) {
    let has_authorizer = node.config().authorization.is_some();
    let client = has_authorizer.then(|| own_client(node, env, "keld-pipe-owners")).flatten();
    let Some(client) = client else { return };
    let access = StoredPipeAccess::new(of(node));
    let counting = Arc::new(Semaphore::new(1));
    node.set_pipe_guard(Guard { access: access.clone(), client: client.clone(), counting });

    let (stop, node, topic) = (node.shutdown_token(), Arc::downgrade(node), TopicName::new(TOPIC));
    let has_topic = move || node.upgrade().is_some_and(|node| node.image().topic(&topic).is_some());
    let follow = async move {
        stop.run_until_cancelled(access.follow(&client, has_topic)).await;
    };
    env.spawn.spawn("pipe owners", Box::pin(follow));
}

#[derive(Debug)]
struct NodeAuthorizer(Weak<Node>);

#[derive(Debug)]
struct Guard {
    access: StoredPipeAccess,
    client: Client,
    /// Held during a count, which has a copy of all definitions.
    counting: Arc<Semaphore>,
}

impl PipeAuthorizer for NodeAuthorizer {
    fn allows(&self, principal: &Principal, host: IpAddr, action: Action<'_>) -> bool {
        self.0.upgrade().is_some_and(|node| node.allows_pipe_owner(principal, host, action))
    }

    fn current(&self, owner: &Principal, login: &Login) -> Result<CurrentGroups, OwnerGone> {
        let stored =
            || CurrentGroups { names: owner.groups().to_vec(), ..CurrentGroups::default() };
        self.0.upgrade().map_or_else(|| Ok(stored()), |node| node.current_owner(owner, login))
    }
}

impl PipeGuard for Guard {
    fn admit(
        &self,
        user: (&Principal, IpAddr),
        topic: &str,
        expected: Option<Offset>,
        records: &[Record],
    ) -> Result<(), (ErrorCode, String)> {
        self.access.admit(user, topic, expected, records)
    }

    fn caught_up(&self, offset: Offset) -> BoxFuture<()> {
        self.access.caught_up(offset)
    }

    fn redact(&self, user: (&Principal, IpAddr), topic: &str, record: &mut Record) {
        self.access.redact(user, topic, record);
    }

    fn count_copies(&self, topic: &str, is_purge: bool) -> BoxFuture<Result<CopyCounts, String>> {
        let topic = topic.to_owned();
        let counts = self.run("count topic copies", |admin| async move {
            let counts = count_copies(&admin, &topic, is_purge).await;
            // The cause can name what the caller may not see.
            let log = |it: &Failure| {
                tracing::warn!(topic, cause = it.message(), "cannot count a topic's copies");
            };
            counts.inspect_err(log).ok()
        });
        Box::pin(async move {
            counts
                .await
                .ok_or_else(|| "the broker cannot count them, and has logged why".to_owned())
        })
    }

    fn is_owner(&self, user: &Principal, pipe: &str) -> Option<bool> {
        self.access.is_owner(user, pipe)
    }

    fn describe_sql_table(&self, topic: &str) -> BoxFuture<Result<Option<String>, String>> {
        let topic = topic.to_owned();
        let shown = self.run("describe a SQL table", |admin| async move {
            Some(flow::row_definition(&admin, &topic).await.map_err(|error| error.to_string()))
        });
        Box::pin(async move { shown.await.unwrap_or_else(|| Err("it is stopping".to_owned())) })
    }

    fn count_users(
        &self,
        request: CountTopicUsers,
    ) -> BoxFuture<Option<BTreeMap<String, TopicUsers>>> {
        self.run(
            "count topic users",
            |admin| async move { flow::count_users(&admin, &request).await },
        )
    }
}

impl Guard {
    /// Runs `work` with the node's permissions. Parsing definitions is users' work, so it runs on the
    /// guard's thread, one at a time.
    fn run<T, F>(&self, name: &'static str, work: impl FnOnce(Admin) -> F) -> BoxFuture<Option<T>>
    where
        T: Send + 'static,
        F: Future<Output = Option<T>> + Send + 'static,
    {
        let (work, counting) = (work(Admin::new(self.client.clone())), Arc::clone(&self.counting));
        let (sender, receiver) = oneshot::channel();
        let task = async move {
            let _turn = counting.acquire().await;
            if !sender.is_closed() {
                sender.send(work.await).ok();
            }
        };
        self.client.env().spawn.spawn(name, Box::pin(task));
        Box::pin(async move { receiver.await.ok().flatten() })
    }
}
