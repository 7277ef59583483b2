"""Runs a Nexmark query in Keld or in Flink, exactly once, from the input topics to the topic `results`.

Each function yields the engine's process, and a function that waits until the engine has committed
the results of all input so far.
"""

import glob
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from kafka_clients import consumer, end_offsets
from nexmark_events import TABLES
from nexmark_queries import Query
from processes import TIMEOUT_S, Process, start, wait_until
from testbed import PARTITIONS, Testbed

Job = tuple[Process, Callable[[], object]]

OUTPUT = "results"
# The broker's append time of the last result marks the end of a run.
OUTPUT_CONFIG = "message.timestamp.type=LogAppendTime"
PARALLELISM = 2
WATERMARK_DELAY_S = 4
IDLE_CHECKPOINTS = 3

# The heap grows on demand. Its default limit, a quarter of the machine's memory, would inflate the RSS.
JVM_OPTIONS = ["-Xmx1g", "-XX:+UseParallelGC", "-Duser.timezone=UTC"]
FLINK_OPTIONS = {
    "parallelism.default": PARALLELISM,
    "execution.checkpointing.interval": "1 s",
    "restart-strategy.type": "none",
    "pipeline.object-reuse": "true",
    "table.exec.mini-batch.enabled": "true",
    "table.exec.mini-batch.allow-latency": "200 ms",
    "table.exec.mini-batch.size": 50_000,
    "table.optimizer.distinct-agg.split.enabled": "true",
    "rest.bind-address": "127.0.0.1",
    "jobmanager.bind-host": "127.0.0.1",
    "taskmanager.bind-host": "127.0.0.1",
}


@contextmanager
def keld_job(testbed: Testbed, query: Query) -> Iterator[Job]:
    options = f"partitions = {PARTITIONS}"
    if query.has_windows:
        # The input pauses before the measured part, which must not close its windows.
        options += f", grace = '{WATERMARK_DELAY_S} seconds', idle_timeout = '1 hour'"
    with testbed.sql_server(threads=PARALLELISM) as server:
        for table, columns in TABLES.items():
            server.query(f"CREATE TABLE {table} ({columns})")
        kind = "MATERIALIZED VIEW" if query.is_materialized else "STREAM"
        server.query(f"CREATE {kind} {OUTPUT} WITH ({options}) AS {query.keld}")
        testbed.keld("config", "set", f"topic:{OUTPUT}", OUTPUT_CONFIG)
        # A look-up join must know every row of its table before the first bid, to equal Flink's regular join.
        server.query(f"WAIT FOR {OUTPUT}")
        yield server.process, lambda: server.query(f"WAIT FOR {OUTPUT}")


@contextmanager
def flink_job(testbed: Testbed, query: Query) -> Iterator[Job]:
    testbed.create_topic(OUTPUT, OUTPUT_CONFIG)
    checkpoints = testbed.directory / "checkpoints"
    options = {**FLINK_OPTIONS, "execution.checkpointing.dir": checkpoints.as_uri()}
    command = ["java", *JVM_OPTIONS, f"-Djava.io.tmpdir={testbed.directory}"]
    command += [f"-Dflink.{name}={value}" for name, value in options.items()]
    command += ["-cp", testbed.options.flink_class_path, "FlinkJob", *_flink_statements(testbed, query)]
    with start(command, testbed.directory / "flink.log") as process, consumer(testbed) as client:
        yield process, lambda: _wait_until_idle(process, client, checkpoints)


def _wait_until_idle(process: Process, client: Any, checkpoints: Path) -> None:
    """Waits until `IDLE_CHECKPOINTS` checkpoints in a row commit no result.

    Flink's committed input offsets would be exact, but an idle source sends them up to 10 s late.
    If this returns too early, the comparison of the results fails.
    """
    first_checkpoint_by_offsets: dict[tuple[int, ...], int] = {}

    def is_idle() -> bool:
        process.check_running()
        # `glob.glob` tolerates directories that Flink deletes during the listing.
        completed = [Path(file).parent.name for file in glob.glob("*/chk-*/_metadata", root_dir=checkpoints)]
        newest = max((int(name.removeprefix("chk-")) for name in completed), default=None)
        if newest is None:
            return False
        first = first_checkpoint_by_offsets.setdefault(tuple(end_offsets(client, OUTPUT)), newest)
        return newest >= first + IDLE_CHECKPOINTS

    wait_until("Flink's last result", is_idle)


def _flink_statements(testbed: Testbed, query: Query) -> list[str]:
    def table(name: str, columns: str, options: dict[str, str]) -> str:
        options = {
            "connector": "kafka",
            "topic": name,
            "properties.bootstrap.servers": testbed.bootstrap,
            "value.format": "json",
            "value.json.timestamp-format.standard": "ISO-8601",
            **options,
        }
        settings = ", ".join(f"'{option}' = '{value}'" for option, value in options.items())
        return f"CREATE TABLE {name} ({columns.replace('VARCHAR', 'STRING')}) WITH ({settings})"

    source = {
        "scan.startup.mode": "earliest-offset",
        "properties.group.id": "flink",
        "properties.isolation.level": "read_committed",
    }
    watermark = f", WATERMARK FOR date_time AS date_time - INTERVAL '{WATERMARK_DELAY_S}' SECOND"
    sink = {
        "sink.delivery-guarantee": "exactly-once",
        "sink.transactional-id-prefix": "flink",
        "properties.transaction.timeout.ms": str(TIMEOUT_S * 1000),
        # The Java producer's default batch of 16 KB would limit Flink's rate.
        "properties.batch.size": str(256 * 1024),
    }
    columns = ", ".join(f"{name} {type_}" for name, type_ in query.columns.items())
    if query.key:
        columns += f", PRIMARY KEY ({', '.join(query.key)}) NOT ENFORCED"
        sink |= {"connector": "upsert-kafka", "key.format": "json"}
    return [
        *(table(name, TABLES[name], source) for name in query.lookups),
        *(table(name, TABLES[name] + (watermark if query.has_windows else ""), source) for name in query.streams),
        table(OUTPUT, columns, sink),
        f"INSERT INTO {OUTPUT} SELECT {', '.join(query.columns)} FROM ({query.flink})",
    ]
