//! Decides which configs of an existing topic its event class may change.
//!
//! A config has one owner. It is the class's while the topic has the value that the class last gave
//! it, and otherwise the user's.

use std::collections::BTreeMap;

/// Config values by name.
pub type Configs = BTreeMap<String, String>;

const RETENTION: &str = "retention.ms";

/// Where a topic's config gets its value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConfigOrigin {
    /// The config is set on the topic.
    Topic,
    /// The operator has set a default for the brokers.
    Broker,
    /// The built-in default applies.
    Default,
}

/// The current configs of a topic that holds one event class.
#[derive(Clone, Debug, Default)]
pub struct ClassTopic(pub BTreeMap<String, (String, ConfigOrigin)>);

impl ClassTopic {
    /// Whether all of `configs` are set on the topic, as on one that a pipe has created.
    pub fn sets_all(&self, configs: &Configs) -> bool {
        configs
            .keys()
            .filter_map(|name| self.0.get(name))
            .all(|(_, origin)| *origin == ConfigOrigin::Topic)
    }

    /// The configs to set, if the class now has the values `wanted` and last had `applied`.
    pub fn changes(&self, wanted: &Configs, applied: &Configs) -> Configs {
        let mut changes = wanted.clone();
        changes.retain(|name, value| match self.0.get(name) {
            None => false,
            Some((current, _)) if current == value => false,
            Some((current, ConfigOrigin::Topic)) => applied.get(name) == Some(current),
            Some((current, ConfigOrigin::Broker)) => !is_weaker(name, value, current),
            Some((_, ConfigOrigin::Default)) => true,
        });
        changes
    }

    /// A warning if the user's configs of `topic` promise less than `wanted`.
    pub fn shortfall(&self, topic: &str, wanted: &Configs) -> Option<String> {
        wanted.iter().find_map(|(name, value)| {
            let (current, _) = self.0.get(name)?;
            is_weaker(name, current, value).then(|| {
                format!(
                    "topic {topic} has {name}={current}, but its events' class needs {value}: change \
                     the topic or the class, then pause and resume the pipe"
                )
            })
        })
    }
}

/// Whether the config `name` protects records less with `value` than with `other`.
fn is_weaker(name: &str, value: &str, other: &str) -> bool {
    let strength = |text: &str| match text {
        "-1" if name == RETENTION => i64::MAX,
        "object" => 3,
        "fsync" => 2,
        "replicated" => 1,
        text => text.parse().unwrap_or(0),
    };
    strength(value) < strength(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_topic_satisfies_every_class() {
        let name = "keld.durability".to_owned();
        let wanted = Configs::from([(name.clone(), "fsync".to_owned())]);
        let topic = ClassTopic([(name, ("object".to_owned(), ConfigOrigin::Topic))].into());
        assert!(topic.changes(&wanted, &wanted).is_empty());
        assert_eq!(topic.shortfall("t", &wanted), None);
    }

    #[test]
    fn only_the_values_of_the_class_follow_it() {
        let retention = |value: &str| Configs::from([(RETENTION.to_owned(), value.to_owned())]);
        for (current, origin, is_changed, is_short) in [
            ("30", ConfigOrigin::Topic, true, false),
            ("-1", ConfigOrigin::Topic, false, false),
            ("5", ConfigOrigin::Topic, false, true),
            ("-1", ConfigOrigin::Broker, false, false),
            ("5", ConfigOrigin::Broker, true, true),
            ("70", ConfigOrigin::Default, true, false),
        ] {
            let topic = ClassTopic([(RETENTION.to_owned(), (current.to_owned(), origin))].into());
            let changes = topic.changes(&retention("10"), &retention("30"));
            assert_eq!(changes == retention("10"), is_changed, "{current} {origin:?}");
            assert_eq!(topic.shortfall("t", &retention("10")).is_some(), is_short, "{current}");
        }
    }
}
