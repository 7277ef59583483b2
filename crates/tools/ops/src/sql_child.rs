//! Runs a `keld-sql` child process that reaches the brokers as the user of a client.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Command;

use keld_client::Client;
use ring::rand::{SecureRandom as _, SystemRandom};
use tokio::io::BufReader;

use crate::shared_arguments::joined;
use crate::sql_process::SqlProcess;
use crate::sql_tunnel::{self, Tunnel};

/// The child's standard output.
pub type ChildOutput = BufReader<tokio::net::UnixStream>;

/// Starts `command` with `input`, and relays its connections until `read` returns. The child is then
/// killed, and also if the future is dropped.
pub async fn run<T, Read: Future<Output = io::Result<T>>>(
    mut command: Command,
    client: &Client,
    input: &[u8],
    read: impl FnOnce(ChildOutput) -> Read,
) -> io::Result<T> {
    let mut secret = [0; 32];
    SystemRandom::new()
        .fill(&mut secret)
        .map_err(|_| io::Error::other("the system's random number generator failed"))?;
    let tunnel = Tunnel::open(keld_types::base64::encode(&secret)).await?;
    let brokers = keld_transport::protected_later(client.env(), &client.config().protection);

    // Unlike a pipe, Tokio can poll a socket without its process support.
    let (output, child_end) = UnixStream::pair()?;
    output.set_nonblocking(true)?;
    command.args(["-b", &joined(&client.config().bootstrap, ",")]);
    command.arg(format!("-Xclient.id={}", client.config().client_id));
    command.env(sql_tunnel::VARIABLE, tunnel.variable()).stdout(OwnedFd::from(child_end));
    let mut child = SqlProcess::spawn(command)?;
    child.send(input)?;

    let reading = read(BufReader::new(tokio::net::UnixStream::from_std(output)?));
    tokio::select! {
        ended = reading => ended,
        error = tunnel.serve(&brokers) => Err(error),
    }
}
