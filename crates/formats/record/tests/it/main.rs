//! Tests of the public batch API, including a comparison with another implementation.

mod agreement;
mod batches;
