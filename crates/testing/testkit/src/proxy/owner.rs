//! Whose socket one end of a connection on the loopback is.
//!
//! The kernel is asked for that one socket. Its table of all takes 15 ms to read; done for each connection,
//! that makes requests time out, which makes more connections, until the machine does nothing else.

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};
use std::fs;
use std::path::Path;

/// `SOCK_DIAG_BY_FAMILY`, the kind of both question and answer.
const OF_SOCKET: [u8; 2] = 20_u16.to_ne_bytes();

/// The inode, in text, of the socket at this end of the connection between two local ports.
pub(super) fn socket_inode(from: u16, to: u16) -> Option<String> {
    asked(from, to).or_else(|| listed(from, to))
}

/// By `sock_diag(7)`, which finds a JVM's sockets of IPv6, too.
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
    // The inode is the last of what every answer has.
    let mut answer = [0; 88];
    rustix::net::recv(&kernel, &mut answer, RecvFlags::empty()).ok()?;
    let inode = u32::from_ne_bytes(*answer.last_chunk()?);
    (answer[4..6] == OF_SOCKET).then(|| inode.to_string())
}

/// From the table, for kernels that cannot be asked.
fn listed(from: u16, to: u16) -> Option<String> {
    // A JVM's sockets are of IPv6, with the same address at the end.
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
