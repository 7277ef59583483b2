//! Divides a plan into batches, so that consecutive changes of one kind share a request.

use std::collections::BTreeSet;
use std::mem::discriminant;

use keld_client::ConfigResourceType;

use super::change::Change;

/// The maximum number of changes in a batch. A new topic has all its configs in the response.
const CHANGES_MAX: usize = 100;

/// The maximum number of declared partitions in a batch of several topics, which must all be
/// created within one request timeout.
const PARTITIONS_MAX: i32 = 1_000;

/// Splits `changes` in order. A batch is one change, or several of one kind: new topics, changes of
/// topic configs, grants or revocations.
pub(super) fn batches(changes: &[Change]) -> Vec<&[Change]> {
    let mut names = BTreeSet::new();
    let mut configured = BTreeSet::new();
    let mut starts = Vec::new();
    // The changes and partitions of the last batch, if another change may join it.
    let mut open: Option<(usize, i32)> = None;
    for (index, change) in changes.iter().enumerate() {
        let added = match change {
            // A controller finds colliding names, such as `a.b` and `a_b`, only in separate requests.
            Change::Create(topic) => {
                let name = topic.name.as_str().replace('.', "_").to_ascii_lowercase();
                names.insert(name).then_some(topic.partitions.unwrap_or(1))
            }
            Change::Settings { of, .. } if of.resource_type == ConfigResourceType::Topic => {
                configured.insert(of).then_some(0)
            }
            Change::Grant(_) | Change::Revoke(_) => Some(0),
            _ => None,
        };
        let is_same_kind = changes[..index].last().map(discriminant) == Some(discriminant(change));
        let grown = open
            .zip(added)
            .map(|((count, partitions), added)| (count + 1, partitions.saturating_add(added)))
            .filter(|(count, partitions)| {
                is_same_kind && *count <= CHANGES_MAX && *partitions <= PARTITIONS_MAX
            });
        if grown.is_none() {
            starts.push(index);
        }
        open = grown.or(added.map(|partitions| (1, partitions)));
    }

    let ends = starts.iter().copied().skip(1).chain([changes.len()]);
    starts.iter().zip(ends).map(|(start, end)| &changes[*start..end]).collect()
}

#[cfg(test)]
mod tests {
    use keld_client::{ConfigResource, NewTopic};
    use keld_types::TopicName;

    use super::*;

    fn create(name: &str, partitions: i32) -> Change {
        Change::Create(NewTopic::new(TopicName::new(name)).with_partitions(partitions))
    }

    fn sizes(changes: &[Change]) -> Vec<usize> {
        let found = batches(changes);
        assert_eq!(found.concat(), changes);
        found.iter().map(|batch| batch.len()).collect()
    }

    #[test]
    fn consecutive_new_topics_share_requests_of_bounded_size() {
        let many: Vec<Change> = (0..250).map(|index| create(&format!("t{index}"), 1)).collect();
        assert_eq!(sizes(&many), [100, 100, 50]);

        let large = [create("a", 600), create("b", 400), create("c", 5_000), create("d", 1)];
        assert_eq!(sizes(&large), [2, 1, 1]);
        assert!(sizes(&[]).is_empty());
    }

    #[test]
    fn other_changes_and_colliding_names_are_applied_alone() {
        let deletion = Change::Delete(TopicName::new("old"));
        assert_eq!(sizes(&[create("a", 1), deletion, create("b", 1), create("c", 1)]), [1, 1, 2]);

        let colliding = ["a.b", "a.c", "a_b", "b", "c"].map(|name| create(name, 1));
        assert_eq!(sizes(&colliding), [2, 1, 2]);
    }

    #[test]
    fn only_the_configs_of_different_topics_share_a_request() {
        let change = |kind, name: &str| Change::Settings {
            of: ConfigResource::new(kind, name),
            settings: Vec::new(),
        };
        let topic = |name| change(ConfigResourceType::Topic, name);
        let brokers = change(ConfigResourceType::Broker, "");
        let changes = [brokers, topic("a"), topic("b"), create("c", 1), topic("d"), topic("d")];
        assert_eq!(sizes(&changes), [1, 2, 1, 1, 1]);
    }
}
