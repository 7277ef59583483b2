//! Keeps the user of a newer edition from formatting a node that would have old defaults.

use keld_config::edition::{UserSettings, VARIABLE};
use keld_config::{Edition, Properties};
use keld_quorum::StorageError;

/// Fails if `flag` or the environment names a newer edition, and the node's options name none.
pub(crate) fn check_edition(
    properties: &Properties,
    flag: Option<String>,
) -> Result<(), StorageError> {
    let text = flag.or_else(|| std::env::var(VARIABLE).ok()).filter(|text| !text.is_empty());
    let command = text.map(|text| text.parse::<Edition>()).transpose();
    let command = command
        .map_err(|error| StorageError::refused(format!("--edition or {VARIABLE}: {error}")))?;

    // The node's parser has reported an unknown edition.
    let settings = UserSettings::of_node(properties.as_map()).ok();
    match settings.and_then(|settings| settings.missing_line(command)) {
        Some(advice) => Err(StorageError::refused(format!(
            "the node's options name no edition, and a node does not inherit a command's: {advice}"
        ))),
        None => Ok(()),
    }
}
