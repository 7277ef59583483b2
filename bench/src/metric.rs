//! Defines the metrics that benchmarks report: each one's key, its title, and whether higher or
//! lower is better.

use std::collections::BTreeMap;

/// The measured values of one benchmark run, by metric key. [`METRICS`] defines the keys.
pub(crate) type Metrics = BTreeMap<String, f64>;

/// Whether higher or lower values of a benchmark metric are better.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MetricDirection {
    Higher,
    Lower,
}

/// The definition of a benchmark metric, such as throughput or latency, and how result tables show
/// it.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Metric {
    /// The metric's key in [`Metrics`] and in the raw result files.
    pub(crate) key: &'static str,
    /// The metric's heading in a result table, including the unit.
    pub(crate) title: &'static str,
    pub(crate) better: MetricDirection,
    pub(crate) decimals: usize,
}

const fn higher(key: &'static str, title: &'static str, decimals: usize) -> Metric {
    Metric { key, title, better: MetricDirection::Higher, decimals }
}

const fn lower(key: &'static str, title: &'static str, decimals: usize) -> Metric {
    Metric { key, title, better: MetricDirection::Lower, decimals }
}

/// The definitions of all metrics that a result table may show. GB = 1e9 bytes, MB = 1e6 bytes of
/// uncompressed record values.
pub(crate) const METRICS: &[Metric] = &[
    higher("mb_s", "MB/s", 0),
    higher("plain_mb_s", "MB/s without transactions", 0),
    higher("out_mb_s", "MB/s delivered", 0),
    higher("records_s", "records/s", 0),
    higher("requests_s", "requests/s", 0),
    higher("offered_s", "`debug` events offered/s", 0),
    higher("kept_s", "`debug` events written/s", 0),
    higher("taken_s", "maximum events written/s", 0),
    higher("overload", "overload factor", 2),
    higher("operations_s", "operations/s", 0),
    higher("transactions_s", "transactions/s", 0),
    higher("plain_transactions_s", "transactions/s without the pipes", 0),
    lower("lag_max_s", "highest lag, s", 2),
    lower("lag_p50_s", "median lag, s", 2),
    lower("equal_s", "end of the load to equal checksums, s", 2),
    higher("registered_s", "schemas registered/s", 0),
    higher("lookups_s", "lookups/s", 0),
    lower("cpu_s_gb", "broker CPU s/GB", 3),
    lower("user_s_gb", "user s/GB", 3),
    lower("sys_s_gb", "system s/GB", 3),
    lower("cpu_us_request", "broker CPU µs/request", 1),
    lower("cpu_us_record", "broker CPU µs/record", 2),
    lower("cpu_us_operation", "broker CPU µs/operation", 1),
    lower("cpu_percent", "broker CPU, % of a core", 2),
    lower("cpu_s", "broker CPU s", 2),
    lower("client_s_gb", "client CPU s/GB", 2),
    lower("client_us_record", "client CPU µs/record", 2),
    lower("client_peak_rss_mb", "client's peak RSS MB", 0),
    lower("p50_ms", "p50 ms", 3),
    lower("p90_ms", "p90 ms", 3),
    lower("p99_ms", "p99 ms", 3),
    lower("p999_ms", "p99.9 ms", 3),
    lower("p9999_ms", "p99.99 ms", 3),
    lower("max_ms", "max ms", 2),
    lower("commit_p50_ms", "commit p50 ms", 3),
    lower("commit_p99_ms", "commit p99 ms", 3),
    lower("round_trip_us", "machine: loopback round trip, µs", 0),
    lower("synced_write_us", "machine: synced 4 KiB write, µs", 0),
    higher("synced_mb_s", "machine: synced 320 KiB writes, MB/s", 0),
    lower("floor_ratio", "time per request ÷ their sum", 2),
    lower("scrape_ms", "`/metrics` ms", 0),
    lower("kafka_scrape_ms", "`/metrics/kafka` ms", 0),
    lower("moving_p99_ratio", "p99 during moves ÷ before", 2),
    lower("steady_p99_ms", "producer p99 before, ms", 2),
    lower("growing_p99_ms", "producer p99 while growing, ms", 2),
    lower("shrinking_p99_ms", "producer p99 while shrinking, ms", 2),
    lower("moved_ratio", "bytes moved ÷ minimum", 2),
    lower("uneven_percent", "deviation from even, %", 1),
    lower("plan_ms", "planning ms", 0),
    lower("planned_moves", "planned moves", 0),
    lower("page_ms", "slowest page ms", 0),
    lower("first_hit_ms", "first hit ms", 0),
    lower("quiet_p99_ms", "producer p99 without a search, ms", 3),
    lower("quiet_spread", "p99 noise: upper ÷ lower quartile", 2),
    lower("beside_p99_ms", "producer p99 during a search, ms", 3),
    lower("p99_ratio", "p99 during ÷ without a search", 2),
    lower("idle_p99_ms", "producer p99 alone, ms", 3),
    lower("tiering_p99_ms", "producer p99 beside them, ms", 3),
    lower("tiering_p99_ratio", "p99 beside them ÷ alone", 2),
    lower("copy_p99_ratio", "p99 beside a plain file copy ÷ alone", 2),
    lower("restarted_rss_mb", "RSS after a restart, MB", 0),
    lower("first_record_ms", "first record, ms", 0),
    lower("put_gib", "PUT requests/GiB", 0),
    lower("get_gib", "GET requests/GiB", 0),
    lower("idle_requests", "store requests in 5 s", 0),
    lower("loaded_segments_s", "restart to segments loaded, s", 3),
    lower("closed_rss_mb", "extra RSS before first use, MB", 1),
    lower("open_rss_mb", "extra RSS with a page open, MB", 1),
    lower("overview_ms", "overview ms", 0),
    lower("topics_ms", "topics ms", 0),
    lower("sizes_ms", "topics by size ms", 0),
    lower("readers_ms", "consumers of a topic ms", 0),
    lower("groups_ms", "groups ms", 0),
    lower("page_kb", "largest page data, KB", 0),
    lower("seconds", "time, s", 3),
    lower("again_s", "restart with local state, s", 3),
    lower("start_s", "first start to first ack, s", 3),
    lower("seconds_until_led", "until all have leaders, s", 3),
    lower("create_s", "create partitions, s", 3),
    lower("metadata_s", "fetch all metadata, s", 3),
    lower("restart_s", "clean restart to first ack, s", 3),
    lower("restart_all_s", "clean restart to all writable, s", 3),
    lower("crash_s", "crash recovery to first ack, s", 3),
    lower("crash_all_s", "crash recovery to all writable, s", 3),
    lower("ready_s", "restart to first lookup, s", 3),
    lower("loaded_s", "restart to offsets loaded, s", 3),
    lower("stop_s", "graceful shutdown, s", 3),
    lower("cluster_start_s", "cluster start to all writable, s", 3),
    lower("failover_s", "node killed to all writable, s", 3),
    lower("crash_isr_s", "crash recovery to in sync, s", 3),
    lower("off_throttle_percent", "deviation from the throttle, %", 1),
    higher("moved_mb", "MB moved", 0),
    lower("gap_s", "longest gap between acks, s", 3),
    lower("gap_before_s", "longest gap before the fault, s", 3),
    lower("isr_s", "restart to in sync, s", 3),
    lower("lost", "acknowledged records lost", 0),
    lower("duplicated", "duplicate records", 0),
    higher("minutes", "minutes", 0),
    lower("kept_mb", "MB after compaction", 0),
    higher("disk_mb_s", "MB/s of plain file reads", 0),
    higher("of_disk", "fraction of that rate", 2),
    lower("p999_drift_percent", "drift of p99.9, %", 1),
    lower("rss_drift_percent", "drift of RSS, %", 1),
    lower("descriptors_spread", "range of open files", 0),
    lower("rss_mb", "RSS MB", 0),
    lower("peak_rss_mb", "peak RSS MB", 0),
    lower("more_rss_mb", "extra RSS, MB", 0),
    lower("threads", "threads", 0),
    lower("descriptors", "open files", 0),
    lower("loss_percent", "throughput lost, %", 1),
];

/// Looks up the definition of the benchmark metric `key` in [`METRICS`].
pub(crate) fn metric(key: &str) -> Option<&'static Metric> {
    METRICS.iter().find(|metric| metric.key == key)
}

#[cfg(test)]
mod tests {
    use super::{METRICS, metric};

    #[test]
    fn keys_are_unique() {
        for (at, one) in METRICS.iter().enumerate() {
            let first = METRICS.iter().position(|other| other.key == one.key);
            assert_eq!(first, Some(at), "{}", one.key);
        }
        assert!(metric("mb_s").is_some() && metric("nothing").is_none());
    }
}
