//! The state of a session's transaction block: its snapshot, and the settings that a rollback restores.

use super::Session;
use crate::statement::{SavepointCommand, TransactionCommand};
use crate::{ErrorKind, Result};

/// Each savepoint has a copy of the settings.
const SAVEPOINTS_MAX: usize = 10_000;

impl Session {
    /// Starts or ends a transaction block. Repeating a command changes nothing.
    pub fn transaction(&mut self, command: TransactionCommand) {
        match command {
            TransactionCommand::Begin { is_repeatable, is_read_only } => {
                if !self.settings.is_in_block() {
                    self.saved_settings = vec![(None, self.settings.clone())];
                }
                if is_repeatable {
                    self.snapshots.get_or_insert_default();
                }
                self.settings
                    .is_block_read_only
                    .get_or_insert(is_read_only.unwrap_or(self.settings.is_read_only));
            }
            TransactionCommand::Commit | TransactionCommand::Rollback => {
                let at_begin = self.saved_settings.drain(..).next();
                if let (TransactionCommand::Rollback, Some((_, settings))) = (command, at_begin) {
                    self.settings = settings;
                }
                self.snapshots = None;
                self.settings.is_block_read_only = None;
            }
        }
        self.settings.is_repeatable = self.snapshots.is_some();
    }

    /// Runs a command on the savepoint `name`. Outside a block, it has no effect.
    pub fn savepoint(&mut self, command: SavepointCommand, name: &str) -> Result<()> {
        if !self.settings.is_in_block() {
            return Ok(());
        }

        let saved = &mut self.saved_settings;
        match (command, saved.iter().rposition(|(it, _)| it.as_deref() == Some(name))) {
            (SavepointCommand::Create, _) if saved.len() > SAVEPOINTS_MAX => {
                return Err(ErrorKind::Limit.error(format!(
                    "a transaction block can have at most {SAVEPOINTS_MAX} savepoints"
                )));
            }
            (SavepointCommand::Create, _) => {
                saved.push((Some(name.to_owned()), self.settings.clone()));
            }
            (SavepointCommand::Release, Some(index)) => saved.truncate(index),
            (SavepointCommand::Rollback, Some(index)) => {
                saved.truncate(index + 1);
                self.settings = saved[index].1.clone();
                self.settings.is_repeatable = self.snapshots.is_some();
            }
            (_, None) => {
                return Err(ErrorKind::Invalid.error(format!("savepoint {name} does not exist")));
            }
        }
        Ok(())
    }
}
