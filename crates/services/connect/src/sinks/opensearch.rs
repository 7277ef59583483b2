//! The `opensearch` sink: indexes records in OpenSearch or Elasticsearch with the bulk API.
//!
//! A document's id comes from the record's offset or key, so redelivery is idempotent. Each
//! document has its own status:
//!
//! | status | action |
//! |---|---|
//! | 2xx, and 404 for a delete | done |
//! | 429, 5xx | the batch is retried after a backoff |
//! | any other | the record goes to the dead-letter topic |

use std::time::Duration;

use futures_util::future::BoxFuture;
use keld_pipes::{Form, Item, Kind, Payload, Setting};
use keld_transport::https::{Endpoint, Request};
use serde_json::{Value, json};

use super::http::{HEADER, endpoint, head, summary, value};
use crate::interface::{Batch, Sink, SinkContext, SinkFuture, SinkKind, WriteOutcome};
use crate::worker_context::CA_CERTIFICATES;

pub(crate) const SINK: SinkKind = SinkKind { kind: &KIND, open };

const KIND: Kind = Kind {
    name: "opensearch",
    about: "Indexes records in OpenSearch or Elasticsearch with the bulk API.",
    settings: &[
        Setting {
            name: "url",
            default: Some("http://127.0.0.1:9200"),
            form: Form::Text,
            about: "the http:// or https:// URL of the server",
        },
        Setting {
            name: "index",
            default: Some("{topic}"),
            form: Form::Text,
            about: "the index or data stream; {topic} is replaced by the topic name in lower case",
        },
        Setting {
            name: "id",
            default: Some("offset"),
            form: Form::Word(&["offset", "key"]),
            about: "the document ID: offset writes one document per record; key writes one per key, which a tombstone deletes",
        },
        HEADER,
        CA_CERTIFICATES,
    ],
};

/// A request is sent once its body reaches this size, because servers limit request sizes.
const BODY_BYTES: usize = 5 << 20;

/// The maximum size of a response body.
const ANSWER_BYTES_MAX: usize = 64 << 20;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

struct OpenSearchSink {
    endpoint: Endpoint,
    url: String,
    head: String,
    index: String,
    is_by_key: bool,
}

fn open(flow: SinkContext) -> SinkFuture {
    Box::pin(async move {
        let options = &flow.options;
        let url = options.text("url").trim_end_matches('/').to_owned();
        let endpoint = endpoint(&flow.place, options, "sink.url", format!("{url}/_bulk")).await?;
        Ok(Box::new(OpenSearchSink {
            endpoint,
            url: url.split('?').next().unwrap_or_default().to_owned(),
            head: head(options, "application/x-ndjson")?,
            index: options.text("index").to_owned(),
            is_by_key: options.text("id") == "key",
        }) as Box<dyn Sink>)
    })
}

/// The rejected documents of a bulk response, by index. An error means that the batch must be
/// retried.
fn judge(answer: &Value, count: usize) -> Result<Vec<(usize, String)>, String> {
    let items = answer["items"].as_array().filter(|items| items.len() == count);
    let items = items.ok_or("the response is not a bulk API response: check sink.url")?;
    let mut refused = Vec::new();
    for (place, item) in items.iter().enumerate() {
        let told = item.as_object().and_then(|item| item.iter().next());
        let (action, told) =
            told.ok_or("the response is not a bulk API response: check sink.url")?;
        let reason = || {
            let part = |name: &str| told["error"][name].as_str().unwrap_or_default().to_owned();
            format!("{}: {}", part("type"), part("reason"))
        };
        match told["status"].as_u64().unwrap_or_default() {
            200..300 => {}
            404 if action == "delete" => {}
            429 | 500.. => return Err(reason()),
            _ => refused.push((place, reason())),
        }
    }
    Ok(refused)
}

impl OpenSearchSink {
    /// The bulk API lines for an item.
    fn lines(&self, item: &Item) -> Result<String, String> {
        let index = self.index.replace("{topic}", &item.topic).to_lowercase();
        let place = || format!("{}-{}-{}", item.topic, item.partition, item.offset);
        let id = match (self.is_by_key, &item.key) {
            (false, _) => place(),
            (true, Some(key)) => String::from_utf8_lossy(key).into_owned(),
            (true, None) => {
                return Err("the record has no key, which sink.id=key requires".to_owned());
            }
        };
        let about = json!({ "_index": index, "_id": id });
        if self.is_by_key && item.value == Payload::Nothing {
            return Ok(format!("{}\n", json!({ "delete": about })));
        }
        let document = match value(item) {
            document @ Value::Object(_) => document,
            other => json!({ "value": other }),
        };
        Ok(format!("{}\n{document}\n", json!({ "index": about })))
    }

    async fn send(&self, body: &str, count: usize) -> Result<Vec<(usize, String)>, String> {
        let request = Request {
            method: "POST",
            head: &self.head,
            body: body.as_bytes(),
            answer_bytes_max: ANSWER_BYTES_MAX,
            timeout: REQUEST_TIMEOUT,
        };
        let told = |reason: String| format!("{}: {reason}", self.url);
        let answer = self.endpoint.ask(request).await.map_err(|error| told(error.to_string()))?;
        if answer.status != 200 {
            return Err(told(summary(&answer)));
        }
        let text = String::from_utf8_lossy(&answer.body);
        judge(&serde_json::from_str(&text).unwrap_or_default(), count).map_err(told)
    }
}

impl Sink for OpenSearchSink {
    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<WriteOutcome, String>> {
        Box::pin(async move {
            let (mut refused, mut body, mut places) = (Vec::new(), String::new(), Vec::new());
            for (place, item) in batch.items.iter().enumerate() {
                match self.lines(item) {
                    Ok(lines) => {
                        body.push_str(&lines);
                        places.push(place);
                    }
                    Err(reason) => refused.push((place, reason)),
                }
                let is_last = place + 1 == batch.items.len();
                if !places.is_empty() && (is_last || body.len() >= BODY_BYTES) {
                    let found = self.send(&body, places.len()).await?.into_iter();
                    let found = found.filter_map(|(at, reason)| Some((*places.get(at)?, reason)));
                    refused.extend(found);
                    (body, places) = (String::new(), Vec::new());
                }
            }
            Ok(WriteOutcome { refused, ..WriteOutcome::default() })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_document_has_its_own_answer() {
        let one = |action: &str, status: u16| json!({ action: { "status": status, "error": { "type": "t", "reason": "r" } } });
        let judged = |items: Vec<Value>| {
            let count = items.len();
            judge(&json!({ "items": items }), count)
        };
        let mixed =
            vec![one("index", 201), one("index", 400), one("delete", 404), one("index", 404)];
        assert_eq!(judged(mixed), Ok(vec![(1, "t: r".to_owned()), (3, "t: r".to_owned())]));
        assert_eq!(judged(vec![one("index", 400), one("index", 429)]), Err("t: r".to_owned()));
        assert!(judge(&json!({ "items": [] }), 1).is_err() && judge(&Value::Null, 0).is_err());
    }
}
