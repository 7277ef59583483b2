//! An additional listener with TLS 1.3 and SCRAM-SHA-512, for a single node.

use std::process::Command;

use anyhow::Context;
use keld_env::os::free_port;

use crate::child_process::output_of;
use crate::external_programs::{Tools, keld_command};
use crate::server_process::Server;

const PREFIX: &str = "SASL_SSL://";
const MECHANISM: &str = "SCRAM-SHA-512";
const USER: &str = "bench";
const PASSWORD: &str = "bench-password";

/// Generates a certificate, and adds the listener to a node that has not started.
pub(crate) fn add(server: &Server, tools: &Tools) -> anyhow::Result<()> {
    let mut command = keld_command(&tools.keld);
    command.args(["cert", "--host", "127.0.0.1", "--dir"]).arg(server.directory().join("tls"));
    output_of(command)?;

    let listener = format!("{PREFIX}127.0.0.1:{}", free_port()?);
    for (key, item) in [
        ("listeners", listener.as_str()),
        ("advertised.listeners", &listener),
        ("listener.security.protocol.map", "SASL_SSL:SASL_SSL"),
    ] {
        server.configure(key, &format!("{},{item}", server.option(key)?))?;
    }
    let keystore = server.directory().join("tls/node.pem").display().to_string();
    for (key, value) in [
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", &keystore),
        ("ssl.enabled.protocols", "TLSv1.3"),
        ("sasl.enabled.mechanisms", MECHANISM),
        (
            "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config",
            "org.apache.kafka.common.security.scram.ScramLoginModule required;",
        ),
    ] {
        server.configure(key, value)?;
    }
    Ok(())
}

/// Creates the user of [`connect_producer`] on a running node.
pub(crate) fn create_user(server: &Server, tools: &Tools) -> anyhow::Result<()> {
    let mut command = keld_command(&tools.keld);
    command.args(["user", "create", USER, "--mechanism", MECHANISM]);
    command.args(["--password-env", "PASSWORD"]).env("PASSWORD", PASSWORD);
    command.args(["-b", &server.address().to_string()]);
    output_of(command).map(drop)
}

/// Makes the producer of the librdkafka `client` use the listener.
pub(crate) fn connect_producer(client: &mut Command, server: &Server) -> anyhow::Result<()> {
    let listeners = server.option("advertised.listeners")?;
    let (_, address) = listeners.split_once(PREFIX).context("the node has no TLS listener")?;
    let ca_file = server.directory().join("tls/ca.pem").display().to_string();
    for (key, value) in [
        ("bootstrap.servers", address),
        ("security.protocol", "SASL_SSL"),
        ("ssl.ca.location", &ca_file),
        ("sasl.mechanism", MECHANISM),
        ("sasl.username", USER),
        ("sasl.password", PASSWORD),
    ] {
        client.args(["-X", &format!("{key}={value}")]);
    }
    Ok(())
}
