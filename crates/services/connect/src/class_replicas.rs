//! Gives the topic of an event class the replicas that the class promises, once the cluster has the
//! brokers for them.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use keld_client::{Admin, ClientError};
use keld_pipes::class_topics::Configs;
use keld_pipes::{CLASS, Class, PipeDirection};
use keld_security::acl::AclOperation;
use keld_transport::timer;
use keld_types::{BrokerId, TopicName, TopicPartition};

use crate::class_configs::ClassConfigs;
use crate::pipe_context::PipeContext;
use crate::pipe_error::PipeError;

const INTERVAL: Duration = Duration::from_secs(5);

const MIN_ISR: &str = "min.insync.replicas";

/// Checks the class topics of a stored source for as long as it runs.
pub(crate) async fn run(job: &PipeContext) -> Infallible {
    let template = match &job.pipe.way {
        PipeDirection::In { to, .. } => to.as_str(),
        PipeDirection::Out { .. } => "",
    };
    if job.is_standalone || !template.contains(CLASS) {
        std::future::pending::<Infallible>().await;
    }

    let mut brokers_max = BTreeMap::new();
    loop {
        timer::sleep(&*job.worker.env.clock, INTERVAL).await;
        let classes = Arc::clone(&job.classes.borrow());
        let replicated = classes.iter().filter(|it| it.replicas_min > 1 && job.pipe.may_assign(it));
        let replicated: Vec<&Class> = replicated.collect();
        for class in replicated {
            let topic = template.replace(CLASS, &class.name);
            let known = brokers_max.entry(topic.clone()).or_default();
            if let Err(error) = Box::pin(add_replicas(job, &topic, class, known)).await {
                tracing::debug!(pipe = job.pipe.name, topic, %error, "cannot add replicas");
            }
        }
    }
}

/// `brokers_max` is the most brokers that an earlier check has seen.
async fn add_replicas(
    job: &PipeContext,
    topic: &str,
    class: &Class,
    brokers_max: &mut Option<usize>,
) -> Result<(), PipeError> {
    let (client, name) = (&job.worker.client, TopicName::new(topic));
    let metadata = client.refresh_topics([name.clone()], false).await?;
    let brokers: Vec<BrokerId> = metadata.brokers.keys().copied().collect();
    let has_grown = brokers_max.is_some_and(|known| brokers.len() > known);

    let mut targets = BTreeMap::new();
    let partitions = metadata.topics.get(&name).map_or(&[][..], |it| &it.partitions);
    for (number, partition) in partitions.iter().enumerate() {
        let wanted =
            replica_count(partition.replicas.len(), class.replicas_min, brokers.len(), has_grown);
        let mut others: Vec<BrokerId> = brokers.clone();
        others.retain(|id| !partition.replicas.contains(id));
        if wanted > partition.replicas.len() && !others.is_empty() {
            let first = number % others.len();
            others.rotate_left(first);
            let replicas: Vec<BrokerId> =
                partition.replicas.iter().copied().chain(others).take(wanted).collect();
            targets.insert(TopicPartition::new(name.clone(), partition.index), Some(replicas));
        }
    }

    if !targets.is_empty() {
        job.permissions.check(AclOperation::AlterConfigs, topic)?;
        let admin = Admin::new(client.clone());
        let configs = ClassConfigs { admin: &admin, permissions: &job.permissions, topic };
        let current = configs.read().await?;
        let value = |name: &str| current.0.get(name).map(|(value, _)| value.as_str());
        // The bucket has the records of an object topic.
        if value("keld.durability") == Some("object") {
            return Ok(());
        }

        // The minimum is capped at the replica count, so it can go first, and no interruption loses it.
        let minimum = brokers.len().min(class.replicas_min.into());
        if value(MIN_ISR).and_then(|it| it.parse::<usize>().ok()).is_some_and(|it| it < minimum) {
            configs.set(&Configs::from([(MIN_ISR.to_owned(), minimum.to_string())])).await?;
        }
        let results = admin.alter_reassignments(&targets).await?;
        if let Some(error) = results.into_values().find_map(Result::err) {
            return Err(ClientError::Api { what: format!("reassigning {topic}"), error }.into());
        }
        tracing::info!(pipe = job.pipe.name, topic, "adding replicas for the topic's class");
    }
    *brokers_max = (*brokers_max).max(Some(brokers.len()));
    Ok(())
}

/// The replicas that a partition with `current` ones should have. One more than the class's minimum
/// tolerates a failed broker, but is added only with a new broker, so that it undoes no reassignment.
fn replica_count(current: usize, minimum: u16, brokers: usize, has_grown: bool) -> usize {
    let minimum = usize::from(minimum);
    if current < minimum || has_grown { current.max(brokers.min(minimum + 1)) } else { current }
}

#[cfg(test)]
mod tests {
    use super::replica_count;

    #[test]
    fn a_topic_gains_replicas_below_its_minimum_or_with_a_new_broker() {
        let cases = [
            (1, 1, false),
            (1, 2, false),
            (1, 5, false),
            (2, 3, false),
            (2, 3, true),
            (4, 5, true),
        ];
        let counts = cases
            .map(|(current, brokers, has_grown)| replica_count(current, 2, brokers, has_grown));
        assert_eq!(counts, [1, 2, 3, 2, 3, 4]);
    }
}
