//! The health checks of the brokers' stored data: the age of the scrub, truncated committed records
//! and the use of producer IDs.

use std::time::Duration;

use futures_util::FutureExt as _;
use keld_client::Admin;
use keld_diagnostics::{ProducerIdClient, StorageStatus, Truncation};
use keld_node_requests::DescribeStorage;
use keld_types::BrokerId;
use serde::Serialize;

use super::check_timeout::in_time;
use super::finding::{Area, Finding};
use crate::cluster::state_snapshot::ClusterSnapshot;
use crate::node_requests;
use crate::severity::Severity;
use crate::text_formatting::{grouped_plural, plural};

/// The time beyond two intervals after which a scrub is overdue. It covers the delay before a
/// broker's first scrub.
const SCRUB_GRACE_MS: u64 = 3_600_000;

/// The producer IDs per hour at which a client is reported. At one per second, each partition that
/// they write to holds 86,400 producer states by default.
const PRODUCER_IDS_MAX: u64 = 3_600;

/// The age of one broker's last scrub.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ScrubAge {
    /// The broker ID.
    pub broker: i32,
    /// The time since the last complete scrub. `None` if it is unknown, or if none has ended since
    /// the broker started.
    pub age_ms: Option<u64>,
}

/// Queries every responsive broker. Other checks report the rest. Also returns whether a broker
/// runs an earlier release, which several checks have to skip.
pub(super) async fn check(
    admin: &Admin,
    snapshot: &ClusterSnapshot,
) -> (Vec<Finding>, Vec<ScrubAge>, bool) {
    let brokers = snapshot.responsive_brokers();
    let requests = node_requests::ask_each(admin, &brokers, &DescribeStorage {});
    let responses = match in_time(admin, Area::Integrity, requests.boxed()).await {
        Ok(responses) => responses,
        Err(note) => return (vec![note], Vec::new(), false),
    };

    let subject = Area::Integrity.subject();
    let mut findings = Vec::new();
    let mut scrubs = Vec::new();
    let mut has_outdated = false;
    let mut waits = Vec::new();
    for (id, response) in responses {
        let mut age_ms = None;
        match response {
            Ok(Some(status)) => {
                age_ms = status.scrub_age_ms;
                findings.extend(diagnose(id, &status));
                waits.extend(status.retention_waits);
            }
            Ok(None) => {
                let what = format!("cannot check {subject}: broker {id} runs Apache Kafka");
                let remedy = "replace it with Keld to have its segments verified and reported here";
                findings.push(Finding::unsupported(what, remedy).in_area(Area::Integrity));
            }
            Err(error) => {
                has_outdated |= node_requests::is_outdated(&error);
                findings.push(Finding::unanswered(subject, id, &error).in_area(Area::Integrity));
            }
        }
        scrubs.push(ScrubAge { broker: id.get(), age_ms });
    }
    findings.dedup();
    findings.extend(super::retention_waits::diagnose(waits));
    (findings, scrubs, has_outdated)
}

/// Formats an age in its largest whole unit.
pub fn human_age(age_ms: u64) -> String {
    match Duration::from_millis(age_ms).as_secs() {
        seconds @ 0..120 => plural(seconds, "second"),
        seconds @ 120..7_200 => plural(seconds / 60, "minute"),
        seconds @ 7_200..172_800 => plural(seconds / 3_600, "hour"),
        seconds => plural(seconds / 86_400, "day"),
    }
}

fn diagnose(id: BrokerId, status: &StorageStatus) -> Vec<Finding> {
    let of_data = scrub(id, status).into_iter().chain(truncations(id, status));
    let of_data = of_data.map(|finding| finding.in_area(Area::Integrity));
    of_data.chain(status.producers.iter().filter_map(|it| producer_ids(id, it))).collect()
}

fn scrub(id: BrokerId, status: &StorageStatus) -> Option<Finding> {
    let Some(interval_ms) = status.scrub_interval_ms else {
        let what = format!("broker {id} does not look for corrupt records: its scrub is disabled");
        return Some(Finding::new(Severity::Note, what, "set keld.scrub.bytes.per.second above 0"));
    };

    let age_ms = status.scrub_age_ms.unwrap_or(status.uptime_ms);
    let is_overdue = age_ms > interval_ms.saturating_mul(2).saturating_add(SCRUB_GRACE_MS);
    is_overdue.then(|| {
        let what = format!("broker {id} has not completed a scrub for {}", human_age(age_ms));
        let remedy = format!(
            "raise keld.scrub.bytes.per.second, and follow the scrub with `keld cluster scrub {id}`"
        );
        Finding::new(Severity::Warning, what, remedy)
    })
}

fn truncations(id: BrokerId, status: &StorageStatus) -> impl Iterator<Item = Finding> {
    let files = |is_by_link: bool| -> Vec<String> {
        let describe = |it: &Truncation| {
            let kept = if it.is_complete { "kept" } else { "only partly kept" };
            format!(
                "{} (offsets {} to {}, {kept} in {})",
                it.partition,
                it.from,
                it.to - 1,
                it.path
            )
        };
        status.truncations.iter().filter(|it| it.is_by_link == is_by_link).map(describe).collect()
    };
    let (lost, saved) = (files(false), files(true));
    // The broker lists a link's truncations last, so it omits those first.
    let omitted = status.omitted_truncations;
    let (lost_count, saved_count) = if saved.is_empty() {
        (lost.len() + omitted, 0)
    } else {
        (lost.len(), saved.len() + omitted)
    };

    let lost = (lost_count > 0).then(|| {
        let what = format!(
            "broker {id} truncated committed records {}, because the leader did not have them",
            plural(lost_count, "time")
        );
        let remedy = "recover the records from these files if they are needed, then delete the files; see \"Committed records were truncated\" in the troubleshooting guide";
        Finding::new(Severity::Critical, what, remedy).about(lost)
    });
    let saved = (saved_count > 0).then(|| {
        let what = format!(
            "broker {id} has {} with records that a failover or failback truncated",
            plural(saved_count, "file")
        );
        let remedy = "read them on that broker with `keld log dump --print FILE`, and delete them when they are no longer needed";
        Finding::new(Severity::Note, what, remedy).about(saved)
    });
    lost.into_iter().chain(saved)
}

fn producer_ids(id: BrokerId, client: &ProducerIdClient) -> Option<Finding> {
    let ProducerIdClient { user, host, client, issued, refused } = client;
    if *issued < PRODUCER_IDS_MAX && *refused == 0 {
        return None;
    }

    let mut what = format!(
        "user {user:?} on {host} (client {client:?}) got {} from broker {id} in the last hour",
        grouped_plural(*issued, "producer ID")
    );
    let mut remedy = "make the application reuse its producer: each ID takes memory until producer.id.expiration.ms; ".to_owned();
    if *refused == 0 {
        remedy.push_str("keld.producer.ids.per.minute sets a limit");
    } else {
        what.push_str(&format!(", and was refused {}", grouped_plural(*refused, "time")));
        remedy.push_str("or raise keld.producer.ids.per.minute");
    }
    Some(Finding::new(Severity::Warning, what, remedy).in_area(Area::Producers))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;

    fn findings(status: &StorageStatus) -> Vec<String> {
        let findings = diagnose(BrokerId::new(1), status).into_iter();
        findings.map(|it| format!("{}: {}", it.level.name(), it.what)).collect()
    }

    #[test]
    fn a_missing_scrub_is_a_warning_only_on_a_broker_that_had_time_for_one() {
        let status = |days: u64, scrub_age_ms| StorageStatus {
            uptime_ms: days * DAY_MS,
            scrub_age_ms,
            scrub_interval_ms: Some(7 * DAY_MS),
            ..StorageStatus::default()
        };
        assert!(findings(&status(1, None)).is_empty());
        assert!(findings(&status(90, Some(8 * DAY_MS))).is_empty());

        let overdue = ["warning: broker 1 has not completed a scrub for 15 days"];
        assert_eq!(findings(&status(15, None)), overdue);
        assert_eq!(findings(&status(90, Some(15 * DAY_MS))), overdue);
        assert!(findings(&StorageStatus::default())[0].ends_with("its scrub is disabled"));
    }

    #[test]
    fn truncations_and_clients_with_many_producer_ids_are_named() {
        let client = |issued| ProducerIdClient {
            user: "anna".to_owned(),
            host: "::1".to_owned(),
            client: "shop".to_owned(),
            issued,
            refused: 0,
        };
        let status = StorageStatus {
            scrub_interval_ms: Some(DAY_MS),
            truncations: vec![Truncation {
                partition: "t-0".to_owned(),
                from: 2,
                to: 4,
                path: "/copy".to_owned(),
                is_complete: true,
                is_by_link: false,
            }],
            producers: vec![client(PRODUCER_IDS_MAX), client(PRODUCER_IDS_MAX - 1)],
            ..StorageStatus::default()
        };
        let found = diagnose(BrokerId::new(1), &status);
        let [truncated, producer] = &found[..] else { panic!("{found:?}") };
        assert_eq!(truncated.partitions, ["t-0 (offsets 2 to 3, kept in /copy)"]);
        assert!(producer.what.starts_with(r#"user "anna" on ::1 (client "shop")"#), "{producer:?}");
        assert!(truncated.fails_check() && producer.is_problem() && !producer.fails_check());
    }
}
