//! Readiness notifications for systemd (`Type=notify`): one datagram to the socket in
//! `NOTIFY_SOCKET`.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use keld_env::os::platform::abstract_socket;

/// A service state that the node reports to systemd.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum State {
    /// The node serves clients.
    Ready,
    Stopping,
}

/// Reports the node's state to systemd. Does nothing if `NOTIFY_SOCKET` is not set.
pub(crate) fn report(state: State) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty()) else {
        return;
    };
    let line = match state {
        State::Ready => "READY=1",
        State::Stopping => "STOPPING=1",
    };
    if let Err(error) = send(&socket, line) {
        tracing::warn!(%error, "cannot send {line} to systemd's NOTIFY_SOCKET");
    }
}

fn send(socket: &OsStr, line: &str) -> io::Result<()> {
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => abstract_socket(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(line.as_bytes(), &address).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notifies_path_and_abstract_sockets() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join("notify");
        let name = format!("keld-notify-{}", std::process::id());
        let unnamed = abstract_socket(name.as_bytes()).expect("a name");
        for (socket, given) in [
            (UnixDatagram::bind(&path), path.into_os_string()),
            (UnixDatagram::bind_addr(&unnamed), format!("@{name}").into()),
        ] {
            let socket = socket.expect("a socket");
            send(&given, "READY=1").expect("sent");
            let mut line = [0; 20];
            let length = socket.recv(&mut line).expect("received");
            assert_eq!(&line[..length], b"READY=1");
        }
        assert!(send(OsStr::new("/nowhere/at/all"), "READY=1").is_err());
    }
}
