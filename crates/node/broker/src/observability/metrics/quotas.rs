//! Quota usage metrics for clients, topics and IP addresses.

use crate::network::quotas::{QuotaOwner, QuotaStats};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::sync::atomic::AtomicU64;

/// The Prometheus labels that identify a quota and the user, client id, topic or IP address it
/// applies to. Labels that do not apply are empty.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, EncodeLabelSet)]
struct QuotaLabel {
    quota: &'static str,
    user: String,
    client_id: String,
    topic: String,
    ip: String,
}

#[derive(Debug, Default)]
pub(super) struct QuotaGauges {
    used_ratio: Family<QuotaLabel, Gauge<f64, AtomicU64>>,
    limit: Family<QuotaLabel, Gauge<f64, AtomicU64>>,
}

impl QuotaGauges {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register(
            "quota_used_ratio",
            "Fraction of the quota in use (1 at the limit), for recently active users, clients \
             and topics",
            self.used_ratio.clone(),
        );
        registry.register(
            "quota_limit",
            "Limit of the quota, in its unit per second",
            self.limit.clone(),
        );
    }

    pub(super) fn set(&self, stats: &[QuotaStats]) {
        // Drop the series of entities that have become idle.
        self.used_ratio.clear();
        self.limit.clear();
        for usage in stats {
            let quota = QuotaLabel { quota: usage.quota, ..QuotaLabel::default() };
            let label = match &usage.owner {
                QuotaOwner::Client(user, client_id) => {
                    let (user, client_id) = (user.to_string(), client_id.to_string());
                    QuotaLabel { user, client_id, ..quota }
                }
                QuotaOwner::Topic(topic) => QuotaLabel { topic: topic.to_string(), ..quota },
                QuotaOwner::Address(ip) => QuotaLabel { ip: ip.to_string(), ..quota },
            };
            self.used_ratio.get_or_create(&label).set(usage.used_ratio);
            self.limit.get_or_create(&label).set(usage.limit);
        }
    }
}
