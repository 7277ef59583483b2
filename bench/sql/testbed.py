"""The broker, the SQL server and DuckDB that one measure uses, all in one temporary directory."""

import os
import signal
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import duckdb  # type: ignore[import-not-found]
import psycopg  # type: ignore[import-not-found]
from processes import Process, run, start

PARTITIONS = 4
REBALANCE_DELAY_MS = 500
RELEASE = Path("target/release")

Row = tuple[Any, ...]


@dataclass(frozen=True)
class Options:
    binaries: Path
    work_directory: Path
    # The factor for all data sizes and durations.
    scale: float
    # The directory of an earlier `keld-sql`, which the scan also measures, and Nexmark in place of Flink.
    baseline: Path | None = None
    flink_class_path: str = ""
    # The names of the Nexmark queries to run. Empty means all.
    queries: Sequence[str] = ()
    # Whether Nexmark skips Flink, and so the comparison of the results.
    is_keld_only: bool = False
    # Whether Nexmark skips the queries that an earlier run with the same binaries has finished.
    resumes: bool = False

    def scaled(self, count: int) -> int:
        return max(1, round(count * self.scale))

    def selects(self, query: str) -> bool:
        return not self.queries or query in self.queries


@dataclass(frozen=True)
class SqlServer:
    """`keld-sql --serve`, with an open PostgreSQL connection."""

    process: Process
    connection: Any

    def query(self, statement: str) -> list[Row]:
        cursor = self.connection.execute(statement)
        return list(cursor.fetchall()) if cursor.description else []


@dataclass(frozen=True)
class Testbed:
    options: Options
    directory: Path
    broker: Process
    bootstrap: str
    duckdb: Any

    def keld(self, *arguments: str | Path) -> str:
        return run([self.options.binaries / "keld", *arguments, "-b", self.bootstrap])

    def create_topic(self, topic: str, *configs: str) -> None:
        settings = [f"--config={config}" for config in ("retention.ms=-1", *configs)]
        self.keld("topic", "create", topic, "-p", str(PARTITIONS), *settings)

    @contextmanager
    def sql_server(self, threads: int = 1, binaries: Path | None = None) -> Iterator[SqlServer]:
        directory = Path(tempfile.mkdtemp(prefix="sql-", dir=self.directory))
        command: list[str | Path] = [(binaries or self.options.binaries) / "keld-sql", "-b", self.bootstrap, "--serve"]
        command += ["--listen", "127.0.0.1:0", "--state-dir", directory / "state", "--threads", str(threads)]
        with start(command, directory / "keld-sql.log") as process:
            # Without prepared statements, every query is parsed and planned.
            url = f"postgresql://bench@{process.address()}/keld"
            with closing(psycopg.connect(url, autocommit=True, prepare_threshold=None)) as connection:
                yield SqlServer(process, connection)


def prepare_process(options: Options) -> None:
    """Sets up this process's signals and environment, before its first testbed."""
    # Unwind on SIGTERM as on Ctrl-C, so that the servers stop and their data is deleted.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # The user's connection profile must not apply to the benchmark's broker.
    for name in [name for name in os.environ if name.startswith(("KELD_", "PG"))]:
        del os.environ[name]
    options.work_directory.mkdir(parents=True, exist_ok=True)
    os.environ["XDG_CONFIG_HOME"] = str(options.work_directory.resolve())


@contextmanager
def open_testbed(options: Options, *overrides: str) -> Iterator[Testbed]:
    """Starts an empty broker. Its data is deleted when the block ends."""
    with tempfile.TemporaryDirectory(dir=options.work_directory) as name:
        directory = Path(name).resolve()
        command: list[str | Path] = [options.binaries / "keld", "dev", "--no-sql", "--port", "0"]
        # Disable HTTP, because another node may be using its default port.
        command += ["--data", directory / "data", "--override", "keld.http.listeners="]
        # With the 0 of `keld dev`, a view's second thread can miss the first rebalance and idle for seconds.
        command += ["--override", f"group.initial.rebalance.delay.ms={REBALANCE_DELAY_MS}"]
        command += [f"--override={override}" for override in overrides]
        config = {"autoinstall_known_extensions": False, "temp_directory": str(directory / "duckdb")}
        with start(command, directory / "keld.log") as broker, duckdb.connect(config=config) as database:
            database.execute("SET enable_progress_bar = false")
            yield Testbed(options, directory, broker, broker.address(), database)
