"""Idle views are suspended, and resume with their next record.

KELD_SQL_IDLE_VIEWS=45 creates that many, and also measures the server's CPU time for 20 seconds.
"""

import os
import time
import unittest
from pathlib import Path

from support import Server, admin, create, eventually, flush, send

MEASURED_VIEWS = int(os.environ.get("KELD_SQL_IDLE_VIEWS", "0"))
KINDS = [
    "stream {name} as select n from {topic}",
    "materialized view {name} as select sum(n) n from {topic}",
    """stream {name} with (idle_timeout = '1 second', grace = '1 second') as
        select sum(n) n from tumble({topic}, _time, interval '1 second') group by window_start""",
]


def running_views() -> int:
    groups = admin.list_consumer_groups().result().valid
    return sum(it.group_id.startswith("_keld-sql-") and it.state.name != "EMPTY" for it in groups)


def cpu_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


class IdleViews(unittest.TestCase):
    def test_suspended_views_hold_no_descriptors_and_lose_no_row(self):
        server = Server("--suspend-after", "1")
        self.addCleanup(server.close)
        connection = self.enterContext(server.connect())
        descriptors = Path(f"/proc/{server.process.pid}/fd")
        views = [f"idle{number}" for number in range(MEASURED_VIEWS or len(KINDS))]
        for number, name in enumerate(views):
            create(f"to_{name}", [{"n": 1}])
            connection.execute("create " + KINDS[number % len(KINDS)].format(name=name, topic=f"to_{name}"))

        def total(name: str) -> object:
            return connection.execute(f"select sum(n) from {name}").fetchall()[0][0]

        def await_suspension(expected: int) -> None:
            for name in views:
                eventually(name, lambda name=name: total(name) == expected)
            eventually("the suspension", lambda: running_views() == 0 and len(os.listdir(descriptors)) < 30)

        await_suspension(1)
        for name in views[: len(KINDS)]:
            connection.execute(f"wait for {name}")
        self.assertEqual({row[2] for row in connection.execute("show views")}, {"running"})

        if MEASURED_VIEWS:
            before = cpu_seconds(server.process.pid)
            time.sleep(20)
            share = (cpu_seconds(server.process.pid) - before) / 20
            print(f"{len(views)} views: {share:.2%} of a core, {len(os.listdir(descriptors))} descriptors")
            self.assertLess(share, 0.02)

        # A suspended view's watermark does not advance, so a slow test cannot make the record late.
        for name in views:
            send(f"to_{name}", {"n": 2})
        flush()
        await_suspension(3)
