//! Builders that validate their settings. Each setter names its Kafka option and its default.

mod client;
mod consumer;
mod option_values;
mod producer;
mod security;
mod setter_macro;
mod share;

pub use client::ClientBuilder;
pub use consumer::ConsumerBuilder;
pub use producer::{ProducerBuilder, TransactionalProducerBuilder};
pub use security::{Sasl, Tls};
pub use share::ShareConsumerBuilder;
