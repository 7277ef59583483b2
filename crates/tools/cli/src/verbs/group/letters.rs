//! `keld group letters`: lists share groups with a dead-letter queue and counts the records not yet
//! redriven.

use keld_client::{Admin, ConfigResource, ConfigResourceType};
use keld_types::{PartitionIndex, TopicName, TopicPartition};
use serde_json::json;

use super::redrive::{TOPIC_OPTION, reader};
use crate::verbs::consume::bounds;
use keld_ops::failure::Outcome;
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};

pub(super) async fn run(console: &mut Terminal, admin: &Admin, form: Form) -> Outcome {
    let groups = admin.list_groups(&[], &["share".to_owned()]).await?;
    let groups: Vec<ConfigResource> = groups
        .iter()
        .map(|group| ConfigResource::new(ConfigResourceType::Group, group.group.as_str()))
        .collect();
    let mut rows = Rows::new(&["group", "topic", "letters", "waiting"]);
    for (group, entry) in admin.describe_config(&groups, TOPIC_OPTION).await? {
        let Some(topic) = entry.value.filter(|topic| !topic.is_empty()) else { continue };
        let topic = TopicName::new(topic);
        let bounds = bounds(admin, &topic).await?;
        let committed = admin.list_group_offsets(&reader(&group.name), None).await?;
        let letters: i64 = bounds.values().map(|(start, end)| end - start).sum();
        let waiting = bounds.iter().map(|(index, (start, end))| {
            let partition = TopicPartition::new(topic.clone(), PartitionIndex::new(*index));
            let next = committed.get(&partition).and_then(|offset| offset.as_ref().ok());
            (end - next.map_or(*start, |next| next.offset.get()).max(*start)).max(0)
        });
        let waiting: i64 = waiting.sum();
        rows.push(vec![json!(group.name), json!(topic.as_str()), json!(letters), json!(waiting)]);
    }
    if rows.is_empty() && form == Form::Table {
        console.line("no share group keeps dead letters; docs/queues.md says how one does");
        return Ok(());
    }
    rows.print(console, form);
    Ok(())
}
