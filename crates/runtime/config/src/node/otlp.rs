//! OTLP export settings for metrics and traces.

use std::time::Duration;

use crate::parsed_values::Parsed;
use crate::properties::Properties;
use crate::tls_sasl::Secret;

/// OpenTelemetry export settings. Unset options fall back to environment variables.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct OtlpConfig {
    /// `keld.otlp.endpoint`: the URL of the OpenTelemetry collector that receives metrics and
    /// traces.
    pub endpoint: Option<String>,
    /// `keld.otlp.headers`: the HTTP headers sent to the OpenTelemetry collector, as
    /// comma-separated `name=value` pairs.
    pub headers: Option<Secret>,
    /// `keld.otlp.metrics.interval.ms`: the interval at which metrics are exported to the
    /// OpenTelemetry collector.
    pub interval: Option<Duration>,
    /// `keld.otlp.traces.ratio`: the fraction of requests that are exported as OpenTelemetry trace
    /// spans.
    pub ratio: Option<f64>,
}

impl OtlpConfig {
    pub(super) fn new(parsed: &Parsed, given: &Properties) -> Self {
        let interval = || parsed.int("keld.otlp.metrics.interval.ms");
        let interval = given.contains("keld.otlp.metrics.interval.ms").then(interval);
        let ratio = || parsed.double("keld.otlp.traces.ratio");
        Self {
            endpoint: given
                .contains("keld.otlp.endpoint")
                .then(|| parsed.text("keld.otlp.endpoint").trim().to_owned()),
            headers: parsed.secret("keld.otlp.headers").map(Secret::from),
            interval: interval.and_then(|ms| u64::try_from(ms).ok()).map(Duration::from_millis),
            ratio: given.contains("keld.otlp.traces.ratio").then(ratio),
        }
    }
}
