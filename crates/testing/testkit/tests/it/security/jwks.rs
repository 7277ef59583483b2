//! Tokens whose signing keys (JWKS) the node fetches over HTTPS from a mock identity provider.
#![expect(
    clippy::disallowed_methods,
    reason = "how often the provider is asked depends on the time"
)]

use super::fixture::{SecuredNode, provider_of};
use bytes::Bytes;
use keld_security::pem::{self, PrivateKey};
use keld_testkit::{Client, Connection, eventually, free_port};
use keld_wire::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use keld_wire::{Request, encode_request};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

/// Minimum time before an unknown key ID triggers another JWKS fetch.
const PAUSE_MS: usize = 300;

struct Provider {
    listener: TcpListener,
    tls: Arc<ServerConfig>,
    keys: Mutex<String>,
    asked: AtomicUsize,
    is_over: AtomicBool,
}

impl Provider {
    /// Creates a mock OAuth identity provider that serves the JWKS `keys`, using the TLS
    /// certificate and private key in `file`.
    #[expect(deprecated, reason = "key exchange against quantum computers is in aws-lc-rs only")]
    fn new(port: u16, file: &str, keys: String) -> Self {
        let text = fs::read_to_string(file).expect("a file");
        let chain = pem::certificates(&text).expect("certificates");
        let Ok(PrivateKey::Pkcs8(key)) = pem::private_key(&text, None) else { panic!("a key") };
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let tls = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_no_client_auth()
            .with_single_cert(
                chain.into_iter().map(CertificateDer::from).collect(),
                PrivateKeyDer::from(PrivatePkcs8KeyDer::from(key)),
            );
        Self {
            listener: TcpListener::bind(("127.0.0.1", port)).expect("the port"),
            tls: Arc::new(tls.expect("a pair")),
            keys: Mutex::new(keys),
            asked: AtomicUsize::new(0),
            is_over: AtomicBool::new(false),
        }
    }

    fn serve(&self) {
        for stream in self.listener.incoming() {
            if self.is_over.load(Ordering::SeqCst) {
                return;
            }
            // Ignore connections that fail or stall.
            let _served = stream.and_then(|stream| self.answer(stream));
        }
    }

    fn answer(&self, stream: TcpStream) -> io::Result<()> {
        stream.set_read_timeout(Some(Duration::from_secs(5)))?;
        let tls = ServerConnection::new(Arc::clone(&self.tls)).map_err(io::Error::other)?;
        let mut stream = StreamOwned::new(tls, stream);
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            stream.read_exact(&mut byte)?;
            request.extend(byte);
        }
        assert!(request.starts_with(b"GET /keys HTTP/1.1\r\n"));
        self.asked.fetch_add(1, Ordering::SeqCst);
        let keys = self.keys.lock().expect("nobody panicked").clone();
        write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{keys}", keys.len())?;
        stream.flush()
    }
}

/// A guard that stops the mock OAuth identity provider when dropped, even if the test fails.
struct Until<'a>(&'a Provider);

impl Drop for Until<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::SeqCst);
        // The provider checks the flag on its next connection.
        let _seen = self.0.listener.local_addr().and_then(TcpStream::connect);
    }
}

fn log_in(address: &str, token: &str) {
    let auth_bytes = Bytes::from(format!("n,,\x01auth=Bearer {token}\x01\x01"));
    let handshake = SaslHandshakeRequest { mechanism: "OAUTHBEARER".into(), ..Default::default() };
    let login = SaslAuthenticateRequest { auth_bytes, ..Default::default() };
    let mut connection = Connection::open(address).expect("connects");
    let requests: [Request; 2] = [handshake.into(), login.into()];
    for request in requests {
        let frame = encode_request(1, None, &request, 1).expect("encodes").to_bytes();
        connection.send_raw(&frame.expect("no files")).expect("sends");
        connection.receive().expect("an answer");
    }
}

#[test]
fn keys_are_fetched_over_https_and_refresh_on_unknown_keys_is_rate_limited() {
    let port = free_port().expect("a port");
    let url = format!("https://localhost:{port}/keys");
    let trust = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
                 ssl.truststore.location=\"{certs}/ca.pem\";";
    let pause = PAUSE_MS.to_string();
    let place = SecuredNode::start_with(&[
        ("sasl.oauthbearer.jwks.endpoint.url", &url),
        ("org.apache.kafka.sasl.oauthbearer.allowed.urls", &url),
        ("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", &pause),
        ("listener.name.open.oauthbearer.sasl.jaas.config", trust),
        ("listener.name.login.sasl.enabled.mechanisms", "SCRAM-SHA-256"),
    ]);
    let address = place.address("OPEN");
    let mut driver = Client::ConfluentPython.start_unconnected().expect("a driver");
    let mut connect = |token: &str| {
        let protection =
            json!({ "protocol": "SASL_PLAINTEXT", "mechanism": "OAUTHBEARER", "token": token });
        let connect = json!({ "bootstrap": address, "protection": protection });
        driver.try_call("connect", connect)?;
        driver.try_call("topics", json!({}))
    };
    // The provider starts after the node, which retries until it is available.
    let (keys, first) = provider_of("1");
    let provider = Provider::new(port, &place.certificate("node"), keys);
    thread::scope(|scope| {
        scope.spawn(|| provider.serve());
        let _until = Until(&provider);
        eventually("a token lets in", || connect(&first));
        let (keys, second) = provider_of("2");
        *provider.keys.lock().expect("nobody panicked") = keys;
        eventually("a token of the next key lets in", || connect(&second));

        let (_, unknown) = provider_of("3");
        let (begun, before) = (Instant::now(), provider.asked.load(Ordering::SeqCst));
        (0..40).for_each(|_| log_in(&address, &unknown));
        let asked = provider.asked.load(Ordering::SeqCst) - before;
        let most = begun.elapsed().as_millis() as usize / PAUSE_MS + 2;
        assert!(asked <= most, "asked {asked} times for 40 tokens, {most} at most");
    });
}
