//! Tells the broker which pipes and SQL views its retention waits for.

use std::ops::Range;
use std::sync::Arc;

use keld_broker::{Node, ReaderSource};
use keld_client::{Admin, Client};
use keld_connect::{PipeAuthorizer, owner_may_read, record_lost_tombstones};
use keld_env::{BoxFuture, Env};
use keld_ops::flow::{self, DeclaredReader, ReaderName};
use keld_pipes::Ownership;
use keld_types::{Offset, TopicPartition};
use tokio::sync::oneshot;

use crate::internal_client::own_client;
use crate::pipe_authorizer;

/// Registers the readers on any broker, whether or not it runs pipes.
pub(crate) fn register(node: &Arc<Node>, env: &Env) {
    if let Some(client) = own_client(node, env, "keld-retention") {
        node.set_reader_source(Readers { client, authorizer: pipe_authorizer::of(node) });
    }
}

#[derive(Debug)]
struct Readers {
    client: Client,
    authorizer: Arc<dyn PipeAuthorizer>,
}

impl Readers {
    /// Runs `work` until its caller gives up. Parsing the pipes is users' work, so it runs on the
    /// client's thread.
    fn run<T: Default + Send + 'static>(&self, work: BoxFuture<T>) -> BoxFuture<T> {
        let (mut sender, receiver) = oneshot::channel();
        let task = async move {
            tokio::select! {
                () = sender.closed() => {}
                result = work => sender.send(result).unwrap_or_default(),
            }
        };
        self.client.env().spawn.spawn("survey pipes and views", Box::pin(task));
        Box::pin(async move { receiver.await.unwrap_or_default() })
    }
}

impl ReaderSource for Readers {
    fn readers(&self) -> BoxFuture<Option<Vec<DeclaredReader>>> {
        let (admin, authorizer) = (Admin::new(self.client.clone()), Arc::clone(&self.authorizer));
        let may_read =
            move |owner: Option<&Ownership>, topic: &str| owner_may_read(&authorizer, owner, topic);
        self.run(Box::pin(async move {
            let readers = flow::declared_readers(&admin, &may_read).await;
            if let Err(failure) = &readers {
                tracing::warn!(
                    cause = failure.message(),
                    "retention waits, because its readers are unknown"
                );
            }
            readers.ok()
        }))
    }

    fn report_lost_deletes(
        &self,
        reader: ReaderName,
        partition: TopicPartition,
        offsets: Range<Offset>,
    ) -> BoxFuture<bool> {
        let client = self.client.clone();
        self.run(Box::pin(async move {
            // A view stores no gaps. A materialized one is rebuilt after so long a stop.
            let ReaderName::Pipe(pipe) = reader else { return true };
            let stored =
                Box::pin(record_lost_tombstones(&client, &pipe, &partition, offsets)).await;
            stored.inspect_err(|error| tracing::warn!(pipe, %error, "cannot store a gap")).is_ok()
        }))
    }
}
