//! Keld's extension to Envelope: the controller reports what a forwarded request changed, for the
//! broker's audit log. Only the controller knows the previous values. The request flag and the
//! report are tagged fields, which other implementations ignore.

use crate::messages::{EnvelopeRequest, EnvelopeResponse};
use bytes::Bytes;

/// The number of the tagged field that carries Keld's audit report extension. It is far above
/// Kafka's own tags, which count up from 0.
const TAG: u32 = 10_000;

impl EnvelopeRequest {
    /// Asks the controller to report what this forwarded request changes, for the broker's audit
    /// log.
    pub fn request_audit_report(&mut self) {
        self.unknown_tagged_fields.insert(TAG, Bytes::new());
    }

    /// Whether the forwarding broker asked the controller to report the request's changes for its
    /// audit log.
    pub fn wants_audit_report(&self) -> bool {
        self.unknown_tagged_fields.get(TAG).is_some()
    }
}

impl EnvelopeResponse {
    /// Attaches the controller's encoded report of what the forwarded request changed, for the
    /// broker's audit log.
    pub fn set_audit_report(&mut self, account: Bytes) {
        self.unknown_tagged_fields.insert(TAG, account);
    }

    /// The controller's encoded report of what the forwarded request changed, for the audit log.
    /// Only Keld controllers send one.
    pub fn account(&self) -> Option<&Bytes> {
        self.unknown_tagged_fields.get(TAG)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Decode, Decoder, Encode, Encoder};

    #[test]
    fn audit_report_can_be_requested_and_round_trips_in_the_envelope() {
        let mut asked = EnvelopeRequest::default();
        assert!(!asked.wants_audit_report());
        asked.request_audit_report();
        assert!(asked.wants_audit_report());
        let mut told = EnvelopeResponse::default();
        told.set_audit_report(Bytes::from_static(b"[]"));
        let mut out = Encoder::new();
        told.encode(&mut out, 0).expect("encodes");
        let mut input = Decoder::new(out.finish_bytes().expect("no files"));
        let heard = EnvelopeResponse::decode(&mut input, 0).expect("decodes");
        assert_eq!(heard.account(), Some(&Bytes::from_static(b"[]")));
    }
}
