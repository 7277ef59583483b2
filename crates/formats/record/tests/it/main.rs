//! Tests of the public batch API, including a comparison with another implementation.

mod batches;
mod kafka_protocol_interop;
