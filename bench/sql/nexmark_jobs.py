"""Runs a Nexmark query in Keld or in Flink, exactly once, from the input topics to the topic `results`.

Each function yields the engine's process, and a function that waits until the engine has committed
the results of all input so far.
"""

import glob
import re
import struct
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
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

# Flink's regular joins keep every bid, which nearly fills a heap of 1 GiB. The old generation grows with
# the state. The young one would grow to its limit and inflate the RSS, so it has its size in that heap.
JVM_OPTIONS = ["-Xmx4g", "-XX:MaxNewSize=341m", "-XX:+UseParallelGC", "-Duser.timezone=UTC"]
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
def keld_job(testbed: Testbed, query: Query, binaries: Path | None = None) -> Iterator[Job]:
    options = f"partitions = {PARTITIONS}"
    if query.has_windows:
        # The input pauses before the measured part, which must not close its windows.
        options += f", grace = '{WATERMARK_DELAY_S} seconds', idle_timeout = '1 hour'"
    with testbed.sql_server(threads=PARALLELISM, binaries=binaries) as server:
        server.query(f"SET statement_timeout = '{TIMEOUT_S}s'")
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
        yield process, lambda: _wait_until_idle(process, client, checkpoints, query)


def _wait_until_idle(process: Process, client: Any, checkpoints: Path, query: Query) -> None:
    """Waits for a checkpoint that covers all input, and then for `IDLE_CHECKPOINTS` that commit no result.

    Neither condition is enough: a window can take longer than those checkpoints to fill, and the
    watermark that closes it can follow the checkpoint with its last record.
    """
    # The last offset of each partition is a commit marker.
    markers = {
        (topic, partition): end - 1
        for topic in query.lookups + query.streams
        for partition, end in enumerate(end_offsets(client, topic))
    }
    first_checkpoint_by_offsets: dict[tuple[int, ...], int] = {}

    def is_idle() -> bool:
        process.check_running()
        newest, metadata = _newest_checkpoint(checkpoints)
        if any(_position(metadata, *partition) < marker for partition, marker in markers.items()):
            return False
        first = first_checkpoint_by_offsets.setdefault(tuple(end_offsets(client, OUTPUT)), newest)
        return newest >= first + IDLE_CHECKPOINTS

    wait_until("Flink's last result", is_idle)


def _newest_checkpoint(checkpoints: Path) -> tuple[int, bytes]:
    """The number and the metadata of the newest completed checkpoint, or no metadata if there is none."""
    # Flink deletes a checkpoint when the next one completes. `glob.glob` tolerates that during the listing.
    files = glob.glob("*/chk-*/_metadata", root_dir=checkpoints)
    by_number = {int(Path(file).parent.name.removeprefix("chk-")): checkpoints / file for file in files}
    if by_number:
        with suppress(FileNotFoundError):
            return max(by_number), by_number[max(by_number)].read_bytes()
    return 0, b""


def _position(metadata: bytes, topic: str, partition: int) -> int:
    """The next offset that a checkpoint's Kafka source reads, or a negative number if it is unknown.

    The source's state is small enough to be stored in the metadata, in the format of Flink's
    `KafkaPartitionSplitSerializer`. Its committed offsets would arrive up to 10 s later.
    """
    split = struct.pack(">H", len(topic)) + topic.encode() + struct.pack(">i", partition)
    offsets = re.findall(re.escape(split) + b"(.{8})", metadata, re.DOTALL)
    return max((int.from_bytes(offset, signed=True) for offset in offsets), default=-1)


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
