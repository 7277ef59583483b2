//! Prometheus' older text format, made of the newer one.
//!
//! They differ in where a counter is described: OpenMetrics describes `keld_requests` and has the
//! series `keld_requests_total`; a reader of the older format knows a series by its whole name only,
//! and would find neither help nor type.

use std::fmt::Write as _;

/// The same metrics in the older format.
pub(super) fn plain(open_metrics: &str) -> String {
    let mut out = String::with_capacity(open_metrics.len());
    let mut help = "";
    for line in open_metrics.lines() {
        if let Some(described) = line.strip_prefix("# HELP ") {
            help = described;
        } else if let Some((name, kind)) =
            line.strip_prefix("# TYPE ").and_then(|described| described.split_once(' '))
        {
            let suffix = if kind == "counter" { "_total" } else { "" };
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
