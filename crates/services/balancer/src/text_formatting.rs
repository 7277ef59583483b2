//! Counts and sizes in the balancer's messages.

use indicatif::HumanBytes;

/// Formats a count with a noun that has a regular plural: `1 move`, `2 moves`.
pub(crate) fn plural(count: usize, noun: &str) -> String {
    let suffix = if count == 1 { "" } else { "s" };
    format!("{count} {noun}{suffix}")
}

/// Formats a size with a binary prefix, such as `4.77 MiB`.
pub(crate) fn human_bytes(bytes: u64) -> String {
    HumanBytes(bytes).to_string()
}
