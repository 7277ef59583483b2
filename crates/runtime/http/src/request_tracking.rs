//! Tells a connection's [`Activity`] when its requests begin and end, times out a request body
//! that stops arriving, and gives each request its lease on the memory for bodies.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{ConnectInfo, Request, State};
use axum::middleware::Next;
use axum::response::Response;
use hyper::body::{Frame, SizeHint};
use keld_env::{BoxFuture, Clock};

use crate::body_memory::{BodyLease, BodyMemory};
use crate::connection_info::Peer;
use crate::connection_limits::Activity;

/// The number of bytes of a request body that restart the receive timeout, as on Kafka listeners.
const PROGRESS_BYTES: usize = 64 * 1024;

type PolledFrame = Poll<Option<Result<Frame<Bytes>, axum::Error>>>;

/// Middleware that counts a request as in progress until its response body is dropped.
pub(crate) async fn track(
    State((clock, memory)): State<(Arc<dyn Clock>, Arc<BodyMemory>)>,
    mut request: Request,
    next: Next,
) -> Response {
    let peer = request.extensions().get::<ConnectInfo<Peer>>();
    let Some(activity) = peer.and_then(|peer| peer.activity.clone()) else {
        return next.run(request).await;
    };

    let lease = Arc::new(BodyLease::new(memory, activity.limits.body_memory_bytes));
    request.extensions_mut().insert(Arc::clone(&lease));

    let timeout = activity.limits.receive_timeout;
    activity.begin_request();
    let in_progress = InProgress { activity, clock: Arc::clone(&clock) };
    let request =
        request.map(|body| Body::new(RequestBody { body, clock, timeout, timer: None, bytes: 0 }));
    let response = next.run(request).await;
    lease.release();
    response.map(|body| Body::new(ResponseBody { body, _in_progress: in_progress }))
}

struct InProgress {
    activity: Arc<Activity>,
    clock: Arc<dyn Clock>,
}

impl Drop for InProgress {
    fn drop(&mut self) {
        self.activity.end_request(self.clock.monotonic());
    }
}

struct RequestBody {
    body: Body,
    clock: Arc<dyn Clock>,
    timeout: Duration,
    /// Starts when the handler first waits, so that its own delays do not count.
    timer: Option<BoxFuture<()>>,
    /// The bytes received since the timer started.
    bytes: usize,
}

impl HttpBody for RequestBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> PolledFrame {
        let Self { body, clock, timeout, timer, bytes } = self.get_mut();
        if let Poll::Ready(frame) = Pin::new(body).poll_frame(context) {
            let data = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref());
            *bytes += data.map_or(0, Bytes::len);
            if *bytes >= PROGRESS_BYTES {
                *bytes = 0;
                *timer = None;
            }
            return Poll::Ready(frame);
        }

        let running = timer.get_or_insert_with(|| clock.sleep_until(clock.monotonic() + *timeout));
        ready!(running.as_mut().poll(context));
        *timer = None;
        Poll::Ready(Some(Err(axum::Error::new(io::Error::from(io::ErrorKind::TimedOut)))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

struct ResponseBody {
    body: Body,
    _in_progress: InProgress,
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> PolledFrame {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
