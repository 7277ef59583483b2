"""Latency from producing a record to reading its effect on a materialized view."""

import json
import time

from figures import Figure, Goal, Result, percentile
from kafka_clients import consumer, partitions, producer
from processes import TIMEOUT_S, BenchmarkError, progress
from testbed import PARTITIONS, Testbed

RECORDS_PER_S = 1000
WARM_UP_RECORDS = 3000
RECORDS = 20_000
# Record `i` belongs to page `i % PAGES`, and all records of a page go to one partition. A count of
# `n` therefore shows that exactly the first `n` records of the page have reached the view.
PAGES = 1000

VIEW = f"""CREATE MATERIALIZED VIEW clicks_by_page WITH (partitions = {PARTITIONS}) AS
    SELECT page, count(*) AS clicks FROM clicks GROUP BY page"""


def measure(testbed: Testbed) -> Result:
    count = testbed.options.scaled(RECORDS)
    testbed.create_topic("clicks")
    with testbed.sql_server() as server:
        server.query("CREATE TABLE clicks (page BIGINT)")
        server.query(VIEW)
        server.query("WAIT FOR clicks_by_page")
        progress(f"producing {RECORDS_PER_S:,} records per second for {(WARM_UP_RECORDS + count) // RECORDS_PER_S} s")
        latencies_ms = _latencies_ms(testbed, WARM_UP_RECORDS + count)[WARM_UP_RECORDS:]
    figures = [
        Figure("record to view, p50 ms", percentile(latencies_ms, 50)),
        Figure("record to view, p99 ms", percentile(latencies_ms, 99), goal=Goal(250)),
        Figure("record to view, maximum ms", max(latencies_ms)),
    ]
    return Result(f"{count:,} records at {RECORDS_PER_S:,} per second.", None, figures)


def _latencies_ms(testbed: Testbed, count: int) -> list[float]:
    """Produces in an open loop. Each latency counts from the record's scheduled time."""
    writer = producer(testbed, {"enable.idempotence": "true"})
    writer.list_topics("clicks", TIMEOUT_S)
    latencies_ms: dict[int, float] = {}
    # The first record of each page that the view does not show yet.
    pending = list(range(PAGES))
    sent = 0
    with consumer(testbed) as reader:
        reader.assign(partitions("clicks_by_page"))
        start = time.perf_counter()
        while len(latencies_ms) < count:
            elapsed_s = time.perf_counter() - start
            if elapsed_s > count / RECORDS_PER_S + TIMEOUT_S:
                raise BenchmarkError(f"the view shows only {len(latencies_ms)} of {count} records")
            while sent < min(count, elapsed_s * RECORDS_PER_S):
                writer.produce("clicks", json.dumps({"page": sent % PAGES}), partition=sent % PAGES % PARTITIONS)
                sent += 1
            writer.poll(0)
            if (message := reader.poll(0.001)) is None:
                continue
            if message.error():
                raise BenchmarkError(f"cannot read the view: {message.error()}")
            elapsed_s = time.perf_counter() - start
            row = json.loads(message.value())
            page, first_not_shown = row["page"], row["page"] + row["clicks"] * PAGES
            if not pending[page] <= first_not_shown < sent + PAGES:
                raise BenchmarkError(f"the view has a wrong count after {sent} records: {row}")
            for index in range(pending[page], first_not_shown, PAGES):
                latencies_ms[index] = (elapsed_s - index / RECORDS_PER_S) * 1000
            pending[page] = first_not_shown
    return [latencies_ms[index] for index in range(count)]
