//! Probes that find out whether a broker closed the client's first connection because
//! `security.protocol` is wrong.
//!
//! A broker gives no reason when a client skips SASL, or starts TLS on a plaintext port. Such a
//! disconnect looks like a broker restart, so the client would retry until its timeout. A probe
//! opens a second connection to tell the two cases apart.

use crate::config::ClientConfig;
use crate::error::{ApiError, ClientError};
use futures_util::future::BoxFuture;
use keld_env::{Address, Env};
use keld_transport::timer::until;
use keld_transport::{Connection, ConnectionSettings};
use keld_types::ErrorCode;
use keld_wire::messages::SaslHandshakeRequest;
use keld_wire::{Message as _, Str};

/// Probes the listener at `address`, and returns an error if it requires SASL. `env` must open
/// connections with the client's own security settings.
pub(crate) fn missing_sasl<'a>(
    env: &'a Env,
    config: &'a ClientConfig,
    address: &'a Address,
) -> BoxFuture<'a, Option<ClientError>> {
    Box::pin(async move {
        // A SASL listener rejects an unknown mechanism and lists its own. Any other listener responds
        // with `ILLEGAL_SASL_STATE`.
        let request = |_| SaslHandshakeRequest {
            mechanism: Str::from_static("NONE"),
            ..SaslHandshakeRequest::default()
        };
        let probe = async {
            let connection = open(env, config, address).await?;
            connection.call(SaslHandshakeRequest::LATEST_STABLE_VERSION, request).await.ok()
        };
        let deadline = env.clock.monotonic() + config.connect_timeout;
        let response = until(&*env.clock, deadline, probe).await.ok()??;
        if response.error_code != ErrorCode::UNSUPPORTED_SASL_MECHANISM {
            return None;
        }
        let mechanisms: Vec<&str> = response.mechanisms.iter().map(Str::as_str).collect();
        let protocol =
            if config.protection.protocol.has_tls() { "SASL_SSL" } else { "SASL_PLAINTEXT" };
        let message = format!(
            "authentication is required: set security.protocol={protocol} and credentials for {}",
            mechanisms.join(" or ")
        );
        Some(ClientError::Api {
            what: format!("connection to {address}"),
            error: ApiError { code: ErrorCode::SASL_AUTHENTICATION_FAILED, message: Some(message) },
        })
    })
}

/// Probes the listener at `address`, and returns an error if it answers without TLS although the
/// client expects TLS. The probe connects through `plaintext`, an environment without TLS and SASL,
/// so it sends no credentials.
pub(crate) async fn unexpected_plaintext(
    plaintext: &Env,
    config: &ClientConfig,
    address: &Address,
) -> Option<ClientError> {
    let deadline = plaintext.clock.monotonic() + config.connect_timeout;
    until(&*plaintext.clock, deadline, open(plaintext, config, address)).await.ok()??;
    Some(ClientError::Protocol {
        broker: address.to_string(),
        api: "TLS",
        reason: "the listener does not use TLS: connect to the broker's TLS port, or set \
                 security.protocol to PLAINTEXT or SASL_PLAINTEXT"
            .to_owned(),
    })
}

/// Connects and exchanges ApiVersions, which every listener answers before authentication.
async fn open(env: &Env, config: &ClientConfig, address: &Address) -> Option<Connection> {
    let stream = env.network.connect(address.clone()).await.ok()?;
    let settings = ConnectionSettings {
        client_id: Str::from(&config.client_id),
        response_bytes_max: config.response_bytes_max,
    };
    let opened = Connection::open(env, stream, address, settings).await;
    opened.ok().map(|(connection, _)| connection)
}
