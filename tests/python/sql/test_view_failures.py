"""A view writes no row that is known to be wrong: it repairs itself, or fails and says how to go on."""

import time

import psycopg
from confluent_kafka import KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import NewPartitions
from support import (
    BOOTSTRAP,
    TIMEOUT_S,
    admin,
    consume,
    create,
    eventually,
    flush,
    send,
    topics,
)
from view_support import ViewTest, keld

UNCHANGED = "__debezium_unavailable_value"


def put(topic, **values):
    """Writes one record for each key."""
    for key, value in values.items():
        send(topic, value, key)
    flush()


def change(row, operation="u"):
    return {"before": None, "after": row, "source": {}, "op": operation}


def trim(topic):
    for deleted in admin.delete_records([TopicPartition(topic, 0, -1)]).values():
        deleted.result()


class ViewFailures(ViewTest):
    def refusal(self, *statements):
        with self.assertRaises(psycopg.DatabaseError) as raised:
            self.sql(*statements)
        return str(raised.exception)

    def await_rows(self, view, expected):
        """Unlike WAIT FOR, this also waits for the next start of a failed view."""
        eventually(f"{expected} in {view}", lambda: sorted(self.sql(f"select * from {view}")) == expected)

    def test_a_bad_record_and_an_overflow_stop_a_view_until_it_skips_them(self):
        create("paid", [{"n": 1}])
        create("huge", [{"n": 2**62}])
        self.sql(
            "create table paid (n bigint)",
            "create materialized view total as select sum(n) n from paid",
            "create materialized view each_hour with (refresh = '1 hour') as select sum(n) n from paid",
            "create materialized view overflown as select sum(n)::bigint n from huge",
            "wait for total",
            "wait for overflown",
        )
        put("paid", a=b"not JSON", b={"n": 2})
        put("huge", a={"n": 2**62})

        self.assertIn("topic paid, partition 0, offset 1 is a bad record", self.failure("total"))
        self.assertIn("a row cannot be computed", self.failure("overflown"))
        self.assertIn("offset 1", self.refusal("refresh materialized view each_hour"))
        self.assertEqual(self.sql("select * from total, overflown"), [(1, 2**62)])

        self.assertIn("must be", self.refusal("alter materialized view total set (bad_records = 'keep')"))
        for view in "total", "each_hour":
            self.sql(f"alter materialized view {view} set (bad_records = 'skip')", f"refresh materialized view {view}")
            self.assertEqual(self.current(view), [(3,)])
            self.await_state(view, "incomplete")
        self.assertIn("bad_records = 'skip'", self.sql("show create total")[0][1])
        self.sql("drop materialized view overflown")

    def test_a_later_record_of_the_key_repairs_a_view_and_a_lookup_table(self):
        create("stock")
        create("asked", [{"item": "a"}])
        put("stock", a={"n": 1})
        self.sql(
            "create table stock (n bigint)",
            "create materialized view stocked as select n from latest(stock)",
            "create stream answered as select n from asked join latest(stock) s on s._key = item",
            "wait for stocked",
            "wait for answered",
        )
        put("stock", a={"n": "many"})
        put("asked", x={"item": "a"})
        for view in "stocked", "answered":
            self.assertIn("topic stock, partition 0, offset 1 is a bad record", self.failure(view))
            self.assertEqual(self.sql(f"select * from {view}"), [(1,)])

        put("stock", a={"n": 2})
        self.await_rows("stocked", [(2,)])
        self.await_rows("answered", [(1,), (2,)])

    def test_a_lookup_table_keeps_deleted_rows_or_stops_its_stream(self):
        create("orders", [{"customer": "a"}])
        for table, policy in ("copied", "delete"), ("compacted", "compact"):
            create(table, config={"cleanup.policy": policy})
            put(table, a={"name": "anna"}, c={"name": "carl"})
            put(table, c=None)
            query = f"select name from orders join latest({table}) t on t._key = customer"
            self.sql(f"create stream of_{table} as {query}", f"wait for of_{table}")
        copy = eventually("the copy", lambda: next((it for it in topics() if "copied" in it and "-lookups" in it), None))
        self.assertEqual(len(consume(copy, 4)), 4)

        self.stop_server()
        keld("config", "set", "topic:compacted", "cleanup.policy=delete")
        for table in "copied", "compacted":
            trim(table)
            put(table, b={"name": "bob"})
        put("orders", x={"customer": "a"}, y={"customer": "b"}, z={"customer": "c"})
        self.start_server()

        self.assertEqual(self.current("of_copied"), [("anna",), ("anna",), ("bob",)])
        self.assertIn("topic compacted no longer has its oldest records", self.failure("of_compacted"))
        self.assertEqual(self.sql("select * from of_compacted"), [("anna",)])
        self.sql("alter stream of_compacted set (lost_records = 'accept')")
        self.assertEqual(self.current("of_compacted"), [("anna",), ("bob",)])

    def test_deleted_records_refuse_a_replacement_and_the_rows_of_a_source(self):
        create("sold", [{"n": 30}])
        create("people")
        put("people", a=change({"id": 1}))
        self.sql(
            "create materialized view sales as select sum(n) n from sold",
            "create stream changes as select * from people",
            "wait for sales",
            "alter stream changes rebuild",
        )
        self.assertEqual(self.sql("wait for changes", "select * from latest(changes)"), [(1,)])
        trim("sold")
        trim("people")
        put("sold", a={"n": 1})
        put("people", b=change({"id": 2}))

        replace = "create or replace materialized view sales {} as select sum(n) n, count(*) sold from sold".format
        self.assertIn("sold no longer has its oldest records", self.refusal(replace("")))
        self.assertEqual(self.current("sales"), [(31,)])
        self.sql(replace("with (lost_records = 'accept')"))
        self.assertEqual(self.current("sales"), [(1, 1)])

        query = "select id from latest(people)"
        for statement in query, f"create materialized view known as {query}":
            self.assertIn("rows may be missing", self.refusal(statement))
        self.addCleanup(self.sql, "reset lost_records")
        self.assertEqual(self.sql("set lost_records = 'accept'", query), [(2,)])

    def test_a_stream_that_keeps_the_key_passes_removals(self):
        create("prices")
        create("goods")
        put("prices", eu1={"n": 5}, us1={"n": 6})
        put("goods", a=change({"n": 5}))
        streams = {
            "dear": "select * from prices where n > 1",
            "doubled": "select _key, n * 2 n from prices",
            "european": "select n from prices where n > 1 and _key like 'eu%'",
            "deletions": "select _key as deleted from prices where _value is null",
            "dear_goods": "select * from goods where after.n > 1",
        }
        self.sql(*(f"create stream {name} as {query}" for name, query in streams.items()))
        put("prices", us1=None, eu1=None, eu2={"n": 7})
        send("goods", change(None, "t"))
        put("goods", b=change({"n": 7}))
        self.sql(*(f"wait for {name}" for name in streams))

        def deleted(stream, count):
            return [it.key() for it in consume(stream, count) if it.value() is None]

        self.assertEqual(deleted("dear", 5), [b"us1", b"eu1"])
        self.assertEqual(deleted("doubled", 5), [b"us1", b"eu1"])
        self.assertEqual(deleted("european", 3), [b"eu1"])
        self.assertEqual(self.current("deletions"), [("eu1",), ("us1",)])
        for stream in "dear", "dear_goods":
            self.assertEqual(self.sql(f"select n from latest({stream})"), [(7,)])

    def test_a_renamed_column_of_a_connector_stops_its_readers(self):
        create("users")
        put("users", a=change({"id": 1, "phone": "1"}))
        self.sql(
            "create stream phones as select after.phone as phone from users",
            "create stream user_ids as select after.id as id from users",
            "create table declared (id bigint, phone text) with (topic = 'users')",
            "create materialized view book as select phone from latest(declared)",
            "create table listed as select phone from latest(users)",
            "wait for phones",
            "wait for book",
        )
        put("users", b=change({"id": 2, "mobile": "2"}))

        for view in "phones", "book":
            self.assertIn("was renamed or dropped", self.failure(view))
        self.assertIn("column phone of users", self.refusal("refresh materialized view listed"))
        for view in "phones", "book", "listed":
            self.assertEqual(self.sql(f"select * from {view}"), [("1",)])
        self.assertEqual(self.current("user_ids"), [(1,), (2,)])

        self.sql("create or replace stream phones as select coalesce(after.mobile, after.phone) as phone from users")
        self.assertEqual(self.current("phones"), [("1",), ("2",)])
        self.sql("drop materialized view book")

    def test_an_unchanged_value_is_filled_in_or_stops_its_readers(self):
        create("pages")
        create("visits")
        put("pages", a=change({"id": 1, "hits": 0, "body": "long"}))
        put("pages", a=change({"id": 1, "hits": 1, "body": UNCHANGED}))
        self.sql(
            "create table visits (id bigint)",
            "create stream shown as select body from visits join latest(pages) using (id) where hits > 0",
            "create materialized view bodies as select body from latest(pages)",
        )
        put("visits", x={"id": 1})
        for view in "shown", "bodies":
            self.assertEqual(self.current(view), [("long",)])

        put("pages", b=change({"id": 2, "hits": 1, "body": UNCHANGED}))
        put("visits", x={"id": 2})
        self.assertIn("REPLICA IDENTITY FULL", self.refusal("select * from latest(pages)"))
        for view in "shown", "bodies":
            self.assertIn("REPLICA IDENTITY FULL", self.failure(view))
            self.assertEqual(self.sql(f"select * from {view}"), [("long",)])

        put("pages", b=change({"id": 2, "hits": 1, "body": "other"}, "r"))
        for view in "shown", "bodies":
            self.await_rows(view, [("long",), ("other",)])

    def test_as_of_refuses_a_topic_whose_versions_compaction_has_removed(self):
        config = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0"}
        create("rates", config=config)
        create("bought")
        now_ms = int(time.time() * 1000)
        send("rates", {"rate": 1}, "usd", timestamp=now_ms - 9000)
        send("bought", {"currency": "usd"}, timestamp=now_ms - 8000)
        flush()
        query = "select rate from bought b join as_of(rates, b._time) r on r._key = currency"
        self.assertEqual(self.sql(query), [(1,)])

        def is_compacted():
            put("rates", usd={"rate": 2})
            return not self.sql("select 1 from rates where rate = 1")

        eventually("the compaction", is_compacted)
        for statement in query, f"create stream converted as {query}":
            self.assertIn("compaction has removed older versions", self.refusal(statement))

    def test_the_broker_protects_the_topic_of_a_view(self):
        def produce(topic):
            errors = []
            writer = Producer({"bootstrap.servers": BOOTSTRAP})
            writer.produce(topic, b'{"n": 9}', b"[]", on_delivery=lambda error, _: errors.append(error))
            writer.flush(TIMEOUT_S)
            return errors[0] and errors[0].code()

        create("votes", [{"n": 1}])
        self.sql(
            'create materialized view "votes-20270108" as select sum(n) n from votes',
            "create table snapshot as select n from votes",
            'wait for "votes-20270108"',
        )
        eventually("the server", lambda: any(it.startswith("_keld-sql-snapshot-") for it in topics()))

        for view in "votes-20270108", "snapshot":
            self.assertEqual(produce(view), KafkaError.POLICY_VIOLATION)
            with self.assertRaisesRegex(KafkaException, "has the rows of a SQL view"):
                admin.create_partitions([NewPartitions(view, 2)])[view].result()
        self.assertIsNone(produce("votes"))
        self.assertEqual(self.current('"votes-20270108"'), [(10,)])

        self.sql("drop table snapshot")
        create("snapshot")
        self.assertIsNone(produce("snapshot"))
