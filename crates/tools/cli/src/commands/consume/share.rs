//! `keld consume --share`: consumes as a member of a share group.

use std::time::Duration;

use keld_client::{AcknowledgeType, ShareConsumer, ShareConsumerConfig, ShareRecord};
use keld_config::Properties;
use keld_env::Env;
use keld_types::{GroupId, TopicName};

use super::Consume;
use keld_kafka_tools::scripts::{apply_share_settings, take_no_more_than};
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::kcat_format::Format;
use keld_ops::schema_serde::{Schemas, ValueFormat};
use keld_ops::shutdown_signal::Stop;
use keld_terminal::share_consumer_output::ShareOutput;
use keld_terminal::stdio::Terminal;

/// Consumes from a share group and accepts each printed record.
pub(super) async fn run(
    terminal: &mut Terminal,
    env: &Env,
    (verb, group): (&Consume, &str),
    (settings, format): (&Properties, &Format),
    topics: Vec<TopicName>,
) -> Outcome {
    if let Some(place) = verb.offset()? {
        return Err(Failure::usage(format!(
            "-o {place} has no effect with --share: the group's `share.auto.offset.reset` sets the \
             start position"
        )));
    }
    let mut config = ShareConsumerConfig::new(GroupId::new(group));
    apply_share_settings(&mut config, settings)?;
    take_no_more_than(&mut config, verb.count);
    let client = verb.connect.client(env, settings)?;
    let mut schemas = Schemas::new(&client, verb.value_format());
    let mut consumer = ShareConsumer::new(&client, config)?;
    consumer.subscribe(topics);
    let (kind, limit) = (AcknowledgeType::Accept, verb.count);
    let mut sharing = ShareOutput { env, terminal, consumer, kind, limit, count: 0 };
    let mut stop = Stop::on_signals(env)?;
    let read = async {
        while !sharing.is_over() {
            let mut records = sharing.poll(Duration::from_millis(500)).await?;
            for ShareRecord { record, .. } in &mut records {
                if let Some(schemas) = &mut schemas {
                    schemas.show(record, [ValueFormat::Raw, verb.value_format()]).await?;
                }
            }
            let print = |it: &ShareRecord| {
                let mut text = Vec::new();
                verb.print(format, &it.record, &mut text);
                text
            };
            sharing.write(&records, print).await;
        }
        Outcome::Ok(())
    };
    let outcome = tokio::select! {
        outcome = read => outcome,
        () = stop.requested() => Ok(()),
    };
    outcome.and(sharing.close().await)
}
