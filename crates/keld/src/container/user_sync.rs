//! Compares the SCRAM users of a running cluster with those of the container's variables.
//!
//! With `KELD_SYNC_USERS=true` the variables win. Otherwise a difference is only logged, because
//! `keld user` may have changed a password on purpose.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::sync::Arc;

use anyhow::Context as _;
use keld_broker::Node;
use keld_client::{Admin, ScramChange};
use keld_env::Env;
use keld_metadata::ClusterImage;
use keld_security::sasl::scram::{ITERATIONS_MIN, ScramCredential, ScramHash};

use super::sasl_credentials::User;
use crate::internal_client::own_client;

/// The users of the variables.
pub(super) struct UserSync {
    users: Vec<User>,
    is_enabled: bool,
}

impl UserSync {
    pub(super) fn new(
        variables: &BTreeMap<String, String>,
        users: &[User],
    ) -> anyhow::Result<Self> {
        let text = variables.get("KELD_SYNC_USERS").map_or("false", String::as_str);
        let is_enabled = text.parse().context("KELD_SYNC_USERS")?;
        Ok(Self { users: users.to_vec(), is_enabled })
    }

    pub(super) fn start(self, node: &Arc<Node>, env: &Env) {
        if self.users.is_empty() {
            return;
        }
        let Some(client) = own_client(node, env, "keld-users") else { return };

        let node = Arc::clone(node);
        let task = async move {
            node.shutdown_token().run_until_cancelled(self.run(&node, Admin::new(client))).await;
        };
        env.spawn.spawn("user sync", Box::pin(task));
    }

    async fn run(self, node: &Node, admin: Admin) -> Option<()> {
        // Until this process is registered, its metadata may be outdated.
        let mut changes = node.watch_metadata();
        let config = node.config();
        let own = node.incarnation_id();
        while node
            .image()
            .broker(config.node_id)
            .is_none_or(|it| it.fenced || it.incarnation_id != own)
        {
            changes.changed().await.ok()?;
        }

        let image = node.image();
        let users = self.users;
        let compare = move || {
            let listeners = config.protection.listeners.values().flat_map(|it| &it.sasl);
            let mechanisms: BTreeSet<_> = listeners.flat_map(|it| &it.mechanisms).collect();
            let mut differing = Vec::new();
            for hash in mechanisms.into_iter().filter_map(|name| ScramHash::of_mechanism(name)) {
                let users = users.iter().filter(|user| !is_stored(&image, hash, user));
                differing.extend(users.map(|user| (hash, user.clone())));
            }
            differing
        };
        for (hash, User { name, password }) in
            admin.client().env().block("hash passwords", compare).await?
        {
            if !self.is_enabled {
                tracing::warn!(
                    user = name,
                    mechanism = hash.mechanism(),
                    "the password in the environment has no effect, because the cluster has another \
                     or none: use `keld user`, or set KELD_SYNC_USERS=true (users.sync in the chart)"
                );
                continue;
            }

            let change =
                ScramChange::Set { hash, iterations: NonZeroU32::new(ITERATIONS_MIN)?, password };
            match admin.alter_scram_credentials(&name, &[change]).await {
                Ok(Ok(())) => tracing::info!(user = name, "set the password from the environment"),
                Ok(Err(error)) => tracing::error!(user = name, %error, "cannot set the password"),
                Err(error) => tracing::error!(user = name, %error, "cannot set the password"),
            }
        }
        Some(())
    }
}

fn is_stored(image: &ClusterImage, hash: ScramHash, user: &User) -> bool {
    let Some(stored) = image.scram.get(&(hash.id(), user.name.clone())) else { return false };
    let Some(iterations) = NonZeroU32::new(stored.iterations.unsigned_abs()) else { return false };
    let salted = hash.salted_password(&user.password, &stored.salt, iterations);
    ScramCredential::of_salted(hash, &salted, Vec::new(), iterations).stored_key
        == stored.stored_key[..]
}
