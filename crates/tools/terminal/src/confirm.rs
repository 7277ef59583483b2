//! Confirmation of destructive operations.

use std::io::BufRead as _;

use keld_command::command_error::{Failure, Outcome};
use keld_command::profiles;

use crate::connection_arguments::Connect;
use crate::stdio::Terminal;

impl Connect {
    /// Requires confirmation before the action `what` runs on a cluster that a connection profile
    /// marks as production. The user confirms by giving the profile's name with `--yes` or at a
    /// prompt. Other clusters need no confirmation.
    pub fn confirm(&self, terminal: &mut Terminal, what: &str) -> Outcome {
        let Some(name) = self.production_name()? else { return Ok(()) };
        let settings = self.settings()?;
        let servers = self.servers(&settings)?;
        let wrong = |reason: &str| {
            Failure::failed(format!("{what}: {name} is a production cluster, and {reason}"))
                .with_hint(format!("add --yes {name} to confirm"))
        };
        match &self.yes {
            Some(given) if *given == name => return Ok(()),
            Some(given) => return Err(wrong(&format!("--yes names {given}"))),
            None if !terminal.is_interactive => {
                return Err(wrong("there is no terminal to ask for confirmation"));
            }
            None => {}
        }
        let typed =
            ask(terminal, format!("{what}, on {name} ({servers}). Type {name} to confirm:"))?;
        if typed == name { Ok(()) } else { Err(wrong("its name was not typed")) }
    }

    /// Like [`Self::confirm`], but in an interactive terminal it also asks for confirmation (`y/N`)
    /// if the cluster is not marked as production.
    pub fn confirm_on_any_cluster(&self, terminal: &mut Terminal, what: &str) -> Outcome {
        if !terminal.is_interactive || self.yes.is_some() || self.production_name()?.is_some() {
            return self.confirm(terminal, what);
        }
        let settings = self.settings()?;
        let typed = ask(terminal, format!("{what}, on {}? [y/N]", self.servers(&settings)?))?;
        if typed.eq_ignore_ascii_case("y") || typed.eq_ignore_ascii_case("yes") {
            return Ok(());
        }
        Err(Failure::failed(format!("{what}: not confirmed, so nothing was changed"))
            .with_hint("answer y to continue"))
    }

    /// The name of the profile that marks this cluster as production, if there is one.
    fn production_name(&self) -> Result<Option<String>, Failure> {
        let settings = self.settings()?;
        let servers = self.servers(&settings)?;
        // Without a home directory there are no profiles.
        let Ok(folder) = profiles::folder() else { return Ok(None) };
        let is_marked = settings.get(profiles::PRODUCTION) == Some("true");
        let by_profile = self.profile.clone().filter(|_| is_marked);
        Ok(by_profile.or_else(|| profiles::of_production(&folder, servers)))
    }
}

/// Prints `question` and reads one line, without its surrounding white space.
fn ask(terminal: &mut Terminal, question: String) -> Result<String, Failure> {
    terminal.error(question);
    let mut typed = String::new();
    if let Some(mut input) = terminal.take_input() {
        input.read_line(&mut typed)?;
    }
    Ok(typed.trim().to_owned())
}
