//! File descriptor shortage: idle connections are closed and active ones stay open.

use crate::server::{Client, OTHER, World, request, world_on};
use bytes::BytesMut;
use keld_env::{Address, BoxFuture, Clock, Env, File, Listener, Network, Stream};
use keld_net::Limits;
use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

/// The process's open file limit in these tests. The server reserves one eighth of it for uses
/// other than connections.
const MAX: usize = 64;

/// Descriptor numbers in use. The lowest free one is assigned next.
type Numbers = Arc<Mutex<BTreeSet<usize>>>;

#[derive(Debug)]
struct Few<T> {
    inner: T,
    numbers: Numbers,
}

#[derive(Debug)]
struct Numbered {
    stream: Box<dyn Stream>,
    number: usize,
    numbers: Numbers,
}

impl Drop for Numbered {
    fn drop(&mut self) {
        self.numbers.lock().unwrap().remove(&self.number);
    }
}

impl Network for Few<Arc<dyn Network>> {
    fn listen(&self, address: Address, backlog: u32) -> BoxFuture<io::Result<Box<dyn Listener>>> {
        let (listening, numbers) = (self.inner.listen(address, backlog), Arc::clone(&self.numbers));
        Box::pin(async move {
            Ok(Box::new(Few { inner: listening.await?, numbers }) as Box<dyn Listener>)
        })
    }

    fn connect(&self, address: Address) -> BoxFuture<io::Result<Box<dyn Stream>>> {
        self.inner.connect(address)
    }
}

impl Listener for Few<Box<dyn Listener>> {
    fn local_address(&self) -> SocketAddr {
        self.inner.local_address()
    }

    fn poll_accept(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<(Box<dyn Stream>, SocketAddr)>> {
        self.inner.poll_accept(context).map_ok(|(stream, peer)| {
            let mut held = self.numbers.lock().unwrap();
            let number = (0..).find(|number| !held.contains(number)).unwrap();
            held.insert(number);
            let numbers = Arc::clone(&self.numbers);
            (Box::new(Numbered { stream, number, numbers }) as Box<dyn Stream>, peer)
        })
    }
}

impl Stream for Numbered {
    fn poll_read(&mut self, context: &mut Context<'_>, to: &mut [u8]) -> Poll<io::Result<usize>> {
        self.stream.poll_read(context, to)
    }

    fn poll_read_buf(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut BytesMut,
        limit: usize,
    ) -> Poll<io::Result<usize>> {
        self.stream.poll_read_buf(context, buffer, limit)
    }

    fn poll_write(
        &mut self,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream.poll_write(context, slices)
    }

    fn poll_send_file(
        &mut self,
        context: &mut Context<'_>,
        file: &Arc<dyn File>,
        position: u64,
        length: usize,
    ) -> Poll<io::Result<usize>> {
        self.stream.poll_send_file(context, file, position, length)
    }

    fn descriptor_number(&self) -> Option<usize> {
        Some(self.number)
    }

    fn poll_shutdown(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.poll_shutdown(context)
    }
}

/// Starts a test server with a low open file limit. Also returns the set of file descriptor numbers
/// in use.
fn world() -> (World, Numbers) {
    let numbers = Numbers::default();
    let seen = |env: &Env| {
        let network = Few { inner: Arc::clone(&env.network), numbers: Arc::clone(&numbers) };
        Env { network: Arc::new(network), ..env.clone() }
    };
    let world = world_on(Limits::default(), |node| node.disk().set_open_files_max(MAX), seen);
    (world, numbers)
}

async fn asks(client: &mut Client) -> bool {
    client.send(&request(OTHER, b'n', 1)).await;
    client.answer().await.is_some()
}

#[test]
fn connections_respect_the_descriptor_reserve_and_idle_ones_are_evicted() {
    let (world, numbers) = world();
    let (env, clock) = (world.client.env().clone(), world.simulation.clock().clone());
    let stats = world.server.stats();
    let talk = async move {
        let wait = |seconds| clock.sleep_until(clock.monotonic() + Duration::from_secs(seconds));
        let mut busy = Client::connect(&env).await;
        assert!(asks(&mut busy).await);
        // A client leaks connections in a burst, so none has been idle for long.
        let mut leaked = Vec::new();
        for _ in 0..2 * MAX {
            leaked.push(Client::connect(&env).await);
        }
        wait(1).await;
        assert_eq!(numbers.lock().unwrap().len(), MAX - MAX / 8, "the last eighth is for others");
        assert!(stats.refused_connections.load(Ordering::Relaxed) > 0);
        assert!(asks(&mut busy).await);
        wait(6).await;
        assert!(asks(&mut busy).await);
        // An active client replaces an idle connection.
        let mut others = Vec::new();
        for _ in 0..10 {
            let mut other = Client::connect(&env).await;
            assert!(asks(&mut other).await);
            others.push(other);
            assert!(numbers.lock().unwrap().len() < MAX, "there is always one to open a log with");
        }
        assert!(asks(&mut busy).await);
        // The leaking client exits and its descriptors are freed.
        drop(leaked);
        wait(1).await;
        assert_eq!(numbers.lock().unwrap().len(), 11);
        for client in &mut others {
            assert!(asks(client).await);
        }
    };
    world.simulation.run(&world.client, talk).unwrap();
}
