//! Tests of the sources of temporary credentials, from the broker's options to the signed request.
//!
//! The store and the credential service are one scripted server on the simulator's network, and
//! every configuration names it for both. The process's own environment is not consulted.

use std::path::Path;

use keld_config::{Properties, RemoteStoreOptions, S3RequestOptions};

use super::{LOOPBACK, failure, scripted_at};
use crate::remote_storage_setup::CredentialSources;
use crate::{AwsRole, Backend, StoreError};

const SERVICE: &str = "keld.remote.credentials.endpoint=http://127.0.0.1";
const ACCOUNT: (&str, &str) = ("AZURE_STORAGE_ACCOUNT", "acme");
const RELATIVE_URI: (&str, &str) = ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/v2/task");
const FULL_URI: (&str, &str) = ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1/v1/pod");
const ROLE: &str = r#"{"AccessKeyId":"ROLE","SecretAccessKey":"s","Token":"t",
    "Expiration":"2999-01-01T00:00:00Z"}"#;
const TOKEN: &str = r#"{"access_token":"issued","expires_in":3600,"expires_on":"9999999999"}"#;

/// The backend for a location, a value of `keld.remote.credentials`, one more option and an
/// environment.
fn backend(
    location: &str,
    source: &str,
    option: &str,
    variables: &[(&str, &str)],
) -> Result<Backend, String> {
    let text = format!(
        "keld.remote.location={location}\nkeld.remote.endpoint=http://{LOOPBACK}\n\
         keld.remote.credentials={source}\n{option}"
    );
    let properties = Properties::parse(&text).unwrap();
    let options = RemoteStoreOptions::from_properties(&properties).unwrap().unwrap();
    let variable = |name: &str| variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
    let read = |_: &Path| Ok("?sv=2024&sig=hunter2\n".to_owned());
    CredentialSources { options: &options, variable: &variable, read: &read }.backend()
}

/// Writes two objects, after the service has responded with `credentials` once. Returns the
/// requests for the credentials and for the second object, in lower case.
fn exchange(backend: Result<Backend, String>, credentials: &str) -> (String, String) {
    let responses = [credentials, "", ""].map(|body| (200, body.to_owned())).into();
    let options = S3RequestOptions::default();
    let requests =
        scripted_at(LOOPBACK, backend.unwrap(), &options, responses, |store| async move {
            for key in ["a", "b"] {
                assert_eq!(store.put(key, "1".into()).await, Ok(()));
            }
        });
    (requests[0].to_lowercase(), requests[2].to_lowercase())
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{parts:?} in {text}");
}

fn token_file() -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "projected").unwrap();
    file
}

#[test]
fn a_containers_role_signs_requests() {
    let (asked, write) = exchange(backend("s3://b", "container", SERVICE, &[RELATIVE_URI]), ROLE);
    assert_contains(&asked, &["get /v2/task ", "host: 127.0.0.1"]);
    assert_contains(&write, &["credential=role/", "x-amz-security-token: t"]);

    let (asked, _) = exchange(backend("s3://b", "default-chain", "", &[FULL_URI]), ROLE);
    assert_contains(&asked, &["get /v1/pod ", "host: 127.0.0.1"]);

    let file = token_file();
    let token = ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", file.path().to_str().unwrap());
    let (asked, write) = exchange(backend("s3://b", "container", "", &[FULL_URI, token]), ROLE);
    assert_contains(&asked, &["get /v1/pod ", "host: 127.0.0.1", "authorization: projected"]);
    assert_contains(&write, &["credential=role/"]);
}

#[test]
fn the_default_chain_takes_the_first_source_that_the_environment_offers() {
    let all = [
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", "/token"),
        ("AWS_ROLE_ARN", "arn"),
        RELATIVE_URI,
    ];
    let chosen = |skipped: usize| backend("s3://b", "default-chain", SERVICE, &all[skipped..]);
    assert!(matches!(chosen(0), Ok(Backend::S3 { .. })));
    assert!(chosen(1).unwrap_err().contains("AWS_ACCESS_KEY_ID"));
    assert!(matches!(chosen(2), Ok(Backend::S3Role { role: AwsRole::WebIdentity { .. }, .. })));
    assert!(matches!(chosen(4), Ok(Backend::S3Role { role: AwsRole::Container { .. }, .. })));
    assert!(matches!(chosen(5), Ok(Backend::S3Role { role: AwsRole::Instance { .. }, .. })));

    let of = |location, variables: &[_]| backend(location, "default-chain", SERVICE, variables);
    let key_file = ("GOOGLE_APPLICATION_CREDENTIALS", "/key");
    assert!(matches!(of("gs://b", &[key_file]), Ok(Backend::Gcs { .. })));
    assert!(matches!(of("gs://b", &[]), Ok(Backend::GcsIdentity { .. })));
    assert!(matches!(
        of("az://b", &[ACCOUNT, ("AZURE_STORAGE_KEY", "k")]),
        Ok(Backend::Azure { .. })
    ));
    assert!(matches!(of("az://b", &[ACCOUNT]), Ok(Backend::AzureIdentity { .. })));
}

#[test]
fn a_source_that_the_environment_does_not_support_is_refused() {
    let token = ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "hunter2");
    let disabled = ("AWS_EC2_METADATA_DISABLED", "true");
    for (refused, expected) in [
        (backend("s3://b", "static", "", &[FULL_URI]), "no credentials are configured"),
        (backend("s3://b", "container", SERVICE, &[]), "needs AWS_CONTAINER_CREDENTIALS"),
        (backend("s3://b", "container", SERVICE, &[FULL_URI]), "both set"),
        (backend("s3://b", "container", "", &[FULL_URI, token]), "put the token in a file"),
        (backend("s3://b", "default-chain", SERVICE, &[disabled]), "finds no credentials"),
        (backend("s3://b", "default-chain", SERVICE, &[("AWS_PROFILE", "p")]), "AWS_PROFILE"),
        (backend("az://b", "workload-identity", SERVICE, &[ACCOUNT]), "needs AZURE_CLIENT_ID"),
        (backend("az://b", "sas", "", &[ACCOUNT]), "no SAS"),
    ] {
        let message = refused.expect_err(expected);
        assert!(message.contains(expected) && !message.contains("hunter2"), "{message}");
    }
}

#[test]
fn the_identities_of_google_and_azure_authorize_requests() {
    let (asked, write) = exchange(backend("gs://b", "workload-identity", SERVICE, &[]), TOKEN);
    assert_contains(&asked, &["host: 127.0.0.1"]);
    assert_contains(&write, &["authorization: bearer issued"]);

    let file = token_file();
    let variables = [
        ACCOUNT,
        ("AZURE_CLIENT_ID", "app"),
        ("AZURE_TENANT_ID", "tenant"),
        ("AZURE_FEDERATED_TOKEN_FILE", file.path().to_str().unwrap()),
    ];
    for (source, expected) in [
        ("workload-identity", ["post /tenant/oauth2/v2.0/token", "client_assertion=projected"]),
        ("managed-identity", ["get /metadata/identity/oauth2/token?", "client_id=app"]),
    ] {
        let (asked, write) = exchange(backend("az://b", source, SERVICE, &variables), TOKEN);
        assert_contains(&asked, &expected);
        assert_contains(&write, &["authorization: bearer issued"]);
    }
}

#[test]
fn a_sas_is_sent_with_requests_and_is_in_no_error() {
    let backend = backend("az://b", "sas", "keld.remote.credentials.file=/sas", &[ACCOUNT]);
    let responses = vec![failure(403, "AuthenticationFailed"), (0, String::new())];
    let options = S3RequestOptions::default();
    let requests =
        scripted_at(LOOPBACK, backend.unwrap(), &options, responses, |store| async move {
            for is_denied in [true, false] {
                let error = store.put("a", "1".into()).await.expect_err("it fails");
                assert_eq!(matches!(error, StoreError::Denied { .. }), is_denied, "{error}");
                assert!(!format!("{error} {store:?}").contains("hunter2"), "{error}");
            }
        });
    assert_contains(&requests[0], &["sv=2024&sig=hunter2"]);
}
