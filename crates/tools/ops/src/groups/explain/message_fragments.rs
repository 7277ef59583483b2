//! Message fragments that several findings about a consumer group share.

use keld_client::GroupMember;

use super::Symptoms;
use crate::text_formatting::shell_arguments;

/// The maximum number of members or partitions named in a message. JSON output lists all
/// partitions.
const NAMED_MAX: usize = 3;

/// Formats the command line `keld group SUBCOMMAND` for the diagnosed group, to suggest to the
/// user.
pub(super) fn command(subcommand: &str, symptoms: &Symptoms) -> String {
    format!("keld group {subcommand} {}", shell_arguments(symptoms.group.as_str(), &[]))
}

/// Identifies a member by its instance or member ID and its host.
pub(super) fn member_name(member: &GroupMember) -> String {
    let name = member.instance_id.as_deref().unwrap_or(&member.member_id);
    format!("{name} at {}", member.host.trim_start_matches('/'))
}

pub(super) fn name_list(names: impl ExactSizeIterator<Item = String>) -> String {
    let count = names.len();
    let mut text: Vec<String> = names.take(NAMED_MAX).collect();
    if count > NAMED_MAX {
        text.push(format!("{} more", count - NAMED_MAX));
    }
    text.join(", ")
}
