//! Checks a cluster's health and suggests fixes.
//!
//! `gather` queries the cluster and `diagnose` evaluates the result without any I/O.

mod active_checks;
mod balance;
mod certificates;
mod check_timeout;
mod clocks;
mod dead_letters;
mod disks;
mod finding;
mod hidden_names;
mod lag;
mod leader_racks;
mod links;
mod object_topics;
mod pipes;
mod pipes_and_lag;
mod quorum;
mod registry;
mod restores;
mod retention_waits;
mod settings;
mod snapshot_checks;
mod stalled_writes;
mod storage;
mod tiering;
pub(crate) mod views;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use futures_util::FutureExt as _;
use futures_util::future::{join, join3};
use keld_client::{Admin, ClientError, ConfigResource, ConfigResourceType};
use keld_types::TopicName;
use keld_wire::messages::DescribeQuorumResponse;
use serde::Serialize;

pub use self::disks::DiskUse;
pub use self::finding::{Area, Finding};
pub use self::lag::LagOverview;
pub use self::quorum::{QuorumStatus, ReplicaLag};
pub use self::storage::{ScrubAge, human_age};
pub(crate) use self::views::view_report;
use super::hidden_topics::HiddenTopics;
use super::state_snapshot::ClusterSnapshot;
use crate::command_error::Failure;
use crate::topic_visibility::GRANT_HINT;

/// The default percentage of free space below which the health check reports a disk volume as
/// nearly full.
pub const FREE_PERCENT_MIN: u8 = 10;

/// The environment variable that overrides [`FREE_PERCENT_MIN`].
pub const FREE_PERCENT_VARIABLE: &str = "KELD_FREE_MIN";

/// The result of a health check.
#[derive(Clone, Debug, Serialize)]
pub struct HealthReport {
    /// Whether the checks that can find lost records, stopped work or reduced fault tolerance have
    /// run, and have found none.
    pub healthy: bool,
    /// Whether there is a warning or a critical problem in any area, or the report is partial.
    pub needs_attention: bool,
    /// Whether a check could not run, the ACLs hide topics from the user, or a broker runs an
    /// earlier release, so that the report covers only the rest.
    pub partial: bool,
    /// The cluster ID.
    pub cluster_id: String,
    /// The number of registered brokers.
    pub brokers: usize,
    /// The number of registered brokers that are fenced.
    pub fenced: usize,
    /// The number of topics.
    pub topics: usize,
    /// The number of partitions.
    pub partitions: usize,
    /// The state of the metadata quorum. `None` if it could not be described.
    pub quorum: Option<QuorumStatus>,
    /// The use of each log directory, fullest volume first.
    pub disks: Vec<DiskUse>,
    /// The lag of the consumer groups. `None` if it could not be measured.
    pub lag: Option<LagOverview>,
    /// The age of the last scrub of each broker that responds.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub scrubs: Vec<ScrubAge>,
    /// The problems and notes that the health check found, most severe first.
    pub findings: Vec<Finding>,
}

/// The cluster state that the health checks examine.
#[derive(Debug)]
struct Symptoms {
    snapshot: ClusterSnapshot,
    /// `min.insync.replicas` by topic.
    min_isr: BTreeMap<TopicName, usize>,
    quorum: Result<DescribeQuorumResponse, ClientError>,
    /// The percentage of free space below which the health check reports a disk volume as nearly
    /// full.
    free_min: u8,
}

/// Runs all cluster health checks. Disk volumes with less than `free_min` percent of free space are
/// reported as nearly full.
pub async fn check(admin: &Admin, free_min: u8) -> Result<HealthReport, Failure> {
    let symptoms = gather(admin, free_min).boxed().await?;
    let mut report = report(&symptoms);
    let snapshot = &symptoms.snapshot;
    let voters = symptoms.quorum.as_ref().map(settings::voters).unwrap_or_default();
    let hidden = HiddenTopics::find(admin, snapshot).await?;
    let (findings, (of_workloads, lag), (of_storage, scrubs, has_outdated)) = join3(
        active_checks::check(admin, snapshot, &voters),
        pipes_and_lag::check(admin, snapshot).boxed(),
        storage::check(admin, snapshot).boxed(),
    )
    .await;
    report.partial |= has_outdated;
    report.needs_attention |= has_outdated;
    report.add(findings);
    report.add(of_workloads);
    report.add(of_storage);
    report.scrubs = scrubs;
    report.lag = lag;

    if let Some(description) = hidden.description() {
        let lagging = report.lag.as_mut().map(|lag| lag.remove_hidden_topics(snapshot));
        let names = hidden.names().chain(lagging.iter().flatten().map(String::as_str));
        hidden_names::remove(&mut report.findings, snapshot, names);
        let what = format!("cannot check every topic: {description}");
        report.add(vec![Finding::skipped(what, GRANT_HINT)]);
    }
    Ok(report)
}

impl HealthReport {
    /// Adds `findings` to the report, sorted by severity, and updates `healthy` and
    /// `needs_attention`.
    fn add(&mut self, findings: Vec<Finding>) {
        for finding in &findings {
            self.healthy &= !finding.fails_check();
            self.partial |= finding.is_gap();
            self.needs_attention |= finding.is_problem() || finding.is_gap();
        }
        self.findings.extend(findings);
        self.findings.sort_by_key(|finding| (finding.level, finding.area));
    }
}

async fn gather(admin: &Admin, free_min: u8) -> Result<Symptoms, Failure> {
    let (snapshot, quorum) = join(ClusterSnapshot::take(admin), admin.describe_quorum()).await;
    let snapshot = snapshot?;
    let topics: Vec<ConfigResource> = snapshot
        .topics
        .keys()
        .map(|name| ConfigResource::new(ConfigResourceType::Topic, name.as_str()))
        .collect();
    let described = admin.describe_config(&topics, "min.insync.replicas").await?;
    let min_isr = described.into_iter().filter_map(|(topic, entry)| {
        let (name, is_own) = (TopicName::new(topic.name), entry.is_topic_override());
        let wanted: usize = entry.value?.parse().ok()?;
        // A topic may have fewer replicas than the cluster's minimum, which is capped for it.
        let partitions = snapshot.topics.get(&name).into_iter().flat_map(|it| &it.partitions);
        let most = partitions.map(|it| it.replicas.len()).max().filter(|_| !is_own);
        Some((name, most.map_or(wanted, |most| wanted.min(most))))
    });
    Ok(Symptoms { min_isr: min_isr.collect(), snapshot, quorum, free_min })
}

/// Evaluates the cluster's state, and returns all health problems and notes, most severe first.
fn diagnose(Symptoms { snapshot, min_isr, quorum, free_min }: &Symptoms) -> Vec<Finding> {
    let mut findings = snapshot_checks::damaged(snapshot);
    findings.extend(quorum::check(quorum, snapshot));
    findings.extend(snapshot_checks::without_leader(snapshot));
    findings.extend(snapshot_checks::below_min_isr(snapshot, min_isr));
    findings.extend(snapshot_checks::missing_brokers(snapshot));
    findings.extend(snapshot_checks::out_of_sync(snapshot));
    findings.extend(snapshot_checks::unresponsive(snapshot));
    let directories = snapshot_checks::directories(snapshot, *free_min);
    findings.extend(directories.into_iter().map(|finding| finding.in_area(Area::Disks)));
    findings.extend(snapshot_checks::moving(snapshot));
    findings.sort_by_key(|finding| finding.level);
    findings
}

fn report(symptoms: &Symptoms) -> HealthReport {
    let snapshot = &symptoms.snapshot;
    let mut report = HealthReport {
        healthy: true,
        needs_attention: false,
        partial: false,
        cluster_id: snapshot.cluster_id.clone(),
        brokers: snapshot.brokers.len(),
        fenced: snapshot.brokers.values().filter(|broker| broker.is_fenced).count(),
        topics: snapshot.topics.len(),
        partitions: snapshot_checks::partitions(snapshot).count(),
        quorum: quorum::status(&symptoms.quorum),
        disks: disks::usage(snapshot),
        lag: None,
        scrubs: Vec::new(),
        findings: Vec::new(),
    };
    report.add(diagnose(symptoms));
    report
}
