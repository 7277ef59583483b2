//! Keeps the settings of brokers that retain more than this one across a restart, because such a
//! broker may be down then.
//!
//! `.keld-peer-settings` in the first log directory has one line per setting: the broker ID, a space
//! and `name=value`. A cluster whose brokers have always agreed has no such file.

use crate::common::expiry::{Limit, PeerReport, PeerReports};
use crate::common::node_context::NodeContext;
use keld_config::{Scope, definition};
use keld_metadata::ConfigMap;
use keld_types::BrokerId;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::sync::Arc;

const FILE_NAME: &str = ".keld-peer-settings";
/// Enough for several thousand brokers.
const FILE_BYTES_MAX: u64 = 4 << 20;

pub(super) struct StoredReports {
    path: PathBuf,
    /// The values in this broker's file, or else its defaults.
    own: ConfigMap,
    text: String,
}

impl StoredReports {
    /// Reads the file into the node's `peer_reports`.
    pub(super) async fn load(node_context: &NodeContext) -> Self {
        let path =
            node_context.config().log_dirs.first().cloned().unwrap_or_default().join(FILE_NAME);
        let disk = Arc::clone(&node_context.env.disk);
        let source = path.clone();
        let read = move || disk.read_file(&source, FILE_BYTES_MAX).ok();
        let bytes = node_context.env.block("survey", read).await.flatten().unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes).into_owned();

        let mut reports = BTreeMap::<BrokerId, PeerReport>::new();
        for (id, name, value) in text.lines().filter_map(parse_line) {
            reports.entry(id).or_default().options.insert(name.to_owned(), value.to_owned());
        }
        for broker in reports.keys() {
            tracing::warn!(%broker, "keeping data by this broker's last known retention settings");
        }
        node_context.set_peer_reports(PeerReports::new(reports));

        Self { path, own: own_options(node_context), text }
    }

    /// Writes the file if the node's `peer_reports` call for another content.
    pub(super) async fn update(&mut self, node_context: &NodeContext) {
        let text = self.encode(&node_context.peer_reports.load_full());
        if text == self.text {
            return;
        }

        let disk = Arc::clone(&node_context.env.disk);
        let path = self.path.clone();
        let content = text.clone();
        let write = move || disk.replace_file(&path, content.as_bytes());
        match node_context.env.block("survey", write).await {
            Some(Ok(())) => self.text = text,
            Some(Err(error)) => tracing::warn!(%error, "cannot store the other brokers' settings"),
            None => {}
        }
    }

    fn encode(&self, reports: &PeerReports) -> String {
        let mut text = String::new();
        for (id, report) in &reports.by_broker {
            let keeps_more =
                |limit: Limit| limit.of_broker(&report.options) > limit.of_broker(&self.own);
            if Limit::ALL.into_iter().any(keeps_more) {
                for (name, value) in &report.options {
                    writeln!(text, "{id} {name}={value}").ok();
                }
            }
        }
        text
    }
}

fn parse_line(line: &str) -> Option<(BrokerId, &str, &str)> {
    let (id, setting) = line.split_once(' ')?;
    let (name, value) = setting.split_once('=')?;
    Some((BrokerId::new(id.parse().ok()?), name, value))
}

fn own_options(node_context: &NodeContext) -> ConfigMap {
    let layers = node_context.layers();
    let mut options = ConfigMap::new();
    for name in Limit::ALL.into_iter().flat_map(Limit::broker_options).copied() {
        let default = definition(Scope::Broker, name).and_then(|row| row.default);
        if let Some(value) = layers.static_properties.get(name).or(default) {
            options.insert(name.to_owned(), value.to_owned());
        }
    }
    options
}
