//! Tests of the order in which queued requests are applied.

use super::*;
use futures_util::FutureExt;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::Notify;

/// State shared by the fake Produce requests of these tests: which of them have been processed, and
/// whether the waiting ones may proceed.
#[derive(Default)]
struct World {
    is_open: AtomicBool,
    opened: Notify,
    done: Mutex<Vec<u32>>,
}

struct Request {
    number: u32,
    world: Arc<World>,
}

impl DeferredRequest for Request {
    fn now(&mut self) -> Option<Reply> {
        if !self.world.is_open.load(Ordering::Relaxed) {
            return None;
        }
        self.world.done.lock().unwrap().push(self.number);
        Some(Reply::Nothing)
    }

    fn later(mut self: Box<Self>) -> BoxFuture<Reply> {
        Box::pin(async move {
            loop {
                if let Some(reply) = self.now() {
                    return reply;
                }
                let world = Arc::clone(&self.world);
                world.opened.notified().await;
            }
        })
    }
}

#[test]
fn requests_queued_behind_a_blocked_request_run_in_order_when_it_resumes() {
    let world = Arc::new(World::default());
    let ordering_queues = OrderingQueues::default();
    let send = |number| {
        let request = Request { number, world: Arc::clone(&world) };
        match ordering_queues.of(7).handle(Box::new(request)) {
            Reply::Eventually(answer) => Some(answer),
            _now => None,
        }
    };
    let (mut first, second) = (send(1).unwrap(), send(2).unwrap());
    assert!((&mut first).now_or_never().is_none());
    world.is_open.store(true, Ordering::Relaxed);
    let third = send(3).expect("it must not overtake the second");
    assert!(world.done.lock().unwrap().is_empty());
    world.opened.notify_one();
    assert!(first.now_or_never().is_some());
    assert_eq!(*world.done.lock().unwrap(), [1, 2, 3]);
    assert!(send(4).is_none(), "nobody waits any more");
    assert!(second.now_or_never().is_some() && third.now_or_never().is_some());
    assert_eq!(*world.done.lock().unwrap(), [1, 2, 3, 4]);
    assert!(ordering_queues.of(7).places().by_number.is_empty());
}
