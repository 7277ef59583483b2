//! Verbs for programs in this process: what `-o json` prints, as a value.

use keld_env::Env;
use serde_json::{Value, json};

use crate::Lent;
use crate::console::Console;
use crate::failure::{Failure, Refused};
use crate::stop::Stop;
use crate::verbs;

/// What came of a verb.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Answered {
    /// What it printed with `-o json`; null where that was nothing.
    pub value: Value,
    /// What it said beside that.
    pub said: String,
    /// Why it was not done, or not all of it.
    pub refused: Option<Refused>,
}

/// Runs a verb: `words` without the program's name, `input` as its standard input. Nobody is asked
/// anything, and signals are left to the process; `stop` ends it.
pub async fn answer(
    env: &Env,
    words: &[String],
    input: Vec<u8>,
    lent: Lent,
    stop: Stop,
) -> Answered {
    let (mut console, out, err) = Console::buffers(input);
    console.keep_values();
    let line: Vec<String> =
        std::iter::once("keld".to_owned()).chain(words.iter().cloned()).collect();
    // What all verbs need together is much for a stack, wherever this is called from.
    let verb = Box::pin(verbs::answer(&mut console, env, &line, lent));
    let outcome = stop.ending(verb).await;
    console.flush();
    let text = out.text();
    let mut values = console.take_values();
    let value = match (values.pop(), text.trim()) {
        (Some(value), _) if values.is_empty() => value,
        (Some(value), _) => values.into_iter().chain([value]).collect(),
        (None, "") => Value::Null,
        (None, text) => serde_json::from_str(text).unwrap_or_else(|_| json!(text)),
    };
    let refused = match outcome {
        // What it printed says it.
        Ok(()) | Err(Failure::Silent) => None,
        Err(failure) => Some(failure.into()),
    };
    Answered { value, said: err.text().trim_end().to_owned(), refused }
}

#[cfg(test)]
mod tests {
    use keld_env::sim::Simulation;

    use super::*;

    #[test]
    fn a_verb_takes_little_of_its_callers_stack() {
        let env = Simulation::new(1).process("node").env().clone();
        let (_stopper, stop) = Stop::by_wish();
        let words = ["config", "explain", "retention.ms", "--output=json"].map(str::to_owned);
        let lent = Lent { registry: |_, _| panic!("no schemas"), pipes: |_, _| panic!("no pipes") };
        let asked = answer(&env, &words, Vec::new(), lent, stop);
        assert!(size_of_val(&asked) < 4096, "{} bytes", size_of_val(&asked));
    }
}
