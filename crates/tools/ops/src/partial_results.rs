//! Describes the partitions and brokers that a result lacks during an outage.

use std::collections::BTreeSet;

use keld_client::{Client, OutagePolicy};
use keld_types::BrokerId;

use crate::command_error::{Failure, Outcome};
use crate::shared_arguments::joined;

/// The number of partitions that a message names.
const NAMED_MAX: usize = 10;

/// Fails if a read of `client` has left out a partition.
pub fn check_complete_read(client: &Client) -> Outcome {
    let omitted = client.outage_policy().map(OutagePolicy::omitted_partitions).unwrap_or_default();
    if omitted.is_empty() {
        return Ok(());
    }

    let names = joined(omitted.keys().take(NAMED_MAX), ", ");
    let more = match omitted.len().saturating_sub(NAMED_MAX) {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let brokers = named(omitted.into_values().flatten());
    Err(Failure::failed(format!("the result is incomplete: {brokers} did not serve {names}{more}"))
        .with_hint("run the command again when `keld cluster health` finds no problem"))
}

fn named(brokers: impl IntoIterator<Item = BrokerId>) -> String {
    let brokers: BTreeSet<BrokerId> = brokers.into_iter().collect();
    joined(brokers.iter().map(|id| format!("broker {id}")), " and ")
}
