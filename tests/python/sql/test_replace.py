"""CREATE OR REPLACE of streams and materialized views."""

import json
import subprocess
import time
import unittest

from support import (
    Server,
    command,
    consume,
    create,
    error,
    eventually,
    flush,
    objects,
    output,
    rows,
    send,
    topics,
)


def applications(view: str) -> set[str]:
    prefix = f"_keld-sql-{view}-"
    return {topic[: len(prefix) + 8] for topic in topics() if topic.startswith(prefix)}


def state(view: str) -> object:
    return next(it["state"] for it in objects("show views") if it["name"] == view)


class Replace(unittest.TestCase):
    server: Server

    @classmethod
    def setUpClass(cls):
        cls.server = Server("--failover-timeout", "6")
        cls.addClassCleanup(cls.server.close)

    def test_the_readers_of_a_materialized_view_get_only_the_difference(self):
        # With one record per shop, the view's topic has one per row, however they are batched.
        sales = [("a", 3), ("b", 5), ("c", 1)]
        create("tills", [{"shop": shop, "n": n} for shop, n in sales])
        query = "select shop, sum(greatest(n, {0} * 5)) total from tills where n > {0} group by 1"
        output(f"create or replace materialized view per_shop as {query.format(0)}")
        output("create materialized view overall as select sum(total) total from per_shop; wait for overall")
        (old,) = applications("per_shop")

        output(f"create or replace materialized view per_shop as {query.format(1)}")
        self.assertEqual(rows("select * from per_shop order by 1"), [("a", 5), ("b", 5)])
        changes = {(it.key(), it.value() and json.loads(it.value())["total"]) for it in consume("per_shop", 5)[3:]}
        self.assertEqual(changes, {(b'["a"]', 5), (b'["c"]', None)})

        send("tills", {"shop": "b", "n": 2})
        flush()
        self.assertEqual(rows("wait for overall; select * from overall"), [(15,)])
        eventually("the old state to be deleted", lambda: old not in applications("per_shop"))

        for replacement, cause in [
            ("as select shop, avg(n) total from tills group by 1", "column 2 must stay total bigint"),
            ("as select 'a' shop, total from overall", "would read itself"),
            (f"with (partitions = 2) as {query.format(1)}", "keeps its topic"),
            (f"with (format = 'avro') as {query.format(1)}", "format differs"),
        ]:
            self.assertIn(cause, error(f"create or replace materialized view per_shop {replacement}"))
        self.assertIn("already exists", error("create or replace stream per_shop as select n from tills"))
        output("drop materialized view overall; drop materialized view per_shop")

    def test_an_interrupted_replacement_keeps_the_old_rows_and_can_be_finished(self):
        create("votes", [{"n": 1}, {"n": 2}])
        output("create materialized view tally as select count(*) n from votes; wait for tally")
        # Without a server the backfill cannot end.
        self.server.process.terminate()
        self.server.process.wait()
        self.server.process.communicate()
        replace = "create or replace materialized view tally as select count(*) n, max(n) highest from votes"
        with subprocess.Popen(command(replace)) as statement:
            stored = "select _value from latest(_keld_sql) where _key = 'tally'"
            eventually("the backfill", lambda: "replacement" in rows(stored)[0][0])
            statement.kill()

        self.server.start()
        send("votes", {"n": 3})
        flush()
        self.assertEqual(rows("wait for tally; select * from tally"), [(3,)])
        eventually("the state", lambda: state("tally") == "replacing")
        self.assertEqual(rows(f"{replace}; select * from tally"), [(3, 3)])
        output("drop materialized view tally")
        eventually("the topics to be deleted", lambda: not applications("tally"))

    def test_the_rebuild_of_a_stream_covers_the_pending_queries_that_read_it(self):
        def stored(view):
            return json.loads(rows(f"select _value from latest(_keld_sql) where _key = '{view}'")[0][0])

        create("coins", [{"n": 1}, {"n": 2}])
        output("create stream minted as select n from coins")
        replace = "create or replace materialized view {} as select sum(n) n, count(*) coins from minted".format
        views = {"purse": "coins", "vault": "minted"}
        for view, source in views.items():
            output(f"create materialized view {view} as select sum(n) n from {source}; wait for {view}")
        self.server.process.terminate()
        self.server.process.wait()
        self.server.process.communicate()
        for view in views:
            with subprocess.Popen(command(replace(view))) as statement:
                eventually("the backfill", lambda view=view: "replacement" in stored(view)["view"])
                statement.kill()

        self.server.start()
        for view in views:
            staging = stored(view)["view"]["replacement"]["view"]["application"] + "-staging"
            eventually(staging, lambda staging=staging: rows(f'select coins from latest("{staging}")') == [(2,)])
        # The statement would have written this next.
        publishing = stored("vault")
        publishing["view"]["replacement"]["is_publishing"] = True
        send("_keld_sql", publishing, "vault")
        flush()

        output(f"alter stream minted rebuild; wait for minted; {replace('purse')}")
        for view in views:
            self.assertEqual(rows(f"wait for {view}; select * from {view}"), [(3, 2)], view)
        output("drop stream minted cascade")

    def test_a_stream_continues_at_its_offsets_with_its_open_windows(self):
        now_ms = int(time.time() * 1000)
        create("taps")

        def tap(*numbers: int, age_s: int = 600) -> None:
            for n in numbers:
                send("taps", {"n": n}, timestamp=now_ms - age_s * 1000)
            flush()

        tap(1, 2)
        plain = "create or replace stream picked_taps as select {} from taps where n > {}"
        windowed = """create or replace stream tap_sums with (idle_timeout = '1 hour') as
            select sum(n) total from tumble(taps, _time, interval '{}') where n > {} group by window_start"""
        output(f"{plain.format('n', 0)}; {windowed.format('1 minute', 0)}; wait for picked_taps; wait for tap_sums")
        for stream in ["picked_taps", "tap_sums"]:
            eventually("the status", lambda stream=stream: state(stream) == "running")

        output(f"{plain.format('n, n * 2 twice', 10)}; {windowed.format('1 minute', 10)}")
        tap(3, 20)
        tap(30, age_s=0)
        expected = [(1, None), (2, None), (20, 40), (30, 60)]
        self.assertEqual(rows("wait for picked_taps; select * from picked_taps order by 1"), expected)
        self.assertEqual(eventually("the window", lambda: rows("select * from tap_sums")), [(23,)])
        self.assertIn("must keep its windows", error(windowed.format("2 minutes", 10)))
        output("drop stream picked_taps; drop stream tap_sums")
