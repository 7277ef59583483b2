//! The file that declares a pipe, in Java's properties syntax:
//!
//! ```text
//! source=http                     # into topics: a kind of source, and its settings
//! source.listen=127.0.0.1:8088
//! to=shop-{class}
//! step.1=filter .level != trace
//! ```
//!
//! ```text
//! from=orders,payments            # out of topics: a kind of sink, and its settings
//! sink=file
//! sink.path=/var/spool/keld/{topic}-{partition}.jsonl
//! ```
//!
//! Kinds are tables of their settings, which whoever carries them out hands in: what is here knows none.

use std::collections::BTreeMap;

use regex::Regex;

use crate::class::{Class, Classes};
use crate::instead::instead;
use crate::item::Item;
use crate::latest::Latest;
use crate::step::{Step, steps};

/// A kind of source or sink: its name and what can be set.
#[derive(Debug)]
pub struct Kind {
    /// Behind `source=` or `sink=`.
    pub name: &'static str,
    /// What it does, in a sentence.
    pub about: &'static str,
    /// Its settings.
    pub settings: &'static [Setting],
}

/// A setting of a kind.
#[derive(Debug)]
pub struct Setting {
    /// Behind `source.` or `sink.`; one that ends in `.` is the beginning of many.
    pub name: &'static str,
    /// Its value where nothing is said; `None` if something has to be.
    pub default: Option<&'static str>,
    /// What is a value.
    pub form: Form,
    /// What it does, in a sentence.
    pub about: &'static str,
}

/// What is a value of a setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Form {
    /// Any text.
    Text,
    /// A text that is shown to nobody.
    Secret,
    /// A whole number from the first to the second.
    Number(u64, u64),
    /// One of these words.
    Word(&'static [&'static str]),
    /// A regular expression.
    Pattern,
}

impl Form {
    /// A word as it is known, in whichever letters it was written.
    fn spelled(self, value: &str) -> &str {
        let Self::Word(words) = self else { return value };
        words.iter().copied().find(|word| word.eq_ignore_ascii_case(value)).unwrap_or(value)
    }

    fn check(self, value: &str) -> Result<(), String> {
        match self {
            Self::Text | Self::Secret => Ok(()),
            Self::Number(least, most) => {
                let number = value.parse::<u64>().ok();
                let fits = number.is_some_and(|number| (least..=most).contains(&number));
                if fits { Ok(()) } else { Err(format!("is no number from {least} to {most}")) }
            }
            Self::Word(words) if words.contains(&value) => Ok(()),
            Self::Word(words) => Err(format!("is none of {}", words.join(", "))),
            Self::Pattern => Regex::new(value).map(drop).map_err(|_| "is no pattern".to_owned()),
        }
    }
}

/// Sources and sinks that there are.
#[derive(Clone, Copy, Debug)]
pub struct Kinds {
    /// What brings events.
    pub sources: &'static [&'static Kind],
    /// What takes records away.
    pub sinks: &'static [&'static Kind],
}

/// The settings of one source or sink, checked: every one of its kind has a value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Options(BTreeMap<String, String>);

impl Options {
    /// A value; empty where nothing is set.
    pub fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// A number.
    pub fn number(&self, name: &str) -> u64 {
        self.text(name).parse().unwrap_or_default()
    }

    /// Whether it is `true`.
    pub fn is(&self, name: &str) -> bool {
        self.text(name) == "true"
    }

    /// Parts between commas.
    pub fn list(&self, name: &str) -> impl Iterator<Item = &str> {
        self.text(name).split(',').map(str::trim).filter(|part| !part.is_empty())
    }

    /// All whose names begin so, by the rest of their names.
    pub fn all(&self, beginning: &str) -> impl Iterator<Item = (&str, &str)> {
        let found = self.0.iter().filter_map(move |(name, value)| {
            name.strip_prefix(beginning).map(|rest| (rest, value.as_str()))
        });
        found.filter(|(rest, _)| !rest.is_empty())
    }
}

/// A pipe as it is declared.
#[derive(Clone, Debug)]
pub struct Pipe {
    /// Its name.
    pub name: String,
    /// Which way it goes.
    pub way: Way,
    /// What is done on it.
    pub steps: Vec<Step>,
    /// The topic that gets what cannot go on.
    pub errors: String,
    /// Bytes that records may take in memory which steps look up.
    latest_bytes_max: u64,
    /// The nodes that run it; all when empty.
    pub nodes: Vec<i32>,
    /// Its file.
    pub settings: BTreeMap<String, String>,
}

/// From where to where.
#[derive(Clone, Debug)]
pub enum Way {
    /// From a source into topics.
    In {
        /// The kind of source.
        kind: &'static Kind,
        /// Its settings.
        options: Options,
        /// The topic; `{class}` in it stands for the class of each event.
        to: String,
        /// The class of everything that no step puts into another; by level when empty.
        class: String,
        /// Bytes that events may take until they are written.
        memory_bytes: u64,
    },
    /// From topics into a sink.
    Out {
        /// The topics.
        from: Vec<String>,
        /// The kind of sink.
        kind: &'static Kind,
        /// Its settings.
        options: Options,
    },
}

/// Where events go when nothing else is said.
const TO: &str = "events-{class}";

/// What stands for the class in a topic's name.
pub const CLASS: &str = "{class}";

/// Bytes of events under way, unless another number is set.
const MEMORY_BYTES: u64 = 32 << 20;

/// Bytes of what steps look up, unless another number is set.
const LATEST_BYTES_MAX: u64 = 64 << 20;

/// Nothing can be done with fewer bytes.
const MEMORY_BYTES_MIN: u64 = 65_536;

/// Settings of all pipes, without those of kinds and steps.
const COMMON: [&str; 10] = [
    "source",
    "to",
    "class",
    "memory.bytes",
    "from",
    "sink",
    "errors.topic",
    "nodes",
    "enrich.bytes.max",
    "step.",
];

/// Stands where a secret would.
pub const HIDDEN: &str = "(hidden)";

impl Pipe {
    /// Reads a file's settings; the error says what to write instead.
    pub fn parse(
        name: &str,
        settings: &BTreeMap<String, String>,
        kinds: Kinds,
    ) -> Result<Self, String> {
        check_name(name)?;
        let get =
            |key: &str| settings.get(key).map(|value| value.trim()).filter(|it| !it.is_empty());
        let bytes = |key: &str, usual: u64| match get(key).map(|text| (text, text.parse())) {
            None => Ok(usual),
            Some((_, Ok(bytes @ MEMORY_BYTES_MIN..))) => Ok(bytes),
            Some((text, _)) => Err(format!("{key}={text} is no number from {MEMORY_BYTES_MIN} on")),
        };
        let (prefix, way) = match (get("source"), get("sink")) {
            (Some(source), None) => {
                let kind = find(source, kinds.sources, "source")?;
                let options = options(kind, "source.", settings)?;
                let to = get("to").unwrap_or(TO).to_owned();
                check_topic(&to.replace(CLASS, "class"), "to")?;
                let memory_bytes = bytes("memory.bytes", MEMORY_BYTES)?;
                let class = get("class").unwrap_or_default().to_owned();
                ("source.", Way::In { kind, options, to, class, memory_bytes })
            }
            (None, Some(sink)) => {
                let kind = find(sink, kinds.sinks, "sink")?;
                let options = options(kind, "sink.", settings)?;
                let from: Vec<String> = get("from").map(topics).transpose()?.unwrap_or_default();
                if from.is_empty() {
                    return Err("a pipe with a sink needs topics: from=orders,payments".to_owned());
                }
                ("sink.", Way::Out { from, kind, options })
            }
            (Some(_), Some(_)) => {
                let text =
                    "a pipe has a source or a sink, not both: a topic stands between two pipes";
                return Err(text.to_owned());
            }
            (None, None) => {
                let names = |kinds: &[&Kind]| {
                    kinds.iter().map(|kind| kind.name).collect::<Vec<_>>().join(", ")
                };
                return Err(format!(
                    "a pipe needs source= ({}) or sink= ({})",
                    names(kinds.sources),
                    names(kinds.sinks)
                ));
            }
        };
        let others: &[&str] = match way {
            Way::In { .. } => &["from"],
            Way::Out { .. } => &["to", "class", "memory.bytes"],
        };
        for key in settings.keys() {
            let is_known = COMMON.contains(&key.as_str()) && !others.contains(&key.as_str());
            if !is_known && !key.starts_with(prefix) && !key.starts_with("step.") {
                return Err(match keld_config::nearest(key, COMMON) {
                    Some(near) if near != key => {
                        format!("{key} is not known: did you mean {near}?")
                    }
                    _ => format!("{key} is no setting of such a pipe"),
                });
            }
        }
        let steps = steps(settings)?;
        for topic in steps.iter().filter_map(Step::topic) {
            check_topic(topic, "route")?;
        }
        for topic in steps.iter().filter_map(Step::looked_up) {
            check_topic(topic, "enrich")?;
        }
        if matches!(way, Way::Out { .. }) && steps.iter().any(|step| step.subject().is_some()) {
            let text =
                "`convert` is for pipes with a source: a sink gets values as their schemas say";
            return Err(text.to_owned());
        }
        let latest_bytes_max = bytes("enrich.bytes.max", LATEST_BYTES_MAX)?;
        let errors = get("errors.topic").map_or_else(|| format!("{name}-errors"), str::to_owned);
        check_topic(&errors, "errors.topic")?;
        let nodes = get("nodes").unwrap_or_default().split(',').map(str::trim);
        let nodes = nodes.filter(|node| !node.is_empty()).map(|node| {
            node.parse::<i32>().map_err(|_| format!("nodes: {node} is no number of a node"))
        });
        let nodes = nodes.collect::<Result<_, _>>()?;
        let settings = settings.clone();
        let name = name.to_owned();
        Ok(Self { name, way, steps, errors, latest_bytes_max, nodes, settings })
    }

    /// Whether the classes are there that it names.
    pub fn check_classes(&self, classes: &Classes) -> Result<(), String> {
        let own = match &self.way {
            Way::In { class, .. } if !class.is_empty() => Some(&**class),
            _ => None,
        };
        let mut named = own.into_iter().chain(self.steps.iter().filter_map(Step::class));
        match named.find(|name| classes.find(name).is_none()) {
            None => Ok(()),
            Some(name) => {
                let known: Vec<&str> = classes.iter().map(|class| &*class.name).collect();
                Err(format!("there is no class {name}: there are {}", known.join(", ")))
            }
        }
    }

    /// The topics in which steps look keys up.
    pub fn looked_up(&self) -> impl Iterator<Item = &str> {
        self.steps.iter().filter_map(Step::looked_up)
    }

    /// The subject by whose schema values are written.
    pub fn subject(&self) -> Option<&str> {
        self.steps.last().and_then(Step::subject)
    }

    /// Room for what is looked up, with nothing in it.
    pub fn latest(&self) -> Latest {
        Latest::new(self.looked_up(), self.latest_bytes_max)
    }

    /// Carries out the steps, with the records that they may look up. False if an item goes no further;
    /// the error names the step that cannot be done, and says why.
    pub fn carry(&self, item: &mut Item, latest: &Latest) -> Result<bool, (String, String)> {
        for (place, step) in self.steps.iter().enumerate() {
            if !step
                .apply(item, latest)
                .map_err(|reason| (format!("step.{}", place + 1), reason))?
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The class of an item: what a step says, or the pipe, or its level.
    pub fn class_of<'a>(&self, classes: &'a Classes, item: &Item) -> &'a Class {
        match &item.class {
            Some(name) => classes.get(name),
            None => self.class_of_level(classes, &item.level),
        }
    }

    /// The class that an item of a level will have; nothing where a step may give it another.
    pub fn class_before_steps<'a>(&self, classes: &'a Classes, level: &str) -> Option<&'a Class> {
        let is_sure = self.steps.iter().all(|step| step.class().is_none());
        is_sure.then(|| self.class_of_level(classes, level))
    }

    fn class_of_level<'a>(&self, classes: &'a Classes, level: &str) -> &'a Class {
        match &self.way {
            Way::In { class, .. } if !class.is_empty() => classes.get(class),
            _ => classes.of_level(level),
        }
    }

    /// The topic that an item of a class goes to, and whether it is the class's own.
    pub fn topic_of(&self, class: &Class, item: &Item) -> (String, bool) {
        let topic = match &self.way {
            Way::In { to, .. } if item.topic.is_empty() => to,
            _ => &item.topic,
        };
        (topic.replace(CLASS, &class.name), topic.contains(CLASS))
    }

    /// The kind at its end.
    pub fn kind(&self) -> &'static Kind {
        match self.way {
            Way::In { kind, .. } | Way::Out { kind, .. } => kind,
        }
    }

    /// The file, without what nobody is to see.
    pub fn shown(&self) -> BTreeMap<String, String> {
        let prefix = if matches!(self.way, Way::In { .. }) { "source." } else { "sink." };
        let is_secret = |key: &str| {
            let setting = key.strip_prefix(prefix).and_then(|name| self.kind().setting(name));
            setting.is_some_and(|setting| setting.form == Form::Secret)
        };
        let shown = |(key, value): (&String, &String)| {
            (key.clone(), if is_secret(key) { HIDDEN.to_owned() } else { value.clone() })
        };
        self.settings.iter().map(shown).collect()
    }
}

impl Kind {
    /// The setting of a name.
    fn setting(&self, name: &str) -> Option<&'static Setting> {
        self.settings.iter().find(|setting| {
            setting.name == name || setting.name.ends_with('.') && name.starts_with(setting.name)
        })
    }
}

fn find(name: &str, kinds: &[&'static Kind], what: &str) -> Result<&'static Kind, String> {
    let found = kinds.iter().find(|kind| kind.name.eq_ignore_ascii_case(name)).copied();
    found.ok_or_else(|| {
        let names: Vec<&str> = kinds.iter().map(|kind| kind.name).collect();
        format!("there is no {what} {name}: {}", instead("", name, &names))
    })
}

fn options(
    kind: &'static Kind,
    prefix: &str,
    settings: &BTreeMap<String, String>,
) -> Result<Options, String> {
    let mut options = BTreeMap::new();
    for (key, value) in settings {
        let Some(name) = key.strip_prefix(prefix) else { continue };
        let setting = kind.setting(name).ok_or_else(|| {
            let names: Vec<&str> = kind.settings.iter().map(|setting| setting.name).collect();
            format!("{key} is not known: {}", instead(prefix, name, &names))
        })?;
        let value = setting.form.spelled(value.trim());
        setting.form.check(value).map_err(|reason| match setting.form {
            Form::Secret => format!("{key} {reason}"),
            _ => format!("{key}={value} {reason}"),
        })?;
        options.insert(name.to_owned(), value.to_owned());
    }
    for setting in kind.settings.iter().filter(|setting| !setting.name.ends_with('.')) {
        if options.contains_key(setting.name) {
            continue;
        }
        let default = setting
            .default
            .ok_or_else(|| format!("{prefix}{} is missing: {}", setting.name, setting.about))?;
        options.insert(setting.name.to_owned(), default.to_owned());
    }
    Ok(Options(options))
}

/// Groups, transactions and topics of errors are named after pipes.
fn check_name(name: &str) -> Result<(), String> {
    let is_good = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    if name.is_empty() || name.len() > 100 || !name.chars().all(is_good) || name.starts_with('.') {
        return Err(format!(
            "`{name}` is no name of a pipe: take up to 100 letters, digits, and . _ - between them"
        ));
    }
    Ok(())
}

fn topics(text: &str) -> Result<Vec<String>, String> {
    let topics = text.split(',').map(str::trim).filter(|topic| !topic.is_empty());
    topics.map(|topic| check_topic(topic, "from").map(|()| topic.to_owned())).collect()
}

/// Topics that begin like those of the brokers are not for pipes.
fn check_topic(topic: &str, what: &str) -> Result<(), String> {
    topic.parse::<keld_types::TopicName>().map_err(|error| format!("{what}={topic}: {error}"))?;
    if topic.starts_with("__") {
        return Err(format!("{what}={topic}: topics with __ in front are the brokers' own"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const WEB: Kind = Kind {
        name: "web",
        about: "Takes events.",
        settings: &[
            Setting { name: "listen", default: None, form: Form::Text, about: "where to listen." },
            Setting {
                name: "size",
                default: Some("5"),
                form: Form::Number(1, 9),
                about: "a size.",
            },
            Setting { name: "header.", default: None, form: Form::Secret, about: "a header." },
        ],
    };
    const KINDS: Kinds = Kinds { sources: &[&WEB], sinks: &[&WEB] };

    fn parse(text: &str) -> Result<Pipe, String> {
        let lines = text.split('|').filter_map(|line| line.split_once('='));
        let settings = lines.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        Pipe::parse("shop", &settings, KINDS)
    }

    #[test]
    fn a_pipe_goes_one_way_and_has_every_setting() {
        let pipe = parse("source=web|source.listen=a:1|step.10=key .b|step.9=filter .a|nodes=1, 2");
        let pipe = pipe.expect("valid");
        let Way::In { options, to, .. } = &pipe.way else { panic!("inwards") };
        assert_eq!((options.text("listen"), options.number("size"), &**to), ("a:1", 5, TO));
        assert_eq!((&*pipe.errors, &pipe.nodes[..]), ("shop-errors", &[1, 2][..]));
        let steps: Vec<&str> = pipe.steps.iter().map(|step| &*step.text).collect();
        assert_eq!(steps, ["filter .a", "key .b"]);
        let pipe = parse("from=a, b|sink=web|sink.listen=x|sink.header.Authorization=Bearer 5");
        let pipe = pipe.expect("valid");
        let Way::Out { from, options, .. } = &pipe.way else { panic!("outwards") };
        assert_eq!(from, &["a", "b"]);
        assert_eq!(options.all("header.").collect::<Vec<_>>(), [("Authorization", "Bearer 5")]);
        assert_eq!(pipe.shown()["sink.header.Authorization"], HIDDEN);
    }

    #[test]
    fn words_may_have_capital_letters() {
        assert_eq!(parse("source=WEB|source.listen=a").expect("valid").kind().name, "web");
        let forms = [Form::Word(&["true", "false"]), Form::Text];
        assert_eq!(forms.map(|form| form.spelled("False")), ["false", "False"]);
    }

    #[test]
    fn a_class_is_known_early_unless_a_step_may_raise_it() {
        let classes = Classes::default();
        for (more, expected) in [
            ("step.1=remove .a", Some("debug")),
            ("class=critical", Some("critical")),
            ("step.1=class critical if .a", None),
        ] {
            let pipe = parse(&format!("source=web|source.listen=a|{more}")).expect("valid");
            let class = pipe.class_before_steps(&classes, "FINEST");
            assert_eq!(class.map(|class| &*class.name), expected, "{more}");
        }
    }

    #[test]
    fn what_is_wrong_is_told_with_what_would_be_right() {
        for (text, reason) in [
            ("", "needs source= (web) or sink= (web)"),
            ("source=web|sink=web", "not both"),
            ("source=wbe", "did you mean web?"),
            ("source=kafka", "there are web"),
            ("source=web", "source.listen is missing: where to listen."),
            ("source=web|source.listen=a|source.sice=5", "did you mean source.size?"),
            (
                "source=web|source.listen=a|source.size=10",
                "source.size=10 is no number from 1 to 9",
            ),
            ("source=web|source.listen=a|from=b", "from is no setting of such a pipe"),
            ("source=web|source.listen=a|too=b", "did you mean to?"),
            ("source=web|source.listen=a|to=a b", "to=a b: "),
            ("source=web|source.listen=a|to=__consumer_offsets", "the brokers' own"),
            ("source=web|source.listen=a|step.1=fliter", "step.1: there is no step"),
            ("source=web|source.listen=a|step.a=filter .a", "write step.1"),
            ("source=web|source.listen=a|step.1=route __x", "route=__x"),
            ("source=web|source.listen=a|nodes=one", "one is no number"),
            ("source=web|source.listen=a|memory.bytes=5", "from 65536 on"),
            ("source=web|source.listen=a|enrich.bytes.max=5", "from 65536 on"),
            ("source=web|source.listen=a|step.1=enrich __x by .a as .b", "enrich=__x"),
            ("source=web|source.listen=a|step.1=convert a|step.2=key .a", "make it the last step"),
            ("sink=web|sink.listen=a|from=a|step.1=convert a", "is for pipes with a source"),
            ("sink=web|sink.listen=a", "needs topics"),
        ] {
            let refused = parse(text).expect_err(text);
            assert!(refused.contains(reason), "{text}: {refused}");
        }
        let refused = Pipe::parse("a/b", &BTreeMap::new(), KINDS).expect_err("a name");
        assert!(refused.contains("is no name of a pipe"), "{refused}");
        let pipe = parse("source=web|source.listen=a|class=urgent").expect("valid");
        let refused = pipe.check_classes(&Classes::default()).expect_err("no such class");
        assert_eq!(refused, "there is no class urgent: there are critical, normal, debug");
    }
}
