"""Rate and latency of lookups by key in a materialized view, beside PostgreSQL's primary key."""

import json
import random
import tempfile
import time
from contextlib import closing
from pathlib import Path
from statistics import median
from typing import NamedTuple

import psycopg  # type: ignore[import-not-found]
from figures import Figure, Goal, Result
from kafka_clients import producer
from postgres_server import postgres_program, postgres_server
from processes import TIMEOUT_S, BenchmarkError, progress, run
from testbed import Testbed

KEYS = 10_000_000
CLIENTS = (1, 8)
ROUNDS = 5
ROUND_S = 10
CHECKED_KEYS = 200

QUERY = "SELECT name, cents FROM {table} WHERE id = {key}"


class Table(NamedTuple):
    url: str
    name: str
    keys: int


class Round(NamedTuple):
    rate: float
    mean_ms: float
    p99_ms: float


def measure(testbed: Testbed) -> Result:
    keys = max(10, testbed.options.scaled(KEYS))
    round_s = testbed.options.scaled(ROUND_S)
    with testbed.sql_server() as server, postgres_server() as postgres_url:
        keld_url = f"postgresql://bench@127.0.0.1:{server.connection.info.port}/keld"
        tables = {
            "small": Table(keld_url, "few_accounts", keys // 10),
            "Keld": Table(keld_url, "accounts", keys),
            "PostgreSQL": Table(postgres_url, "accounts", keys),
        }

        progress(f"loading {keys:,} keys")
        for table in (tables["small"], tables["Keld"]):
            _produce(testbed, f"to_{table.name}", table.keys)
            server.query(f"CREATE MATERIALIZED VIEW {table.name} AS SELECT * FROM latest(to_{table.name})")
            server.query(f"WAIT FOR {table.name}")
        version = _load_postgres(tables["PostgreSQL"])

        progress("building the indexes")
        began = time.perf_counter()
        server.query(QUERY.format(table="accounts", key=0))
        build_s = time.perf_counter() - began
        for table in tables.values():
            _check(table)
            _round(testbed, table, max(CLIENTS), round_s)

        figures = []
        for clients in CLIENTS:
            progress(f"looking up keys, clients: {clients}")
            rounds: dict[str, list[Round]] = {name: [] for name in tables}
            for number in range(ROUNDS):
                for name in reversed(tables) if number % 2 else tables:
                    rounds[name].append(_round(testbed, tables[name], clients, round_s))
            figures += _figures(clients, rounds)
        figures.append(Figure("first lookup, which builds the index, s", build_s))
        figures.append(Figure("peak RSS of the process with the indexes, MB", _query_rss_mb(server.process.pids())))

    workload = f"{keys:,} keys, PostgreSQL {version}. Median (minimum–maximum) of {ROUNDS} rounds of {round_s} s."
    return Result(workload, "PostgreSQL", figures)


def _figures(clients: int, rounds: dict[str, list[Round]]) -> list[Figure]:
    label = "1 client" if clients == 1 else f"{clients} clients"
    keld, postgres = rounds["Keld"], rounds["PostgreSQL"]
    growth = median(it.mean_ms for it in keld) / median(it.mean_ms for it in rounds["small"])
    return [
        Figure(f"{label}: lookups/s", [it.rate for it in keld], [it.rate for it in postgres], Goal(1, is_minimum=True)),
        Figure(f"{label}: p99, ms", [it.p99_ms for it in keld], [it.p99_ms for it in postgres], Goal(2)),
        Figure(f"{label}: mean time ÷ that with a tenth of the keys", growth, goal=Goal(2)),
    ]


def _row(key: int) -> tuple[str, int]:
    return f"account number {key}", key * 7 % 100_000


def _produce(testbed: Testbed, topic: str, keys: int) -> None:
    testbed.create_topic(topic, "cleanup.policy=compact")
    client = producer(testbed, {"enable.idempotence": "true", "queue.buffering.max.messages": 0, "linger.ms": 100})
    client.list_topics(topic, TIMEOUT_S)
    for key in range(keys):
        name, cents = _row(key)
        client.produce(topic, json.dumps({"id": key, "name": name, "cents": cents}), str(key))
        if (key % 500_000 == 0 or key == keys - 1) and client.flush(TIMEOUT_S):
            raise BenchmarkError(f"timed out after {TIMEOUT_S} s producing to {topic}")


def _load_postgres(table: Table) -> str:
    """Returns the server's version."""
    with closing(psycopg.connect(table.url, autocommit=True)) as connection:
        connection.execute(
            f"CREATE TABLE {table.name} AS SELECT id, 'account number ' || id AS name, id * 7 % 100000 AS cents "
            f"FROM generate_series(0::bigint, {table.keys - 1}) id"
        )
        for statement in (f"ALTER TABLE {table.name} ADD PRIMARY KEY (id)", "VACUUM ANALYZE", "CHECKPOINT"):
            connection.execute(statement)
        return str(connection.info.parameter_status("server_version").split()[0])


def _check(table: Table) -> None:
    """pgbench discards the rows, so this compares some, and looks for one key that does not exist."""
    query = QUERY.format(table=table.name, key="%s")
    with closing(psycopg.connect(table.url, autocommit=True)) as connection:
        for key in [*random.Random(1).choices(range(table.keys), k=CHECKED_KEYS), table.keys]:
            rows = connection.execute(query, [key], prepare=True).fetchall()
            if rows != ([_row(key)] if key < table.keys else []):
                raise BenchmarkError(f"{table.url} has {rows} for the key {key} of {table.name}")


def _round(testbed: Testbed, table: Table, clients: int, duration_s: int) -> Round:
    with tempfile.TemporaryDirectory(dir=testbed.directory) as name:
        script = Path(name, "lookup.sql")
        script.write_text(f"\\set id random(0, {table.keys - 1})\n{QUERY.format(table=table.name, key=':id')}\n")
        command: list[str | Path] = [postgres_program("pgbench"), "--no-vacuum", "--protocol=prepared", "--file", script]
        command += [f"--client={clients}", f"--time={duration_s}", "--log", f"--log-prefix={name}/latencies"]
        rate = float(run([*command, table.url]).partition("tps = ")[2].split()[0])

        # The third field of each line is the latency in microseconds.
        lines = (line for log in Path(name).glob("latencies.*") for line in log.read_text().splitlines())
        latencies_ms = sorted(int(line.split()[2]) / 1000 for line in lines)
    return Round(rate, sum(latencies_ms) / len(latencies_ms), latencies_ms[len(latencies_ms) * 99 // 100])


def _query_rss_mb(pids: list[int]) -> float:
    """The peak of the server's child, which has the sessions and the indexes."""
    return int(Path(f"/proc/{pids[-1]}/status").read_text().partition("VmHWM:")[2].split()[0]) * 1024 / 1e6
