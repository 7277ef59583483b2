//! Migration of consumer connections between worker threads, on real sockets.

use bytes::Bytes;
use keld_env::os::OsRuntime;
use keld_env::{Address, Spawn};
use keld_net::{HandlerResponse, Limits, ListenerSpec, Outcome, RequestHandler, Server, Session};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;

const PRODUCE: u8 = 0;
const FETCH: u8 = 1;

/// Responds with the index of the handling worker, either immediately or after a wakeup from worker
/// 1.
struct WorkerReporter(Arc<dyn Spawn>);

impl RequestHandler for WorkerReporter {
    fn handle(&self, _session: &mut Session, frame: Bytes) -> HandlerResponse {
        let worker = u8::try_from(self.0.worker().unwrap()).unwrap();
        let reply = move || Outcome::Reply(Bytes::from(vec![worker]).into());
        if frame[2] == 0 {
            return HandlerResponse::Now(reply());
        }
        let (wake, mut woken) = tokio::sync::oneshot::channel();
        let mut first = Some((Arc::clone(&self.0), wake));
        HandlerResponse::Later(Box::pin(std::future::poll_fn(move |context| {
            // Poll first, so that a waker is registered before the other worker sends.
            let polled = std::pin::Pin::new(&mut woken).poll(context);
            if let Some((spawn, wake)) = first.take() {
                spawn.spawn_on(1, "wake", Box::pin(async { wake.send(()).unwrap() }));
            }
            if polled.is_ready() { Poll::Ready(reply()) } else { Poll::Pending }
        })))
    }
}

#[test]
fn a_consumer_connection_moves_to_the_worker_that_wakes_it_and_loses_no_request() {
    let runtime = OsRuntime::start(2, 1).unwrap();
    let env = runtime.env();
    let bind = async move {
        let address = Address { host: "127.0.0.1".to_owned(), port: 0 };
        let listeners = [ListenerSpec { name: "PLAINTEXT".into(), address }];
        let handler = Arc::new(WorkerReporter(Arc::clone(&env.spawn)));
        let server = Server::bind(&env, &listeners, Limits::default(), handler).await.unwrap();
        server.start(|_| true);
        server
    };
    let server = runtime.block_on(bind).unwrap();
    let mut stream = TcpStream::connect(server.bound()[0].address).unwrap();
    // Sends `count` requests, ten at a time, and returns the workers that handled them.
    let mut workers_of = |key: u8, waits: bool, count: usize| {
        let mut workers = Vec::new();
        while workers.len() < count {
            stream.write_all(&[0, 0, 0, 3, 0, key, u8::from(waits)].repeat(10)).unwrap();
            let mut answers = [0; 50];
            stream.read_exact(&mut answers).unwrap();
            workers.extend(answers.chunks(5).map(|answer| answer[4]));
        }
        workers.dedup();
        workers
    };
    assert_eq!(workers_of(PRODUCE, true, 100), [0], "who writes stays");
    assert_eq!(workers_of(FETCH, false, 100), [0]);
    // A wakeup that is late, or recorded after its response, does not count.
    let moved = (0..1_000).find(|_| workers_of(FETCH, true, 10) == [1]);
    assert!(moved.is_some_and(|tens| tens >= 3), "{moved:?}");
    assert_eq!(workers_of(FETCH, false, 100), [1, 0], "who need not wait goes home");
    assert_eq!(server.stats().open_connections.load(Ordering::SeqCst), 1);
}
