//! A DNS server for the system's resolver. Only processes in a test's own mount namespace use it.

use crate::virtual_switch::{IN_NAMESPACE_VARIABLE, run};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::net::{Ipv4Addr, UdpSocket};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;
use tempfile::NamedTempFile;

const HEADER_BYTES: usize = 12;
/// The flags of a successful response, and its one question.
const RESPONSE_FLAGS: [u8; 4] = [0x81, 0x80, 0, 1];
/// The type and class of an IPv4 address.
const TYPE_A: [u8; 4] = [0, 1, 0, 1];
/// An A record for the question's name with a TTL of 0, without its address.
const RECORD_START: [u8; 12] = [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4];

/// Resolves `n1.test` to `n9.test` to those nodes' addresses. It runs until the test's process ends.
#[derive(Debug)]
pub struct NameServer {
    delay_ms: Arc<AtomicU64>,
    queries: Arc<AtomicU64>,
    configuration: NamedTempFile,
}

impl NameServer {
    /// Starts a server for the virtual switch, as the only one inside
    /// [`in_own_network`](crate::in_own_network).
    pub fn start() -> Result<Self> {
        let is_inside = std::env::var_os(IN_NAMESPACE_VARIABLE).is_some();
        ensure!(is_inside, "a name server can be started only inside `in_own_network`");

        let on_switch = |node| Ipv4Addr::new(10, 77, 0, node);
        let server = Self::serve(UdpSocket::bind("0.0.0.0:53")?, on_switch(254), on_switch)?;
        let file = server.configuration.path();
        run(Command::new("mount").arg("--bind").arg(file).arg("/etc/resolv.conf"))
            .context("NOT RUN: no private resolv.conf")?;
        Ok(server)
    }

    /// Starts a server for nodes on 127.0.0.1. It needs root.
    pub fn on_loopback() -> Result<Self> {
        // A resolver's port is fixed, so each server takes another address.
        let mut addresses = (1..u16::MAX).map(|number| {
            let [high, low] = number.to_be_bytes();
            Ipv4Addr::new(127, 77, high, low)
        });
        let bound = addresses.find_map(|it| Some((UdpSocket::bind((it, 53)).ok()?, it)));
        let (socket, address) = bound.context("cannot listen on port 53")?;
        Self::serve(socket, address, |_| Ipv4Addr::LOCALHOST)
    }

    fn serve(socket: UdpSocket, address: Ipv4Addr, address_of: fn(u8) -> Ipv4Addr) -> Result<Self> {
        let configuration = NamedTempFile::new()?;
        fs::write(&configuration, format!("nameserver {address}\noptions timeout:30\n"))?;

        let socket = Arc::new(socket);
        let server = Self { delay_ms: Arc::default(), queries: Arc::default(), configuration };
        let delay_ms = Arc::clone(&server.delay_ms);
        let queries = Arc::clone(&server.queries);
        thread::spawn(move || {
            let mut query = [0; 512];
            while let Ok((length, sender)) = socket.recv_from(&mut query) {
                let Some(response) = respond(&query[..length], address_of) else { continue };
                queries.fetch_add(1, Ordering::Relaxed);
                let delay = Duration::from_millis(delay_ms.load(Ordering::Relaxed));
                let socket = Arc::clone(&socket);
                thread::spawn(move || {
                    thread::sleep(delay);
                    socket.send_to(&response, sender).ok();
                });
            }
        });
        Ok(server)
    }

    /// The number of queries so far.
    pub fn queries(&self) -> u64 {
        self.queries.load(Ordering::Relaxed)
    }

    /// A [launcher](crate::NodeOptions::launcher) whose program uses only this server.
    pub fn launcher(&self) -> Vec<String> {
        let script = r#"mount --bind "$0" /etc/resolv.conf && exec "$@""#;
        let file = self.configuration.path().display().to_string();
        let words = ["unshare", "--mount", "--propagation", "private", "sh", "-c", script, &file];
        words.map(str::to_owned).to_vec()
    }

    /// Delays every response from now on.
    pub fn set_delay_ms(&self, delay_ms: u64) {
        self.delay_ms.store(delay_ms, Ordering::Relaxed);
    }
}

fn respond(query: &[u8], address_of: fn(u8) -> Ipv4Addr) -> Option<Vec<u8>> {
    let (header, body) = query.split_at_checked(HEADER_BYTES)?;
    let name_bytes = body.iter().position(|byte| *byte == 0)? + 1;
    let question = body.get(..name_bytes + TYPE_A.len())?;
    let node = match question {
        [2, b'n', digit @ b'1'..=b'9', ..] if question.ends_with(&TYPE_A) => Some(digit - b'0'),
        _ => None,
    };

    let record_counts = [0, u8::from(node.is_some()), 0, 0, 0, 0];
    let mut response = [&header[..2], &RESPONSE_FLAGS, &record_counts, question].concat();
    if let Some(node) = node {
        response.extend(RECORD_START);
        response.extend(address_of(node).octets());
    }
    Some(response)
}
