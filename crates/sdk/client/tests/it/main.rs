//! Client tests against a fake broker on the simulated network, and against real nodes.

mod builders;
mod connecting;
mod consuming;
mod examples;
mod fake_broker;
mod group_protocol;
mod leader_epochs;
mod producing;
mod revocation;
mod rewinds;
mod transacting;
