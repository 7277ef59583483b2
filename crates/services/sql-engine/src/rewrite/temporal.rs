//! Rewrites `JOIN as_of(table, time)` into a join with the table's versions and their validity.

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, Ident, Join, JoinConstraint, JoinOperator, ObjectName, TableFactor,
};

use super::relation::{Relation, VERSIONS, Versions};
use crate::semantics::calls::call;
use crate::table::Metadata;
use crate::windows::VALID_AT;
use crate::{ErrorKind, Result, SqlError};

/// The hidden column with the time of the key's next record.
pub(crate) const VALID_TO: &str = "_valid_to";

/// The records of `table` with their [`VALID_TO`]. A tombstone only ends the version before it.
pub(super) fn versions_query(table: &Ident) -> String {
    format!(
        "SELECT * FROM (SELECT *, lead(_time) OVER (PARTITION BY _key ORDER BY _time, _offset) \
         AS {VALID_TO} FROM {table}) WHERE _value IS NOT NULL"
    )
}

pub(super) fn misplaced() -> SqlError {
    ErrorKind::Invalid
        .error("as_of() must be the right side of an INNER or LEFT JOIN with ON")
        .with_hint("write orders o JOIN as_of(rates, o._time) r ON r._key = o.currency")
}

/// Moves the time of an `as_of()` into the condition of its join.
pub(super) fn bind_time(join: &mut Join) -> Result<()> {
    let Some(Relation { qualifier, versions: Versions::AsOf(time), .. }) =
        Relation::of(&join.relation)?
    else {
        return Ok(());
    };
    let (JoinOperator::Join(JoinConstraint::On(condition))
    | JoinOperator::Inner(JoinConstraint::On(condition))
    | JoinOperator::Left(JoinConstraint::On(condition))
    | JoinOperator::LeftOuter(JoinConstraint::On(condition))) = &mut join.join_operator
    else {
        return Err(misplaced());
    };

    let column = |name: &str| Expr::CompoundIdentifier(vec![qualifier.clone(), Ident::new(name)]);
    let is_valid = call(VALID_AT, [*time, column(Metadata::Time.name()), column(VALID_TO)]);
    *condition = Expr::BinaryOp {
        left: Box::new(Expr::Nested(Box::new(condition.clone()))),
        op: BinaryOperator::And,
        right: Box::new(is_valid),
    };

    if let TableFactor::Table { name, args: Some(arguments), .. } = &mut join.relation {
        *name = ObjectName::from(vec![Ident::new(VERSIONS)]);
        arguments.args.truncate(1);
    }
    Ok(())
}
