//! Finds the process that owns one end of a loopback connection.
//!
//! It queries the kernel for the single socket. Reading the full socket table takes 15 ms. Doing
//! that per connection causes request timeouts, which cause more connections, until the machine is
//! saturated.

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};
use std::fs;
use std::path::Path;

/// The Linux netlink message type `SOCK_DIAG_BY_FAMILY`, used by both the request and the response
/// of a socket lookup.
const OF_SOCKET: [u8; 2] = 20_u16.to_ne_bytes();

/// The inode of the socket with local port `from` and remote port `to`, as text.
pub(super) fn socket_inode(from: u16, to: u16) -> Option<String> {
    asked(from, to).or_else(|| listed(from, to))
}

/// Looks up a loopback socket's inode by its ports with `sock_diag(7)`, which also finds a JVM's
/// IPv6 sockets.
fn asked(from: u16, to: u16) -> Option<String> {
    let address = (u128::from(std::net::Ipv4Addr::LOCALHOST.to_bits()) << 96).to_be_bytes();
    let question = [
        &72_u32.to_ne_bytes()[..], // its length
        &OF_SOCKET,
        &1_u16.to_ne_bytes(), // a request
        &[0; 8],              // its number and sender
        &[2, 6, 0, 0],        // IPv4, TCP, no details
        &[0xff; 4],           // in any state
        &from.to_be_bytes(),
        &to.to_be_bytes(),
        &address,
        &address,
        &[0; 4],    // on any interface
        &[0xff; 8], // without a cookie
    ];
    let (family, protocol) = (AddressFamily::NETLINK, Some(netlink::SOCK_DIAG));
    let kernel =
        rustix::net::socket_with(family, SocketType::DGRAM, SocketFlags::CLOEXEC, protocol).ok()?;
    rustix::net::send(&kernel, &question.concat(), SendFlags::empty()).ok()?;
    // The inode is the last field of the response's fixed part.
    let mut answer = [0; 88];
    rustix::net::recv(&kernel, &mut answer, RecvFlags::empty()).ok()?;
    let inode = u32::from_ne_bytes(*answer.last_chunk()?);
    (answer[4..6] == OF_SOCKET).then(|| inode.to_string())
}

/// Looks up a loopback socket's inode by its ports in the kernel's full socket table, for kernels
/// without `sock_diag`.
fn listed(from: u16, to: u16) -> Option<String> {
    // A JVM uses IPv6 sockets, whose mapped addresses end with the IPv4 address.
    let wanted = [from, to].map(|port| format!("0100007F:{port:04X}"));
    ["/proc/net/tcp", "/proc/net/tcp6"].iter().find_map(|table| {
        let text = fs::read_to_string(table).ok()?;
        text.lines().find_map(|line| {
            let columns: Vec<&str> = line.split_whitespace().collect();
            let ends = columns.get(1..3)?;
            let is_it = ends.iter().zip(&wanted).all(|(end, wanted)| end.ends_with(wanted));
            columns.get(9).filter(|_| is_it).map(|inode| (*inode).to_owned())
        })
    })
}

pub(super) fn owns_socket(pid: u32, inode: &str) -> bool {
    let wanted = format!("socket:[{inode}]");
    let folder = Path::new("/proc").join(pid.to_string()).join("fd");
    let mut entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.any(|entry| fs::read_link(entry.path()).is_ok_and(|link| link == Path::new(&wanted)))
}
