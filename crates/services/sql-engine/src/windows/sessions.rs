//! The window functions behind `SESSION`.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray as _, TimestampMicrosecondArray};
use datafusion::arrow::datatypes::{
    DataType, Field, FieldRef, Int64Type, TimestampMicrosecondType,
};
use datafusion::error::Result;
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{
    PartitionEvaluator, Signature, Volatility, WindowUDF, WindowUDFImpl,
};

use super::{SESSION_END, SESSION_START};
use crate::time_zone::localized;
use crate::types::ColumnType;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct SessionBound {
    is_end: bool,
    signature: Signature,
    zone: String,
}

pub(crate) fn session_functions(zone: &str) -> [WindowUDF; 2] {
    [false, true].map(|is_end| {
        let arguments = vec![ColumnType::Timestamp.arrow(), DataType::Int64];
        let signature = Signature::exact(arguments, Volatility::Immutable);
        WindowUDF::new_from_impl(SessionBound { is_end, signature, zone: zone.to_owned() })
    })
}

impl WindowUDFImpl for SessionBound {
    fn name(&self) -> &str {
        if self.is_end { SESSION_END } else { SESSION_START }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn partition_evaluator(
        &self,
        _: PartitionEvaluatorArgs,
    ) -> Result<Box<dyn PartitionEvaluator>> {
        Ok(Box::new(self.clone()))
    }

    fn field(&self, arguments: WindowUDFFieldArgs) -> Result<FieldRef> {
        let bound = localized(&ColumnType::Timestamp.arrow(), &self.zone);
        Ok(Arc::new(Field::new(arguments.name(), bound, true)))
    }
}

impl PartitionEvaluator for SessionBound {
    /// Gets the times of one group in ascending order. A null time is in no session.
    fn evaluate_all(&mut self, values: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        let times: Vec<Option<i64>> =
            values[0].as_primitive::<TimestampMicrosecondType>().iter().collect();
        let gap_ms = values[1].as_primitive::<Int64Type>().iter().flatten().next().unwrap_or(0);
        let gap = gap_ms.saturating_mul(1000);
        let continues = |earlier: &Option<i64>, later: &Option<i64>| {
            earlier.zip(*later).is_some_and(|(earlier, later)| later.saturating_sub(earlier) <= gap)
        };

        let mut bounds: Vec<Option<i64>> = Vec::with_capacity(rows);
        for session in times.chunk_by(continues) {
            let start = session.first().copied().flatten();
            let end = session.last().copied().flatten().map(|last| last.saturating_add(gap));
            bounds
                .extend(std::iter::repeat_n(if self.is_end { end } else { start }, session.len()));
        }
        Ok(Arc::new(TimestampMicrosecondArray::from(bounds).with_timezone(self.zone.as_str())))
    }
}
