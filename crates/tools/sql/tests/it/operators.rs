//! The operators whose results depend on PostgreSQL's types.

use crate::{keld, psql, run};

#[test]
fn operators_give_postgresqls_results_or_are_refused() {
    run(&keld(), &["test_operators"], &[psql()]);
}
