//! The `http` source: accepts events by POST, and responds once they are acknowledged as their
//! classes require.
//!
//! | body | events |
//! |---|---|
//! | JSON | one event, an array, or one event per line |
//! | CloudEvents | structured, batched or binary mode |
//! | a form | one event, as Python's `HTTPHandler` sends it |
//! | plain text | one event per line or stack trace, with the level that it states |

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::Response;
use keld_config::{encoding_of, parse_encoding};
use keld_pipes::event_framing::events_of_text;
use keld_pipes::{
    Event, InputError, Item, Kind, LevelScale, Options, Setting, SettingType, json_request_bodies,
};
use percent_encoding::percent_decode;
use serde_json::{Map, Value, json};

use crate::connector_traits::{LEVEL_SCALE, Source, SourceContext, SourceFuture};
use crate::http_server::{self, RequestGuard, answer, field, refusal};
use crate::pipe_error::PipeError;
use crate::source_writer::{EventCounts, IncomingEvent};

pub(crate) const SOURCE: Source = Source { kind: &KIND, is_single_node: false, sample, run };

const KIND: Kind = Kind {
    name: "http",
    about: "Accepts events by HTTP POST: JSON, NDJSON, CloudEvents, forms or plain text.",
    settings: &[
        Setting {
            name: "listen",
            default: Some("127.0.0.1:8088"),
            form: SettingType::Text,
            about: "addresses to listen on, comma separated; write https://HOST:PORT for TLS",
        },
        Setting {
            name: "envelope",
            default: Some("true"),
            form: SettingType::Word(&["true", "false"]),
            about: "whether to normalize each value to a log event with ts, level and msg; false keeps the JSON as sent",
        },
        LEVEL_SCALE,
        http_server::TOKEN,
        http_server::ORIGINS,
        http_server::BODY,
    ],
};

fn run(ctx: SourceContext) -> SourceFuture {
    http_server::serve(ctx, take)
}

fn sample(options: &Options, body: &[u8], now_ns: i64) -> Result<Vec<Item>, PipeError> {
    Ok(posted(options, json_request_bodies::values(body)?, now_ns)
        .into_iter()
        .map(Posted::into_item)
        .collect())
}

async fn take(guard: Arc<RequestGuard>, request: Request) -> Response {
    let (head, body) = match guard.read(request).await {
        Ok(read) => read,
        Err(response) => return response,
    };
    let ctx = guard.ctx();
    let values = match values(&head.headers, &body, ctx.options.is("envelope")) {
        Ok(values) => values,
        Err(error) => return refusal(StatusCode::BAD_REQUEST, &error.to_string()),
    };
    match ctx.writer.write(posted(&ctx.options, values, ctx.now_ns())).await {
        Ok(tally) => response(&tally, &ctx.pipe.errors),
        Err(refused) => http_server::later(&refused),
    }
}

/// The response to an ingest request, with its event counts, summed over all event classes. Events
/// that the pipe has only filtered or sampled out are no failure of the sender.
fn response(tally: &EventCounts, dead_letter_topic: &str) -> Response {
    let mut all = keld_pipes::Counts::default();
    tally.values().for_each(|counts| all.add(*counts));
    let counts = all.named().into_iter().filter(|(name, count)| *name == "written" || *count > 0);
    let mut body: Map<_, _> = counts.map(|(name, count)| (name.to_owned(), json!(count))).collect();
    if all.written > 0 || all.errors == 0 {
        return answer(StatusCode::OK, &body.into());
    }

    let error = format!("no event was written: topic {dead_letter_topic} has the reasons");
    body.insert("error".to_owned(), error.into());
    answer(StatusCode::UNPROCESSABLE_ENTITY, &body.into())
}

/// One JSON value from a request body.
struct Posted {
    value: Value,
    is_event: bool,
    scale: LevelScale,
    now_ns: i64,
}

impl IncomingEvent for Posted {
    fn level(&self) -> Option<&str> {
        if self.is_event { Event::level_of(&self.value) } else { Some("") }
    }

    fn into_item(self) -> Item {
        let now_ms = self.now_ns.div_euclid(1_000_000);
        match self.is_event {
            true => Event::of_json_scaled(self.value, self.now_ns, self.scale).into_item(now_ms),
            false => Item::new(self.value, now_ms),
        }
    }
}

fn posted(options: &Options, values: Vec<Value>, now_ns: i64) -> Vec<Posted> {
    let is_event = options.is("envelope");
    let scale = LevelScale::of_name(options.text(LEVEL_SCALE.name));
    values.into_iter().map(|value| Posted { value, is_event, scale, now_ns }).collect()
}

fn values(headers: &HeaderMap, body: &[u8], is_log: bool) -> Result<Vec<Value>, InputError> {
    let kind = field(headers, header::CONTENT_TYPE).to_ascii_lowercase();
    let charset = kind.split(';').find_map(|it| it.trim().strip_prefix("charset="));
    let charset = charset.map(|name| name.trim_matches('"'));
    let text = || json_request_bodies::text(body, charset);
    let kind = kind.split(';').next().unwrap_or_default().trim();
    // Clients such as curl label JSON as a form unless they are given a content type.
    let unmarked = &body[encoding_of(body, None).1..];
    let looks_like_json = matches!(unmarked.trim_ascii_start().first(), Some(b'{' | b'['));
    if headers.contains_key("ce-specversion") {
        return Ok(vec![cloud_event(headers, kind, body)?]);
    }
    match kind {
        "application/x-www-form-urlencoded" if !looks_like_json => Ok(vec![form(body, charset)?]),
        "text/plain" => {
            let text = text()?;
            // Browsers send JSON as plain text, but log lines also start with brackets.
            if looks_like_json && let Ok(values) = json_request_bodies::values_of_text(&text) {
                return Ok(values);
            }
            Ok(match is_log {
                true => events_of_text(&text),
                false => text.lines().filter(|line| !line.is_empty()).map(Value::from).collect(),
            })
        }
        _ => json_request_bodies::values_of_text(&text()?),
    }
}

/// Reads a CloudEvent in binary mode, whose attributes are `ce-` headers.
fn cloud_event(headers: &HeaderMap, kind: &str, body: &[u8]) -> Result<Value, InputError> {
    let attributes = headers.iter().filter_map(|(name, value)| {
        let attribute = name.as_str().strip_prefix("ce-")?;
        // Non-ASCII characters are percent-encoded.
        Some(match percent_decode(value.as_bytes()).decode_utf8() {
            Ok(text) => Ok((attribute.to_owned(), Value::from(text.into_owned()))),
            Err(_) => Err(InputError::HeaderEncoding(name.as_str().to_owned())),
        })
    });
    let mut event = attributes.collect::<Result<Map<String, Value>, InputError>>()?;
    let is_json = kind.ends_with("json") || kind.is_empty();
    let read = || is_json.then(|| serde_json::from_slice(body).ok()).flatten();
    match read().or_else(|| std::str::from_utf8(body).ok().map(Value::from)) {
        Some(data) => event.insert("data".to_owned(), data),
        None => event.insert("data_base64".to_owned(), keld_types::base64::encode(body).into()),
    };
    Ok(event.into())
}

/// Parses a URL-encoded form. Python's placeholders for missing values, such as `None`, are
/// dropped.
fn form(body: &[u8], charset: Option<&str>) -> Result<Value, InputError> {
    let named = charset.map(parse_encoding).transpose().map_err(InputError::Charset)?;
    let (encoding, mark) = encoding_of(body, named);
    // Not `form_urlencoded`, which reads only UTF-8 and replaces invalid bytes.
    let decode = |part: Option<&[u8]>| {
        let part = part.unwrap_or_default().iter();
        let spaced: Vec<u8> = part.map(|&byte| if byte == b'+' { b' ' } else { byte }).collect();
        let bytes: Vec<u8> = percent_decode(&spaced).collect();
        let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes);
        // The separators are single bytes, so a form cannot be in UTF-16.
        let text = text.filter(|_| encoding.is_ascii_compatible()).map(String::from);
        text.ok_or(InputError::FormEncoding(encoding.name()))
    };

    let mut pairs = BTreeMap::<String, String>::new();
    for pair in body[mark..].split(|byte| *byte == b'&').filter(|pair| !pair.is_empty()) {
        let mut parts = pair.splitn(2, |byte| *byte == b'=');
        pairs.insert(decode(parts.next())?, decode(parts.next())?);
    }

    let is_python = pairs.contains_key("levelname");
    let says_something = |value: &String| !is_python || !matches!(&**value, "None" | "()" | "");
    let pairs = pairs.into_iter().filter(|(_, value)| says_something(value));
    Ok(pairs.map(|(name, value)| (name, value.into())).collect::<Map<_, _>>().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies_are_parsed_by_content_type_and_content() {
        let read = |kind: &str, body: &str| {
            let headers = [(header::CONTENT_TYPE, kind.parse().expect("a type"))];
            values(&headers.into_iter().collect(), body.as_bytes(), true)
        };
        let form = "application/x-www-form-urlencoded";
        assert_eq!(read(form, "{\"a\":1}"), Ok(vec![json!({ "a": 1 })]));
        assert_eq!(read(form, "a=1+2&b=%C5%BC"), Ok(vec![json!({ "a": "1 2", "b": "ż" })]));
        let python = read(form, "levelname=INFO&args=%28%29&exc_info=None&name=shop");
        assert_eq!(python, Ok(vec![json!({ "levelname": "INFO", "name": "shop" })]));
        assert_eq!(read("text/plain; charset=utf-8", "a\n\nb"), Ok(vec![json!("a"), json!("b")]));
        assert_eq!(read("text/plain", "[12:00] up"), Ok(vec![json!("[12:00] up")]));
        assert_eq!(read("text/plain", "[1]"), Ok(vec![json!(1)]));
        assert!(read("application/json", "a").is_err());
        let headers = [("ce-specversion", "1.0"), ("ce-type", "order%20made")];
        let headers = headers.map(|(name, value)| {
            (header::HeaderName::from_static(name), value.parse().expect("a value"))
        });
        let event =
            values(&headers.into_iter().collect(), b"{\"total\":5}", true).expect("an event");
        let expected =
            json!({ "specversion": "1.0", "type": "order made", "data": { "total": 5 } });
        assert_eq!(event, [expected]);
    }

    #[test]
    fn plain_text_has_its_levels_and_whole_traces() {
        let events = [
            ("debug", "12:00:00 DEBUG cache miss"),
            ("error", "12:00:01 ERROR broke\njava.io.IOException: closed\n\tat a.B.c(B.java:8)"),
            ("warn", "[2026-12-24 12:00:02,120] WARN slow"),
            ("error", "TypeError: no price\n    at total (/srv/cart.js:1:2)"),
            ("info", "listening"),
        ];
        let body = events.map(|(_, text)| text).join("\n");
        let headers = [(header::CONTENT_TYPE, header::HeaderValue::from_static("text/plain"))];
        let headers: HeaderMap = headers.into_iter().collect();

        let sent = values(&headers, body.as_bytes(), true).expect("text");
        let found: Vec<_> = sent.into_iter().map(|it| Event::of_json(it, 0).into_json()).collect();
        let expected = events.map(
            |(level, msg)| json!({ "ts": "1970-01-01T00:00:00.000Z", "level": level, "msg": msg }),
        );
        assert_eq!(found, expected);

        let lines = body.lines().map(Value::from).collect();
        assert_eq!(values(&headers, body.as_bytes(), false), Ok(lines));
    }

    #[test]
    fn forms_and_attributes_are_decoded_without_replacement() {
        let read = |parameters: &str, body: &str| {
            let kind = format!("application/x-www-form-urlencoded{parameters}");
            let headers = [(header::CONTENT_TYPE, kind.parse().expect("a type"))];
            values(&headers.into_iter().collect(), body.as_bytes(), true)
        };

        assert_eq!(read("; charset=ISO-8859-1", "a=caf%E9"), Ok(vec![json!({ "a": "café" })]));
        assert_eq!(read("; charset=shift_jis", "a=%95%5C"), Ok(vec![json!({ "a": "表" })]));
        assert_eq!(read("", "a=%2B=&&b"), Ok(vec![json!({ "a": "+=", "b": "" })]));
        assert_eq!(read("", "\u{feff}[1]"), Ok(vec![json!(1)]));
        assert_eq!(read("", "a=caf%E9"), Err(InputError::FormEncoding("UTF-8")));
        assert_eq!(read("; charset=utf-16le", "ab=cd"), Err(InputError::FormEncoding("UTF-16LE")));

        let mut headers = HeaderMap::new();
        headers.insert("ce-subject", header::HeaderValue::from_static("caf%E9"));
        let refused = InputError::HeaderEncoding("ce-subject".to_owned());
        assert_eq!(cloud_event(&headers, "", b""), Err(refused));
    }
}
