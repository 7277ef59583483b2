//! The expiry times of the node's certificates and revocation lists.

use keld_security::certificate_expiry::StoreEntry;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use std::collections::BTreeSet;

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct CertificateLabel {
    role: &'static str,
    subject: String,
    serial: String,
    source: String,
}

#[derive(Debug, Default)]
pub(super) struct CertificateGauges {
    expiry: Family<CertificateLabel, Gauge>,
    notice: Family<CertificateLabel, Gauge>,
}

impl CertificateGauges {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register_with_unit(
            "certificate_expiry_timestamp",
            "Unix time at which a certificate of the node's chain (role own) or truststore (role \
             trusted) expires, or a revocation list (role crl) is due for replacement",
            Unit::Seconds,
            self.expiry.clone(),
        );
        registry.register_with_unit(
            "certificate_notice",
            "Time before a certificate's expiry from which health reports it",
            Unit::Seconds,
            self.notice.clone(),
        );
    }

    pub(super) fn set(&self, entries: &BTreeSet<StoreEntry>) {
        // Drop the series of certificates that have been replaced.
        self.expiry.clear();
        self.notice.clear();
        for entry in entries {
            let StoreEntry::Certificate(certificate) = entry else { continue };
            let label = CertificateLabel {
                role: certificate.role.name(),
                subject: certificate.subject.clone(),
                serial: certificate.serial.clone(),
                source: certificate.source.clone(),
            };
            self.expiry.get_or_create(&label).set(certificate.until_ms / 1000);
            self.notice.get_or_create(&label).set(certificate.notice_ms() / 1000);
        }
    }
}
