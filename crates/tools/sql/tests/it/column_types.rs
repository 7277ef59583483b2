//! Queries and views widen the types that a sample has given them.

use crate::{keld, run};

#[test]
fn queries_widen_their_columns() {
    run(&keld(), &["test_column_types.Queries"], &[]);
}

#[test]
fn views_widen_their_columns() {
    run(&keld(), &["test_column_types.Views"], &[]);
}
