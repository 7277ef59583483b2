//! Resolves regex subscriptions against the names of all topics.
//!
//! As in Kafka, the syntax is RE2-like, without lookaround or backreferences. Matching uses a lazy
//! DFA. A regex whose DFA grows with nearly every name is abandoned, because it could block all
//! groups for minutes.

use crate::cluster_metadata::Cluster;
use keld_types::TopicName;
use regex::RegexBuilder;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson;
use regex_automata::util::syntax;
use regex_automata::{Anchored, Input};
use std::collections::BTreeSet;

/// Size limit in bytes of a compiled subscription regex. Typical ones need a few kilobytes.
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// Size in bytes of the state cache of a subscription regex's lazy DFA. The cache is cleared when
/// it is full.
const STATES_BYTES_MAX: usize = 1 << 20;

/// A cost limit for matching a subscription regex: its lazy DFA must on average process this many
/// input bytes per state that it creates. A regex that keeps filling the DFA's state cache faster
/// than that is abandoned as too expensive.
const BYTES_PER_STATE_MIN: usize = 100;

/// The topics that a regex subscription matches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Pattern {
    pub(crate) topics: BTreeSet<TopicName>,
    /// The version of the topic metadata (`Cluster::topics_version`) against which the regex was
    /// resolved.
    pub(crate) version: i64,
    pub(crate) matched_at_ms: i64,
}

/// A compiled regex for names such as topic names. It matches only a whole name, never a part of
/// one.
#[derive(Debug)]
pub struct NameRegex {
    automaton: DFA,
    states: Cache,
    is_given_up: bool,
}

/// Compiles a regex for topic names, or returns the reason it is invalid. Tries ASCII mode first,
/// since topic names are ASCII and it makes most regexes much smaller.
pub(super) fn compile(pattern: &str) -> Result<NameRegex, String> {
    compile_as(pattern, &[false, true])
}

fn compile_as(pattern: &str, kinds: &[bool]) -> Result<NameRegex, String> {
    // Validate the bare pattern first, so that the wrapping cannot make an invalid one valid.
    RegexBuilder::new(pattern).size_limit(COMPILED_BYTES_MAX).build().map_err(|error| {
        let text = error.to_string();
        let reason = text.lines().last().unwrap_or_default();
        reason.trim_start_matches("error: ").trim_end_matches('.').to_owned()
    })?;
    // The newline variant terminates a trailing comment under the `x` flag.
    let whole = [format!("^(?:{pattern})$"), format!("^(?:{pattern}\n)$")];
    let built = kinds
        .iter()
        .flat_map(|is_unicode| whole.iter().map(move |text| automaton(text, *is_unicode)));
    let mut reason = String::new();
    for built in built {
        match built {
            Ok(automaton) => {
                let states = automaton.create_cache();
                return Ok(NameRegex { automaton, states, is_given_up: false });
            }
            Err(error) => reason = error,
        }
    }
    Err(reason)
}

fn automaton(text: &str, is_unicode: bool) -> Result<DFA, String> {
    let states = DFA::config()
        .cache_capacity(STATES_BYTES_MAX)
        .skip_cache_capacity_check(true)
        .minimum_cache_clear_count(Some(1))
        .minimum_bytes_per_state(Some(BYTES_PER_STATE_MIN));
    let nodes = thompson::Config::new().nfa_size_limit(Some(COMPILED_BYTES_MAX));
    let mut builder = DFA::builder();
    builder.configure(states).thompson(nodes);
    builder.syntax(syntax::Config::new().unicode(is_unicode).utf8(is_unicode));
    builder.build(text).map_err(|error| error.to_string())
}

/// The error for a regex that has a syntax error or is too large.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InvalidRegex {
    /// The reason, in the words of the regex parser.
    pub reason: String,
}

impl NameRegex {
    /// Compiles a regex for arbitrary Unicode names, or returns the reason it is invalid.
    pub fn new(pattern: &str) -> Result<Self, InvalidRegex> {
        compile_as(pattern, &[true]).map_err(|reason| InvalidRegex { reason })
    }

    /// Whether the regex matches the whole of `name`. Always `false` once matching has been
    /// abandoned as too expensive.
    pub fn matches(&mut self, name: &str) -> bool {
        if self.is_given_up {
            return false;
        }
        let input = Input::new(name).anchored(Anchored::Yes).earliest(true);
        let found = self.automaton.try_search_fwd(&mut self.states, &input);
        self.is_given_up = found.is_err();
        found.is_ok_and(|found| found.is_some())
    }

    /// Whether this regex stopped matching names because it was too expensive to evaluate. If so,
    /// its results are incomplete.
    pub fn is_given_up(&self) -> bool {
        self.is_given_up
    }
}

/// Finds the matching topics of every regex in `expressions`, in one pass over the cluster's
/// topics. A regex that is too expensive to match yields `None`.
pub(super) fn match_topics(
    mut expressions: Vec<NameRegex>,
    cluster: &dyn Cluster,
) -> Vec<Option<BTreeSet<TopicName>>> {
    let mut found = vec![BTreeSet::new(); expressions.len()];
    cluster.see_topics(&mut |topic| {
        for (expression, found) in expressions.iter_mut().zip(&mut found) {
            if expression.matches(topic.as_str()) {
                found.insert(topic.clone());
            }
        }
    });
    let known = |(expression, found): (&NameRegex, _)| (!expression.is_given_up()).then_some(found);
    expressions.iter().zip(found).map(known).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_regex_must_match_the_whole_topic_name() {
        let cases: [(&str, &[&str], &[&str]); 5] = [
            ("orders-.*", &["orders-", "orders-eu"], &["orders", "old-orders-eu"]),
            (r"\w+", &["a_1"], &["a-1"]),
            ("a|ab", &["a", "ab"], &["abb"]),
            ("(?i)(?x) ORDERS # all", &["orders"], &["order"]),
            (r"\p{Ll}+", &["a"], &["A"]),
        ];
        for (pattern, matching, others) in cases {
            let mut expression = compile(pattern).expect("it compiles");
            for name in matching {
                assert!(expression.matches(name), "{pattern} {name}");
            }
            for name in others {
                assert!(!expression.matches(name), "{pattern} {name}");
            }
            assert!(!expression.is_given_up(), "{pattern}");
        }
    }

    /// Tests that a subscription regex is abandoned if it is too expensive to match. The test's
    /// regex needs a new DFA state for nearly every character of a topic name.
    #[test]
    fn a_regex_that_is_too_expensive_to_match_is_abandoned() {
        let mut expression = compile("(?:.*a.{200}|b)+").expect("it compiles");
        let mut seed: u32 = 1;
        let mut name = || -> String {
            let letter = |_| {
                seed = seed.wrapping_mul(1_103_515_245).wrapping_add(12_345);
                if seed & 0x10000 == 0 { 'a' } else { 'b' }
            };
            (0..249).map(letter).collect()
        };
        assert!((0..10_000).any(|_| {
            expression.matches(&name());
            expression.is_given_up()
        }));
    }
}
