//! Warnings about topics that ACLs hide.
//!
//! Kafka's scripts look topics up in the user's list, and so show a denied topic as absent. Standard
//! output stays as Kafka's, and the warning goes to standard error.

use keld_client::Admin;
use keld_types::TopicName;

use keld_ops::cluster::{PARTIAL_LAG_WARNING, is_any_denied, may_miss_topics};
use keld_ops::command_error::Outcome;
use keld_terminal::stdio::Terminal;

/// Warns if the user may not describe a topic that `selection` can match. It is a topic name, a
/// pattern, or `None` for all topics.
pub(super) async fn warn(
    terminal: &mut Terminal,
    admin: &Admin,
    selection: Option<&str>,
) -> Outcome {
    if let Some(topic) = selection.and_then(|text| text.parse::<TopicName>().ok()) {
        if is_any_denied(admin, std::slice::from_ref(&topic)).await? {
            terminal.error(format!(
                "warning: this user may not describe topic {topic}, so it is treated as absent"
            ));
        }
    } else if may_miss_topics(admin).await? {
        terminal.error(
            "warning: only partly checked: this user may not describe all topics, and the others \
             are treated as absent",
        );
    }
    Ok(())
}

/// Warns if a group can have offsets in topics that the user may not describe.
pub(super) async fn warn_about_offsets(terminal: &mut Terminal, admin: &Admin) -> Outcome {
    if may_miss_topics(admin).await? {
        terminal.error(PARTIAL_LAG_WARNING);
    }
    Ok(())
}
