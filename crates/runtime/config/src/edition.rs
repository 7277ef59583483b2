//! Editions: one number that selects a set of defaults (`docs/design/editions.md`).

mod number;
mod page;
mod rewrite;
mod switch;
#[cfg(test)]
mod tests;
mod user_settings;

pub use number::{Edition, UnknownEdition};
pub use page::{PAGE_PATH, render_page};
pub use rewrite::{RewriteError, Rewritten, rewrite};
pub use switch::{Switch, Unit, switches};
pub use user_settings::{ChangedDefault, NODE_OPTION, PIPE_SETTING, UserSettings};

/// The environment variable with the edition of a command.
pub const VARIABLE: &str = "KELD_EDITION";
