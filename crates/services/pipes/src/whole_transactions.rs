//! Decides `sink.transactions=auto` from the definitions of the database sources.

use std::collections::BTreeMap;

use keld_config::edition::UserSettings;

use crate::pipe::{Pipe, PipeDirection};

type Settings = BTreeMap<String, String>;

/// The `postgres` and `mysql` sources among some pipes.
#[derive(Debug)]
pub struct DatabaseSources(Vec<DatabaseSource>);

#[derive(Debug)]
struct DatabaseSource {
    /// The start of its topics' names, with the dot.
    prefix: String,
    has_commit_order: bool,
}

impl DatabaseSources {
    /// Finds the sources among `pipes`, each given as its name and settings. It parses no
    /// transforms, so it is cheap enough for each change of the stored state.
    pub fn new<'a>(pipes: impl IntoIterator<Item = (&'a String, &'a Settings)>) -> Self {
        let source = |(name, settings): (&String, &Settings)| {
            let is_database = matches!(word(settings, "source")?.as_str(), "postgres" | "mysql");
            let prefix = settings.get("source.prefix").map(|prefix| prefix.trim());
            is_database.then(|| DatabaseSource {
                prefix: format!("{}.", prefix.filter(|it| !it.is_empty()).unwrap_or(name)),
                has_commit_order: word(settings, "source.transactions").as_deref() == Some("true"),
            })
        };
        Self(pipes.into_iter().filter_map(source).collect())
    }

    /// Whether the pipe with `settings` has `sink.transactions=auto`, and one source orders all its
    /// input.
    pub fn orders(&self, settings: &Settings) -> bool {
        if word(settings, "sink.transactions").as_deref() != Some("auto") {
            return false;
        }

        let from = settings.get("from").map_or("", String::as_str);
        let topics = || from.split(',').map(str::trim).filter(|topic| !topic.is_empty());
        let mut feeding = self.0.iter().filter(|it| topics().any(|to| to.starts_with(&it.prefix)));
        let (Some(source), None) = (feeding.next(), feeding.next()) else { return false };

        // A captured table's topic is PREFIX.SCHEMA.TABLE. The sink would wait for ever on another.
        let is_captured = |topic: &str| {
            let Some(table) = topic.strip_prefix(&source.prefix) else { return false };
            let dots = table.matches('.').count();
            dots == 1 || dots == 0 && table.contains('*')
        };
        source.has_commit_order && topics().all(is_captured)
    }

    /// Turns `sink.transactions` on in `pipe` if a source [orders](Self::orders) it.
    pub fn resolve(&self, mut pipe: Pipe) -> Pipe {
        if self.orders(&pipe.settings)
            && let PipeDirection::Out { options, .. } = &mut pipe.way
        {
            options.turn_on("transactions");
        }
        pipe
    }
}

/// The value that the user or the edition gives a setting, in lower case.
fn word(settings: &Settings, name: &str) -> Option<String> {
    let of_edition = || UserSettings::of_pipe(settings).ok()?.added().remove(name);
    let value = settings.get(name).map(String::as_str).or_else(of_edition)?;
    Some(value.trim().to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(text: &str) -> Settings {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    #[test]
    fn only_the_tables_of_one_ordering_source_are_written_in_transactions() {
        let pipes = [
            ("shop", "source=postgres edition=5"),
            ("b", "source=mysql source.prefix=crm source.transactions=true"),
            ("old", "source=postgres"),
        ];
        let pipes = BTreeMap::from(pipes.map(|(name, text)| (name.to_owned(), settings(text))));
        let sources = DatabaseSources::new(&pipes);

        for (sink, is_ordered) in [
            ("edition=5 from=shop.public.a,shop.public.b", true),
            ("edition=5 from=crm.*", true),
            ("from=shop.public.a", false),
            ("edition=5 from=shop.public.a sink.transactions=false", false),
            ("edition=5 from=shop.public.a,crm.crm.b", false),
            ("edition=5 from=shop.public.a,clicks", false),
            ("edition=5 from=shop.clicks", false),
            ("edition=5 from=old.public.a", false),
        ] {
            let sink = settings(&format!("sink=postgres {sink}"));
            assert_eq!(sources.orders(&sink), is_ordered, "{sink:?}");
        }
    }
}
