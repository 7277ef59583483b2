//! `kafka-jmx`: points the user to the metrics endpoint, because Keld has no JVM.

use crate::options::{OptionSpec, flag, value};
use keld_ops::command_error::{Failure, Outcome};

pub(super) const PURPOSE: &str = "This tool reads JMX metrics from a JVM. Keld has no JVM, and serves its metrics at \
         http://HOST:9464/metrics.";

/// The options of Kafka's `kafka-jmx`. They are accepted so that existing command lines get Keld's
/// hint about metrics instead of a usage error.
pub(super) const SPECS: &[OptionSpec] = &[
    value("object-name", "name", "No effect."),
    value("attributes", "name", "No effect."),
    value("reporting-interval", "ms", "No effect."),
    flag("one-time", "No effect."),
    value("date-format", "format", "No effect."),
    value("jmx-url", "service-url", "No effect."),
    value("report-format", "format", "No effect."),
    value("jmx-auth-prop", "user=password", "No effect."),
    value("jmx-ssl-enable", "ssl-enable", "No effect."),
    flag("wait", "No effect."),
];

pub(super) fn run() -> Outcome {
    Err(Failure::failed("there is no JMX: Keld's nodes run without a JVM").with_hint(
        "read the Prometheus metrics at http://HOST:9464/metrics (keld.http.listeners); for \
         an Apache Kafka broker, use Kafka's own kafka-jmx.sh",
    ))
}
