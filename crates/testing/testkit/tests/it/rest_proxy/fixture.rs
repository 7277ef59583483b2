//! A node with helpers that send requests to its REST proxy.

use crate::console::{ask, http, keld};
use keld_testkit::TestNode;
use serde_json::Value;

pub(super) struct Proxy {
    pub(super) node: TestNode,
    pub(super) address: String,
    /// The URL path of the cluster resource in version 3 of the REST Proxy API.
    pub(super) v3: String,
}

impl Proxy {
    pub(super) fn start() -> Self {
        let node = TestNode::keld().expect("a node");
        let mut proxy = Self { address: http(&node), node, v3: String::new() };
        let clusters = proxy.get("/v3/clusters");
        let id = clusters["data"][0]["cluster_id"].as_str().expect("an ID");
        proxy.v3 = format!("/v3/clusters/{id}");
        proxy
    }

    /// Runs `keld` with the arguments in `line`, which is split at spaces, and with `input` on
    /// standard input.
    #[track_caller]
    pub(super) fn keld(&self, line: &str, input: &str) -> String {
        keld(&self.node.bootstrap(), &line.split(' ').collect::<Vec<_>>(), input)
    }

    /// Sends the REST Proxy request `request`, written as `METHOD PATH`, with the content type of
    /// the v2 embedded format `format`. Returns the response's status and body text.
    #[track_caller]
    pub(super) fn send_text(&self, request: &str, format: &str, body: &str) -> (u16, String) {
        let media_type = format!("application/vnd.kafka.{format}.v2+json");
        let head = format!(
            "{request} HTTP/1.1\r\nHost: {}\r\nAccept: {media_type}\r\nContent-Type: {media_type}",
            self.address
        );
        let (status, body) = ask(&self.address, &head, body);
        let code = status.split(' ').nth(1).and_then(|code| code.parse().ok());
        (code.unwrap_or_else(|| panic!("{request}: {status}")), body)
    }

    /// Sends a request, asserts its status, and returns the parsed body.
    #[track_caller]
    pub(super) fn send(&self, request: &str, format: &str, body: &Value, status: u16) -> Value {
        let text = if body.is_null() { String::new() } else { body.to_string() };
        let (found, response) = self.send_text(request, format, &text);
        assert_eq!(found, status, "{request} {body}: {response}");
        serde_json::from_str(&response).unwrap_or(Value::Null)
    }

    /// Sends a REST Proxy request like [`Self::send`], using the `json` embedded format.
    #[track_caller]
    pub(super) fn json(&self, request: &str, body: &Value, status: u16) -> Value {
        self.send(request, "json", body, status)
    }

    #[track_caller]
    pub(super) fn get(&self, path: &str) -> Value {
        self.json(&format!("GET {path}"), &Value::Null, 200)
    }
}
