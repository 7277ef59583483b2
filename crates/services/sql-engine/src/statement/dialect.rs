//! The SQL dialect: PostgreSQL's, in which `->>` binds more tightly than `=`, with a bound on the
//! parser's work.

use std::any::TypeId;
use std::cell::Cell;

use datafusion::sql::sqlparser::ast::Expr;
use datafusion::sql::sqlparser::dialect::{Dialect, GenericDialect, PostgreSqlDialect, Precedence};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};

use crate::Semantics;

/// How often the parser may start an expression, per token. It backtracks, which takes exponential
/// time for some nested expressions, and a timeout cannot interrupt it.
const ATTEMPTS_PER_TOKEN: usize = 64;

#[derive(Debug)]
pub(super) struct BoundedDialect {
    base: &'static dyn Dialect,
    attempts_left: Cell<usize>,
    semantics: Semantics,
}

impl BoundedDialect {
    /// The dialect for a statement with `tokens` tokens. Only the generic dialect has the struct
    /// types that a declaration needs.
    pub(super) fn new(tokens: usize, is_declaration: bool, semantics: Semantics) -> Self {
        let base: &dyn Dialect =
            if is_declaration { &GenericDialect {} } else { &PostgreSqlDialect {} };
        Self { base, attempts_left: Cell::new(tokens * ATTEMPTS_PER_TOKEN), semantics }
    }
}

macro_rules! as_base {
    ($($feature:ident),*) => {
        $(fn $feature(&self) -> bool {
            self.base.$feature()
        })*
    };
}

/// Leaves out PostgreSQL's expressions as argument names, for which every argument is parsed twice.
impl Dialect for BoundedDialect {
    fn dialect(&self) -> TypeId {
        self.base.dialect()
    }

    fn is_identifier_start(&self, character: char) -> bool {
        self.base.is_identifier_start(character)
    }

    fn is_identifier_part(&self, character: char) -> bool {
        self.base.is_identifier_part(character)
    }

    fn is_reserved_for_identifier(&self, keyword: Keyword) -> bool {
        self.base.is_reserved_for_identifier(keyword)
    }

    fn get_next_precedence(&self, parser: &Parser<'_>) -> Option<Result<u8, ParserError>> {
        self.base.get_next_precedence(parser)
    }

    fn prec_value(&self, precedence: Precedence) -> u8 {
        self.base.prec_value(precedence)
    }

    fn parse_prefix(&self, _parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        let left = self.attempts_left.get().saturating_sub(1);
        self.attempts_left.set(left);
        // This is the only error after which the parser tries no alternative.
        (left == 0).then_some(Err(ParserError::RecursionLimitExceeded))
    }

    /// The parser would read `a IS DISTINCT FROM b AND c` as `a IS DISTINCT FROM (b AND c)`.
    fn parse_infix(
        &self,
        parser: &mut Parser<'_>,
        left: &Expr,
        precedence: u8,
    ) -> Option<Result<Expr, ParserError>> {
        use Keyword::{DISTINCT, FROM, IS, NOT};
        let comparison = match self.semantics {
            Semantics::V1 => return None,
            _ if parser.parse_keywords(&[IS, DISTINCT, FROM]) => Expr::IsDistinctFrom,
            _ if parser.parse_keywords(&[IS, NOT, DISTINCT, FROM]) => Expr::IsNotDistinctFrom,
            _ => return None,
        };
        let right = parser.parse_subexpr(precedence);
        Some(right.map(|right| comparison(Box::new(left.clone()), Box::new(right))))
    }

    as_base!(
        allow_extract_custom,
        allow_extract_single_quotes,
        supports_array_typedef_with_brackets,
        supports_bitwise_shift_operators,
        supports_comma_separated_trim,
        supports_explain_with_utility_options,
        supports_filter_during_aggregation,
        supports_group_by_expr,
        supports_notnull_operator,
        supports_struct_literal
    );
}
