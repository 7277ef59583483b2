//! A proxy that lets only a number of a client's changing requests reach the broker.

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

/// The API keys of Produce, OffsetCommit, CreateTopics, DeleteTopics, DeleteRecords, AlterConfigs,
/// CreatePartitions, DeleteGroups, IncrementalAlterConfigs and OffsetDelete.
const CHANGING: [u8; 10] = [0, 8, 19, 20, 21, 33, 37, 42, 44, 47];

/// The position of the client ID in a request, after its length, key, version, correlation ID and
/// the ID's own length.
const CLIENT_ID_AT: usize = 14;

pub(super) struct Budget {
    allowed: usize,
    pub(super) sent: usize,
    /// Whether a request was held back. All earlier ones have their responses by then.
    pub(super) is_cut: bool,
}

type Budgets = Arc<Mutex<BTreeMap<String, Arc<Mutex<Budget>>>>>;

pub(super) struct RequestGate {
    listener: TcpListener,
    budgets: Budgets,
}

impl RequestGate {
    pub(super) fn bind() -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        Self { listener, budgets: Budgets::default() }
    }

    pub(super) fn address(&self) -> String {
        self.listener.local_addr().expect("an address").to_string()
    }

    /// Serves connections until the test process ends.
    pub(super) fn forward_to(&self, broker: &str) {
        let listener = self.listener.try_clone().expect("a listener");
        let budgets = Arc::clone(&self.budgets);
        let broker = broker.to_owned();
        let accept = move || {
            for client in listener.incoming().flatten() {
                let (budgets, broker) = (Arc::clone(&budgets), broker.clone());
                // An error means that one side has closed the connection.
                let serve = move || forward(client, &broker, &budgets).ok();
                thread::Builder::new().spawn(serve).expect("a thread");
            }
        };
        thread::Builder::new().spawn(accept).expect("a thread");
    }

    /// Limits the clients whose ID starts with `client_id`.
    pub(super) fn limit(&self, client_id: &str, allowed: usize) -> Arc<Mutex<Budget>> {
        let budget = Arc::new(Mutex::new(Budget { allowed, sent: 0, is_cut: false }));
        self.budgets.lock().expect("no panic").insert(client_id.to_owned(), Arc::clone(&budget));
        budget
    }
}

fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = length.to_vec();
    frame.resize(4 + u32::from_be_bytes(length) as usize, 0);
    stream.read_exact(&mut frame[4..])?;
    Ok(frame)
}

fn forward(mut client: TcpStream, broker: &str, budgets: &Budgets) -> io::Result<()> {
    let mut broker = TcpStream::connect(broker)?;
    client.set_nodelay(true)?;
    broker.set_nodelay(true)?;
    loop {
        let request = read_frame(&mut client)?;
        let budget = {
            let budgets = budgets.lock().expect("no panic");
            let own =
                budgets.iter().find(|(id, _)| request[CLIENT_ID_AT..].starts_with(id.as_bytes()));
            own.filter(|_| CHANGING.contains(&request[5])).map(|(_, budget)| Arc::clone(budget))
        };

        // The lock is held until the response has come.
        let mut locked = budget.as_ref().map(|budget| budget.lock().expect("no panic"));
        if let Some(budget) = &mut locked {
            if budget.sent == budget.allowed {
                budget.is_cut = true;
                return Ok(());
            }
            budget.sent += 1;
        }
        broker.write_all(&request)?;
        client.write_all(&read_frame(&mut broker)?)?;
    }
}
