//! The `http` sink: posts records to the configured URL, and never follows redirects.
//!
//! | response | action |
//! |---|---|
//! | 2xx | the records are delivered |
//! | 400, 413, 422 | the batch is bisected, and each rejected record goes to the dead-letter topic |
//! | any other, or none | the request is retried after a backoff, or after `Retry-After` if that is longer |
//!
//! Each partition has at most one request in flight.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use jiff::fmt::rfc2822::DateTimeParser;
use keld_env::{Clock, Monotonic};
use keld_pipes::{Item, Kind, Options, Payload, Setting, SettingType, lossless_text, timestamps};
use keld_tables::parse_recycling;
use keld_transport::https::{Endpoint, HttpResponse, Request};
use keld_types::TopicPartition;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::deletions::{deleted_key, deletion};
use crate::connector_traits::{
    Batch, ConcurrentWrite, Sink, SinkContext, SinkFuture, SinkKind, WriteOutcome,
};
use crate::pipe_error::PipeError;
use crate::sink_positions::TopicOrigins;
use crate::worker_context::{CA_CERTIFICATES, WorkerContext};

pub(crate) const SINK: SinkKind = SinkKind { kind: &KIND, open };

const KIND: Kind = Kind {
    name: "http",
    about: "Posts values to a URL in batches, at least once.",
    settings: &[
        Setting {
            name: "url",
            default: None,
            form: SettingType::Text,
            about: "the http:// or https:// URL to post to",
        },
        Setting {
            name: "format",
            default: Some("json"),
            form: SettingType::Word(&["json", "ndjson", "cloudevents"]),
            about: "the request body: a JSON array, one value per line, or a CloudEvents batch whose IDs identify duplicates",
        },
        Setting {
            name: "batch",
            default: Some("100"),
            form: SettingType::Number(1, 1000),
            about: "the maximum number of values per request",
        },
        Setting {
            name: "timeout.ms",
            default: Some("30000"),
            form: SettingType::Number(1, 240_000),
            about: "the request timeout in milliseconds",
        },
        HEADER,
        CA_CERTIFICATES,
    ],
};

/// The settings `sink.header.NAME`, which add custom headers to the sink's HTTP requests.
pub(super) const HEADER: Setting = Setting {
    name: "header.",
    default: None,
    form: SettingType::Secret,
    about: "a header to send with each request, such as sink.header.Authorization=Bearer TOKEN",
};

/// The maximum size of a response body.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// The longest `Retry-After` that is honoured.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);

/// The maximum number of requests in flight. The HTTP client keeps as many idle connections.
const IN_FLIGHT_MAX: usize = 8;

/// How long the sink sends one request at a time after a concurrent one has failed. Otherwise a
/// receiver that takes only one at a time would cause a backoff or a timeout for every poll.
const SERIAL_PERIOD: Duration = Duration::from_secs(600);

/// How long a concurrent write starts requests before it lets the consumer poll. With the longest
/// request timeout, this is still below `max.poll.interval.ms`.
const ROUND_DURATION_MAX: Duration = Duration::from_secs(30);

struct HttpSink {
    clock: Arc<dyn Clock>,
    endpoint: Endpoint,
    /// The sink's URL as shown in error messages. It omits the query string, which may contain a
    /// secret.
    shown: String,
    pipe: String,
    origins: Arc<TopicOrigins>,
    head: String,
    format: String,
    batch: usize,
    timeout: Duration,
    /// The batches that the last write has left unfinished.
    begun: BTreeMap<TopicPartition, PartialDelivery>,
    /// The end of the [`SERIAL_PERIOD`].
    serial_until: Monotonic,
}

/// The progress of a partly delivered batch, so that a retry does not resend its delivered records.
struct PartialDelivery {
    /// The offset and the timestamp of the batch's first item. A recreated topic repeats offsets.
    first: Option<(i64, i64)>,
    /// How many items at the start of the batch the HTTP server has already accepted or permanently
    /// rejected.
    settled: usize,
    refused: Vec<(usize, String)>,
}

impl PartialDelivery {
    /// Continues `earlier` if that is the progress of `batch`, and otherwise starts anew.
    fn of(batch: &Batch, earlier: Option<Self>) -> Self {
        let first = batch.items.first().map(|item| (item.offset, item.timestamp_ms));
        match earlier {
            Some(earlier) if earlier.first == first => earlier,
            _ => Self { first, settled: 0, refused: Vec::new() },
        }
    }
}

/// The state that the partitions of one concurrent write share.
struct WriteRound {
    /// A permit for each partition that may send.
    slots: Semaphore,
    ends_at: Monotonic,
    /// Stops all partitions, because a `Retry-After` applies to the whole receiver.
    has_failed: AtomicBool,
}

/// Fails if the receiver of `ctx` does not respond. Any status will do, because it gets no record.
pub(crate) async fn probe(ctx: SinkContext) -> Result<(), PipeError> {
    let url = ctx.options.text("url");
    let endpoint = endpoint(&ctx.worker, &ctx.options, "sink.url", url.to_owned()).await?;
    let request = Request {
        method: "OPTIONS",
        head: "",
        body: &[],
        answer_bytes_max: 1 << 20,
        timeout: Duration::from_millis(ctx.options.number("timeout.ms")),
    };
    let shown = url.split('?').next().unwrap_or_default();
    endpoint.ask(request).await.map(drop).map_err(|it| PipeError::unavailable(it).context(shown))
}

fn open(ctx: SinkContext) -> SinkFuture {
    Box::pin(async move {
        let options = &ctx.options;
        let format = options.text("format").to_owned();
        let kind = match &*format {
            "ndjson" => "application/x-ndjson",
            "cloudevents" => "application/cloudevents-batch+json",
            _ => "application/json",
        };
        let mut head = head(options, kind)?;
        if let term @ 1.. = ctx.origins.fence.term.number {
            head.push_str(&format!("Keld-Term: {term}\r\n"));
        }
        let url = options.text("url").to_owned();
        let endpoint = endpoint(&ctx.worker, options, "sink.url", url.clone()).await?;
        Ok(Box::new(HttpSink {
            clock: Arc::clone(&ctx.worker.env.clock),
            endpoint,
            shown: url.split('?').next().unwrap_or_default().to_owned(),
            pipe: ctx.pipe.name.clone(),
            origins: Arc::clone(&ctx.origins),
            head,
            format,
            batch: usize::try_from(options.number("batch")).unwrap_or(1),
            timeout: Duration::from_millis(options.number("timeout.ms")),
            begun: BTreeMap::new(),
            serial_until: Monotonic::ZERO,
        }) as Box<dyn Sink>)
    })
}

/// Builds the HTTP headers that the sink sends with every request, including those that the user
/// configured.
pub(super) fn head(options: &Options, kind: &str) -> Result<String, PipeError> {
    let mut head = format!("Content-Type: {kind}\r\nUser-Agent: keld\r\n");
    for (name, value) in options.all("header.") {
        let is_name =
            name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        if !is_name || value.contains(|letter: char| letter.is_control()) {
            return Err(PipeError::config(format!(
                "sink.header.{name} is not a valid HTTP header"
            )));
        }
        head.push_str(&format!("{name}: {value}\r\n"));
    }
    Ok(head)
}

/// Creates the HTTP endpoint to which a sink sends its requests. `setting` is the name of the pipe
/// setting that holds the URL, for error messages.
pub(super) async fn endpoint(
    worker: &WorkerContext,
    options: &Options,
    setting: &str,
    url: String,
) -> Result<Endpoint, PipeError> {
    let (env, tls) = (worker.env.clone(), worker.outbound_tls(options)?);
    // This blocks while it reads certificates.
    let open = move || Endpoint::new(&env, &url, &tls);
    let endpoint = worker.env.block("open a URL", open).await;
    let endpoint = endpoint
        .ok_or_else(|| PipeError::unavailable(format!("internal error while opening {setting}")))?;
    endpoint.map_err(|error| PipeError::config(format!("{setting}: {error}")))
}

/// The outcome of one request of the `http` sink.
#[derive(Clone, PartialEq, Eq, Debug)]
enum DeliveryOutcome {
    Delivered,
    Rejected(String),
    Retry(PipeError),
}

/// Summarizes a response for an error message.
pub(super) fn summary(answer: &HttpResponse) -> String {
    let text = String::from_utf8_lossy(&answer.body);
    let text: String = text.chars().filter(|letter| !letter.is_control()).take(200).collect();
    format!("HTTP {}: {text}", answer.status)
}

/// Builds the sink error for an HTTP response that calls for retrying the request.
pub(super) fn retriable(answer: &HttpResponse, now_ms: i64) -> PipeError {
    let of_date = |text: &str| {
        let at_ms = DateTimeParser::new().parse_timestamp(text).ok()?.as_millisecond();
        u64::try_from(at_ms - now_ms).ok().map(Duration::from_millis)
    };
    let retry_after = answer
        .field("retry-after")
        .and_then(|text| text.parse().ok().map(Duration::from_secs).or_else(|| of_date(text)));
    let reason = match answer.status {
        status @ 300..400 => {
            format!("HTTP {status}: redirects are not followed; set sink.url to the final URL")
        }
        _ => summary(answer),
    };
    PipeError::of_http(answer.status, retry_after.unwrap_or_default().min(RETRY_AFTER_MAX), reason)
}

fn classify(answer: &HttpResponse, now_ms: i64) -> DeliveryOutcome {
    match answer.status {
        200..300 => DeliveryOutcome::Delivered,
        400 | 413 | 422 => DeliveryOutcome::Rejected(summary(answer)),
        _ => DeliveryOutcome::Retry(retriable(answer, now_ms)),
    }
}

impl HttpSink {
    /// Posts the items of `batch` that `progress` has not settled, until all are or `round` ends.
    async fn deliver(
        &self,
        batch: &Batch,
        progress: &mut PartialDelivery,
        round: Option<&WriteRound>,
    ) -> Result<(), PipeError> {
        // A stack of the ranges that remain to be sent.
        let settled = progress.settled;
        let rest = batch.items.get(settled..).unwrap_or_default().chunks(self.batch).enumerate();
        let mut left: Vec<(usize, &[Item])> =
            rest.map(|(at, items)| (settled + at * self.batch, items)).collect();
        left.reverse();

        // The next round would start a bisection anew, and so might never finish it.
        let mut is_bisecting = false;
        while let Some((place, items)) = left.pop() {
            if let Some(round) = round {
                let is_late = !is_bisecting && self.clock.monotonic() >= round.ends_at;
                if is_late || round.has_failed.load(Ordering::Relaxed) {
                    break;
                }
            }
            match (self.post(items).await, items) {
                (DeliveryOutcome::Delivered, _) => {}
                (DeliveryOutcome::Retry(error), _) => return Err(error.context(&self.shown)),
                (DeliveryOutcome::Rejected(reason), [_] | []) => {
                    progress.refused.push((place, reason));
                }
                (DeliveryOutcome::Rejected(_), items) => {
                    let (first, second) = items.split_at(items.len() / 2);
                    left.push((place + first.len(), second));
                    left.push((place, first));
                    is_bisecting = true;
                    continue;
                }
            }
            progress.settled = place + items.len();
            is_bisecting = false;
        }
        Ok(())
    }

    /// Delivers `batch` once `round` has a free slot.
    async fn deliver_in_round(
        &self,
        batch: &Batch,
        mut progress: PartialDelivery,
        round: &WriteRound,
    ) -> (PartialDelivery, Result<(), PipeError>) {
        let _slot = round.slots.acquire().await;
        let delivered = self.deliver(batch, &mut progress, Some(round)).await;
        if delivered.is_err() {
            round.has_failed.store(true, Ordering::Relaxed);
        }
        (progress, delivered)
    }

    async fn post(&self, items: &[Item]) -> DeliveryOutcome {
        let body = self.body(items);
        let key = match (items.first(), items.last()) {
            (Some(first), Some(last)) => {
                let place = format!("{}-{}", first.topic, first.partition);
                let [first, last] = [first, last].map(|it| self.position(it));
                format!("Idempotency-Key: {}-{place}-{first}-{last}\r\n", self.pipe)
            }
            _ => String::new(),
        };
        let head = format!("{}{key}", self.head);
        let request = Request {
            method: "POST",
            head: &head,
            body: &body,
            answer_bytes_max: RESPONSE_BYTES_MAX,
            timeout: self.timeout,
        };
        match self.endpoint.ask(request).await {
            Ok(answer) => classify(&answer, self.clock.wall_ms()),
            Err(error) => DeliveryOutcome::Retry(PipeError::unavailable(error)),
        }
    }

    fn body(&self, items: &[Item]) -> Vec<u8> {
        json_body(items, self.format == "ndjson", |item, mut spare| match &*self.format {
            "cloudevents" => self.cloud_event(item, spare["data"].take()),
            _ => deletion(item).unwrap_or_else(|| recycled_value(item, spare)),
        })
    }

    fn cloud_event(&self, item: &Item, spare: Value) -> Value {
        let mut event = json!({
            "specversion": "1.0",
            "id": format!("{}/{}/{}", item.topic, item.partition, self.position(item)),
            "source": format!("keld/{}", self.pipe),
            "type": item.topic,
            "time": timestamps::text(item.timestamp_ms.saturating_mul(1_000_000)),
        });
        event["data"] = recycled_value(item, spare);
        if let Some(key) = deleted_key(item) {
            event["deleted"] = true.into();
            event["partitionkey"] = lossless_text(key).into();
        }
        event
    }

    /// A record's offset. A delete that the steps have derived must not look like a duplicate of it,
    /// and neither must a record that has taken the offset of one that a failover has lost.
    fn position(&self, item: &Item) -> String {
        let derived = if item.is_derived { "d" } else { "" };
        match self.origins.term_of(&item.topic, item.partition, item.offset) {
            0 => format!("{}{derived}", item.offset),
            term => format!("{}{derived}t{term}", item.offset),
        }
    }
}

/// Writes `items` as a JSON array or as lines. `convert` gets the JSON of the previous item too.
fn json_body(items: &[Item], is_ndjson: bool, convert: impl Fn(&Item, Value) -> Value) -> Vec<u8> {
    let mut body = Vec::from_iter((!is_ndjson).then_some(b'['));
    let mut json = Value::Null;
    for (index, item) in items.iter().enumerate() {
        json = convert(item, json);
        body.extend((!is_ndjson && index > 0).then_some(b','));
        serde_json::to_writer(&mut body, &json).expect("writing JSON to memory cannot fail");
        body.extend(is_ndjson.then_some(b'\n'));
    }
    body.extend((!is_ndjson).then_some(b']'));
    body
}

/// Returns a record's value as JSON. A value that is not valid JSON becomes a JSON string.
pub(super) fn value(item: &Item) -> Value {
    recycled_value(item, Value::Null)
}

/// Like [`value`], with the memory of `spare`.
fn recycled_value(item: &Item, spare: Value) -> Value {
    match &item.value {
        Payload::Nothing => Value::Null,
        Payload::Json(value) => value.clone(),
        Payload::Bytes(bytes) => {
            // The text of binary data starts with `base64:`, and so is not JSON.
            let text = lossless_text(bytes);
            parse_recycling(&text, spare).unwrap_or_else(|| text.into_owned().into())
        }
    }
}

impl Sink for HttpSink {
    fn has_configured_timeout(&self) -> bool {
        true
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<WriteOutcome, PipeError>> {
        Box::pin(async move {
            let earlier = std::mem::take(&mut self.begun).remove(&batch.partition);
            let mut progress = PartialDelivery::of(batch, earlier);
            let delivered = self.deliver(batch, &mut progress, None).await;
            if let Err(error) = delivered {
                self.begun.insert(batch.partition.clone(), progress);
                return Err(error);
            }
            Ok(WriteOutcome { refused: progress.refused, ..WriteOutcome::default() })
        })
    }

    fn concurrency(&self) -> usize {
        if self.clock.monotonic() < self.serial_until { 1 } else { IN_FLIGHT_MAX }
    }

    fn write_concurrently<'a>(
        &'a mut self,
        batches: &'a [&'a Batch],
    ) -> BoxFuture<'a, Vec<ConcurrentWrite>> {
        Box::pin(async move {
            let round = WriteRound {
                slots: Semaphore::new(self.concurrency()),
                ends_at: self.clock.monotonic() + ROUND_DURATION_MAX,
                has_failed: AtomicBool::new(false),
            };
            let mut begun = std::mem::take(&mut self.begun);
            let mut deliveries = Vec::with_capacity(batches.len());
            for batch in batches {
                let progress = PartialDelivery::of(batch, begun.remove(&batch.partition));
                deliveries.push(self.deliver_in_round(batch, progress, &round));
            }
            let ended = join_all(deliveries).await;

            if round.has_failed.load(Ordering::Relaxed) {
                self.serial_until = self.clock.monotonic() + SERIAL_PERIOD;
            }
            let mut results = Vec::with_capacity(batches.len());
            for (batch, (progress, delivered)) in batches.iter().zip(ended) {
                if progress.settled >= batch.items.len() {
                    let refused = progress.refused;
                    results.push(Ok(Some(WriteOutcome { refused, ..WriteOutcome::default() })));
                } else {
                    self.begun.insert(batch.partition.clone(), progress);
                    results.push(delivered.map(|()| None));
                }
            }
            results
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_payload_errors_reject_records_and_other_failures_are_retried() {
        let judged = |status: u16| {
            classify(
                &HttpResponse { status, body: b"no\r\nway".to_vec(), ..HttpResponse::default() },
                0,
            )
        };
        assert_eq!(judged(204), DeliveryOutcome::Delivered);
        assert_eq!(judged(422), DeliveryOutcome::Rejected("HTTP 422: noway".to_owned()));
        for status in [301, 401, 404, 429, 500, 503] {
            assert!(matches!(judged(status), DeliveryOutcome::Retry(_)), "{status}");
        }
    }

    #[test]
    fn retry_after_is_read_as_seconds_or_a_date() {
        for (header, seconds) in
            [("7", 7), ("Thu, 01 Jan 1970 00:01:00 GMT", 59), ("999999", 3600), ("soon", 0)]
        {
            let mut answer = HttpResponse { status: 429, ..HttpResponse::default() };
            answer.headers.insert("retry-after", header.parse().expect("a header"));
            assert_eq!(retriable(&answer, 1000).retry_after().as_secs(), seconds, "{header}");
        }
    }

    #[test]
    fn a_body_has_the_compact_json_of_each_value() {
        let item =
            |text: &'static str| Item { value: Payload::Bytes(text.into()), ..Item::default() };
        let items = [r#"{"a": "x", "b": 1.50}"#, r#"{"a": "y"}"#, "plain"].map(item);
        let body = |items: &[Item], is_ndjson: bool| {
            String::from_utf8(json_body(items, is_ndjson, recycled_value)).unwrap()
        };

        let values = [r#"{"a":"x","b":1.50}"#, r#"{"a":"y"}"#, r#""plain""#];
        assert_eq!(body(&items, false), format!("[{}]", values.join(",")));
        assert_eq!(body(&items, true), format!("{}\n", values.join("\n")));
        assert_eq!([body(&[], false), body(&[], true)], ["[]", ""]);
    }

    #[test]
    fn binary_values_are_base64_encoded() {
        let item = Item { value: Payload::Bytes(b"\x80"[..].into()), ..Item::default() };
        assert_eq!(value(&item), "base64:gA==");
    }
}
