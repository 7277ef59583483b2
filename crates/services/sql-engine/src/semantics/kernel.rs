//! Scalar functions that are one computation on arrays.

use std::hash::{Hash, Hasher};

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType;
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

type Computation = fn(&[ArrayRef]) -> Result<ArrayRef>;

/// Equal by name, unlike the result of `create_udf`, so that a call matches its copy in `GROUP BY`.
#[derive(Debug)]
struct Kernel {
    name: &'static str,
    result: DataType,
    signature: Signature,
    compute: Computation,
}

/// A call of `compute`. The caller casts the arguments to the types that it expects.
pub(crate) fn call(
    name: &'static str,
    compute: Computation,
    arguments: Vec<Expr>,
    result: DataType,
) -> Expr {
    function(name, compute, result).call(arguments)
}

/// A function that takes any arguments.
pub(crate) fn function(name: &'static str, compute: Computation, result: DataType) -> ScalarUDF {
    let signature = Signature::variadic_any(Volatility::Immutable);
    ScalarUDF::from(Kernel { name, result, signature, compute })
}

impl PartialEq for Kernel {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Kernel {}

impl Hash for Kernel {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for Kernel {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _arguments: &[DataType]) -> Result<DataType> {
        Ok(self.result.clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = call.args.iter().map(|argument| argument.to_array(call.number_rows));
        (self.compute)(&arrays.collect::<Result<Vec<_>>>()?).map(ColumnarValue::Array)
    }
}
