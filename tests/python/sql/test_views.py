"""Streams and materialized views."""

import json
import unittest
from pathlib import Path

from confluent_kafka import TopicPartition
from support import (
    NEW_YEAR_MS,
    Server,
    admin,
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

server = None


def setUpModule():
    global server
    server = Server("--failover-timeout", "6")
    unittest.addModuleCleanup(server.close)


def status(name):
    return next(view for view in objects("show views") if view["name"] == name)


class Streams(unittest.TestCase):
    def test_a_stream_writes_an_ordinary_topic_and_dead_letters(self):
        create("orders")
        for key, total, count in [("a", 2000, 2), ("b", 10, 1), ("c", 3000, 0), ("d", 4000, 4)]:
            send("orders", {"total": total, "count": count}, key, timestamp=NEW_YEAR_MS)
        send("orders", b"not JSON")
        flush()
        query = "select total / count as each from orders where total > 1000"
        output(f"create stream big with (bad_records = 'skip') as {query}; wait for big")
        found = [(record.key(), json.loads(record.value()), record.timestamp()[1]) for record in consume("big", 2)]
        self.assertEqual(found, [(b"a", {"each": 1000}, NEW_YEAR_MS), (b"d", {"each": 1000}, NEW_YEAR_MS)])
        eventually("the count of bad records", lambda: status("big")["bad_records"] == 2)
        dead_letters = next(it for it in topics() if it.startswith("_keld-sql-big-") and it.endswith("dead-letters"))
        self.assertEqual([record.key() for record in consume(dead_letters, 2)], [b"c", None])

    def test_a_stream_unnests_in_its_from_clause(self):
        create("carts", [{"id": 1, "items": [{"n": 2}, {"n": 3}]}, {"id": 2, "items": [{"n": 2**62}]}])
        query = "select id, i.n * 2 as n from carts, unnest(items) i"
        output(f"create stream cart_items as {query}; wait for cart_items", "--skip-bad-records")
        self.assertEqual(rows("select * from cart_items"), [(1, 4), (1, 6)])
        eventually("the overflow to be counted", lambda: status("cart_items")["bad_records"] == 1)

    def test_a_view_keeps_the_semantics_that_it_was_created_with(self):
        create("prices")
        send("prices", {"price": 2.7}, "item")
        flush()
        query = "select sum(price::int) as n from latest(prices)"
        server.kill()
        output(f"create materialized view rounded as {query}; create materialized view truncated as {query}")
        stored = json.loads(rows("select _value from latest(_keld_sql) where _key = 'truncated'")[0][0])
        stored["view"]["layout"] = stored["view"]["layout"].replace("v11;", "v1;")
        send("_keld_sql", stored, "truncated")
        flush()
        server.start()
        self.assertEqual(rows("wait for rounded; select * from rounded"), [(3,)])
        self.assertEqual(rows("wait for truncated; select * from truncated"), [(2,)])

    def test_a_repeated_aggregate_is_computed_once(self):
        create("ticks", [{"n": 1}])
        counts = "select window_end, count(*) n from tumble(ticks, _time, interval '1 minute') group by 1"
        joined = f"({counts}) a join ({counts}) b on a.window_end = b.window_end"
        output(f"create stream twice as select a.n + b.n total from {joined}")
        stored = json.loads(rows("select _value from latest(_keld_sql) where _key = 'twice'")[0][0])
        self.assertEqual(stored["view"]["layout"].count("; aggregate"), 1)
        output("drop stream twice")

    def test_a_lookup_join_sees_the_rows_of_its_time(self):
        create("clicks", [{"user": "u1"}, {"user": "u2"}, {"user": None}], partitions=2)
        create("users")
        send("users", {"country": "PL"}, "u1")
        flush()
        query = "select c.user as _key, country from clicks c left join latest(users) u on u._key = c.user"
        output(f"create stream located as {query}; wait for located")
        send("users", None, "u1")
        send("users", {"country": "DE"}, "u2")
        flush()
        send("clicks", {"user": "u1"})
        send("clicks", {"user": "u2"})
        flush()
        found = rows("wait for located; select _key, country from located order by 1, 2")
        self.assertEqual(found, [("u1", "PL"), ("u1", None), ("u2", "DE"), ("u2", None), (None, None)])

    def test_a_materialized_view_is_a_compacted_topic(self):
        create("stock")
        output("create table stock (shelf text, n int)")
        output("create materialized view shelves as select shelf, sum(n) as n from latest(stock) group by 1")
        output("create materialized view total as select count(*) as shelves, max(n) as most from shelves")
        self.assertEqual(rows("select * from total"), [(0, None)])
        for value, expected in [({"shelf": "a", "n": 5}, (1, 5)), ({"shelf": "a", "n": 3}, (1, 3)), (None, (0, None))]:
            send("stock", value, "item")
            flush()
            self.assertEqual(rows("wait for total; select * from total"), [expected])
        records = [(record.key(), record.value()) for record in consume("shelves", 3)]
        self.assertEqual(
            records, [(b'["a"]', b'{"shelf":"a","n":5}'), (b'["a"]', b'{"shelf":"a","n":3}'), (b'["a"]', None)]
        )
        eventually("no lag", lambda: status("shelves")["lag"] == 0 and status("shelves")["state"] == "running")

        self.assertIn("total reads shelves", error("drop materialized view shelves"))
        self.assertIn("use DROP MATERIALIZED VIEW", error("drop stream total"))
        output("drop materialized view total; drop materialized view shelves")
        eventually("the topics to be deleted", lambda: not [it for it in topics() if "shelves" in it or "total" in it])
        self.assertFalse([it for it in admin.list_consumer_groups().result().valid if "shelves" in it.group_id])
        eventually("the state to be deleted", lambda: not list(Path(server.directory.name).glob("*/*shelves*")))

    def test_other_operators_are_refused_by_name(self):
        create("t", [{"n": 1}])
        for kind, query, operator in [
            ("materialized view", "select n from t order by n", "ORDER BY"),
            ("materialized view", "select n from t limit 1", "LIMIT"),
            ("materialized view", "select rank() over (order by n) from t", "OVER"),
            ("materialized view", "select row_number() over (order by n) from t", "without a limit"),
            ("stream", "select * from (select row_number() over (order by n) r from t) where r = 1", "event time"),
            ("materialized view", "select corr(n, n) from t", "corr"),
            ("materialized view", "select first_value(n) from t", "with ORDER BY"),
            ("materialized view", "select n from t where n in (select n from t)", "subquery"),
            ("materialized view", "select n from t where _time > now()", "now()"),
            ("stream", "select a.n from t a join t b on a.n = b.n", "this join in a stream"),
            ("materialized view", "select a.n from t a full join latest(t) b on a.n = b.n", "FULL JOIN"),
            ("materialized view", "select a.n from t a, latest(t) b", "join without an ="),
            ("materialized view", "select n from t except select n from t", "EXCEPT"),
            ("materialized view", "select n from t group by rollup (n)", "ROLLUP"),
            ("materialized view", "select * from generate_series(1, 3)", "not a topic"),
            ("stream", "select n, count(*) from t group by n", "without a window"),
            ("stream", "select * from latest(t)", "changing rows"),
            ("stream", "select _offset from t", "cannot set _offset"),
        ]:
            self.assertIn(operator, error(f"create {kind} refused as {query}"), query)
        self.assertIn("no effect", error("create stream refused with (grace = '1 second') as select n from t"))
        self.assertIn("already exists", error("create stream t as select n from t"))
        self.assertNotIn("refused", topics())

    def test_a_view_stops_when_its_input_is_lost(self):
        for name in ["recreated", "overtaken"]:
            create(name, [{"n": 1}])
            output(f"create stream of_{name} as select n from {name}; wait for of_{name}")
        server.kill()
        admin.delete_topics(["recreated"])["recreated"].result()
        create("recreated", [{"n": 2}, {"n": 3}])
        for number in range(3):
            send("overtaken", {"n": number})
        flush()
        for deleted in admin.delete_records([TopicPartition("overtaken", 0, 3)]).values():
            deleted.result()
        server.start()
        self.assertIn("deleted or recreated", error("wait for of_recreated"))
        self.assertIn("of_overtaken has failed", error("wait for of_overtaken"))
        self.assertEqual(status("of_recreated")["state"], "failed")
        self.assertEqual(rows("select n from of_overtaken"), [(1,)])
        output("drop stream of_recreated; drop stream of_overtaken")


class Windows(unittest.TestCase):
    def test_a_backfill_loses_nothing_and_a_quiet_input_closes_its_windows(self):
        create("hits", partitions=3)
        # One partition is far ahead of another, and the third is empty.
        for second in range(3000):
            send("hits", {"page": second % 3, "user": second % 7}, partition=0, timestamp=NEW_YEAR_MS + second * 1000)
        for second in [2990, 2999]:
            send("hits", {"page": 0, "user": 9}, partition=1, timestamp=NEW_YEAR_MS + second * 1000)
        flush()
        for name, source in [
            ("tumbling", "tumble(hits, _time, interval '1 minute')"),
            ("hopping", "hop(hits, _time, interval '2 minutes', interval '5 minutes')"),
        ]:
            query = f"select window_end, page, count(*) n, count(distinct h.user) users from {source} h group by 1, 2"
            output(f"create stream {name} with (idle_timeout = '1 second') as {query}")
            expected = sorted(rows(query))
            closed = f"select count(*) from {name} having count(*) >= {len(expected)}"
            eventually("all windows", lambda closed=closed: rows(closed))
            self.assertEqual(sorted(rows(f"select * from {name}")), expected)
            self.assertEqual(
                eventually("a watermark", lambda name=name: status(name)["watermark"] and status(name))["late"], 0
            )
        send("hits", {"page": 0, "user": 0}, timestamp=NEW_YEAR_MS)
        flush()
        eventually("the count of late records", lambda: status("tumbling")["late"] == 1)
        self.assertEqual(rows("select sum(n) from tumbling"), [(3002,)])
