//! Runs a subcommand in-process and returns its `-o json` output as a value.

use keld_env::Env;
use serde_json::{Value, json};

use crate::verbs;
use keld_ops::failure::{Failure, Refused};
use keld_ops::stop::Stop;
use keld_terminal::console::Terminal;

/// The result of a subcommand that ran in-process.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct CommandOutput {
    /// The `-o json` output, or null if there was none.
    pub value: Value,
    /// The text written to standard error.
    pub said: String,
    /// The error, if the command failed in whole or in part.
    pub refused: Option<Refused>,
}

/// Runs a subcommand. `words` excludes the program name and `input` is its standard input. The
/// command never prompts and installs no signal handlers; `stop` cancels it.
pub async fn answer(env: &Env, words: &[String], input: Vec<u8>, stop: Stop) -> CommandOutput {
    let (mut console, out, err) = Terminal::buffers(input);
    console.keep_values();
    let line: Vec<String> =
        std::iter::once("keld".to_owned()).chain(words.iter().cloned()).collect();
    // The combined future of all subcommands is too large for the caller's stack.
    let verb = Box::pin(verbs::answer(&mut console, env, &line));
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
        // The output already describes the failure.
        Ok(()) | Err(Failure::Silent) => None,
        Err(failure) => Some(failure.into()),
    };
    CommandOutput { value, said: err.text().trim_end().to_owned(), refused }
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
        let asked = answer(&env, &words, Vec::new(), stop);
        assert!(size_of_val(&asked) < 4096, "{} bytes", size_of_val(&asked));
    }
}
