//! HTTP client tests against a scripted server on the simulated network.

use super::*;
use keld_env::Address;
use keld_env::sim::Simulation;
use std::future::poll_fn;

const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello";

/// A scripted response that makes the test server read the request and close the connection.
const CLOSE: &str = "";

/// A scripted response that makes the test server read the request and never respond.
const STALL: &str = "stall";

/// Sends `count` requests and returns each body or error. `script` has the responses of each
/// connection, which is closed after its last one.
fn exchange(script: &[&[&'static str]], count: usize) -> Vec<Result<String, String>> {
    let mut simulation = Simulation::new(1);
    let (server, client) = (simulation.process("server"), simulation.process("client"));
    let listen = server.env().network.listen(Address { host: "server".to_owned(), port: 80 }, 5);
    let mut listener = simulation.run(&server, listen).expect("done").expect("listening");
    let script: Vec<Vec<&str>> = script.iter().map(|responses| responses.to_vec()).collect();
    let serve = async move {
        for responses in script {
            let (mut stream, _) = poll_fn(|it| listener.poll_accept(it)).await.expect("accepted");
            for response in responses {
                let (mut request, mut byte) = (Vec::new(), [0]);
                while !request.ends_with(b"\r\n\r\nping") {
                    let read = poll_fn(|it| stream.poll_read(it, &mut byte)).await;
                    assert_eq!(read.expect("read"), 1, "the client closed the connection");
                    request.extend(byte);
                }
                let request = String::from_utf8(request).expect("text");
                assert!(request.starts_with("POST /in?a=b HTTP/1.1\r\n"), "{request}");
                assert!(request.contains("Host: server\r\n") && request.contains("X-Key: 1\r\n"));
                if response == STALL {
                    std::future::pending::<()>().await;
                }
                stream.write_all(response.as_bytes()).await.expect("written");
            }
        }
    };
    server.env().spawn.spawn("server", Box::pin(serve));
    let endpoint = Endpoint::new(client.env(), "http://server/in?a=b#c", &SslOptions::default());
    let endpoint = endpoint.expect("a valid URL");
    let send = async move {
        let timeout = Duration::from_secs(5);
        let head = "X-Key: 1\r\n";
        let request = Request { method: "POST", head, body: b"ping", answer_bytes_max: 5, timeout };
        let mut results = Vec::new();
        for _ in 0..count {
            let response = endpoint.ask(request).await.map_err(|error| error.to_string());
            results.push(response.map(|it| String::from_utf8(it.body).expect("text")));
        }
        results
    };
    simulation.run(&client, send).expect("done")
}

#[test]
fn one_connection_carries_responses_of_every_framing() {
    let interim = "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello";
    let chunked =
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n3\r\nllo\r\n0\r\n\r\n";
    let until_close = "HTTP/1.0 200 OK\r\n\r\nhello";
    let results = exchange(&[&[OK, interim, chunked, until_close]], 4);
    assert_eq!(results, vec![Ok("hello".to_owned()); 4]);
}

#[test]
fn a_request_is_retried_only_if_a_reused_connection_fails() {
    assert_eq!(exchange(&[&[OK, CLOSE], &[OK]], 2), vec![Ok("hello".to_owned()); 2]);
    let closed = "the server closed the connection before it responded".to_owned();
    assert_eq!(exchange(&[&[CLOSE], &[OK]], 1), [Err(closed)]);
}

#[test]
fn responses_are_bounded_in_time_and_size() {
    let too_large = "the response is larger than 5 bytes";
    for (response, expected) in [
        (STALL, "no response within 5000 ms"),
        ("HTTP/1.1 200 OK\r\nContent-Length: 999999999999\r\n\r\n", too_large),
        ("HTTP/1.0 200 OK\r\n\r\nhello!", too_large),
        ("SSH-2.0\r\n\r\n", "the response is not valid HTTP"),
    ] {
        assert_eq!(exchange(&[&[response]], 1), [Err(expected.to_owned())]);
    }
    assert!(exchange(&[&["HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhe"]], 1)[0].is_err());
}

#[test]
fn urls_need_a_host_and_errors_do_not_repeat_them() {
    for (url, expected) in [
        ("https://a.invalid", "a.invalid:443"),
        ("https://a.invalid:8443/k/s?a=b#c", "a.invalid:8443"),
        ("https://[::1]:1/k", "[::1]:1"),
        ("http://a.invalid?a", "a.invalid:80"),
    ] {
        let address = connector::address(&parse_url(url).expect(url)).expect(url);
        assert_eq!(address.to_string(), expected);
    }
    for url in [
        "ftp://a.invalid/k",
        "https://",
        "https:///k",
        "https://a.invalid:b/k",
        "https://user:secret@a.invalid/k",
        "https://a.invalid/k\r\nX: y",
        "https://a.invalid/k l",
    ] {
        let error = parse_url(url).expect_err(url).0;
        assert!(error.starts_with("invalid URL: ") && !error.contains("a.invalid"), "{error}");
    }
}
