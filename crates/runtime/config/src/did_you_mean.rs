//! "Did you mean" suggestions for unknown option names.

use keld_types::nearest;

use crate::definition::Scope;
use crate::definitions_parser::{definition, definitions_of};
use crate::synonyms::{Conversion, group_synonym, topic_synonyms};

/// Suggests an option for a `name` that does not exist in `scope`.
///
/// Prefers the equivalent option of this scope (topic `retention.ms` for broker
/// `log.retention.ms`), and otherwise the closest spelling. Includes the converted value if the
/// units differ.
pub fn meant(scope: Scope, name: &str, value: &str) -> Option<String> {
    if definition(scope, name).is_some() {
        return None;
    }
    let name = name.trim().to_lowercase();
    let here = || definitions_of(scope).map(|row| row.name);
    let counterpart = match scope {
        Scope::Topic => here().find_map(|own| {
            let (_, conversion) = topic_synonyms(own).iter().find(|(broker, _)| *broker == name)?;
            Some((own, *conversion))
        }),
        Scope::Broker => topic_synonyms(&name)
            .first()
            .map(|(broker, _)| *broker)
            .or_else(|| group_synonym(&name))
            .map(|broker| (broker, Conversion::Same)),
        Scope::Group => here()
            .find(|own| group_synonym(own) == Some(name.as_str()))
            .map(|own| (own, Conversion::Same)),
        Scope::ClientMetrics | Scope::Link => None,
    };
    match counterpart {
        Some((own, conversion)) if conversion != Conversion::Same && !value.is_empty() => {
            Some(format!("{own}={}", conversion.apply(value)))
        }
        Some((own, _)) => Some(own.to_owned()),
        None => nearest(&name, here()).map(str::to_owned),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelled_or_wrong_scope_option_suggests_the_valid_name() {
        for (scope, name, expected) in [
            (Scope::Topic, "log.retention.ms", "retention.ms"),
            (Scope::Topic, "log.retention.hours", "retention.ms=86400000"),
            (Scope::Topic, "log.roll.hours", "segment.ms=86400000"),
            (Scope::Topic, "message.max.bytes", "max.message.bytes"),
            (Scope::Topic, "retenton.ms", "retention.ms"),
            (Scope::Broker, "retention.ms", "log.retention.ms"),
            (Scope::Broker, "segment.ms", "log.roll.ms"),
            (Scope::Broker, "max.message.bytes", "message.max.bytes"),
            (Scope::Broker, "share.session.timeout.ms", "group.share.session.timeout.ms"),
            (Scope::Broker, "Log.Dirs", "log.dirs"),
            (Scope::Group, "group.consumer.session.timeout.ms", "consumer.session.timeout.ms"),
        ] {
            assert_eq!(meant(scope, name, "24").as_deref(), Some(expected), "{name}");
        }
        assert_eq!(meant(Scope::Topic, "retention.ms", "24"), None, "it is there");
    }

    #[test]
    fn topic_options_and_their_broker_synonyms_are_suggested_in_both_directions() {
        for row in definitions_of(Scope::Topic) {
            for (broker, _) in topic_synonyms(row.name).iter().filter(|(name, _)| *name != row.name)
            {
                let found = meant(Scope::Topic, broker, "1").expect("a topic's name");
                assert_eq!(found.split('=').next(), Some(row.name), "{broker}");
                assert!(meant(Scope::Broker, row.name, "1").is_some(), "{}", row.name);
            }
        }
    }
}
