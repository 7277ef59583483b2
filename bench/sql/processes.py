"""Child processes of the benchmark: their lifetime, CPU time and memory."""

import re
import select
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

# The longest wait for any single step. It is also a transaction timeout, which the broker limits to 900 s.
TIMEOUT_S = 600


class BenchmarkError(Exception):
    """A program failed or returned a wrong result, so the measure has no figures."""


class MissingProgramError(BenchmarkError):
    """A program that the measure needs is not installed."""


@dataclass(frozen=True)
class Process:
    """A running server. Its standard error goes to the file `log`."""

    child: subprocess.Popen[bytes]
    log: Path

    def cpu_s(self) -> float:
        return sum(map(cpu_s, self.pids()))

    def pids(self) -> list[int]:
        """The IDs of the server and its children. `keld-sql` runs its queries in a child."""
        found = [self.child.pid]
        for stat in Path("/proc").glob("[0-9]*/stat"):
            # A process can end between the listing and the read.
            with suppress(FileNotFoundError, ProcessLookupError):
                if int(stat.read_text().rpartition(")")[2].split()[1]) == self.child.pid:
                    found.append(int(stat.parent.name))
        return found

    def peak_rss_mb(self) -> float:
        """The peak of the server's largest process."""
        statuses = [Path(f"/proc/{pid}/status").read_text() for pid in self.pids()]
        return max(int(status.partition("VmHWM:")[2].split()[0]) for status in statuses) * 1024 / 1e6

    def check_running(self) -> None:
        if self.child.poll() is not None:
            raise BenchmarkError(f"{self.log.stem} exited: {self.log.read_text()[-4000:]}")

    def address(self) -> str:
        """Waits for the first loopback address that the server prints."""
        assert self.child.stdout is not None
        while select.select([self.child.stdout], [], [], TIMEOUT_S)[0]:
            line = self.child.stdout.readline().decode()
            if found := re.search(r"(127\.0\.0\.1|localhost):\d+", line):
                return found[0]
            if not line:
                break
        raise BenchmarkError(f"{self.log.stem} printed no address: {self.log.read_text()[-4000:]}")


def cpu_s(pid: int) -> float:
    """User and system time of all threads of a process, including those that have ended.

    `/proc` counts in steps of 10 ms, so this reads the clock that `clock_getcpuclockid` returns on Linux.
    """
    return time.clock_gettime(~pid << 3 | 2)


@contextmanager
def start(command: Sequence[str | Path], log: Path) -> Iterator[Process]:
    """Starts a server, and kills it when the block ends."""
    with (
        log.open("wb") as errors,
        subprocess.Popen(command, bufsize=0, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors) as child,
    ):
        try:
            yield Process(child, log)
        finally:
            child.kill()


def run(command: Sequence[str | Path]) -> str:
    """Runs a command to its end, and returns its standard output."""
    done = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
    )
    if done.returncode != 0:
        raise BenchmarkError(f"{Path(command[0]).name} failed: {done.stderr.strip()}")
    return done.stdout


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as unused:
        return int(unused.getsockname()[1])


def wait_until(what: str, condition: Callable[[], bool], timeout_s: int = TIMEOUT_S, interval_s: float = 0.2) -> None:
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline:
            raise BenchmarkError(f"timed out after {timeout_s} s waiting for {what}")
        time.sleep(interval_s)


def progress(message: str) -> None:
    print(f"{time.strftime('%H:%M:%S')}  {message}", file=sys.stderr, flush=True)
