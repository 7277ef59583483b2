"""Throughput and memory of Nexmark queries as Keld views, beside Flink SQL."""

import subprocess
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass
from statistics import geometric_mean

import nexmark_events
import psycopg  # type: ignore[import-not-found]
from figures import Figure, Goal, Result
from kafka_clients import Record, produce_atomically
from nexmark_jobs import OUTPUT, Job, flink_job, keld_job
from nexmark_queries import QUERIES, Query
from processes import TIMEOUT_S, BenchmarkError, progress
from testbed import Testbed, open_testbed

WARM_UP_BIDS = 250_000
BIDS = 1_000_000


@dataclass(frozen=True)
class Events:
    """The records of each topic. The measured ones cover the time of `bid_count` bids."""

    warm_up: dict[str, list[Record]]
    measured: dict[str, list[Record]]
    bid_count: int


@dataclass(frozen=True)
class Run:
    thousand_bids_per_s: float
    peak_rss_mb: float


def measure(testbed: Testbed) -> Result:
    warm_up, count = testbed.options.scaled(WARM_UP_BIDS), testbed.options.scaled(BIDS)
    progress(f"generating {warm_up + count:,} bids")
    events = Events({}, {}, count)
    for topic, records in nexmark_events.generate(testbed, warm_up + count).items():
        split = len(records) * warm_up // (warm_up + count)
        events.warm_up[topic], events.measured[topic] = records[:split], records[split:]

    rates, peaks, failures = [], [], []
    for query in (query for query in QUERIES if testbed.options.selects(query.name)):
        try:
            keld = _run(testbed, "keld", keld_job, query, events)
            flink = _run(testbed, "flink", flink_job, query, events)
            _check_results(testbed)
        except (BenchmarkError, psycopg.Error) as error:
            progress(f"{query.name} failed")
            failures.append(f"{query.name}: {error}")
            continue
        name = f"{query.name} ({query.kind})"
        not_slower = Goal(1, is_minimum=True)
        rates.append(Figure(f"{name}, 1,000 bids/s", keld.thousand_bids_per_s, flink.thousand_bids_per_s, not_slower))
        peaks.append(Figure(f"{name}, peak RSS MB", keld.peak_rss_mb, flink.peak_rss_mb))
    if failures or not rates:
        raise BenchmarkError("\n".join(failures) or "--query names no Nexmark query")

    means = [
        _mean("geometric mean, 1,000 bids/s", rates, Goal(2, is_minimum=True)),
        _mean("geometric mean, peak RSS MB", peaks, Goal(0.2)),
    ]
    workload = f"{count:,} bids after a warm-up of {warm_up:,}, one run. All {len(rates)} results equal Flink's."
    return Result(workload, "Flink", means + rates + peaks)


def _run(
    testbed: Testbed,
    engine: str,
    job: Callable[[Testbed, Query], AbstractContextManager[Job]],
    query: Query,
    events: Events,
) -> Run:
    """Runs a query on a new broker, and leaves its result in the DuckDB table named `engine`."""
    file = testbed.directory / "results.tsv"
    with open_testbed(testbed.options) as own:
        for topic in nexmark_events.TABLES:
            own.create_topic(topic, *(["cleanup.policy=compact"] if topic in query.lookups else []))
        for topic in query.lookups:
            produce_atomically(own, {topic: events.warm_up[topic] + events.measured[topic]})
        with job(own, query) as (process, wait):
            produce_atomically(own, {topic: events.warm_up[topic] for topic in query.streams})
            wait()
            # The commit releases all events at once, so neither startup nor the producer is measured.
            start_s = produce_atomically(own, {topic: events.measured[topic] for topic in query.streams})
            wait()
            peak_rss_mb = process.peak_rss_mb()
        consume = ["consume", OUTPUT, "-b", own.bootstrap, "-o", "beginning", "-e", "--read-committed"]
        with file.open("wb") as output:
            command = [str(own.options.binaries / "keld"), *consume, "-f", r"%T\t%o\t%k\t%s\n"]
            subprocess.run(command, stdout=output, timeout=TIMEOUT_S, check=True)

    columns = {"appended_ms": "BIGINT", "log_offset": "BIGINT", "key": "VARCHAR", "value": "VARCHAR"}
    records = f"read_csv('{file}', delim = '\t', quote = '', auto_detect = false, columns = {columns})"
    if query.key or (engine == "keld" and query.is_materialized):
        newest = "row_number() OVER (PARTITION BY key ORDER BY log_offset DESC) = 1"
        records = f"(FROM (FROM {records} QUALIFY {newest}) WHERE value IS NOT NULL)"
    structure = str(query.columns).replace("'", '"')
    row = f"unnest(from_json_strict(value, '{structure}'))"
    testbed.duckdb.execute(f"CREATE OR REPLACE TABLE {engine} AS SELECT appended_ms, {row} FROM {records}")
    end_ms, rows = testbed.duckdb.execute(f"SELECT max(appended_ms), count(*) FROM {engine}").fetchone()
    if rows == 0 or end_ms / 1000 <= start_s:
        raise BenchmarkError(f"{engine} wrote no result for the measured bids")
    elapsed_s = end_ms / 1000 - start_s
    progress(f"{query.name} in {engine}: {elapsed_s:.2f} s, {peak_rss_mb:.0f} MB, {rows:,} rows")
    return Run(events.bid_count / 1000 / elapsed_s, peak_rss_mb)


def _check_results(testbed: Testbed) -> None:
    """Compares the tables `keld` and `flink` as multisets."""
    rows = "SELECT * EXCLUDE (appended_ms) FROM"
    for ours, theirs in [("keld", "flink"), ("flink", "keld")]:
        if extra := testbed.duckdb.execute(f"{rows} {ours} EXCEPT ALL {rows} {theirs} LIMIT 3").fetchall():
            raise BenchmarkError(f"rows from {ours} that {theirs} lacks, for example: {extra}")


def _mean(name: str, figures: list[Figure], goal: Goal) -> Figure:
    peers = [figure.peer for figure in figures if figure.peer is not None]
    return Figure(name, geometric_mean(figure.keld for figure in figures), geometric_mean(peers), goal)
