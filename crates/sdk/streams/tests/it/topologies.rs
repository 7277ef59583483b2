//! The topologies of `tests/java/Topologies.java`.
//!
//! The inputs and comparisons avoid these deliberate differences:
//!
//! | Kafka Streams | this library | reason |
//! |---|---|---|
//! | counts null values in tumbling, hopping and session windows, and drops them elsewhere | dead-letters the record | a missing value cannot be aggregated |
//! | forwards a keyless record from a left join, unmatched | dead-letters the record | a key that may be missing is read as an `Option` |
//! | emits unmatched records only when a later one is due too | emits each when its window closes | lower latency |
//! | with final results, drops some windows early unless retention is raised | emits all windows | results would be missing |
//! | closes cogrouped windows by each stream's own time | uses one time for all streams | a window would be closed for one stream and open for another |
//! | treats an aggregation's initial value as the old value | a new key has no old value | a filtered table would delete keys that it never emitted |

use keld_streams::{
    Context, Every, JoinWindows, ProcessError, Processor, Record, Sessions, Stream, Table,
    Topology, Windowed, Windows,
};
use std::time::Duration;

/// Selects whether the keys or values of a test topology's input records may be null.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Nulls {
    Keys,
    Values,
    Any,
}

use Nulls::{Any, Keys, Values};

type Text = Option<String>;
type Build = fn(&Topology);

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn a(it: &Topology) -> Stream<'_, String, String> {
    it.stream("a")
}

fn b(it: &Topology) -> Stream<'_, String, String> {
    it.stream("b")
}

/// Reads `topic` as a stream of strings in which both keys and values may be null.
fn raw<'t>(it: &'t Topology, topic: &str) -> Stream<'t, Text, Text> {
    it.stream(topic)
}

/// Reads `topic` as a stream of string values that must not be null, and ignores the record keys.
fn valued<'t>(it: &'t Topology, topic: &str) -> Stream<'t, (), String> {
    it.stream(topic)
}

/// Returns the string, or the text `null` if there is none, as Java prints it.
fn java(text: &Text) -> &str {
    text.as_deref().unwrap_or("null")
}

trait Named {
    fn name(&self) -> String;
}

impl Named for String {
    fn name(&self) -> String {
        self.clone()
    }
}

impl Named for Windowed<String> {
    fn name(&self) -> String {
        format!("{}@{}..{}", self.key, self.window.start, self.window.end)
    }
}

fn out<K: Named + Clone + 'static, V: ToString + Clone + 'static>(table: &Table<'_, K, V>) {
    let text = |key: &K, value: &Option<V>| (key.name(), value.as_ref().map(ToString::to_string));
    table.to_stream().map(text).to("out");
}

fn number(text: &str) -> i64 {
    text.parse().expect("a number")
}

fn is_even(text: &str) -> bool {
    number(text) % 2 == 0
}

/// Derives a test row's foreign key from its value. Returns `None` for some values, so that rows
/// without a foreign key are tested too.
fn foreign(value: &str) -> Option<String> {
    let number = usize::try_from(number(value)).expect("positive");
    (number != 5).then(|| ["x", "y", "xy"][number % 3].to_owned())
}

fn append(sum: &mut String, next: &str) {
    sum.push_str(next);
}

fn both(_: &String, one: &String, other: &String) -> String {
    format!("{one}{other}")
}

fn one(_: &String, one: &String, other: Option<&String>) -> String {
    format!("{one}{}", other.map_or("null", |other| other))
}

fn any(_: &String, one: Option<&String>, other: Option<&String>) -> String {
    let [one, other] = [one, other].map(|one| one.map_or("null", |one| one));
    format!("{one}{other}")
}

const fn within(before: u64, after: u64, grace: u64) -> JoinWindows {
    JoinWindows { before: ms(before), after: ms(after), grace: ms(grace) }
}

const fn tumbling(size: u64, grace: u64) -> Windows {
    Windows::Tumbling { size: ms(size), grace: ms(grace) }
}

const fn hopping(size: u64, advance: u64, grace: u64) -> Windows {
    Windows::Hopping { size: ms(size), advance: ms(advance), grace: ms(grace) }
}

const fn sliding(difference: u64, grace: u64) -> Windows {
    Windows::Sliding { difference: ms(difference), grace: ms(grace) }
}

const fn sessions(gap: u64, grace: u64) -> Sessions {
    Sessions { gap: ms(gap), grace: ms(grace) }
}

/// A test processor that forwards a record only if its value differs from the previous one.
struct Changes;

impl Processor for Changes {
    type Key = String;
    type Value = String;
    type StateKey = String;
    type StateValue = String;
    type OutKey = String;
    type OutValue = String;

    fn process(
        &self,
        record: Record<'_, String, String>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        if context.get(record.key)?.as_ref() != Some(record.value) {
            context.put(record.key, record.value)?;
            context.forward(record)?;
        }
        Ok(())
    }
}

/// A test processor that periodically emits each key's latest value.
struct Latest;

impl Processor for Latest {
    type Key = String;
    type Value = String;
    type StateKey = String;
    type StateValue = String;
    type OutKey = String;
    type OutValue = String;

    fn process(
        &self,
        record: Record<'_, String, String>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        context.put(record.key, record.value)
    }

    fn every(&self) -> Option<Every> {
        Some(Every::StreamTime(ms(20)))
    }

    fn punctuate(&self, now: i64, context: &mut Context<'_, Self>) -> Result<(), ProcessError> {
        for (key, value) in context.all()? {
            context.forward(Record { key: &key, value: &value, timestamp: now })?;
            context.remove(&key)?;
        }
        Ok(())
    }
}

pub(crate) const TOPOLOGIES: &[(&str, Nulls, Build)] = &[
    ("filter", Any, |it| {
        raw(it, "a").filter(|_, value| value.as_deref().is_some_and(is_even)).to("out");
    }),
    ("map", Any, |it| raw(it, "a").map(|key, value| (value.clone(), key.clone())).to("out")),
    ("map values", Any, |it| {
        raw(it, "a").map_values(|key, value| java(key).to_owned() + java(value)).to("out");
    }),
    ("flat map", Any, |it| {
        let make = |key: &Text, value: &Text| {
            [(key.clone(), Some("1".to_owned())), (Some("x".to_owned()), value.clone())]
        };
        raw(it, "a").flat_map(make).to("out");
    }),
    ("flat map values", Any, |it| {
        let make = |_: &Text, value: &Text| {
            value.iter().flat_map(|it| [it.clone(), it.repeat(2)]).collect::<Vec<String>>()
        };
        raw(it, "a").flat_map_values(make).to("out");
    }),
    ("select key", Any, |it| {
        raw(it, "a").select_key(|key, value| java(value).to_owned() + java(key)).to("out");
    }),
    ("branch", Any, |it| {
        let [none, even] = raw(it, "a").branch(|_, value| match value {
            None => 0,
            Some(value) if is_even(value) => 1,
            Some(_) => 2,
        });
        for branch in [none, even] {
            branch.map_values(|_, value| java(value).to_owned() + "!").to("out");
        }
    }),
    ("merge", Any, |it| {
        let a = raw(it, "a").map_values(|_, value| Some("a".to_owned() + java(value)));
        a.merge(&raw(it, "b")).to("out");
    }),
    ("repartition", Any, |it| {
        let rekeyed = raw(it, "a").select_key(|_, value| "k".to_owned() + java(value));
        rekeyed.repartition("r").to("out");
    }),
    ("to table", Any, |it| {
        let table = it.stream::<String, Text>("a").to_table("t");
        out(&table.map_values(|_, value| value.clone() + "!"));
    }),
    ("two ways", Any, |it| {
        let all = raw(it, "a");
        all.map_values(|_, value| "1".to_owned() + java(value)).to("out");
        all.map_values(|_, value| "2".to_owned() + java(value)).to("out");
    }),
    ("count", Any, |it| out(&a(it).group_by_key().count("n"))),
    ("count by new key", Any, |it| {
        out(&valued(it, "a").group_by(|(), value| value.clone()).count("n"));
    }),
    ("reduce", Any, |it| out(&a(it).group_by_key().reduce("s", |sum, next| append(sum, next)))),
    ("aggregate", Any, |it| {
        let add = |_: &String, next: &String, sum: &mut i64| *sum += number(next);
        out(&a(it).group_by_key().aggregate("s", || 0, add));
    }),
    ("cogroup", Any, |it| {
        let sum = a(it).group_by_key().cogroup(|_, next, sum: &mut i64| *sum += number(next));
        let sum = sum.cogroup(&b(it).group_by_key(), |_, next, sum| *sum -= number(next));
        out(&sum.aggregate("s", || 0));
    }),
    ("cogroup by new keys", Any, |it| {
        let by_value = valued(it, "a").group_by(|(), value| value.clone());
        let add = |_: &String, next: &String, sum: &mut String| {
            *sum = (number(sum) + number(next)).to_string();
        };
        let sum = by_value.cogroup(add);
        let sum = sum.cogroup(&b(it).group_by_key(), |_, next, sum| sum.push_str(next));
        out(&sum.aggregate("s", || "1".to_owned()));
    }),
    ("cogroup tumbling", Keys, |it| {
        let sum = a(it).group_by_key().cogroup(|_, next, sum: &mut i64| *sum += number(next));
        let sum = sum.cogroup(&b(it).group_by_key(), |_, next, sum| *sum -= number(next));
        out(&sum.windowed(tumbling(10, 7)).aggregate("s", || 0));
    }),
    ("cogroup sessions", Keys, |it| {
        let sum = a(it).group_by_key().cogroup(|_, next, sum: &mut i64| *sum += number(next));
        let sum = sum.cogroup(&b(it).group_by_key(), |_, next, sum| *sum -= number(next));
        out(&sum.sessions(sessions(5, 10)).aggregate("s", || 0, |_, sum, other| *sum += other));
    }),
    ("count and map", Any, |it| {
        out(&a(it).group_by_key().count("n").map_values(|_, count| format!("n{count}")));
    }),
    ("count twice", Any, |it| {
        let counts = a(it).group_by_key().count("n").to_stream().flat_map_values(|_, n| *n);
        out(&counts.group_by(|_, count| count.to_string()).count("m"));
    }),
    ("tumbling", Keys, |it| out(&a(it).group_by_key().windowed(tumbling(10, 7)).count("n"))),
    ("tumbling without grace", Keys, |it| {
        out(&a(it).group_by_key().windowed(tumbling(10, 0)).count("n"));
    }),
    ("tumbling reduce", Keys, |it| {
        out(&a(it)
            .group_by_key()
            .windowed(tumbling(15, 5))
            .reduce("s", |sum, next| append(sum, next)));
    }),
    ("tumbling aggregate", Keys, |it| {
        let group = valued(it, "a").group_by(|(), value| value.clone());
        let add = |_: &String, next: &String, sum: &mut i64| *sum += number(next);
        out(&group.windowed(tumbling(15, 5)).aggregate("s", || 0, add));
    }),
    ("tumbling on close", Keys, |it| {
        out(&a(it).group_by_key().windowed(tumbling(10, 7)).on_close().count("n"));
    }),
    ("tumbling suppressed", Keys, |it| {
        let counts = a(it).group_by_key().windowed(tumbling(10, 7)).count("n");
        out(&counts.suppress_until_closed("last"));
    }),
    ("hopping", Keys, |it| out(&a(it).group_by_key().windowed(hopping(12, 4, 7)).count("n"))),
    ("hopping unevenly", Keys, |it| {
        out(&a(it)
            .group_by_key()
            .windowed(hopping(10, 7, 3))
            .reduce("s", |sum, next| append(sum, next)));
    }),
    ("hopping on close", Keys, |it| {
        out(&a(it)
            .group_by_key()
            .windowed(hopping(12, 4, 7))
            .on_close()
            .reduce("s", |sum, next| append(sum, next)));
    }),
    ("sliding", Any, |it| out(&a(it).group_by_key().windowed(sliding(10, 15)).count("n"))),
    ("sliding without grace", Any, |it| {
        out(&a(it).group_by_key().windowed(sliding(8, 0)).count("n"));
    }),
    ("sliding aggregate", Any, |it| {
        let group = a(it).group_by_key().windowed(sliding(5, 30));
        out(&group.aggregate("s", String::new, |_, next, sum| sum.push_str(next)));
    }),
    ("sliding on close", Any, |it| {
        out(&a(it).group_by_key().windowed(sliding(10, 5)).on_close().count("n"));
    }),
    ("sessions", Keys, |it| out(&a(it).group_by_key().sessions(sessions(5, 10)).count("n"))),
    ("sessions without grace", Keys, |it| {
        out(&a(it).group_by_key().sessions(sessions(7, 0)).count("n"));
    }),
    ("sessions reduce", Keys, |it| {
        out(&a(it)
            .group_by_key()
            .sessions(sessions(5, 10))
            .reduce("s", |sum, next| append(sum, next)));
    }),
    ("sessions aggregate", Keys, |it| {
        let group = a(it).group_by_key().sessions(sessions(4, 20));
        let add = |_: &String, next: &String, sum: &mut String| sum.push_str(next);
        let merge = |_: &String, sum: &mut String, other: String| sum.push_str(&other);
        out(&group.aggregate("s", || "<".to_owned(), add, merge));
    }),
    ("sessions on close", Keys, |it| {
        out(&a(it).group_by_key().sessions(sessions(5, 10)).on_close().count("n"));
    }),
    ("sessions suppressed", Keys, |it| {
        let counts = a(it).group_by_key().sessions(sessions(5, 10)).count("n");
        out(&counts.suppress_until_closed("last"));
    }),
    ("suppressed", Any, |it| out(&a(it).group_by_key().count("n").suppress("last", ms(20)))),
    ("join", Any, |it| a(it).join("j", &b(it), within(10, 10, 5), both).to("out")),
    ("join unevenly", Any, |it| a(it).join("j", &b(it), within(3, 12, 5), both).to("out")),
    ("join later", Any, |it| a(it).join("j", &b(it), within(0, 10, 0), both).to("out")),
    ("left join", Values, |it| a(it).left_join("j", &b(it), within(6, 6, 4), one).to("out")),
    ("outer join", Values, |it| a(it).outer_join("j", &b(it), within(6, 6, 4), any).to("out")),
    ("outer join without grace", Values, |it| {
        a(it).outer_join("j", &b(it), within(3, 3, 0), any).to("out");
    }),
    ("join by new keys", Any, |it| {
        let [a, b] = ["a", "b"].map(|topic| valued(it, topic).select_key(|(), it| it.clone()));
        a.join("j", &b, within(10, 10, 5), both).to("out");
    }),
    ("join table", Any, |it| a(it).join_table("j", &it.table("b"), both).to("out")),
    ("left join table", Values, |it| a(it).left_join_table("j", &it.table("b"), one).to("out")),
    ("join table by new key", Any, |it| {
        let stream = valued(it, "a").select_key(|(), value| "k".to_owned() + value);
        let table = raw(it, "b").select_key(|_, value| "k".to_owned() + java(value)).to_table("t");
        stream.join_table("j", &table, both).to("out");
    }),
    ("join filtered table", Values, |it| {
        let table = it.table::<String, String>("b").filter(|_, value| is_even(value));
        let table = table.map_values(|_, value| "e".to_owned() + value);
        a(it).left_join_table("j", &table, one).to("out");
    }),
    ("join global table", Any, |it| {
        let stream = it.stream::<Text, String>("a");
        // The empty key matches no row.
        let key = |_: &Text, value: &String| foreign(value).unwrap_or_default();
        stream
            .join_global(&it.global_table("b"), key, |_, one, other: &String| one.clone() + other)
            .to("out");
    }),
    ("left join global table", Any, |it| {
        let stream = it.stream::<Text, String>("a");
        let rows = it.global_table::<String, String>("b");
        let key = |_: &Text, value: &String| "x".to_owned() + value;
        let make = |_: &Text, one: &String, other: Option<&String>| {
            one.clone() + other.map_or("null", |other| other)
        };
        stream.left_join_global(&rows, key, make).to("out");
    }),
    ("table", Any, |it| out(&it.table::<String, String>("a"))),
    ("table filter", Any, |it| {
        out(&it.table::<String, String>("a").filter(|_, value| is_even(value)));
    }),
    ("table map", Any, |it| {
        out(&it.table::<String, String>("a").map_values(|key, value| key.clone() + value));
    }),
    ("tables join", Any, |it| out(&it.table("a").join(&it.table("b"), both))),
    ("tables left join", Any, |it| out(&it.table("a").left_join(&it.table("b"), one))),
    ("tables outer join", Any, |it| out(&it.table("a").outer_join(&it.table("b"), any))),
    ("tables join counts", Any, |it| {
        let [a, b] = [(a(it), "n"), (b(it), "m")].map(|(it, name)| it.group_by_key().count(name));
        let text = |count: Option<&u64>| count.map_or("null".to_owned(), u64::to_string);
        out(&a.outer_join(&b, move |_, a, b| text(a) + "/" + &text(b)));
    }),
    ("tables join twice", Any, |it| {
        let (one, other) = (it.table("a"), it.table::<String, String>("b"));
        let even = other.filter(|_, value| is_even(value));
        out(&one
            .join(&other, both)
            .left_join(&even, |_, x: &String, y| format!("{x},{}", y.map_or("null", |y| y))));
    }),
    ("tables join by value", Any, |it| {
        let (one, other) = (it.table("a"), it.table::<String, String>("b"));
        out(&one.join_by("f", |_, value: &String| foreign(value), &other, both));
    }),
    ("tables left join by value", Any, |it| {
        let (one, other) = (it.table("a"), it.table::<String, String>("b"));
        out(&one.left_join_by("f", |_, value: &String| foreign(value), &other, self::one));
    }),
    ("tables join by value and count", Any, |it| {
        let even = it.table::<String, String>("b").filter(|_, value| is_even(value));
        let joined = it.table("a").join_by("f", |_, value: &String| foreign(value), &even, both);
        out(&joined.group_by(|key, value| (value.clone(), key.clone())).count("n"));
    }),
    ("table group count", Any, |it| {
        let table = it.table::<String, String>("a");
        out(&table.group_by(|key, value| (value.clone(), key.clone())).count("n"));
    }),
    ("table group reduce", Any, |it| {
        let by_kind = |_: &String, value: &String| {
            (if is_even(value) { "even" } else { "odd" }.to_owned(), number(value))
        };
        let group = it.table::<String, String>("a").group_by(by_kind);
        out(&group.reduce("s", |sum, next| *sum += next, |sum, gone| *sum -= gone));
    }),
    ("table group aggregate", Any, |it| {
        let table = it.table::<String, String>("a");
        let group = table.group_by(|_, value| ("all".to_owned(), number(value)));
        out(&group.aggregate(
            "s",
            || 0,
            |_, it, sum| *sum += it,
            |_, it, sum: &mut i64| *sum -= it,
        ));
    }),
    ("process", Any, |it| a(it).process("s", Changes).to("out")),
    ("punctuate", Any, |it| a(it).process("s", Latest).to("out")),
];
