"""Throughput and memory of Nexmark queries as Keld views, beside Flink SQL or an earlier `keld-sql`."""

import hashlib
import json
import subprocess
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import astuple, dataclass
from functools import cache, partial
from pathlib import Path
from statistics import geometric_mean

import duckdb  # type: ignore[import-not-found]
import nexmark_events
import psycopg  # type: ignore[import-not-found]
from confluent_kafka import KafkaException  # type: ignore[import-not-found]
from figures import Figure, Goal, Result
from kafka_clients import Record, produce_atomically
from nexmark_jobs import OUTPUT, Job, flink_job, keld_job
from nexmark_queries import QUERIES, Query
from processes import TIMEOUT_S, BenchmarkError, progress, run
from testbed import Options, Testbed, open_testbed

WARM_UP_BIDS = 250_000
BIDS = 1_000_000

# These errors fail the measure, but only after the remaining queries have run.
QUERY_ERRORS = (BenchmarkError, KafkaException, OSError, duckdb.Error, psycopg.Error, subprocess.SubprocessError)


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
    # The engine's CPU time for the measured events.
    cpu_s: float


def measure(testbed: Testbed) -> Result:
    options = testbed.options
    queries = [query for query in QUERIES if options.selects(query.name)]
    if not queries:
        raise BenchmarkError("--query names no Nexmark query")

    warm_up, count = options.scaled(WARM_UP_BIDS), options.scaled(BIDS)
    progress(f"generating {warm_up + count:,} bids")
    events = Events({}, {}, count)
    for topic, records in nexmark_events.generate(testbed, warm_up + count).items():
        split = len(records) * warm_up // (warm_up + count)
        events.warm_up[topic], events.measured[topic] = records[:split], records[split:]

    runs, failures = {}, []
    for query in queries:
        try:
            runs[f"{query.name} ({query.kind})"] = _measure_query(testbed, query, events)
        except QUERY_ERRORS as error:
            progress(f"{query.name} failed: {error}")
            failures.append(query.name)
    if failures:
        raise BenchmarkError(f"no result for {', '.join(failures)}")

    workload = f"{count:,} bids after a warm-up of {warm_up:,}, one run."
    if options.baseline:
        return _beside_baseline(workload, runs, options.baseline)
    if options.is_keld_only:
        rates = [Figure(f"{name}, 1,000 bids/s", keld.thousand_bids_per_s) for name, (keld,) in runs.items()]
        times = [Figure(f"{name}, CPU s", keld.cpu_s) for name, (keld,) in runs.items()]
        return Result(f"{workload} The results were not checked.", None, rates + times)

    rates, peaks = [], []
    not_slower = Goal(1, is_minimum=True)
    for name, (keld, flink) in runs.items():
        rates.append(Figure(f"{name}, 1,000 bids/s", keld.thousand_bids_per_s, flink.thousand_bids_per_s, not_slower))
        peaks.append(Figure(f"{name}, peak RSS MB", keld.peak_rss_mb, flink.peak_rss_mb))
    rate_pairs = [(keld.thousand_bids_per_s, flink.thousand_bids_per_s) for keld, flink in runs.values()]
    peak_pairs = [(keld.peak_rss_mb, flink.peak_rss_mb) for keld, flink in runs.values()]
    means = [
        _mean("geometric mean, 1,000 bids/s", rate_pairs, Goal(2, is_minimum=True)),
        _mean("geometric mean, peak RSS MB", peak_pairs, Goal(0.2)),
    ]
    return Result(f"{workload} All {len(rates)} results equal Flink's.", "Flink", means + rates, details=peaks)


def _beside_baseline(workload: str, runs: dict[str, list[Run]], baseline: Path) -> Result:
    rates, times = [], []
    for name, (keld, earlier) in runs.items():
        rates.append(Figure(f"{name}, 1,000 bids/s", keld.thousand_bids_per_s, baseline=earlier.thousand_bids_per_s))
        times.append(Figure(f"{name}, CPU s", keld.cpu_s, baseline=earlier.cpu_s))
    version = run([baseline / "keld-sql", "--version"]).strip()
    return Result(f"{workload} All results equal those of `{version}`.", None, rates + times, baseline=version)


def _measure_query(testbed: Testbed, query: Query, events: Events) -> list[Run]:
    """Returns Keld's run, and then the baseline's or Flink's, if any. Runs beside Flink are saved for `--resume`."""
    if testbed.options.baseline:
        earlier_job = partial(keld_job, binaries=testbed.options.baseline)
        runs = [_run(testbed, "keld", keld_job, query, events), _run(testbed, "baseline", earlier_job, query, events)]
        _check_results(testbed, "baseline")
        return runs
    if testbed.options.is_keld_only:
        return [_run(testbed, "keld", keld_job, query, events)]

    file = _saved_runs(testbed.options, query)
    if testbed.options.resumes and file.exists():
        progress(f"{query.name} is taken from {file}")
        return [Run(*fields) for fields in json.loads(file.read_text())]

    file.unlink(missing_ok=True)
    runs = [_run(testbed, "keld", keld_job, query, events), _run(testbed, "flink", flink_job, query, events)]
    _check_results(testbed, "flink")
    file.parent.mkdir(exist_ok=True)
    file.write_text(json.dumps(list(map(astuple, runs))))
    return runs


def _saved_runs(options: Options, query: Query) -> Path:
    """A file whose name changes with the binaries, the scale, the query and the code that measures it."""
    # The text of one query can be corrected without repeating the others.
    sources = sorted(file for file in Path(__file__).parent.glob("*.*") if file.name != "nexmark_queries.py")
    checksums = [_checksum(file) for file in [options.binaries / "keld", options.binaries / "keld-sql", *sources]]
    key = hashlib.sha256(repr((checksums, options.flink_class_path, float(options.scale), query)).encode())
    return options.work_directory / "nexmark-runs" / f"{query.name}-{key.hexdigest()[:16]}.json"


@cache
def _checksum(file: Path) -> str:
    with file.open("rb") as content:
        return hashlib.file_digest(content, "sha256").hexdigest()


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
            warm_up_cpu_s = process.cpu_s()
            # The commit releases all events at once, so neither startup nor the producer is measured.
            start_s = produce_atomically(own, {topic: events.measured[topic] for topic in query.streams})
            wait()
            cpu_s = process.cpu_s() - warm_up_cpu_s
            peak_rss_mb = process.peak_rss_mb()
        consume = ["consume", OUTPUT, "-b", own.bootstrap, "-o", "beginning", "-e", "--read-committed"]
        with file.open("wb") as output:
            command = [str(own.options.binaries / "keld"), *consume, "-f", r"%T\t%o\t%k\t%s\n"]
            subprocess.run(command, stdout=output, timeout=TIMEOUT_S, check=True)

    columns = {"appended_ms": "BIGINT", "log_offset": "BIGINT", "key": "VARCHAR", "value": "VARCHAR"}
    records = f"read_csv('{file}', delim = '\t', quote = '', auto_detect = false, columns = {columns})"
    if query.key or (engine != "flink" and query.is_materialized):
        newest = "row_number() OVER (PARTITION BY key ORDER BY log_offset DESC) = 1"
        records = f"(FROM (FROM {records} QUALIFY {newest}) WHERE value IS NOT NULL)"
    structure = str(query.columns).replace("'", '"')
    row = f"unnest(from_json_strict(value, '{structure}'))"
    testbed.duckdb.execute(f"CREATE OR REPLACE TABLE {engine} AS SELECT appended_ms, {row} FROM {records}")
    # Up to 1 GB would otherwise be written to the disk while the next run is timed.
    file.unlink()
    end_ms, rows = testbed.duckdb.execute(f"SELECT max(appended_ms), count(*) FROM {engine}").fetchone()
    if rows == 0 or end_ms / 1000 <= start_s:
        raise BenchmarkError(f"{engine} wrote no result for the measured bids")
    elapsed_s = end_ms / 1000 - start_s
    rate = events.bid_count / elapsed_s
    usage = f"{cpu_s:.1f} CPU s, {peak_rss_mb:.0f} MB"
    progress(f"{query.name} in {engine}: {elapsed_s:.2f} s, {rate:,.0f} bids/s, {usage}, {rows:,} rows")
    return Run(rate / 1000, peak_rss_mb, cpu_s)


def _check_results(testbed: Testbed, other: str) -> None:
    """Compares the table `keld` with the table that `other` names, as multisets."""
    rows = "SELECT * EXCLUDE (appended_ms) FROM"
    for ours, theirs in [("keld", other), (other, "keld")]:
        if extra := testbed.duckdb.execute(f"{rows} {ours} EXCEPT ALL {rows} {theirs} LIMIT 3").fetchall():
            raise BenchmarkError(f"rows from {ours} that {theirs} lacks, for example: {extra}")


def _mean(name: str, pairs: list[tuple[float, float]], goal: Goal) -> Figure:
    keld, flink = map(geometric_mean, zip(*pairs, strict=True))
    return Figure(name, keld, flink, goal)
