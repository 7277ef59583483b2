//! Confirmation of destructive operations on a production cluster.

use std::io::BufRead as _;

use super::Connect;
use crate::profiles;
use keld_ops::command_error::{Failure, Outcome};
use keld_terminal::stdio::Terminal;

impl Connect {
    /// Requires confirmation before the action `what` runs on a cluster that a connection profile
    /// marks as production. The user confirms by giving the profile's name with `--yes` or at a
    /// prompt. Other clusters need no confirmation.
    pub(super) fn confirm(&self, terminal: &mut Terminal, what: &str) -> Outcome {
        let settings = self.settings()?;
        let servers = self.servers(&settings)?;
        // Without a home directory there are no profiles.
        let Ok(folder) = profiles::folder() else { return Ok(()) };
        let is_marked = settings.get(profiles::PRODUCTION) == Some("true");
        let by_profile = self.profile.clone().filter(|_| is_marked);
        let Some(name) = by_profile.or_else(|| profiles::of_production(&folder, servers)) else {
            return Ok(());
        };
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
        terminal.error(format!("{what}, on {name} ({servers}). Type {name} to confirm:"));
        let mut typed = String::new();
        if let Some(mut input) = terminal.take_input() {
            input.read_line(&mut typed)?;
        }
        if typed.trim() == name { Ok(()) } else { Err(wrong("its name was not typed")) }
    }
}
