//! Tests of the classification of errors.

use keld_client::ApiError;

use super::*;

fn api_error(code: ErrorCode) -> ClientError {
    ClientError::Api { what: "a request".to_owned(), error: ApiError { code, message: None } }
}

#[test]
fn postgres_errors_are_classified_by_sqlstate() {
    for (sqlstate, message, cause) in [
        ("23505", "duplicate key", "data"),
        ("42601", "syntax error in tsvector", "data"),
        ("42601", "syntax error at end of input", "config"),
        ("3D000", "no such database", "config"),
        ("42501", "permission denied", "denied"),
        ("28P01", "wrong password", "denied"),
        ("40P01", "deadlock detected", "unavailable"),
        ("57P01", "terminating connection", "unavailable"),
    ] {
        let error = PipeError::of_postgres(sqlstate, message);
        assert_eq!((error.cause_name(), error.sqlstate()), (cause, sqlstate));
        assert_eq!(error.is_rejected_value(), cause == "data", "{error}");
    }
    assert!(!PipeError::data("a key ends in (23505)").is_rejected_value());
}

#[test]
fn context_keeps_the_sqlstate_and_advice_removes_it() {
    let error = PipeError::of_postgres("42501", "no").context("snapshot failed");
    assert_eq!(error.sqlstate(), "42501");

    let expected = PipeError::denied("snapshot failed: PostgreSQL error: no (42501): grant it");
    assert_eq!(error.with_advice("grant it"), expected);
}

#[test]
fn http_errors_are_classified_by_status_unless_they_request_a_retry() {
    let cause = |status| PipeError::of_http(status, Duration::ZERO, "").cause_name();
    assert_eq!([301, 404, 401, 403].map(cause), ["config", "config", "denied", "denied"]);
    assert_eq!([408, 429, 503].map(cause), ["unavailable"; 3]);

    let backoff = Duration::from_secs(7);
    assert_eq!(PipeError::of_http(403, backoff, "").context("a URL").retry_after(), backoff);
}

#[test]
fn client_errors_keep_their_message_and_are_classified_by_code() {
    for (code, cause) in [
        (ErrorCode::TOPIC_AUTHORIZATION_FAILED, "denied"),
        (ErrorCode::POLICY_VIOLATION, "config"),
        (ErrorCode::MESSAGE_TOO_LARGE, "data"),
        (ErrorCode::NOT_ENOUGH_REPLICAS, "unavailable"),
    ] {
        assert_eq!(PipeError::from(api_error(code)).cause_name(), cause);

        let aborted = TransactionError::Abortable(api_error(code));
        let message = aborted.to_string();
        let error = PipeError::from(aborted);
        assert_eq!((error.cause_name(), error.to_string()), (cause, message));
    }
}

#[test]
fn storage_errors_are_classified_by_kind() {
    let of_io = |kind: ErrorKind| PipeError::from(io::Error::from(kind)).cause_name();
    let kinds = [ErrorKind::PermissionDenied, ErrorKind::NotFound, ErrorKind::TimedOut];
    assert_eq!(kinds.map(of_io), ["denied", "config", "unavailable"]);

    let denied = StoreError::Denied {
        location: "s3://b".to_owned(),
        reason: String::new(),
        is_expired: false,
    };
    let timeout = StoreError::Timeout { location: "s3://b".to_owned() };
    assert_eq!(PipeError::from(denied).cause_name(), "denied");
    assert_eq!(PipeError::from(timeout).cause_name(), "unavailable");
    assert_eq!(PipeError::from(TableError::Corrupt("x".to_owned())), PipeError::data("x"));
}
