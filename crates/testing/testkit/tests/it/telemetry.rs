//! OTLP metrics and spans, decoded with OpenTelemetry's own definitions.

use crate::console::{http, keld};
use crate::dashboards::scrape;
use crate::pipes::Killed;
use keld_testkit::{Broker, NodeOptions, TestNode, eventually, setup};
use serde_json::Value;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};

/// A mock OpenTelemetry collector process, and the OTLP messages that it has received.
struct Collector {
    _process: Killed,
    port: String,
    told: Arc<Mutex<Vec<Value>>>,
}

impl Collector {
    /// Starts a collector that rejects its first `refused` requests.
    #[expect(clippy::disallowed_methods, reason = "it is listened to beside the test")]
    fn start(refused: u32) -> Self {
        let python = setup::events_python().unwrap_or_else(|error| panic!("{error:#}"));
        let mut process = Command::new(python)
            .arg(setup::tests_directory().join("python/collector.py"))
            .arg(refused.to_string())
            .stdout(Stdio::piped())
            .spawn()
            .expect("Python runs");
        let mut lines = BufReader::new(process.stdout.take().expect("a pipe")).lines();
        let port = lines.next().expect("a port").expect("a line");
        let told: Arc<Mutex<Vec<Value>>> = Arc::default();
        let heard = Arc::clone(&told);
        std::thread::spawn(move || {
            for line in lines.map_while(Result::ok) {
                let line = serde_json::from_str(&line).expect("JSON");
                heard.lock().expect("no panic").push(line);
            }
        });
        Self { _process: Killed(process), port, told }
    }

    /// Returns the metrics or spans that the mock OpenTelemetry collector received at the URL
    /// `path`. In the OTLP JSON, `scopes` names the field that lists the scopes, and `items` the
    /// field within a scope that lists the items. Each message has one resource with one scope.
    fn told(&self, path: &str, scopes: &str, items: &str) -> Vec<Value> {
        let told = self.told.lock().expect("no panic").clone();
        let of = told.into_iter().filter(|line| line["path"] == path).flat_map(|line| {
            assert_eq!(
                (&line["key"], &line["type"]),
                (&"a b".into(), &"application/x-protobuf".into())
            );
            let resource = line["message"].as_object().expect("a message").values().next().cloned();
            resource.expect("resources")[0][scopes][0][items]
                .as_array()
                .cloned()
                .unwrap_or_default()
        });
        of.collect()
    }
}

fn attribute(item: &Value, name: &str) -> Option<Value> {
    let attributes = item["attributes"].as_array()?;
    let found = attributes.iter().find(|attribute| attribute["key"] == name)?;
    found["value"].as_object()?.values().next().cloned()
}

#[test]
fn a_collector_gets_metrics_and_spans_within_the_traces_of_clients() {
    let collector = Collector::start(3);
    let endpoint = format!("http://127.0.0.1:{}", collector.port);
    let properties = [
        ("keld.otlp.endpoint", &*endpoint),
        ("keld.otlp.headers", "api-key=a%20b"),
        ("keld.otlp.metrics.interval.ms", "1000"),
        ("keld.otlp.traces.ratio", "1"),
    ];
    let properties = properties.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
    let options = NodeOptions { properties, ..NodeOptions::default() };
    let node = TestNode::started(Broker::Keld, options).expect("a node");
    let bootstrap = node.bootstrap();
    keld(&bootstrap, &["topic", "create", "orders"], "");
    let parent = "traceparent=00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    keld(&bootstrap, &["produce", "orders", "-H", parent], "one\ntwo\n");
    keld(&bootstrap, &["consume", "orders", "-o", "beginning", "-e"], "");

    for api in ["Produce", "Fetch"] {
        let span = eventually(&format!("the span of {api} is there"), || {
            let spans = collector.told("/v1/traces", "scopeSpans", "spans");
            let name = format!("{api} orders");
            // Bytes are base64-encoded.
            let is_it =
                |span: &&Value| span["name"] == *name && span["parentSpanId"] == "APBnqgupArc=";
            spans.iter().find(is_it).cloned().ok_or(format!("{} others", spans.len()))
        });
        assert_eq!(span["traceId"], "S/kvNXezTaajzpKdDg5HNg==", "{span}");
        assert_eq!(span["kind"], "SPAN_KIND_SERVER", "{span}");
        assert_eq!(attribute(&span, "messaging.system"), Some("kafka".into()), "{span}");
        let began: u64 = span["startTimeUnixNano"].as_str().expect("a time").parse().expect("ns");
        let ended: u64 = span["endTimeUnixNano"].as_str().expect("a time").parse().expect("ns");
        assert!(began > 1_700_000_000_000_000_000 && ended >= began, "{span}");
    }

    let [requests, seconds] = ["keld_requests", "keld_request_seconds"].map(|name| {
        eventually(&format!("{name} are exported"), || {
            let metrics = collector.told("/v1/metrics", "scopeMetrics", "metrics");
            let last = metrics.iter().rev().find(|metric| metric["name"] == name).cloned();
            let told = last.ok_or(format!("{} others", metrics.len()))?;
            let points =
                ["sum", "histogram"].iter().find_map(|kind| told[kind]["dataPoints"].as_array());
            let is_it = |point: &&Value| attribute(point, "api") == Some("Produce".into());
            let point = points.into_iter().flatten().find(is_it).cloned().ok_or("no point")?;
            // 64-bit integers are encoded as strings.
            match point["asInt"].as_str().or(point["count"].as_str()) {
                None | Some("0") => Err("nothing yet".to_owned()),
                Some(_) => Ok((told, point)),
            }
        })
    });
    let (told, _) = requests;
    assert_eq!(told["sum"]["aggregationTemporality"], "AGGREGATION_TEMPORALITY_CUMULATIVE");
    assert_eq!(
        (&told["sum"]["isMonotonic"], &told["description"]),
        (&true.into(), &"Completed requests, by API.".into())
    );
    let (told, point) = seconds;
    assert_eq!(told["unit"], "s");
    let counts = point["bucketCounts"].as_array().expect("counts");
    let bounds = point["explicitBounds"].as_array().expect("bounds");
    assert_eq!(counts.len(), bounds.len() + 1);
    let sum: u64 =
        counts.iter().map(|it| it.as_str().and_then(|it| it.parse().ok()).unwrap_or(0)).sum();
    assert_eq!(point["count"], sum.to_string());

    let own = scrape(&http(&node), "/metrics");
    let of = |name: &str| -> u64 {
        let lines = own.lines().filter(|line| line.starts_with(name));
        lines.filter_map(|line| line.rsplit_once(' ')?.1.parse::<u64>().ok()).sum()
    };
    assert_eq!(of("keld_otlp_failed_total"), 3, "those that were refused: {own}");
    assert!(of("keld_otlp_sent_total") >= 2, "{own}");
}
