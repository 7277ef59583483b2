//! ElectLeaders and the controller's periodic leader elections.

use crate::api_error::ApiError;
use crate::controller::Controller;
use crate::partition_change::{Election, PartitionChange, PartitionContext};
use crate::partitions::{
    MissingPart, PartitionRef, RulesResolver, changed_partition, find_partition, versioned,
};
use crate::replica_placement::{default_directory, is_active};
use keld_metadata::{ClusterImage, PartitionRegistration, VersionedRecord};
use keld_types::{BrokerId, ErrorCode};
use keld_wire::Str;
use keld_wire::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use keld_wire::messages::{ElectLeadersRequest, ElectLeadersResponse};
use keld_wire::metadata_records::PartitionChangeRecord;

/// Kafka's limit on the metadata records that one request may generate.
const RECORDS_PER_REQUEST_MAX: usize = 10_000;

/// The maximum number of leader elections in one run of a periodic election task, as in Kafka.
pub(crate) const ELECTIONS_PER_ROUND_MAX: usize = 1000;

/// The election type of an ElectLeaders request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ElectionType {
    Preferred,
    Unclean,
}

impl Controller {
    pub(crate) fn elect_leaders(
        &self,
        image: &ClusterImage,
        request: &ElectLeadersRequest,
    ) -> Result<(Vec<VersionedRecord>, ElectLeadersResponse), ApiError> {
        let asked = match request.election_type {
            0 => ElectionType::Preferred,
            1 => ElectionType::Unclean,
            other => {
                let why = format!("Unknown election type {other}");
                return Err(ApiError::new(ErrorCode::INVALID_REQUEST, why));
            }
        };
        let mut rules = RulesResolver::new(image, self.node_config(image)?);
        let mut records = Vec::new();
        let mut response = ElectLeadersResponse::default();
        match &request.topic_partitions {
            None => {
                for topic in image.topics_by_name() {
                    let mut results = Vec::new();
                    for (index, partition) in topic.partitions.iter() {
                        let subject = (&**topic, *index, &**partition);
                        let result = elect(self, image, &mut rules, subject, asked, &mut records);
                        // A request for all partitions omits those that need no election.
                        if !is_not_needed(&result) {
                            results.push(outcome_of(index.get(), result));
                        }
                    }
                    response.replica_election_results.push(ReplicaElectionResult {
                        topic: Str::from(topic.name.as_str()),
                        partition_result: results,
                        ..ReplicaElectionResult::default()
                    });
                }
            }
            Some(topics) => {
                for given in topics {
                    let results = given.partitions.iter().map(|index| {
                        let result = find(image, &given.topic, *index).and_then(|subject| {
                            elect(self, image, &mut rules, subject, asked, &mut records)
                        });
                        outcome_of(*index, result)
                    });
                    let partition_result = results.collect();
                    response.replica_election_results.push(ReplicaElectionResult {
                        topic: given.topic.clone(),
                        partition_result,
                        ..ReplicaElectionResult::default()
                    });
                }
            }
        }
        if records.len() > RECORDS_PER_REQUEST_MAX {
            let why = "Excessively large number of partitions per request.";
            return Err(ApiError::new(ErrorCode::POLICY_VIOLATION, why));
        }
        Ok((records, response))
    }

    /// Returns the records that move leadership back to preferred replicas where possible, and
    /// whether the limit on elections per run was reached.
    pub(crate) fn balance_leaders(
        &self,
        image: &ClusterImage,
    ) -> Result<(Vec<VersionedRecord>, bool), ApiError> {
        self.elect_where(image, Election::Preferred, |partition, _| {
            !has_preferred(partition) && self.is_preferred_reachable(image, partition)
        })
    }

    /// Returns the records of unclean elections for the offline partitions whose topics allow them,
    /// and whether the limit on elections per run was reached.
    pub(crate) fn elect_uncleanly(
        &self,
        image: &ClusterImage,
    ) -> Result<(Vec<VersionedRecord>, bool), ApiError> {
        self.elect_where(image, Election::Unclean, |partition, allowed| {
            allowed && partition.leader == BrokerId::NONE
        })
    }

    fn elect_where(
        &self,
        image: &ClusterImage,
        election: Election,
        concerns: impl Fn(&PartitionRegistration, bool) -> bool,
    ) -> Result<(Vec<VersionedRecord>, bool), ApiError> {
        let mut rules = RulesResolver::new(image, self.node_config(image)?);
        let mut records = Vec::new();
        for topic in image.topics.values() {
            if !topic.partitions.values().any(|partition| concerns(partition, true)) {
                continue;
            }
            for (index, partition) in topic.partitions.iter() {
                let rules = rules.of(topic, partition);
                if !concerns(partition, rules.unclean_election) {
                    continue;
                }
                let subject =
                    PartitionContext { topic_id: topic.id, index: *index, partition, rules };
                let change = PartitionChange::new(subject, election);
                records.extend(
                    changed_partition(image, partition, change)
                        .map(|record| versioned(image, record)),
                );
                if records.len() >= ELECTIONS_PER_ROUND_MAX {
                    return Ok((records, true));
                }
            }
        }
        Ok((records, false))
    }
}

fn find<'a>(
    image: &'a ClusterImage,
    topic: &str,
    index: i32,
) -> Result<PartitionRef<'a>, ApiError> {
    find_partition(image, topic, index).map_err(|missing| {
        let why = match missing {
            MissingPart::Topic => format!("No such topic as {topic}"),
            MissingPart::Partition => format!("No such partition as {topic}-{index}"),
        };
        ApiError::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, why)
    })
}

fn has_preferred(partition: &PartitionRegistration) -> bool {
    partition.replicas.first() == Some(&partition.leader)
}

fn elect(
    controller: &Controller,
    image: &ClusterImage,
    rules: &mut RulesResolver<'_>,
    (topic, index, partition): PartitionRef<'_>,
    asked: ElectionType,
    records: &mut Vec<VersionedRecord>,
) -> Result<(), ApiError> {
    let (is_needed, election, unavailable) = match asked {
        ElectionType::Preferred => (
            !has_preferred(partition),
            Election::Preferred,
            ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE,
        ),
        ElectionType::Unclean => (
            partition.leader == BrokerId::NONE,
            Election::Unclean,
            ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE,
        ),
    };
    if !is_needed {
        return Err(ApiError::new(
            ErrorCode::ELECTION_NOT_NEEDED,
            "Leader election not needed for topic partition.",
        ));
    }
    if asked == ElectionType::Preferred && !controller.is_preferred_reachable(image, partition) {
        return Err(ApiError::new(unavailable, "A replica cannot reach the preferred leader."));
    }
    let rules = rules.of(topic, partition);
    let subject = PartitionContext { topic_id: topic.id, index, partition, rules };
    let change = PartitionChange::new(subject, election);
    let record = changed_partition(image, partition, change).or_else(|| {
        (asked == ElectionType::Unclean)
            .then(|| elect_with_lost_directory(image, subject))
            .flatten()
    });
    let Some(record) = record else {
        return Err(match asked {
            ElectionType::Preferred => {
                ApiError::new(unavailable, "The preferred leader was not available.")
            }
            ElectionType::Unclean => {
                ApiError::new(unavailable, "Eligible topic partition leaders are not available.")
            }
        });
    };
    records.push(versioned(image, record));
    Ok(())
}

/// Elects a leader whose log directory has failed, as a last resort. Its replica is moved to
/// another directory, and starts from any copy found there or else from an empty log. Only an
/// explicitly requested unclean election does this.
fn elect_with_lost_directory(
    image: &ClusterImage,
    subject: PartitionContext<'_>,
) -> Option<PartitionChangeRecord> {
    let mut replicas = subject.partition.replicas.iter().copied();
    let chosen = replicas.find(|id| is_active(image, *id))?;
    let change = PartitionChange {
        directory: Some((chosen, default_directory(image, chosen))),
        ..PartitionChange::new(subject, Election::Unclean)
    };
    let mut record = change.build(&|id| id == chosen, &|id| default_directory(image, id))?;
    if subject.partition.replicas.len() == 1 {
        // There is no other replica to recover from.
        record.leader_recovery_state = PartitionChangeRecord::default().leader_recovery_state;
    }
    Some(record)
}

fn is_not_needed(result: &Result<(), ApiError>) -> bool {
    result.as_ref().is_err_and(|error| error.code == ErrorCode::ELECTION_NOT_NEEDED)
}

fn outcome_of(partition_id: i32, result: Result<(), ApiError>) -> PartitionResult {
    let (error_code, error_message) = crate::api_error::outcome(&result);
    PartitionResult { partition_id, error_code, error_message, ..PartitionResult::default() }
}
