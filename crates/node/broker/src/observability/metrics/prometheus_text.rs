//! Converts OpenMetrics to the older Prometheus text format.
//!
//! They differ in counter metadata. OpenMetrics describes `keld_requests` for the series
//! `keld_requests_total`. A parser of the older format matches the full name and would find neither
//! help nor type.

use std::fmt::Write as _;

/// Converts OpenMetrics text to the older Prometheus text format, version 0.0.4.
pub(super) fn plain(open_metrics: &str) -> String {
    let mut out = String::with_capacity(open_metrics.len());
    let mut help = "";
    for line in open_metrics.lines() {
        if let Some(described) = line.strip_prefix("# HELP ") {
            help = described;
        } else if let Some((name, kind)) =
            line.strip_prefix("# TYPE ").and_then(|described| described.split_once(' '))
        {
            let suffix = if kind == "counter" && !name.ends_with("_total") { "_total" } else { "" };
            let text = help.strip_prefix(name).unwrap_or_default();
            // Writing to a string does not fail.
            write!(out, "# HELP {name}{suffix}{text}\n# TYPE {name}{suffix} {kind}\n").ok();
        } else if !line.starts_with('#') {
            out.push_str(line);
            out.push('\n');
        }
    }
    out
}
