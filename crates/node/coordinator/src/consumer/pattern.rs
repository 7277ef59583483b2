//! Subscriptions by regular expression: matched here against the names of all topics.
//!
//! The expressions are of RE2's kind, as in Kafka: there are no look-arounds and no references back.
//! Names are matched by an automaton that is built as far as they need it. An expression whose
//! automaton grows with nearly every name is given up: it could hold up all groups for minutes.

use crate::cluster::Cluster;
use keld_types::TopicName;
use regex::RegexBuilder;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson;
use regex_automata::util::syntax;
use regex_automata::{Anchored, Input};
use std::collections::BTreeSet;

/// Memory that one compiled expression may take; those of people need a few thousand bytes.
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// Memory for the states of an automaton; it begins anew when they are full.
const STATES_BYTES_MAX: usize = 1 << 20;

/// An automaton that filled its memory before it was this useful is given up.
const BYTES_PER_STATE_MIN: usize = 100;

/// The topics that an expression matches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Pattern {
    pub(crate) topics: BTreeSet<TopicName>,
    /// The version of the topics that it was matched against.
    pub(crate) version: i64,
    pub(crate) matched_at_ms: i64,
}

/// A compiled expression that has to match a whole name.
#[derive(Debug)]
pub struct Expression {
    automaton: DFA,
    states: Cache,
    is_given_up: bool,
}

/// Compiles an expression for names of topics; an error is the reason. They are ASCII, and most
/// expressions are much smaller when they know.
pub(super) fn compile(pattern: &str) -> Result<Expression, String> {
    compile_as(pattern, &[false, true])
}

fn compile_as(pattern: &str, kinds: &[bool]) -> Result<Expression, String> {
    // By itself first, as what is put around it must not mend it.
    RegexBuilder::new(pattern).size_limit(COMPILED_BYTES_MAX).build().map_err(|error| {
        let text = error.to_string();
        let reason = text.lines().last().unwrap_or_default();
        reason.trim_start_matches("error: ").trim_end_matches('.').to_owned()
    })?;
    // The line ends a comment, which an expression with the flag `x` may end with.
    let whole = [format!("^(?:{pattern})$"), format!("^(?:{pattern}\n)$")];
    let built = kinds
        .iter()
        .flat_map(|is_unicode| whole.iter().map(move |text| automaton(text, *is_unicode)));
    let mut reason = String::new();
    for built in built {
        match built {
            Ok(automaton) => {
                let states = automaton.create_cache();
                return Ok(Expression { automaton, states, is_given_up: false });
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

impl Expression {
    /// Compiles an expression for any names; an error is the reason.
    pub fn new(pattern: &str) -> Result<Self, String> {
        compile_as(pattern, &[true])
    }

    /// Whether it matches; never again once it was given up.
    pub fn matches(&mut self, name: &str) -> bool {
        if self.is_given_up {
            return false;
        }
        let input = Input::new(name).anchored(Anchored::Yes).earliest(true);
        let found = self.automaton.try_search_fwd(&mut self.states, &input);
        self.is_given_up = found.is_err();
        found.is_ok_and(|found| found.is_some())
    }

    /// Whether it took too long, so that what it matches is not known.
    pub fn is_given_up(&self) -> bool {
        self.is_given_up
    }
}

/// The topics that each of the expressions matches, all found in one pass; `None` for one that was
/// given up.
pub(super) fn match_topics(
    mut expressions: Vec<Expression>,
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
    let known =
        |(expression, found): (&Expression, _)| (!expression.is_given_up()).then_some(found);
    expressions.iter().zip(found).map(known).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_names_match() {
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

    /// Its automaton has a state for nearly every way in which a name can end.
    #[test]
    fn what_would_take_minutes_is_given_up() {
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
