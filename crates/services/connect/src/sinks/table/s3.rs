//! A minimal S3 client with AWS Signature Version 4.
//!
//! ```text
//! request   method, path, query, sorted headers, their names, SHA-256 of the body; one line each
//! to sign   AWS4-HMAC-SHA256, time, DAY/REGION/s3/aws4_request, SHA-256 of the request
//! key       chained HMAC of day, region, s3 and aws4_request
//! ```

use std::time::Duration;

use keld_env::Env;
use keld_pipes::{Options, time};
use keld_transport::https::{Answer, Endpoint, Request};
use ring::{digest, hmac};

use crate::sinks::http::endpoint;
use crate::worker_context::WorkerContext;

/// The request timeout, which includes the transfer of large bodies.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);

/// The maximum size of an object that is read.
const ANSWER_BYTES_MAX: usize = 2 << 30;

/// A client for one prefix of an S3 bucket.
pub(super) struct S3 {
    env: Env,
    /// The endpoint URL without a path, such as `http://host:port`.
    url: String,
    server: Endpoint,
    bucket: String,
    /// The key prefix: empty, or ending in a slash.
    prefix: String,
    signer: Signer,
}

/// The host, region and credentials for signing requests.
struct Signer {
    host: String,
    region: String,
    key: String,
    secret: String,
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn sha256(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes).as_ref())
}

/// Percent-encodes a path for requests and signatures.
fn escaped(path: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~/".contains(&byte);
    let letter = |byte: u8| match is_plain(byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    path.bytes().map(letter).collect()
}

/// The text of each `<name>` element of an XML response.
fn elements(xml: &str, name: &str) -> Vec<String> {
    let (open, close) = (format!("<{name}>"), format!("</{name}>"));
    let texts = xml.split(&open).skip(1).filter_map(|rest| rest.split_once(&close));
    let entities =
        [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&apos;", "'"), ("&amp;", "&")];
    let unescape = |text: &str| {
        entities.iter().fold(text.to_owned(), |text, (entity, plain)| text.replace(entity, plain))
    };
    texts.map(|(text, _)| unescape(text)).collect()
}

impl Signer {
    /// The SigV4 authentication headers of a request.
    fn signed(&self, method: &str, target: &str, body: &[u8], now_ms: i64) -> String {
        let now = time::text(now_ms.div_euclid(1000).saturating_mul(1_000_000_000));
        let now: String = now.split('.').next().unwrap_or_default().replace(['-', ':'], "") + "Z";
        let day = now.get(..8).unwrap_or_default();
        let body = sha256(body);
        let names = "host;x-amz-content-sha256;x-amz-date";
        let headers =
            format!("host:{}\nx-amz-content-sha256:{body}\nx-amz-date:{now}\n", self.host);
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let request = format!("{method}\n{path}\n{query}\n{headers}\n{names}\n{body}");
        let scope = format!("{day}/{}/s3/aws4_request", self.region);
        let to_sign = format!("AWS4-HMAC-SHA256\n{now}\n{scope}\n{}", sha256(request.as_bytes()));
        let sign = |key: &[u8], text: &str| {
            let key = hmac::Key::new(hmac::HMAC_SHA256, key);
            hmac::sign(&key, text.as_bytes()).as_ref().to_vec()
        };
        let first = format!("AWS4{}", self.secret).into_bytes();
        let key = [day, &self.region, "s3", "aws4_request"];
        let key = key.iter().fold(first, |key, text| sign(&key, text));
        let signature = hex(&sign(&key, &to_sign));
        format!(
            "x-amz-content-sha256: {body}\r\nx-amz-date: {now}\r\nAuthorization: AWS4-HMAC-SHA256 \
             Credential={}/{scope}, SignedHeaders={names}, Signature={signature}\r\n",
            self.key
        )
    }
}

impl S3 {
    pub(super) async fn new(
        place: &WorkerContext,
        location: &str,
        options: &Options,
    ) -> Result<Self, String> {
        let rest = location.strip_prefix("s3://").unwrap_or_default();
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if bucket.is_empty() {
            return Err(format!("sink.location={location}: write s3://BUCKET/PREFIX"));
        }
        let text = |name: &str| options.text(name).to_owned();
        let region = text("s3.region");
        let url = match options.text("s3.endpoint").trim_end_matches('/') {
            "" => format!("https://s3.{region}.amazonaws.com"),
            url => url.to_owned(),
        };
        let host = url.split_once("://").map_or("", |(_, host)| host).to_owned();
        if host.is_empty() || host.contains('/') {
            return Err(format!("sink.s3.endpoint={url}: write https://HOST, without a path"));
        }
        Ok(Self {
            env: place.env.clone(),
            server: endpoint(place, options, "sink.s3.endpoint", url.clone()).await?,
            url,
            bucket: bucket.to_owned(),
            prefix: if prefix.is_empty() { String::new() } else { format!("{prefix}/") },
            signer: Signer { host, region, key: text("s3.key"), secret: text("s3.secret") },
        })
    }

    pub(super) fn location(&self, path: &str) -> String {
        format!("s3://{}/{}{path}", self.bucket, self.prefix)
    }

    async fn ask(
        &self,
        method: &str,
        path: &str,
        body: &[u8],
        more: &str,
    ) -> Result<Answer, String> {
        let target = escaped(&format!("/{}/{}{path}", self.bucket, self.prefix));
        self.send(method, &target, body, more).await
    }

    /// Sends a signed request. `target` is escaped, and its query parameters are sorted by name.
    async fn send(
        &self,
        method: &str,
        target: &str,
        body: &[u8],
        more: &str,
    ) -> Result<Answer, String> {
        let told = |error: String| format!("{}: {error}", self.url);
        let object = self.server.at(target).map_err(|error| told(error.to_string()))?;
        let signature = self.signer.signed(method, target, body, self.env.clock.wall_ms());
        let head = format!("{signature}{more}");
        let request = Request {
            method,
            head: &head,
            body,
            answer_bytes_max: ANSWER_BYTES_MAX,
            timeout: REQUEST_TIMEOUT,
        };
        object.ask(request).await.map_err(|error| told(error.to_string()))
    }

    fn refusal(&self, path: &str, answer: &Answer) -> String {
        let text = String::from_utf8_lossy(&answer.body);
        let reason =
            text.split_once("<Message>").and_then(|(_, rest)| rest.split_once("</Message>"));
        let reason = reason.map_or("", |(reason, _)| reason);
        format!("{}: the store answers {} {reason}", self.location(path), answer.status)
    }

    pub(super) async fn get(&self, path: &str) -> Result<Option<Vec<u8>>, String> {
        let answer = self.ask("GET", path, &[], "").await?;
        match answer.status {
            200 => Ok(Some(answer.body)),
            404 if !String::from_utf8_lossy(&answer.body).contains("NoSuchBucket") => Ok(None),
            _ => Err(self.refusal(path, &answer)),
        }
    }

    /// The names of the objects in `directory` that start with `prefix` (`ListObjectsV2`).
    pub(super) async fn list(&self, directory: &str, prefix: &str) -> Result<Vec<String>, String> {
        let parameter = |value: &str| escaped(value).replace('/', "%2F");
        let prefix = parameter(&format!("{}{directory}/{prefix}", self.prefix));
        let (mut names, mut page) = (Vec::new(), String::new());
        loop {
            let bucket = escaped(&self.bucket);
            let target = format!("/{bucket}?{page}delimiter=%2F&list-type=2&prefix={prefix}");
            let answer = self.send("GET", &target, &[], "").await?;
            let xml = String::from_utf8_lossy(&answer.body);
            let failed = || {
                let refusal = self.refusal(directory, &answer);
                format!("{refusal} (listing a table's metadata needs s3:ListBucket)")
            };
            if answer.status != 200 || !xml.contains("</ListBucketResult>") {
                return Err(failed());
            }
            let keys = elements(&xml, "Key");
            names.extend(keys.iter().filter_map(|key| key.rsplit('/').next()).map(str::to_owned));
            if elements(&xml, "IsTruncated") != ["true"] {
                return Ok(names);
            }
            let token = elements(&xml, "NextContinuationToken").pop().ok_or_else(failed)?;
            page = format!("continuation-token={}&", parameter(&token));
        }
    }

    /// Uploads an object. With `is_new`, returns false instead of overwriting an existing one.
    pub(super) async fn put(&self, path: &str, body: &[u8], is_new: bool) -> Result<bool, String> {
        let more = if is_new { "If-None-Match: *\r\n" } else { "" };
        let answer = self.ask("PUT", path, body, more).await?;
        match answer.status {
            200..300 => Ok(true),
            // 409 means a concurrent conditional write of the same key.
            409 | 412 if is_new => Ok(false),
            _ => Err(self.refusal(path, &answer)),
        }
    }

    pub(super) async fn delete(&self, path: &str) -> Result<(), String> {
        let answer = self.ask("DELETE", path, &[], "").await?;
        match answer.status {
            200..300 | 404 => Ok(()),
            _ => Err(self.refusal(path, &answer)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_signed_as_amazons_own_library_signs_them() {
        let signer = Signer {
            host: "127.0.0.1:9000".to_owned(),
            region: "eu-central-1".to_owned(),
            key: "AKIDEXAMPLE".to_owned(),
            secret: "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY".to_owned(),
        };
        let target = escaped("/lake/shop ż/data/a.parquet");
        // 2026-12-24T12:00:00Z
        let head = signer.signed("PUT", &target, b"hello", 1_798_113_600_999);
        let signature = "1b41eba796bfcde8c7baec27d89fa6e3608a3194c25785c8a070923a3cfda46f";
        assert!(head.contains(&format!("Signature={signature}\r\n")), "{head}");
        assert!(head.contains("x-amz-date: 20261224T120000Z\r\n"), "{head}");
        let target = "/lake?delimiter=%2F&list-type=2&prefix=t%2Fmetadata%2Fv";
        let head = signer.signed("GET", target, b"", 1_798_113_600_999);
        let signature = "78ff31fa872cca851655e9c7343d128c2d77e4c6511a273cc0abc9125b61df55";
        assert!(head.contains(&format!("Signature={signature}\r\n")), "{head}");
    }
}
