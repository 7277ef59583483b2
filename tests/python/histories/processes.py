"""Child processes, free ports and waiting, for the servers of a run."""

import socket
import subprocess
import time
from contextlib import suppress

# A busy machine can stall for a long time, and only a failure waits this long.
TIMEOUT_SECONDS = 180


class NotYet(Exception):
    """A condition that may become true later."""


class SqlError(NotYet):
    """A client's error, which can mean that a server or a table is not ready."""


def eventually(what, check, interval=0.1):
    """Calls `check` until it no longer raises `NotYet`, and returns its result."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while True:
        try:
            return check()
        except NotYet as reason:
            if time.monotonic() > deadline:
                raise AssertionError(f"timed out until {what}: {reason}") from None
        time.sleep(interval)


def require(condition, reason):
    if not condition:
        raise NotYet(reason)


def run(command, stdin="", **options):
    """Runs a program that must succeed, and returns its output."""
    command = [str(word) for word in command]
    done = subprocess.run(
        command,
        input=stdin,
        capture_output=True,
        text=True,
        check=False,
        timeout=TIMEOUT_SECONDS,
        **options,
    )
    assert done.returncode == 0, f"{' '.join(command)}: {done.stdout}{done.stderr}"
    return done.stdout


class Daemon:
    """A server process that appends its output to `log`."""

    def __init__(self, log):
        self.log = log
        self.process = None
        self.port_holders = []

    def free_port(self):
        """Returns a port that stays bound, so that no other program gets it during a restart.

        The server can listen on it because it also sets `SO_REUSEADDR`.
        """
        holder = socket.socket()
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        self.port_holders.append(holder)
        return holder.getsockname()[1]

    def spawn(self, command, is_ready, **options):
        with self.log.open("a") as log:
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, **options
            )

        def check():
            assert self.process.poll() is None, f"{command[0]}: {self.log.read_text()[-2000:]}"
            is_ready()

        eventually(f"{command[0]} responds", check, interval=0.2)

    def signal(self, number):
        """Sends a signal, and waits until the process has ended."""
        if self.process:
            self.process.send_signal(number)
            self.process.wait(TIMEOUT_SECONDS)
            self.process = None


class Session:
    """A database's command-line client, kept running because its start costs more than a query.

    The client exits after an error, and the next call starts another.
    """

    END = "end of the output"

    def __init__(self, command, **options):
        self.command = command
        self.options = options
        self.process = None

    def sql(self, statements):
        """Returns the lines of the output."""
        if not self.process:
            self.process = subprocess.Popen(
                self.command,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                **self.options,
            )
        with suppress(BrokenPipeError):
            self.process.stdin.write(f"{statements.rstrip().rstrip(';')};\nSELECT '{self.END}';\n")
            self.process.stdin.flush()

        lines = []
        for line in self.process.stdout:
            if line == self.END + "\n":
                return lines
            lines.append(line.rstrip("\n"))
        self.close()
        raise SqlError("\n".join(lines))

    def close(self):
        if self.process:
            self.process.kill()
            with suppress(BrokenPipeError):
                self.process.communicate()
            self.process.wait()
            self.process = None
