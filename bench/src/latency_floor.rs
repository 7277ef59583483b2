//! Measures the lowest latency that any broker can reach on this machine if it acknowledges after a
//! disk write. That is one loopback round trip plus one synchronous write to a preallocated file.

use std::io::{IoSlice, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use keld_env::os::OsDisk;
use keld_env::{DIRECT_BLOCK_BYTES, Disk as _, OpenMode};

use crate::metric::Metrics;
use crate::server_process::now;

/// The number of loopback round trips, and of small durable writes, that are timed to get the
/// median latency of each.
const SAMPLES: usize = 1_000;

/// The size of a large write: the five batches of 64 KiB that an idempotent producer has in flight.
const LARGE_BYTES: usize = 5 << 16;
const LARGE_SAMPLES: usize = 100;

/// Measures the machine's loopback round trip time (`round_trip_us`), and the latency
/// (`synced_write_us`) and throughput (`synced_mb_s`) of durable writes to the volume of `dir`.
pub(crate) fn measure(dir: &Path) -> anyhow::Result<Metrics> {
    let micros = |time: Duration| time.as_secs_f64() * 1e6;
    let large = synced_write(dir, LARGE_BYTES, LARGE_SAMPLES)?;
    let metrics = [
        ("round_trip_us", micros(round_trip()?)),
        ("synced_write_us", micros(synced_write(dir, DIRECT_BLOCK_BYTES, SAMPLES)?)),
        ("synced_mb_s", LARGE_BYTES as f64 / micros(large)),
    ];
    Ok(metrics.map(|(key, value)| (key.to_owned(), value)).into())
}

/// The median time in which two threads exchange 200 bytes each way over loopback.
fn round_trip() -> anyhow::Result<Duration> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut client = TcpStream::connect(listener.local_addr()?)?;
    let (mut server, _) = listener.accept()?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let mut message = [0; 200];
            while server.read_exact(&mut message).and_then(|()| server.write_all(&message)).is_ok()
            {
            }
        });
        let mut message = [0; 200];
        median(SAMPLES, move |_| {
            client.write_all(&message).and_then(|()| client.read_exact(&mut message))
        })
    })
}

/// Measures the median time of a durable write of `bytes` bytes in `dir`, over `samples` writes.
/// The writes overwrite existing blocks, so the file does not grow.
fn synced_write(dir: &Path, bytes: usize, samples: usize) -> anyhow::Result<Duration> {
    let mut temporary = tempfile::NamedTempFile::new_in(dir)?;
    temporary.write_all(&vec![0; bytes * samples])?;
    temporary.as_file().sync_all()?;
    let file = OsDisk.open(temporary.path(), OpenMode::Synchronous)?;
    let buffer = vec![1; bytes + DIRECT_BLOCK_BYTES];
    let start = buffer.as_ptr().addr().wrapping_neg() % DIRECT_BLOCK_BYTES;
    let aligned = &buffer[start..start + bytes];
    median(samples, |index| file.write_all_at(&mut [IoSlice::new(aligned)], (index * bytes) as u64))
}

fn median(
    samples: usize,
    mut operation: impl FnMut(usize) -> std::io::Result<()>,
) -> anyhow::Result<Duration> {
    let mut times = Vec::with_capacity(samples);
    for index in 0..samples {
        let began = now();
        operation(index)?;
        times.push(began.elapsed());
    }
    times.sort_unstable();
    times.get(samples / 2).copied().context("no samples")
}
