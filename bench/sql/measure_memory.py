"""Peak memory of a scan, and of the same scan over ten times the data."""

from statistics import median

import page_views
from comparison import check_equal
from figures import Figure, Goal, Result
from processes import progress
from testbed import Testbed

RECORDS = 1_000_000
ROUNDS = 3


def measure(testbed: Testbed) -> Result:
    count = testbed.options.scaled(RECORDS)
    file = page_views.generate(testbed, "page_views", count)
    peaks_mb = []
    for topic, copies in [("small", 1), ("large", 10)]:
        progress(f"loading and scanning {count * copies:,} records")
        testbed.create_topic(topic)
        for _ in range(copies):
            testbed.load(topic, file)
        expected = testbed.duckdb.execute(page_views.duckdb_query([file] * copies)).fetchall()
        rounds = []
        for _ in range(ROUNDS):
            with testbed.sql_server() as server:
                check_equal(f"scan of {topic}", server.query(page_views.QUERY.format(table=topic)), expected)
                rounds.append(server.process.peak_rss_mb())
        peaks_mb.append(median(rounds))

    small_mb, large_mb = peaks_mb
    figures = [
        Figure(f"peak RSS for {count:,} records, MB", small_mb),
        Figure(f"peak RSS for {count * 10:,} records, MB", large_mb),
        Figure("memory growth for 10× the data", large_mb / small_mb, goal=Goal(1.2)),
    ]
    return Result(f"Median of {ROUNDS} rounds.", None, figures)
