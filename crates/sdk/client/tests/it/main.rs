//! Deterministic client tests against a fake broker on the simulated network.

mod connecting;
mod consuming;
mod fake;
mod producing;
mod transacting;
