"""Latency of reading one record by offset, and the last minute, from a topic of 10 GB."""

import csv
import json
import os
import random
import time
from datetime import UTC, datetime
from statistics import median

import page_views
from comparison import check_equal
from figures import Figure, Goal, Result, percentile
from kafka_clients import Record, consumer, end_offsets, produce_atomically
from processes import progress
from testbed import PARTITIONS, Row, SqlServer, Testbed

# The topic holds one file of 0.5 GB twenty times.
FILE_RECORDS = 2_222_223
COPIES = 20
# 100 records per second, at which 10 GB are five days of data.
LAST_MINUTE_RECORDS = 6000
QUERIES = 200
COMMANDS = 11
SEED = 42

# A statement and its expected rows.
Case = tuple[str, list[Row]]


def measure(testbed: Testbed) -> Result:
    count = testbed.options.scaled(FILE_RECORDS)
    gigabytes = count * COPIES * page_views.RECORD_BYTES / 1e9
    file = page_views.generate(testbed, "page_views", count)
    testbed.create_topic("page_views")
    for copy in range(1, COPIES + 1):
        testbed.load("page_views", file)
        if copy % 4 == 0:
            progress(f"loaded {gigabytes * copy / COPIES:.1f} of {gigabytes:.1f} GB")
    by_offset = _offset_cases(testbed)
    last_minute = [_append_last_minute(testbed)] * QUERIES
    os.sync()

    figures = []
    for name, cases in [("one record by offset", by_offset), ("the last minute", last_minute)]:
        progress(name)
        with testbed.sql_server() as server:
            times_ms = [_query_ms(server, case) for case in cases]
        command_ms = median(_command_ms(testbed, case) for case in cases[:COMMANDS])
        figures += [
            Figure(f"{name}, p50 ms", percentile(times_ms, 50), goal=Goal(50)),
            Figure(f"{name}, p99 ms", percentile(times_ms, 99), goal=Goal(50)),
            Figure(f"{name}, first query of a new server, ms", times_ms[0]),
            Figure(f"{name}, command line, p50 ms", command_ms),
        ]
    workload = f"{gigabytes:.1f} GB, {QUERIES} queries and {COMMANDS} commands of each kind."
    return Result(workload, None, figures)


def _offset_cases(testbed: Testbed) -> list[Case]:
    """Picks random offsets, and reads the expected records with `keld consume`."""
    with consumer(testbed) as client:
        ends = end_offsets(client, "page_views")
    generator = random.Random(SEED)
    cases: list[Case] = []
    for partition in generator.choices(range(PARTITIONS), weights=ends, k=QUERIES):
        offset = generator.randrange(ends[partition])
        value = json.loads(testbed.keld("consume", "page_views", f"-p{partition}", f"-o{offset}", "-c1"))
        statement = f"SELECT id, path, trace FROM page_views WHERE _partition = {partition} AND _offset = {offset}"
        cases.append((statement, [(value["id"], value["path"], value["trace"])]))
    return cases


def _append_last_minute(testbed: Testbed) -> Case:
    """Appends a minute of records whose timestamps follow those of all earlier records."""
    file = page_views.generate(testbed, "last_minute", LAST_MINUTE_RECORDS)
    start_s = int(time.time()) + 1
    records = (
        Record(None, line, start_s * 1000 + index * 60_000 // LAST_MINUTE_RECORDS)
        for index, line in enumerate(file.read_text().splitlines())
    )
    produce_atomically(testbed, {"page_views": list(records)})
    since = f"WHERE _time >= '{datetime.fromtimestamp(start_s, UTC).isoformat()}' AND"
    statement = page_views.QUERY.format(table="page_views").replace("WHERE", since)
    return statement, testbed.duckdb.execute(page_views.duckdb_query([file])).fetchall()


def _query_ms(server: SqlServer, case: Case) -> float:
    statement, expected = case
    start = time.perf_counter()
    rows = server.query(statement)
    elapsed_s = time.perf_counter() - start
    check_equal(statement, rows, expected)
    return elapsed_s * 1000


def _command_ms(testbed: Testbed, case: Case) -> float:
    statement, expected = case
    start = time.perf_counter()
    output = testbed.keld_sql(statement)
    elapsed_s = time.perf_counter() - start
    rows = [tuple(row) for row in csv.reader(output.splitlines()[1:])]
    check_equal(statement, rows, [tuple(map(str, row)) for row in expected])
    return elapsed_s * 1000
