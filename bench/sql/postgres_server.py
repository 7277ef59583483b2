"""A PostgreSQL server in a temporary directory."""

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import psycopg  # type: ignore[import-not-found]
from processes import TIMEOUT_S, MissingProgramError, free_port, run, start, wait_until


@contextmanager
def postgres_server(*options: str) -> Iterator[str]:
    """Starts an empty server, and returns its URL."""
    with ExitStack() as stack:
        # The user `postgres` may be unable to reach the testbed's directory.
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        as_owner: list[str | Path] = []
        if os.getuid() == 0:
            shutil.chown(directory, "postgres")
            as_owner = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"]
        data = directory / "data"
        settings = ["-U", "bench", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync"]
        run([*as_owner, postgres_program("initdb"), "-D", data, *settings])

        port = free_port()
        command = [*as_owner, postgres_program("postgres"), "-D", data, "-h", "127.0.0.1", "-k", "", "-p", str(port)]
        process = stack.enter_context(start([*command, "--max_wal_size=4GB", *options], directory / "postgres.log"))
        # A killed server would leave its workers and its shared memory behind.
        stack.callback(process.child.wait, TIMEOUT_S)
        stack.callback(process.child.terminate)
        url = f"postgresql://bench@127.0.0.1:{port}/postgres"

        def is_ready() -> bool:
            process.check_running()
            try:
                psycopg.connect(url).close()
            except psycopg.OperationalError:
                return False
            return True

        wait_until("PostgreSQL to start", is_ready)
        yield url


def postgres_program(name: str) -> Path:
    """A program of the newest PostgreSQL in Debian's location, or else the one on `PATH`."""
    installed = sorted(Path("/usr/lib/postgresql").glob(f"*/bin/{name}"), key=lambda it: float(it.parts[-3]))
    if not (found := installed[-1] if installed else shutil.which(name)):
        raise MissingProgramError(f"{name} is missing: install PostgreSQL's server")
    return Path(found)
