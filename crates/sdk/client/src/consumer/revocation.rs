//! The work before a consumer gives up partitions: the application's hook, and a last commit.

use super::{Consumer, OffsetAndMetadata};
use futures_util::FutureExt as _;
use futures_util::future::Shared;
use keld_env::BoxFuture;
use keld_types::TopicPartition;
use std::collections::BTreeMap;
use std::fmt;

type Offsets = BTreeMap<TopicPartition, OffsetAndMetadata>;

/// The function of [`Consumer::before_revocation`].
pub(super) struct RevocationHook {
    function: Box<dyn Fn(Vec<TopicPartition>) -> BoxFuture<Offsets> + Send + Sync>,
    /// The call for these partitions. It is kept here so that it outlasts a cancelled poll.
    pub(super) call: Option<(Vec<TopicPartition>, Shared<BoxFuture<Offsets>>)>,
}

impl fmt::Debug for RevocationHook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RevocationHook(..)")
    }
}

impl RevocationHook {
    async fn run(&mut self, partitions: &[TopicPartition]) -> Offsets {
        let running = self.call.take().filter(|(called_for, _)| called_for == partitions);
        let call = match running {
            Some((_, call)) => call,
            None => (self.function)(partitions.to_vec()).shared(),
        };
        self.call = Some((partitions.to_vec(), call.clone()));
        call.await
    }
}

impl Consumer {
    /// Sets a function that [`poll`](Self::poll) and [`close`](Self::close) await before they give
    /// up partitions, for example to flush a buffer. No other member gets the partitions until it
    /// returns, which must be within `max.poll.interval.ms`.
    ///
    /// The offsets that it returns are committed, instead of those of auto-commit for the same
    /// partitions. A failed commit is logged. It is not called for lost partitions.
    pub fn before_revocation<F>(
        &mut self,
        hook: impl Fn(Vec<TopicPartition>) -> F + Send + Sync + 'static,
    ) where
        F: Future<Output = BTreeMap<TopicPartition, OffsetAndMetadata>> + Send + 'static,
    {
        let function = move |partitions: Vec<TopicPartition>| -> BoxFuture<Offsets> {
            Box::pin(hook(partitions))
        };
        self.revocation_hook = Some(RevocationHook { function: Box::new(function), call: None });
    }

    /// Runs the hook for `revoked`, then commits its offsets and those of auto-commit, for the
    /// partitions that `may_commit` selects. Drop `revoked` next, with no await in between.
    pub(super) async fn prepare_revocation(
        &mut self,
        revoked: &[TopicPartition],
        may_commit: impl Fn(&TopicPartition) -> bool,
    ) {
        let chosen = match &mut self.revocation_hook {
            Some(hook) if !revoked.is_empty() => hook.run(revoked).await,
            Some(_) | None => Offsets::new(),
        };

        let mut offsets = self.positions(|_| self.config.auto_commit);
        for (partition, commit) in chosen {
            let commit = self.with_epoch(&partition, commit.into());
            offsets.insert(partition, commit);
        }
        offsets.retain(|partition, _| may_commit(partition));
        self.commit_best_effort(&offsets).await;

        if let Some(hook) = &mut self.revocation_hook {
            hook.call = None;
        }
    }
}
