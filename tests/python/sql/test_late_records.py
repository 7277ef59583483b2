"""Late records correct a stream's rows. Later ones are kept whole, or dropped on request."""

import json
from collections import Counter
from contextlib import closing

from confluent_kafka.admin import ConfigResource, NewPartitions
from support import (
    NEW_YEAR_MS,
    admin,
    assert_same_rows,
    consume,
    create,
    eventually,
    flush,
    producer,
    seeded,
    send,
    topics,
)
from view_support import ViewTest

FOREVER = {"retention.ms": "-1"}
# Only records move the watermarks, and the results with their old timestamps stay.
OPTIONS = """grace = '1 second', idle_timeout = '1 day', "retention.ms" = '-1'"""

COUNTS = "select window_start, window_end, shop, count(*) c from tumble({t}, _time, interval '5 seconds') group by 1, 2, 3"
SESSIONS = "session({t}, _time, interval '2 seconds', shop)"
STREAMS = {
    "hops": """select window_end, shop, count(distinct n) a, sum(n) b
        from hop({t}, _time, interval '2 seconds', interval '5 seconds') group by 1, 2 having count(*) < 4""",
    "visits": f"select shop, window_start, window_end, sum(n) n from {SESSIONS} group by 1, 2, 3",
    "varied": f"select shop, window_start, window_end, count(distinct n) n from {SESSIONS} group by 1, 2, 3",
    "answered": """select a.id, b.id other from {t} a left join {t} b on a.shop = b.shop and b.n > a.n
        and b._time between a._time - interval '1 second' and a._time + interval '2 seconds'""",
    "running": """select id, lag(n) over w a, sum(n) over w b from {t}
        window w as (partition by shop order by _time, id)""",
    "previous": "select id, lag(id) over (order by _time, id) a from {t}",
    "priced": "select a.id, v.n from {t} a left join as_of({t}, a._time) v on v._key = a.shop",
    # In the others, an operator takes back the rows of an earlier one.
    "rarest": f"""select a.shop, a.c, m.kinds from ({COUNTS}) a right join (
        select window_end, min(c) low, count(distinct c) kinds from ({COUNTS}) w group by 1
        ) m on a.window_end = m.window_end and a.c = m.low + 1""",
    "trend": f"""select shop, c - lag(c) over (partition by shop order by window_start, name) step, name
        from ({COUNTS}) w left join latest(names) on id = c""",
}


def latest(records):
    """The value of each key, as a sink that upserts would have it."""
    values = {record.key(): record.value() for record in records}
    return [json.loads(value) for value in values.values() if value]


class LateRecords(ViewTest):
    def await_rows(self, view, expected):
        def has_them():
            found = self.sql(f"wait for {view}", f"select * from {view}")
            return len(found) == len(expected) and Counter(found) == Counter(expected)

        try:
            eventually(f"the rows of {view}", has_them)
        finally:
            assert_same_rows(self.sql(f"select * from {view}"), expected, view)

    def test_streams_and_their_readers_equal_their_queries(self):
        random = seeded()
        # The second topic lacks the newest rows, which only move the watermark.
        for topic in "live", "whole":
            create(topic, partitions=2, config=FOREVER)
            self.sql(f"create table {topic} (id int, shop text, n int)")
        create("names")
        for key, number in enumerate([1, 2, 2]):
            send("names", {"id": number, "name": f"name{key}"}, str(key))

        # Versions of one key have distinct times, and one partition.
        times = random.sample(range(0, 40_000, 250), 90)

        def write(targets, number, millis, shop, partition):
            row = {"id": number, "shop": shop, "n": random.choice([None, *range(5)])}
            for topic in targets:
                send(topic, row, shop, timestamp=NEW_YEAR_MS + millis, partition=partition)

        def write_rows(numbers):
            for number in numbers:
                write(["live", "whole"], number, times[number], *random.choice([("a", 0), ("b", 1), (None, 1)]))
            flush()

        def check():
            for name, query in STREAMS.items():
                self.await_rows(name, self.sql(query.format(t="whole")))
            self.await_rows("totals", self.sql("select shop, sum(n), count(*) from visits group by 1"))
            self.await_rows("lonely", self.sql("select id from answered where other is null"))

        write_rows(range(50))
        for partition in range(2):
            write(["live"], 100 + partition, 300_000, None, partition)
        flush()
        for name, query in STREAMS.items():
            self.sql(f"create stream {name} with ({OPTIONS}) as {query.format(t='live')}")
        self.sql(
            "create materialized view totals as select shop, sum(n) n, count(*) c from visits group by 1",
            """create stream lonely with ("retention.ms" = '-1') as select id from answered where other is null""",
        )
        check()

        write_rows(range(50, 70))
        check()

        self.stop_server()
        write_rows(range(70, 90))
        self.start_server()
        check()
        self.assertEqual({row[2] for row in self.sql("show views") if row[0] in STREAMS}, {"running"})
        self.sql(*(f"drop stream {name} cascade" for name in STREAMS))

    def test_a_correction_has_the_key_of_the_row_that_it_replaces(self):
        create("sales", config=FOREVER)

        def sell(*sales):
            for second, cents in sales:
                send("sales", {"cents": cents}, timestamp=NEW_YEAR_MS + 1000 * second)
            flush()

        sell((0, 100), (10, 5), (600, 1), (1200, 1))
        small = """window_start, sum(cents) cents from tumble(sales, _time, interval '5 seconds')
            group by window_start having sum(cents) < 200"""
        self.sql(
            f"create stream small with ({OPTIONS}) as select {small}",
            f"create stream keyed with ({OPTIONS}) as select 'k' as _key, {small}",
            """create stream copied with ("retention.ms" = '-1') as select cents from keyed""",
            f"""create stream minutes with ({OPTIONS}) as select max(cents) cents
                from tumble(small, _time, interval '1 minute') group by window_start""",
        )
        self.await_rows("minutes", [(100,)])
        self.await_rows("copied", [(100,), (5,), (1,)])

        subscriber = self.enterContext(closing(self.server.connect()))
        changes = self.enterContext(closing(subscriber.cursor().stream("subscribe small")))

        def next_changes(count):
            return [(diff, cents) for diff, _, cents in (next(changes) for _ in range(count))]

        self.assertEqual(next_changes(3), [(1, 100), (1, 5), (1, 1)])
        sell((1, 23))
        self.assertEqual(next_changes(2), [(-1, 100), (1, 123)])
        self.await_rows("minutes", [(123,)])
        sell((2, 100))
        self.assertEqual(next_changes(1), [(-1, 123)])

        records = consume("small", 5)
        self.assertEqual({records[index].key() for index in (0, 3, 4)}, {b'["2026-01-01T00:00:00Z"]'})
        self.assertEqual([row["cents"] for row in latest(records)], [5, 1])
        self.assertEqual(self.sql("select cents from small where _offset = 0"), [])
        self.await_rows("minutes", [(5,)])
        self.await_rows("copied", [(5,), (1,)])
        self.assertEqual(self.sql("select distinct _key from copied"), [("k",)])

        for topic, policy in ("small", "compact,delete"), ("copied", "delete"):
            (configs,) = admin.describe_configs([ConfigResource("topic", topic)]).values()
            self.assertEqual(configs.result()["cleanup.policy"].value, policy)
        self.sql("drop stream small cascade", "drop stream keyed cascade")

    def test_a_later_record_is_kept_whole_or_dropped_on_request(self):
        create("taps", config=FOREVER)
        for second in 0, 7200:
            send("taps", {"n": 1}, timestamp=NEW_YEAR_MS + 1000 * second)
        flush()
        query = "select sum(n) n from tumble(taps, _time, interval '5 seconds') group by window_start"
        self.sql(
            f"create stream kept with ({OPTIONS}) as {query}",
            f"create stream dropped with ({OPTIONS}, late = 'drop') as {query}",
        )
        for name in "kept", "dropped":
            self.await_rows(name, [(1,)])

        large = json.dumps({"n": 2, "note": "x" * 500_000}).encode()
        send("taps", large, "large", timestamp=NEW_YEAR_MS)
        flush()
        admin.create_partitions([NewPartitions("taps", 2)])["taps"].result()
        eventually("the partition", lambda: len(topics()["taps"].partitions) == 2)
        # The producer's cached metadata would refuse the new partition.
        producer.list_topics("taps")
        send("taps", b'{"n": 4}', "added", timestamp=NEW_YEAR_MS, partition=1)
        flush()

        (late,) = (it for it in topics() if it.endswith("-late") and ("-kept-" in it or "-dropped-" in it))
        self.assertEqual({it.key(): it.value() for it in consume(late, 2)}, {b"large": large, b"added": b'{"n": 4}'})
        self.await_state("kept", "incomplete")
        eventually("the count", lambda: self.status("dropped")["late"] == 2)
        self.await_state("dropped", "running")
        self.assertEqual(self.sql("select _key, n from dropped"), [(None, 1)])
        self.sql("drop stream kept", "drop stream dropped")

    def test_a_stored_stream_keeps_appending_rows_without_keys(self):
        create("pings", config=FOREVER)

        def ping(second):
            send("pings", {"n": 1}, timestamp=NEW_YEAR_MS + 1000 * second)
            flush()

        ping(0)
        query = "select sum(n) n from tumble(pings, _time, interval '5 seconds') where n > {} group by window_start"
        self.sql(f"create stream stored with ({OPTIONS}, lateness = '0 seconds') as {query.format(0)}", "wait for stored")
        [(text,)] = self.sql("select _value from latest(_keld_sql) where _key = 'stored'")
        definition = json.loads(text)
        del definition["view"]["lateness_ms"], definition["view"]["options"]["lateness"]
        send("_keld_sql", definition, "stored")
        flush()

        options = "grace = '1 second', idle_timeout = '1 day'"
        self.sql(f"create or replace stream stored with ({options}) as {query.format(-1)}")
        ping(60)
        self.await_rows("stored", [(1,)])
        ping(1)
        self.await_state("stored", "incomplete")
        self.assertEqual(self.sql("select _key, n from stored"), [(None, 1)])
        self.sql("drop stream stored")
