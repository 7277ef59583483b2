//! The floor: a broker that does only the work that durability requires, as the machine's bound.
//!
//! One thread reads from every ready connection, verifies each batch's checksum and appends the
//! batch to its segment. It then writes the whole round to the journal, and responds. The floor
//! holds one topic, and has no index, producer state, Fetch or recovery. It listens on loopback.

mod journal;
mod requests;
mod storage;

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::PathBuf;

use clap::Args;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::io::retry_on_intr;

use self::requests::Broker;
use self::storage::Storage;
pub(crate) use self::storage::{BUFFERED, UNSYNCED};

/// The size of a connection's input buffer, and so the limit of a request. librdkafka's default
/// limit is 1 MB.
const INPUT_BYTES: usize = 2 << 20;

/// The size of each half of the journal.
const JOURNAL_HALF_BYTES: usize = 64 << 20;

/// The epoll key of the listener. Connections count from 1.
const LISTENER: u64 = 0;

/// `keld-bench floor`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[arg(long)]
    port: u16,
    /// Directory for the journal and the segments
    #[arg(long)]
    directory: PathBuf,
}

struct Connection {
    /// It blocks, but is read only when ready, and responses are far smaller than its buffer.
    stream: TcpStream,
    input: Vec<u8>,
    filled: usize,
    /// The responses of the current round.
    output: Vec<u8>,
}

/// Serves until the process is killed.
pub(crate) fn run(arguments: Arguments) -> anyhow::Result<()> {
    let storage = Storage::create(arguments.directory, JOURNAL_HALF_BYTES)?;
    let mut broker = Broker { storage, port: arguments.port };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, arguments.port))?;
    let poller = epoll::create(CreateFlags::CLOEXEC)?;
    epoll::add(&poller, &listener, EventData::new_u64(LISTENER), EventFlags::IN)?;

    let mut connections = BTreeMap::new();
    let mut last_key = LISTENER;
    let mut events = [Event { flags: EventFlags::empty(), data: EventData::new_u64(0) }; 256];
    loop {
        let count = retry_on_intr(|| epoll::wait(&poller, &mut events[..], None))?;
        let keys = events[..count].iter().map(|event| event.data.u64());

        for key in keys.clone() {
            if key == LISTENER {
                let connection = Connection::accept(&listener)?;
                last_key += 1;
                let data = EventData::new_u64(last_key);
                epoll::add(&poller, &connection.stream, data, EventFlags::IN)?;
                connections.insert(last_key, connection);
            } else if broker.storage.has_room(INPUT_BYTES)
                && let Some(connection) = connections.get_mut(&key)
                && !connection.receive(&mut broker)?
            {
                connections.remove(&key);
            }
        }

        broker.storage.commit()?;
        for key in keys {
            if connections.get_mut(&key).is_some_and(|connection| connection.respond().is_err()) {
                connections.remove(&key);
            }
        }
        // The clients prepare their next requests meanwhile.
        broker.storage.write_full_buffers()?;
    }
}

impl Connection {
    fn accept(listener: &TcpListener) -> anyhow::Result<Self> {
        let (stream, _) = listener.accept()?;
        stream.set_nodelay(true)?;
        Ok(Self { stream, input: vec![0; INPUT_BYTES], filled: 0, output: Vec::new() })
    }

    /// Reads once and handles the complete requests. Returns whether the connection stays open.
    fn receive(&mut self, broker: &mut Broker) -> anyhow::Result<bool> {
        match self.stream.read(&mut self.input[self.filled..]) {
            Ok(0) | Err(_) => return Ok(false),
            Ok(count) => self.filled += count,
        }

        let mut rest = &self.input[..self.filled];
        while let Some((prefix, body)) = rest.split_first_chunk()
            && let Some((request, next)) =
                body.split_at_checked(usize::try_from(u32::from_be_bytes(*prefix))?)
        {
            broker.handle(request, &mut self.output)?;
            rest = next;
        }

        let handled = self.filled - rest.len();
        if handled > 0 {
            self.input.copy_within(handled..self.filled, 0);
            self.filled -= handled;
        }
        Ok(true)
    }

    fn respond(&mut self) -> std::io::Result<()> {
        self.stream.write_all(&self.output)?;
        self.output.clear();
        Ok(())
    }
}

#[cfg(test)]
mod tests;
