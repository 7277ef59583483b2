//! Client configuration, with Kafka's defaults.

use keld_config::ConnectionProtection;
use keld_env::Address;
use keld_types::Backoff;
use std::time::Duration;

/// Settings shared by admin, producer and consumer.
#[derive(Clone, Debug)]
pub struct ClientConfig {
    /// `bootstrap.servers`: the addresses used to discover the cluster's brokers.
    pub bootstrap: Vec<Address>,
    /// `client.id`: identifies the client in broker logs and quotas. Default: `keld`.
    pub client_id: String,
    /// `request.timeout.ms`: the timeout of a single request. Default: 30 s.
    pub request_timeout: Duration,
    /// `default.api.timeout.ms`: the timeout of a call, including retries. Default: 60 s.
    pub api_timeout: Duration,
    /// `socket.connection.setup.timeout.ms`: the timeout for opening a connection. Default: 10 s.
    pub connect_timeout: Duration,
    /// `retry.backoff.ms`: the backoff before the first retry. Default: 100 ms.
    pub retry_backoff: Duration,
    /// `retry.backoff.max.ms`: the limit up to which the backoff doubles. Default: 1 s.
    pub retry_backoff_max: Duration,
    /// `metadata.max.age.ms`: the age at which cached metadata is refreshed. Default: 5 minutes.
    pub metadata_max_age: Duration,
    /// The maximum size of a response, in bytes. Default: 256 MiB.
    pub response_bytes_max: usize,
    /// `security.protocol`, `ssl.*` and `sasl.*`. Default: plaintext, without authentication.
    pub protection: ConnectionProtection,
}

impl ClientConfig {
    /// Creates the default configuration for the given bootstrap brokers.
    pub fn new(bootstrap: Vec<Address>) -> Self {
        Self {
            bootstrap,
            client_id: "keld".to_owned(),
            request_timeout: Duration::from_secs(30),
            api_timeout: Duration::from_secs(60),
            connect_timeout: Duration::from_secs(10),
            retry_backoff: Duration::from_millis(100),
            retry_backoff_max: Duration::from_secs(1),
            metadata_max_age: Duration::from_secs(300),
            response_bytes_max: 256 << 20,
            protection: ConnectionProtection::default(),
        }
    }

    /// The exponential backoff before retry number `attempt`, counted from 1.
    pub(crate) fn backoff(&self, attempt: u32) -> Duration {
        Backoff::new(self.retry_backoff, self.retry_backoff_max)
            .delay_after(attempt.saturating_sub(1))
    }
}

/// The error for a broker address that is not of the form `host:port`.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("`{0}` is not an address: expected host:port, or a comma-separated list of them")]
pub struct InvalidAddress(String);

/// Converts to the protocol's 32-bit milliseconds, saturating.
pub(crate) fn in_ms(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

/// Parses a comma-separated list of `host:port` addresses.
///
/// IPv6 hosts go in brackets. A `NAME://` prefix is ignored. An empty host means `localhost`.
pub fn parse_addresses(text: &str) -> Result<Vec<Address>, InvalidAddress> {
    let addresses: Vec<Address> = text
        .split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty())
        .map(parse_address)
        .collect::<Result<_, _>>()?;
    if addresses.is_empty() { Err(InvalidAddress(text.to_owned())) } else { Ok(addresses) }
}

fn parse_address(text: &str) -> Result<Address, InvalidAddress> {
    let invalid = || InvalidAddress(text.to_owned());
    let rest = text.split_once("://").map_or(text, |(_, rest)| rest);
    let (host, port) = rest.rsplit_once(':').ok_or_else(invalid)?;
    let host = host.strip_prefix('[').and_then(|h| h.strip_suffix(']')).unwrap_or(host);
    let port: u16 = port.parse().map_err(|_| invalid())?;
    if port == 0 || host.contains(['[', ']', '/', ' ']) {
        return Err(invalid());
    }
    // An empty host means localhost, as in the Java client.
    let host = if host.is_empty() { "localhost" } else { host };
    Ok(Address { host: host.to_owned(), port })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_lists_of_addresses() {
        let addresses = parse_addresses("a:1, PLAINTEXT://b:2,[::1]:3").expect("good");
        let text: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        assert_eq!(text, ["a:1", "b:2", "[::1]:3"]);
        assert_eq!(parse_addresses(":9092").expect("good")[0].to_string(), "localhost:9092");
        for bad in ["", ",", "a", "a:", "a:0", "a:65536", "a:b", "a b:1"] {
            let error = parse_addresses(bad).expect_err(bad);
            assert!(error.to_string().contains("host:port"), "{error}");
        }
    }

    #[test]
    fn the_backoff_doubles_up_to_the_maximum() {
        let config = ClientConfig::new(Vec::new());
        let pauses: Vec<u128> = (1..7).map(|n| config.backoff(n).as_millis()).collect();
        assert_eq!(pauses, [100, 200, 400, 800, 1000, 1000]);
    }
}
