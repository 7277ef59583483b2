//! Tests that clients that send incomplete or invalid connection handshakes do not affect normal
//! clients.

use super::fixture::SecuredNode;
use super::writes_and_reads;
use keld_testkit::{Client, Connection, eventually};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

/// The first bytes of a ClientHello.
const BEGUN: [u8; 6] = [22, 3, 1, 2, 0, 1];

#[test]
fn partial_handshakes_and_wrong_protocols_do_not_affect_other_clients() {
    let place = SecuredNode::start();
    let (tls, login) = (place.address("TLS"), place.address("LOGIN"));

    // A plaintext client on a TLS listener gets an alert immediately.
    let mut stream = TcpStream::connect(&tls).expect("connected");
    stream.set_read_timeout(Some(Duration::from_secs(5))).expect("a deadline");
    let mut request = 10_i32.to_be_bytes().to_vec();
    request.extend(Connection::api_versions_request(1));
    stream.write_all(&request).expect("written");
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).expect("an end");
    assert_eq!(answer.first(), Some(&21), "an alert of TLS: {answer:?}");

    // No memory is reserved for a length announced by an unauthenticated client.
    let open = place.address("OPEN");
    for length in [i32::MAX, 512 * 1024 + 1, -1] {
        for _ in 0..100 {
            let mut stream = TcpStream::connect(&open).expect("connected");
            stream.set_read_timeout(Some(Duration::from_secs(5))).expect("a deadline");
            stream.write_all(&length.to_be_bytes()).expect("written");
            let closed = stream.read(&mut [0; 64]);
            assert!(matches!(closed, Ok(0)), "{length}: {closed:?}");
        }
    }

    let half: Vec<TcpStream> = (0..400)
        .map(|at| {
            let address = if at % 2 == 0 { &tls } else { &login };
            let mut stream = TcpStream::connect(address).expect("connected");
            stream.write_all(&BEGUN[..at % BEGUN.len()]).expect("written");
            stream
        })
        .collect();
    let mut driver = Client::ConfluentPython.start_unconnected().expect("a driver");
    for (listener, protection) in place.ways() {
        writes_and_reads(&mut driver, &place.address(listener), &protection);
    }
    // The handshake timeout is 6 s.
    let mut last = half.last().expect("some");
    last.set_read_timeout(Some(Duration::from_secs(1))).expect("a deadline");
    eventually("the last one is closed", || match last.read(&mut [0; 64]) {
        Ok(0) => Ok(()),
        Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => Ok(()),
        other => Err(format!("{other:?}")),
    });
}
