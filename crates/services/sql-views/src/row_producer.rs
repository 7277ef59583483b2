//! The limits with which statements write a view's rows.

use keld_client::ProducerConfig;

/// Holds the largest record of `keld-streams`, which is 32 MiB, with its framing.
pub(crate) const MESSAGE_BYTES_MAX: u32 = 33 << 20;

/// The settings with which the largest row can be written.
pub(crate) fn producer_config() -> ProducerConfig {
    let defaults = ProducerConfig::default();
    ProducerConfig {
        request_bytes_max: MESSAGE_BYTES_MAX as usize,
        buffer_bytes: defaults.buffer_bytes.max(MESSAGE_BYTES_MAX as usize),
        create_topics: false,
        ..defaults
    }
}
