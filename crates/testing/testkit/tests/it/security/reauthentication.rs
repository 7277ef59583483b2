//! SASL session expiry and reauthentication.

use super::fixture::{PASSWORD, SecuredNode};
use bytes::Bytes;
use keld_testkit::{Connection, eventually, now_ms};
use keld_types::ErrorCode;
use keld_wire::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
};
use keld_wire::{Request, Response, encode_request, parse_response};
use std::io::{self, ErrorKind};

/// The lifetime in milliseconds of a session that is authenticated with SASL/PLAIN.
const LIFETIME_MS: i64 = 1500;

/// Tolerance for the difference between the node's clock and the wall clock.
const DRIFT_MS: i64 = 100;

/// The name of a SASL mechanism, and the single message that a client sends to authenticate with
/// it.
struct Login(&'static str, String);

impl Login {
    fn password() -> Self {
        Self("PLAIN", format!("\0anna\0{PASSWORD}"))
    }

    fn token(token: &str) -> Self {
        Self("OAUTHBEARER", format!("n,,\x01auth=Bearer {token}\x01\x01"))
    }

    /// Opens a new connection to the node `place` and authenticates with SASL. Returns the
    /// connection and its session lifetime in milliseconds.
    fn open(&self, place: &SecuredNode) -> (Connection, i64) {
        let mut connection = Connection::open(&place.address("OPEN")).expect("connects");
        let answer = self.on(&mut connection);
        assert_eq!(answer.error_code, ErrorCode::NONE, "{answer:?}");
        (connection, answer.session_lifetime_ms)
    }

    fn on(&self, connection: &mut Connection) -> SaslAuthenticateResponse {
        // Reauthentication is allowed at most once per second.
        eventually("a login may begin", || match handshake(connection, self.0).expect("open") {
            ErrorCode::ILLEGAL_SASL_STATE => Err("too soon"),
            code => {
                assert_eq!(code, ErrorCode::NONE);
                Ok(())
            }
        });
        self.authenticate(connection).expect("an answer")
    }

    fn authenticate(&self, connection: &mut Connection) -> io::Result<SaslAuthenticateResponse> {
        let auth_bytes = Bytes::from(self.1.clone());
        let request = SaslAuthenticateRequest { auth_bytes, ..Default::default() };
        match ask(connection, &request.into())? {
            Response::SaslAuthenticate(answer) => Ok(answer),
            other => panic!("{other:?}"),
        }
    }
}

fn handshake(connection: &mut Connection, mechanism: &str) -> io::Result<ErrorCode> {
    let request = SaslHandshakeRequest { mechanism: mechanism.into(), ..Default::default() };
    match ask(connection, &request.into())? {
        Response::SaslHandshake(answer) => Ok(answer.error_code),
        other => panic!("{other:?}"),
    }
}

fn ask(connection: &mut Connection, request: &Request) -> io::Result<Response> {
    let frame = encode_request(1, None, request, 1).expect("encodes").to_bytes();
    connection.send_raw(&frame.expect("no files"))?;
    let answer = Bytes::from(connection.receive()?);
    Ok(parse_response(answer, request.api_key(), 1).expect("decodes").1)
}

fn is_closed<T>(asked: io::Result<T>) -> bool {
    asked.is_err_and(|error| {
        matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset)
    })
}

/// Sends requests until the node closes the connection, which must not happen before `until_ms`.
fn is_served_until(connection: &mut Connection, until_ms: i64) {
    eventually("a request ends the connection", || {
        if is_closed(connection.answers()) { Ok(()) } else { Err("it is open") }
    });
    assert!(now_ms() > until_ms - DRIFT_MS, "{} ms too soon", until_ms - now_ms());
}

#[test]
fn sessions_expire_and_reauthentication_requires_the_same_principal_and_mechanism() {
    let lifetime = LIFETIME_MS.to_string();
    let place = SecuredNode::start_with(&[(
        "listener.name.open.plain.connections.max.reauth.ms",
        &lifetime,
    )]);
    let anna = Login::token(&place.issuer.token("anna"));
    let [mut by_bob, mut by_password, mut by_unknown] = [(); 3].map(|()| anna.open(&place).0);

    let until_s = now_ms() / 1000 + 3;
    let short = Login::token(&place.issuer.token_until("anna", until_s));
    let (mut silent, _) = short.open(&place);
    let (mut with_token, token_ms) = short.open(&place);
    assert!(token_ms <= 3000, "{token_ms}");
    let begun_ms = now_ms();
    let (mut with_password, password_ms) = Login::password().open(&place);
    assert_eq!(password_ms, LIFETIME_MS);
    is_served_until(&mut with_password, begun_ms + LIFETIME_MS);
    is_served_until(&mut with_token, until_s * 1000);

    // A connection that stayed idle can reauthenticate with a new token.
    assert_eq!(anna.on(&mut silent).error_code, ErrorCode::NONE);
    silent.answers().expect("served again");

    // These sessions have most of an hour left.
    let bob = Login::token(&place.issuer.token("bob"));
    for (connection, login, reason) in [
        (&mut by_bob, bob, "Cannot change principals"),
        (&mut by_password, Login::password(), "not supported for re-authentication"),
    ] {
        let answer = login.on(connection);
        assert_eq!(answer.error_code, ErrorCode::SASL_AUTHENTICATION_FAILED);
        assert!(answer.error_message.as_deref().is_some_and(|text| text.contains(reason)));
    }
    let unknown = handshake(&mut by_unknown, "GSSAPI").expect("an answer");
    assert_eq!(unknown, ErrorCode::UNSUPPORTED_SASL_MECHANISM);
    // After a failed reauthentication, the connection allows neither requests nor another attempt.
    assert!(is_closed(by_bob.answers()));
    assert!(is_closed(anna.authenticate(&mut by_password)));
    assert!(is_closed(handshake(&mut by_unknown, "OAUTHBEARER")));
}
