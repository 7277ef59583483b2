//! The invariants of the metadata quorum: one leader per epoch, one vote per voter and epoch, and
//! committed records that are equal everywhere and never change.

use super::nodes::Slot;
use crate::node::Node;
use keld_record::{batches, crc32c};
use keld_types::{BrokerId, LeaderEpoch};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

const LOG: &str = "/data/__cluster_metadata-0/00000000000000000000.log";
const STATE: &str = "/data/__cluster_metadata-0/quorum-state";

/// The facts observed about the simulated metadata quorum, such as votes and committed batches,
/// that no later state may contradict.
#[derive(Default)]
pub(super) struct MetadataLogs {
    leaders: BTreeMap<LeaderEpoch, BrokerId>,
    /// The candidate that each node voted for, by node and epoch.
    votes: BTreeMap<(i32, i64), i64>,
    /// Each node's `quorum-state` file at the previous check.
    states: BTreeMap<i32, Vec<u8>>,
    /// The base offset and checksum of each batch that was seen committed in the metadata log.
    committed: Vec<(i64, u32)>,
    /// The highest value seen of each process's metadata log high watermark. The key is the node id
    /// and the number of times that the node has been started.
    reached: BTreeMap<(i32, u64), i64>,
}

impl MetadataLogs {
    /// Checks that a voter votes once per epoch, also across crashes (invariant I17 in
    /// `docs/design/simulation.md`).
    pub(super) fn look_at_votes(&mut self, slot: &Slot) -> Result<(), String> {
        let Ok(content) = slot.disk().content(Path::new(STATE)) else { return Ok(()) };
        let held = self.states.entry(slot.id).or_default();
        if *held == content {
            return Ok(());
        }
        // A corrupt file stops its node, which is reported elsewhere.
        let Ok(state) = serde_json::from_slice::<serde_json::Value>(&content) else {
            return Ok(());
        };
        let field = |name: &str| state[name].as_i64().unwrap_or(-1);
        let (epoch, voted) = (field("leaderEpoch"), field("votedId"));
        *held = content;
        if voted < 0 {
            return Ok(());
        }
        let vote = *self.votes.entry((slot.id, epoch)).or_insert(voted);
        if vote != voted {
            return Err(format!(
                "node {} voted for {vote} and for {voted} in epoch {epoch}",
                slot.id
            ));
        }
        Ok(())
    }

    /// Checks that the metadata quorum has at most one leader per epoch.
    pub(super) fn look_at_leader(&mut self, id: i32, node: &Arc<Node>) -> Result<(), String> {
        let Some(status) = node.quorum.status() else { return Ok(()) };
        let Some(leader) = status.leader else { return Ok(()) };
        let known = *self.leaders.entry(status.epoch).or_insert(leader);
        if known != leader {
            return Err(format!(
                "node {id} takes {leader} for the controller of epoch {}, which {known} was",
                status.epoch
            ));
        }
        Ok(())
    }

    /// Checks that committed batches are equal in every node's metadata log and never change
    /// (invariant I5 in `docs/design/simulation.md`).
    pub(super) fn compare(&mut self, slots: &[Slot]) -> Result<(), String> {
        for slot in slots {
            let Some(status) = slot.node().and_then(|node| node.quorum.status()) else { continue };
            let Some(high_watermark) = status.high_watermark else { continue };
            let reached = self.reached.entry((slot.id, slot.life)).or_default();
            if high_watermark.get() < *reached {
                return Err(format!(
                    "node {}: the quorum's high watermark fell from {reached} to {high_watermark}",
                    slot.id
                ));
            }
            *reached = high_watermark.get();
            let Ok(content) = slot.disk().content(Path::new(LOG)) else { continue };
            for (at, batch) in batches(content.into()).enumerate() {
                let batch = batch.map_err(|error| format!("node {}: {error}", slot.id))?;
                if batch.header().next_offset() > high_watermark {
                    break;
                }
                let found = (batch.header().base_offset.get(), crc32c(batch.bytes()));
                match self.committed.get(at) {
                    Some(known) if *known != found => {
                        return Err(format!(
                            "node {}: the metadata at {} is not what was committed at {}",
                            slot.id, found.0, known.0
                        ));
                    }
                    Some(_) => {}
                    None => self.committed.push(found),
                }
            }
        }
        Ok(())
    }
}
