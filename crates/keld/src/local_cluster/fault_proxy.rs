//! The proxy between a fixture's clients and one node, which applies the request faults.
//!
//! The node gets a listener that advertises the proxy. Replication and the node's own clients use
//! the other listener, so no rule can match them. Like Kafka, the proxy handles one request per
//! connection at a time.

use std::net::Ipv4Addr;

use anyhow::Context;
use bytes::Bytes;
use keld_env::Env;
use keld_env::os::free_port;
use keld_wire::{FRAME_LENGTH_BYTES, Request, encode_response, frame_length, parse_request};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::error_responses::error_response;
use super::request_faults::{Action, FaultRules};

/// Above the default `socket.request.max.bytes`, so that the node's limits decide.
const FRAME_BYTES_MAX: usize = 256 << 20;

/// Starts a proxy for the listener on `upstream_port`, and returns the proxy's port.
pub(super) async fn start(env: &Env, upstream_port: u16, rules: FaultRules) -> anyhow::Result<u16> {
    let port = free_port()?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
    let task_env = env.clone();

    let accept = async move {
        loop {
            let client = match listener.accept().await {
                Ok((client, _)) => client,
                Err(error) => return tracing::error!(%error, port, "the proxy stopped accepting"),
            };
            let env = task_env.clone();
            let rules = rules.clone();
            let connection = async move {
                if let Err(error) = relay(&env, client, upstream_port, &rules).await {
                    tracing::debug!(%error, "a proxied connection ended");
                }
            };
            task_env.spawn.spawn("proxied connection", Box::pin(connection));
        }
    };
    env.spawn.spawn("fault proxy", Box::pin(accept));
    Ok(port)
}

/// Relays requests and responses until either side closes, or a rule closes both.
async fn relay(
    env: &Env,
    mut client: TcpStream,
    upstream_port: u16,
    rules: &FaultRules,
) -> anyhow::Result<()> {
    let mut node = TcpStream::connect((Ipv4Addr::LOCALHOST, upstream_port)).await?;
    client.set_nodelay(true)?;
    node.set_nodelay(true)?;

    loop {
        // The node sends nothing unasked, so it is readable here only when it has closed.
        let mut unasked = [0];
        let frame = tokio::select! {
            frame = read_frame(&mut client) => frame?,
            _ = node.read(&mut unasked) => return Ok(()),
        };
        // The node answers what cannot be parsed, such as a newer version of ApiVersions.
        let Ok((preamble, request, _)) = parse_request(frame.slice(FRAME_LENGTH_BYTES..)) else {
            node.write_all(&frame).await?;
            client.write_all(&read_frame(&mut node).await?).await?;
            continue;
        };
        let has_response = !matches!(&request, Request::Produce(produce) if produce.acks == 0);

        let action = rules.hit(preamble.api_key, preamble.header.client_id.as_deref(), &request);
        match action {
            Some(Action::Error(code)) if has_response => {
                let response = error_response(request, code).context("no error response")?;
                let id = preamble.header.correlation_id;
                let encoded = encode_response(id, &response, preamble.version())?;
                client.write_all(&encoded.to_bytes().context("a response with files")?).await?;
                continue;
            }
            // Kafka reports a failed `acks=0` request by closing the connection.
            Some(Action::Error(_) | Action::Disconnect) => return Ok(()),
            Some(Action::Delay(delay)) => {
                env.clock.sleep_until(env.clock.monotonic() + delay).await
            }
            Some(Action::DropResponse) | None => {}
        }

        node.write_all(&frame).await?;
        let response = if has_response { read_frame(&mut node).await? } else { Bytes::new() };
        if action == Some(Action::DropResponse) {
            return Ok(());
        }
        client.write_all(&response).await?;
    }
}

/// Reads one frame with its length prefix. Memory grows with the bytes that arrive.
async fn read_frame(stream: &mut TcpStream) -> anyhow::Result<Bytes> {
    let mut prefix = [0; FRAME_LENGTH_BYTES];
    stream.read_exact(&mut prefix).await?;
    let length = frame_length(prefix, FRAME_BYTES_MAX)?;

    let mut frame = prefix.to_vec();
    let read = stream.take(u64::try_from(length)?).read_to_end(&mut frame).await?;
    anyhow::ensure!(read == length, "the connection closed inside a frame");
    Ok(frame.into())
}
