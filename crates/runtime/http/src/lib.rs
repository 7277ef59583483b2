//! What everybody needs who serves something over HTTP: listeners on `keld_env`, the text in an
//! address, and the answers that all of them have.
//!
//! Routes, and what stands behind them, belong to the callers. Nobody is asked for more than a
//! certificate, and that only by listeners of `https://` with `ssl.client.auth`.

mod address;
mod answers;
mod body;
mod dry_run;
mod listener;
mod serve;

pub use address::{pairs, unescaped};
pub use answers::{OPEN_METRICS_TYPE, readiness};
pub use body::whole_body;
pub use dry_run::{DRY_RUN_UNSUPPORTED, is_dry_run, is_dry_run_flag};
pub use serve::{ListenError, Site, serve};
