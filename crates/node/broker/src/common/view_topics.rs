//! Recognizes the topics that SQL views write, so that the broker can refuse other writers.
//!
//! A topic belongs to a view while the topic `_keld-sql-<topic>-<id>-dead-letters` exists. A topic
//! option would be refused by Apache Kafka and by older controllers, and stored views lack it. This
//! prevents mistakes, and is no access control: any client can choose the IDs of a view's writer.

use keld_definitions::sql::{self, APPLICATION_PREFIX};
use keld_metadata::{ClusterImage, ConfigResource};
use keld_types::TopicName;

const MARKER_SUFFIX: &str = "-dead-letters";

/// Whether the cluster may have a view.
pub(crate) fn exist(image: &ClusterImage) -> bool {
    with_prefix(image, APPLICATION_PREFIX).next().is_some()
}

/// Why a client other than a SQL server must not write to `topic`, if it belongs to a view.
pub(crate) fn write_refusal(image: &ClusterImage, topic: &str) -> Option<String> {
    let application = application(image, topic)?;
    Some(format!(
        "topic {topic} belongs to the SQL view of that name, and any record would become its row: \
         write to the view's input, or drop the view. If no such view exists, delete topic \
         {application}{MARKER_SUFFIX}"
    ))
}

/// Why `topic` must keep its partition count, if it belongs to a view that replaces its rows by key.
/// That is a materialized view, or a stream with a topic for late records.
pub(crate) fn growth_refusal(image: &ClusterImage, topic: &str) -> Option<String> {
    let late_topic = format!("{}-late", application(image, topic)?);
    let configs = image.config(&ConfigResource::topic(topic));
    let policy = configs.and_then(|it| it.get("cleanup.policy"));
    let is_keyed = policy.is_some_and(|it| it.contains("compact"))
        || image.topic_ids.contains_key(late_topic.as_str());
    is_keyed.then(|| {
        format!(
            "topic {topic} has the rows of a SQL view by key, and with more partitions its old rows \
             would stay beside the new ones: create a view with the option partitions instead"
        )
    })
}

/// The application ID of the view that writes `topic`.
fn application(image: &ClusterImage, topic: &str) -> Option<String> {
    let prefix = format!("{APPLICATION_PREFIX}{topic}-");
    let mut found =
        with_prefix(image, &prefix).filter_map(|it| it.as_str().strip_suffix(MARKER_SUFFIX));
    // The view `orders-20270108` has topics with the same prefix as the view `orders`.
    found.find(|it| sql::is_application_of(it, topic)).map(str::to_owned)
}

/// The topics whose names start with `prefix`.
pub(crate) fn with_prefix<'i>(
    image: &'i ClusterImage,
    prefix: &'i str,
) -> impl Iterator<Item = &'i TopicName> {
    let following = image.topic_ids.range(TopicName::new(prefix)..).map(|(topic, _)| topic);
    following.take_while(move |topic| topic.as_str().starts_with(prefix))
}
