//! Points users of Redpanda's `rpk` to the equivalent `keld` command.

/// `rpk` subcommands that `keld` spells differently.
const EQUIVALENTS: [(&str, &str, &str); 27] = [
    ("topic", "produce", "keld produce TOPIC"),
    ("topic", "consume", "keld consume TOPIC"),
    ("topic", "add-partitions", "keld topic grow TOPIC -p TOTAL"),
    ("topic", "alter-config", "keld config set topic:TOPIC KEY=VALUE"),
    ("topic", "trim-prefix", "keld topic trim TOPIC --to OFFSET"),
    ("topic", "describe-storage", "keld topic usage TOPIC"),
    ("topic", "analyze", "keld topic usage TOPIC"),
    ("topic", "info", "keld topic describe TOPIC"),
    ("topic", "ls", "keld topic list"),
    ("group", "seek", "keld group reset GROUP TOPIC --to OFFSET"),
    (
        "group",
        "offset-delete",
        "keld kafka-consumer-groups --bootstrap-server HOST:PORT --delete-offsets --group GROUP --topic TOPIC",
    ),
    ("group", "ls", "keld group list"),
    ("cluster", "metadata", "keld cluster info"),
    ("cluster", "status", "keld cluster info"),
    ("cluster", "logdirs", "keld cluster dirs"),
    ("cluster", "config", "keld config get|set"),
    ("cluster", "maintenance", "keld cluster drain NODE --leaders-only"),
    ("cluster", "partitions", "keld cluster moves|rebalance"),
    (
        "cluster",
        "quotas",
        "keld kafka-configs --bootstrap-server HOST:PORT --describe --entity-type clients",
    ),
    ("cluster", "self-test", "keld bench"),
    ("cluster", "txn", "keld transaction"),
    ("acl", "create", "keld acl add PRINCIPAL OPERATION -t TOPIC"),
    ("acl", "delete", "keld acl remove PRINCIPAL OPERATION -t TOPIC"),
    ("acl", "user", "keld user create|list|passwd|delete"),
    ("schema", "create", "keld schema register SUBJECT FILE"),
    ("profile", "create", "keld profile add NAME -b HOST:PORT"),
    ("profile", "use", "export KELD_PROFILE=NAME"),
];

/// Returns the `keld` equivalent of the Redpanda `rpk` command line in `words`. The first word is
/// the program name.
pub(super) fn equivalent(words: &[String]) -> Option<&'static str> {
    let [_, verb, action, ..] = words else { return None };
    let found = EQUIVALENTS.iter().find(|(first, second, _)| first == verb && second == action);
    found.map(|(.., command)| *command)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unknown_subcommands_point_to_existing_ones() {
        let root = super::super::command();
        for (verb, action, command) in EQUIVALENTS {
            let known = root.find_subcommand(verb).expect(verb);
            assert!(known.find_subcommand(action).is_none(), "keld {verb} {action} exists");
            let words: Vec<&str> = command.split(' ').collect();
            if words[0] != "keld" || crate::is_kafka_script(words[1]) {
                continue;
            }
            let target = root.find_subcommand(words[1]).expect(command);
            let actions = words.get(2).filter(|_| target.has_subcommands()).into_iter();
            for action in actions.flat_map(|actions| actions.split('|')) {
                assert!(target.find_subcommand(action).is_some(), "{command}");
            }
        }
    }
}
