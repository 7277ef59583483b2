//! Changes a pipe's settings so that it follows the rename of a topic, with the same output.

use crate::chosen_settings::Settings;
use crate::pipe::{Pipe, PipeDirection};

impl Pipe {
    /// The settings with which this pipe uses the topic `to` instead of `from`. `None` if it does not
    /// use `from`, or cannot follow: a transform names the topic, or the destination's rows and
    /// documents belong to that name.
    pub fn following_rename(&self, from: &str, to: &str) -> Option<Settings> {
        let mut in_steps =
            self.lookup_topics().chain(self.steps.iter().filter_map(|it| it.topic()));
        if in_steps.any(|topic| topic == from) {
            return None;
        }

        let mut settings = self.settings.clone();
        let is_target = settings.get("to").is_some_and(|it| it.trim() == from);
        if is_target {
            settings.insert("to".to_owned(), to.to_owned());
        }
        if self.errors == from {
            settings.insert("errors.topic".to_owned(), to.to_owned());
        }
        if !self.consumes(from) {
            return (settings != self.settings).then_some(settings);
        }

        let PipeDirection::Out { from: inputs, kind, options } = &self.way else { return None };
        match kind.name {
            "topic" | "http" | "file" | "objects" => {}
            "postgres" => {
                let table = options.text("table");
                if table.is_empty() || table.contains("{topic}") {
                    // One setting cannot keep the tables of several topics.
                    (*inputs == [from]).then_some(())?;
                    let kept = match table {
                        "" => from.rsplit('.').next().unwrap_or(from).to_owned(),
                        _ => table.replace("{topic}", from),
                    };
                    settings.insert("sink.table".to_owned(), kept);
                }
            }
            _ => return None,
        }

        let mut entries: Vec<&str> = inputs.iter().map(String::as_str).collect();
        match entries.iter_mut().find(|entry| **entry == from) {
            Some(entry) => *entry = to,
            None if !self.consumes(to) => entries.push(to),
            None => return Some(settings),
        }
        settings.insert("from".to_owned(), entries.join(","));
        Some(settings)
    }
}
