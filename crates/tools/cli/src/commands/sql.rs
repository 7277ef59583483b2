//! `keld sql` and `keld get`: replace this process with the `keld-sql` executable.

use std::os::unix::process::CommandExt as _;

use keld_ops::command_error::{Failure, Outcome};
use keld_ops::sql_process;

pub(super) const EXAMPLES: &str = "\
Examples:
  keld sql \"select status, count(*) from orders group by 1\"
  keld sql \"select * from latest(customers)\" -o parquet --output-file customers.parquet
  keld sql                        # an interactive shell
  keld sql -f reports.sql
  keld sql --serve                # runs views, and accepts PostgreSQL clients on port 5433

Every topic is a table. This command needs the keld-sql executable.";

pub(super) const GET_EXAMPLES: &str = "\
Examples:
  keld get customers anna
  keld get shop.public.orders 17 -o json
  keld get revenue '[\"eu\",2026]' --server http://127.0.0.1:5433

The exit status is 1 if the key has no row. This command needs the keld-sql executable.";

/// Runs `keld-sql` with the flags `mode`, and then `arguments`. Returns only if that fails.
pub(super) fn run(mode: &[&str], arguments: &[String]) -> Outcome {
    let error = sql_process::command()?.args(mode).args(arguments).exec();
    Err(Failure::failed(format!("cannot run keld-sql: {error}")))
}
