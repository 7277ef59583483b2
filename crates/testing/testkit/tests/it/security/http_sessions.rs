//! Tests the sessions and other per-user state of the console and the REST proxy. A user must lose
//! access to them when their password or ACLs are revoked, and other users must have no access.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use keld_testkit::eventually;
use keld_types::base64;
use serde_json::{Value, json};

use super::fixture::SecuredNode;
use crate::console::{http, keld};

/// An HTTP client that sends the same credential headers with every request.
struct HttpCaller {
    address: String,
    headers: String,
}

impl HttpCaller {
    fn basic(address: &str, user: &str, password: &str) -> Self {
        let credentials = base64::encode(format!("{user}:{password}").as_bytes());
        Self {
            address: address.to_owned(),
            headers: format!("Authorization: Basic {credentials}\r\n"),
        }
    }

    fn bearer(address: &str, token: &str) -> Self {
        Self { address: address.to_owned(), headers: format!("Authorization: Bearer {token}\r\n") }
    }

    /// Logs in to the web console's API as a browser would. Returns a client that sends the session
    /// cookie and the CSRF token with each request.
    fn logged_in(address: &str, user: &str, password: &str) -> Self {
        let mut caller = Self { address: address.to_owned(), headers: String::new() };
        let login = json!({ "user": user, "password": password });
        let mut lines = caller.open("POST /console/api/login", &login);
        let cookie = lines.find_map(|line| Some(line.strip_prefix("set-cookie: ")?.to_owned()));
        let cookie = cookie.expect("a cookie");
        caller.headers = format!("Cookie: {}\r\n", cookie.split(';').next().expect("a value"));
        let session = caller.expect(200, "GET /console/api/session", &Value::Null);
        let token = session["token"].as_str().expect("a token");
        caller.headers.push_str(&format!("x-keld-token: {token}\r\n"));
        caller
    }

    /// Sends a request, and returns the lines of the response as they arrive.
    fn open(&self, request: &str, body: &Value) -> impl Iterator<Item = String> + use<> {
        let Self { address, headers } = self;
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let mut stream = TcpStream::connect(address).expect("connected");
        stream.set_read_timeout(Some(Duration::from_secs(60))).expect("set");
        let head = format!("{request} HTTP/1.0\r\nHost: {address}\r\n{headers}");
        write!(stream, "{head}Content-Length: {}\r\n\r\n{body}", body.len()).expect("sent");
        BufReader::new(stream).lines().map(|line| line.expect("a line in time"))
    }

    /// Opens a stream of server-sent events and waits for its first event.
    fn stream(&self, path: &str) -> impl Iterator<Item = String> + use<> {
        let mut lines = self.open(&format!("GET {path}"), &Value::Null);
        assert!(lines.any(|line| line == "event: begin"), "{path}");
        lines
    }

    fn send(&self, request: &str, body: &Value) -> (u16, Value) {
        let lines: Vec<String> = self.open(request, body).collect();
        let status = lines[0].split(' ').nth(1).expect("a status").parse().expect("a number");
        (status, serde_json::from_str(&lines[lines.len() - 1]).unwrap_or_default())
    }

    #[track_caller]
    fn expect(&self, expected: u16, request: &str, body: &Value) -> Value {
        let (status, response) = self.send(request, body);
        assert_eq!(status, expected, "{request}: {response}");
        response
    }

    /// Creates the consumer `main` in the group `billing`, and polls until it returns one record.
    fn consume_first_record(&self) {
        let consumer = json!({ "name": "main", "format": "json", "auto.offset.reset": "earliest",
            "auto.commit.enable": "false" });
        self.expect(200, "POST /consumers/billing", &consumer);
        self.expect(
            204,
            &format!("POST {INSTANCE}/subscription"),
            &json!({ "topics": ["orders"] }),
        );
        eventually("the first record arrives", || {
            let records = self.expect(200, &poll(), &Value::Null);
            if records[0]["value"] == "first" { Ok(()) } else { Err(records) }
        });
    }
}

const INSTANCE: &str = "/consumers/billing/instances/main";

fn poll() -> String {
    format!("GET {INSTANCE}/records?timeout=200&max_bytes=1")
}

#[test]
fn sessions_streams_and_consumers_honour_password_and_acl_changes() {
    let node = SecuredNode::start_with(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
    ]);
    let (address, bootstrap) = (http(&node.node), node.node.bootstrap());
    let run =
        |words: &str, input: &str| keld(&bootstrap, &words.split(' ').collect::<Vec<_>>(), input);
    run("topic create orders -p 1", "");
    run("produce orders", "\"first\"\n\"second\"\n");
    run("user create shop", "old");
    run("user create guest", "guest");
    run("acl add shop read -t orders -g billing", "");

    // Another user reaches neither the consumer instance nor the rebalance.
    let old = HttpCaller::basic(&address, "shop", "old");
    old.consume_first_record();
    let guest = HttpCaller::basic(&address, "guest", "guest");
    guest.expect(404, &poll(), &Value::Null);
    guest.expect(403, "POST /consumers/billing", &json!({}));
    let guest_page = HttpCaller::logged_in(&address, "guest", "guest");
    for caller in [&guest, &guest_page] {
        caller.expect(403, "GET /console/api/moves/run", &Value::Null);
    }
    run("acl add guest describe --cluster", "");
    for caller in [&guest, &guest_page] {
        for route in ["POST /console/api/moves/start", "POST /console/api/moves/stop"] {
            let denial = caller.expect(403, route, &json!({}))["error"].to_string();
            assert!(denial.contains("User:guest is not authorized"), "{denial}");
        }
        let state = caller.expect(200, "GET /console/api/moves/run", &Value::Null);
        assert_eq!(state["answer"], Value::Null, "no rebalance has started");
    }
    run("acl add guest alter --cluster", "");
    guest_page.expect(200, "POST /console/api/moves/stop", &json!({}));

    // A password change ends the session, both kinds of stream and the consumer.
    let page = HttpCaller::logged_in(&address, "shop", "old");
    let rest_stream = old.stream("/topics/orders/stream");
    let live_tail = page.stream("/console/api/records?topic=orders&live=true");
    run("user passwd shop", "new");
    run("produce orders", "\"after the change\"");
    for (stream, last_event) in [(rest_stream, "error"), (live_tail, "unauthenticated")] {
        let rest = stream.collect::<Vec<_>>().join("\n");
        assert!(rest.contains(&format!("event: {last_event}")), "{rest}");
        assert!(!rest.contains("after the change"), "{rest}");
    }
    old.expect(401, &poll(), &Value::Null);
    page.expect(401, "GET /console/api/topics", &Value::Null);
    eventually("the consumer leaves its group without a request", || {
        let members = run("group members billing -o json", "");
        if members.trim() == "[]" { Ok(()) } else { Err(members) }
    });
    let new = HttpCaller::basic(&address, "shop", "new");
    new.expect(404, &poll(), &Value::Null);

    // The second record has been fetched, but is not returned once the ACL is gone.
    new.consume_first_record();
    run("acl remove shop read -t orders", "");
    let (_, response) = new.send(&poll(), &Value::Null);
    assert!(!response.to_string().contains("second"), "{response}");

    run("user delete shop", "");
    new.expect(401, "GET /topics", &Value::Null);

    // A consumer instance continues with the next token of its user.
    run("acl add robot read -t orders", "");
    run("acl add robot read -g robots", "");
    let [first, next] = [(); 2].map(|()| HttpCaller::bearer(&address, &node.issuer.token("robot")));
    first.expect(200, "POST /consumers/robots", &json!({ "name": "main" }));
    next.expect(204, "DELETE /consumers/robots/instances/main", &Value::Null);
    assert_eq!(next.expect(200, "GET /topics", &Value::Null), json!(["orders"]));
    let stranger = HttpCaller::bearer(&address, &node.issuer.token("stranger"));
    assert_eq!(stranger.expect(200, "GET /topics", &Value::Null), json!([]));
}
