//! Stalled clients that hold memory or handshake slots must not starve other clients.

use crate::server::{Client, OTHER, World, request, world};
use keld_env::{BoxFuture, Clock};
use keld_net::{ConnectionHandshake, Limits, PendingConnection, ServerStats};
use keld_types::Principal;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::ready;
use std::time::Duration;

const MEMORY: usize = 1 << 20;

fn limits() -> Limits {
    Limits { memory_bytes_max: MEMORY, request_bytes_max: MEMORY, ..Limits::default() }
}

/// A request that the server echoes back.
fn echo(length: usize) -> Vec<u8> {
    let mut body = request(OTHER, b'e', 1);
    body.resize(length, 7);
    body
}

fn held(stats: &ServerStats) -> usize {
    stats.request_memory_bytes.load(Ordering::Relaxed)
}

#[test]
fn stalled_requests_are_evicted_to_free_memory_for_active_ones() {
    let world = world(limits());
    let (env, clock) = (world.client.env().clone(), world.simulation.clock().clone());
    let stats = world.server.stats();
    let talk = async move {
        // Each client announces 900 KB and sends 50 KB. Together they exceed the pool.
        let mut slow = Vec::new();
        for _ in 0..60 {
            let mut client = Client::connect(&env).await;
            let mut begun = 900_000_i32.to_be_bytes().to_vec();
            begun.resize(50_000, 7);
            client.send_raw(&begun).await.unwrap();
            slow.push(client);
        }
        let begun = clock.monotonic();
        let mut quick = Client::connect(&env).await;
        let mut longest = Duration::ZERO;
        for length in [4, 10_000, 300_000, 4, 300_000, 10_000] {
            let asked = clock.monotonic();
            quick.send(&echo(length)).await;
            assert_eq!(quick.answer().await.unwrap().len(), length);
            assert!(held(&stats) <= MEMORY, "{} bytes held", held(&stats));
            if length <= 10_000 {
                longest = longest.max(clock.monotonic() - asked);
            }
        }
        let took = clock.monotonic() - begun;
        drop(slow);
        let gave_way = stats.gave_way.load(Ordering::Relaxed);
        (longest, took, gave_way)
    };
    let (longest, took, gave_way) = world.simulation.run(&world.client, talk).unwrap();
    assert!(longest < Duration::from_millis(10), "short requests wait for nobody: {longest:?}");
    assert!(took < Duration::from_secs(15), "{took:?}");
    assert!(gave_way >= 10, "{gave_way} gave way");
}

#[test]
fn total_memory_of_unread_responses_is_bounded() {
    let world = world(limits());
    let (env, clock) = (world.client.env().clone(), world.simulation.clock().clone());
    let stats = world.server.stats();
    let talk = async move {
        let mut deaf = Vec::new();
        for _ in 0..60 {
            let mut client = Client::connect(&env).await;
            for _ in 0..4 {
                client.send(&echo(60_000)).await;
            }
            deaf.push(client);
        }
        clock.sleep_until(clock.monotonic() + Duration::from_secs(7)).await;
        let after = held(&stats);
        let mut quick = Client::connect(&env).await;
        quick.send(&echo(300_000)).await;
        assert_eq!(quick.answer().await.unwrap().len(), 300_000);
        // A client that reads its responses gets all of them.
        let mut reader = Client::connect(&env).await;
        for _ in 0..4 {
            reader.send(&echo(60_000)).await;
        }
        for _ in 0..4 {
            assert_eq!(reader.answer().await.unwrap().len(), 60_000);
        }
        drop(deaf);
        clock.sleep_until(clock.monotonic() + Duration::from_secs(7)).await;
        (after, held(&stats))
    };
    let (after, at_last) = world.simulation.run(&world.client, talk).unwrap();
    assert!(after <= MEMORY, "{after} bytes held");
    assert_eq!(at_last, 0, "nothing is held for quiet connections");
}

#[test]
fn the_receive_timeout_closes_only_connections_below_the_minimum_rate() {
    let receive = Duration::from_secs(30);
    let world = world(Limits { receive, ..Limits::default() });
    let (env, clock) = (world.client.env().clone(), world.simulation.clock().clone());
    let stats = world.server.stats();
    let talk = async move {
        let (mut slow, mut steady) = (Client::connect(&env).await, Client::connect(&env).await);
        let begun = clock.monotonic();
        let mut rest = 600_000_i32.to_be_bytes().to_vec();
        rest.extend(echo(600_000));
        slow.send_raw(&rest[..8]).await.unwrap();
        let mut is_open = true;
        // 8 KB per second is fast enough. One byte per second is not.
        for piece in rest.chunks(8_000) {
            steady.send_raw(piece).await.unwrap();
            is_open &= slow.send_raw(&[7]).await.is_ok();
            clock.sleep_until(clock.monotonic() + Duration::from_secs(1)).await;
        }
        assert_eq!(steady.answer().await.unwrap().len(), 600_000);
        assert!(clock.monotonic() - begun > receive * 2);
        is_open
    };
    assert!(!world.simulation.run(&world.client, talk).unwrap(), "the slow one was closed");
    assert_eq!(stats.late_requests.load(Ordering::Relaxed), 1);
}

/// Reads one byte and authenticates the client as the user with that number.
#[derive(Debug)]
struct OneByteHandshake;

impl ConnectionHandshake for OneByteHandshake {
    fn enter(self: Arc<Self>, arrival: PendingConnection) -> BoxFuture<Option<PendingConnection>> {
        Box::pin(async move {
            let PendingConnection { mut stream, mut session, handler, mut receive, mut account } =
                arrival;
            let mut user = [0];
            if poll_fn(|context| stream.poll_read(context, &mut user)).await.ok()? == 0 {
                return None;
            }
            // The memory account already applies before authentication.
            let room = poll_fn(|context| {
                let (_, room) = ready!(account.poll_room(&mut receive, context));
                std::task::Poll::Ready(room)
            });
            assert!(room.await > 0);
            session.principal = Principal::new("User", user[0].to_string());
            Some(PendingConnection { stream, session, handler, receive, account })
        })
    }
}

fn guarded(limits: Limits) -> World {
    let world = world(limits);
    world.server.set_authenticator("PLAINTEXT", Arc::new(OneByteHandshake));
    world
}

#[test]
fn stalled_handshakes_are_limited_and_evicted_for_new_clients() {
    let world = guarded(Limits { handshakes_max: 10, ..Limits::default() });
    let (env, clock) = (world.client.env().clone(), world.simulation.clock().clone());
    let stats = world.server.stats();
    let most = AtomicUsize::new(0);
    let talk = async move {
        let wait = |ms| clock.sleep_until(clock.monotonic() + Duration::from_millis(ms));
        let mut served = Client::connect(&env).await;
        served.send_raw(&[1]).await.unwrap();
        served.send(&request(OTHER, b'n', 1)).await;
        assert_eq!(served.answer().await.unwrap(), [1]);
        let mut half = Vec::new();
        for _ in 0..100 {
            half.push(Client::connect(&env).await);
            wait(20).await;
            most.fetch_max(stats.handshakes.load(Ordering::Relaxed), Ordering::Relaxed);
        }
        wait(1_000).await;
        for _ in 0..5 {
            let mut client = Client::connect(&env).await;
            client.send_raw(&[2]).await.unwrap();
            client.send(&request(OTHER, b'n', 1)).await;
            assert_eq!(client.answer().await.unwrap(), [1]);
        }
        served.send(&request(OTHER, b'n', 2)).await;
        assert_eq!(served.answer().await.unwrap(), [2]);
        wait(11_000).await;
        assert_eq!(stats.handshakes.load(Ordering::Relaxed), 0, "they have ten seconds");
        most.into_inner()
    };
    assert_eq!(world.simulation.run(&world.client, talk).unwrap(), 10);
}

#[test]
fn the_per_principal_connection_limit_is_enforced() {
    let world = guarded(Limits { connections_per_principal_max: 2, ..Limits::default() });
    let (env, clock) = (world.client.env().clone(), world.simulation.clock().clone());
    let talk = async move {
        let mut open = Vec::new();
        for (user, is_served) in [(1, true), (1, true), (1, false), (2, true)] {
            let mut client = Client::connect(&env).await;
            client.send_raw(&[user]).await.unwrap();
            client.send(&request(OTHER, b'n', user)).await;
            assert_eq!(client.answer().await.is_some(), is_served, "user {user}");
            open.push(client);
        }
        drop(open);
        clock.sleep_until(clock.monotonic() + Duration::from_secs(1)).await;
        let mut client = Client::connect(&env).await;
        client.send_raw(&[1]).await.unwrap();
        client.send(&request(OTHER, b'n', 9)).await;
        assert_eq!(client.answer().await.unwrap(), [9]);
    };
    world.simulation.run(&world.client, talk).unwrap();
}
