//! Input topics that are given as a pattern, in which `*` stands for any characters.
//!
//! A pattern is expanded once, at the start, to a source for each topic that matches it.

use crate::topology_graph::{Plan, Reader, Topic};
use keld_types::wildcard_matches;
use std::sync::Arc;

impl Plan {
    /// Replaces each pattern with the topics among `names` that match it.
    pub(crate) fn expand_patterns(&mut self, names: &[&str]) -> Result<(), String> {
        for pattern in self.patterns.clone() {
            let matching: Vec<&str> =
                names.iter().copied().filter(|name| self.selects(&pattern, name)).collect();
            if matching.is_empty() {
                return Err(format!(
                    "no topic matches `{pattern}`: create one before the start. The pattern is not \
                     a regular expression: `*` stands for any characters, and `.` for a dot"
                ));
            }

            let placeholder = Topic::External(pattern.clone());
            let readers: Vec<Reader> =
                self.readers.extract_if(.., |reader| reader.topic == placeholder).collect();
            let extractor = self.extractors.remove(&pattern);
            for name in matching {
                self.readers.extend(readers.iter().map(|reader| Reader {
                    topic: Topic::External(name.to_owned()),
                    node: reader.node,
                    read: Arc::clone(&reader.read),
                }));
                if let Some(extractor) = &extractor {
                    self.extractors.entry(name.to_owned()).or_insert_with(|| Arc::clone(extractor));
                }
            }
        }
        Ok(())
    }

    /// Whether a pattern selects the topic `name`, but the expanded plan does not read it.
    pub(crate) fn lacks_match(&self, name: &str) -> bool {
        self.patterns.iter().any(|pattern| self.selects(pattern, name))
            && self.readers_of(&Topic::External(name.to_owned())).is_empty()
    }

    /// A pattern never selects an output topic, whose records would circle, or a global table.
    fn selects(&self, pattern: &str, name: &str) -> bool {
        let topic = Topic::External(name.to_owned());
        wildcard_matches(pattern, name)
            && !self.sinks.iter().any(|(sink, _)| *sink == topic)
            && !self.globals.iter().any(|global| global.topic == name)
    }
}
