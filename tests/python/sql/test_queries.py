"""Topics as tables."""

import re
import unittest

from confluent_kafka import Producer
from support import (
    BOOTSTRAP,
    NEW_YEAR_MS,
    create,
    error,
    eventually,
    flush,
    objects,
    output,
    rows,
    send,
)


def scanned(query):
    """The offsets that EXPLAIN says a query reads."""
    return int(re.search(r"offsets=(\d+)", output(f"explain {query}"))[1])


class Queries(unittest.TestCase):
    def test_fields_are_columns_and_metadata_is_there_on_request(self):
        create("plain")
        value = {
            "id": 9007199254740993,
            "at": "2026-01-01T02:00:00+02:00",
            "tags": ["a"],
            "user": {"n": 1.5},
            "_time": 7,
        }
        send("plain", value, "k", timestamp=NEW_YEAR_MS + 5, headers={"trace": "t1"})
        send("plain", None, b"\0\0\0\5")
        flush()
        row = {"id": 9007199254740993, "at": "2026-01-01T00:00:00Z", "tags": ["a"], "user": {"n": 1.5}, "_time_": 7}
        self.assertEqual(objects("select * from plain"), [row, dict.fromkeys(row)])
        query = "select _offset, _time, _key, _headers->>'trace', p.user.n from plain p where _value->>'_time' = '7'"
        self.assertEqual(rows(query), [(0, "2026-01-01T00:00:00.005Z", "k", "t1", 1.5)])
        self.assertEqual(rows("select _key from plain where _value is null"), [("base64:AAAABQ==",)])

    def test_javas_timestamps_omit_zero_seconds(self):
        create("minutes", [{"at": it} for it in ["2026-01-01T10:00:01Z", "2026-01-01T12:01+02:00", "2026-01-01T10:02"]])
        found = rows("select extract(minute from at) from minutes where at < '2026-01-01 11:00'")
        self.assertEqual(found, [(0,), (1,), (2,)])

    def test_using_tells_columns_apart_by_case(self):
        create("twins", [{"Id": 1, "id": 2, "userId": 3}])
        query = 'select id, "Id", userid from twins a full join twins b using (id, userid) where "Id" = 1'
        self.assertIn("Ambiguous", error(query))
        self.assertEqual(rows(query.replace('"Id"', 'a."Id"')), [(2, 1, 3)])
        self.assertIn("Ambiguous", error('select id from twins a join twins b using ("Id") where id = 1'))

    def test_columns_are_named_as_they_are_written(self):
        create("named", [{"user": {"n": 1}, "at": "2026-01-01T00:00:00Z"}])
        found = objects(
            "select user.n, at, at::date, sum(user.n * 2), 1 from named group by 1, 2 order by sum(user.n * 2)"
        )
        self.assertEqual(list(found[0]), ["n", "at", "at_2", "sum(user.n * 2)", "1"])

    def test_lists_of_structs_and_distinct_expressions(self):
        create("carts")
        send("carts", {"items": [{"itemId": "a"}]}, "k")
        flush()
        self.assertEqual(rows("select items[1].itemid, c.items[1].itemId as again from carts c"), [("a", "a")])
        self.assertEqual(rows("select distinct upper(_key) from carts order by upper(_key)"), [("K",)])
        self.assertEqual(len(rows("select * from carts a join latest(carts) b using (_key)")[0]), 2)

    def test_a_topic_without_json_shows_its_values(self):
        create("log", [b"GET /", b"\xff\xfe"])
        self.assertEqual([row["_value"] for row in objects("select * from log")], ["GET /", "base64://4="])
        create("empty")
        self.assertEqual(rows("select count(*) from empty"), [(0,)])

    def test_names_with_dots_capitals_and_spaces(self):
        create("Shop.Orders-eu", [b'\xef\xbb\xbf{"userId": 1, "Unit Price": 2, "a.b": 3, "Order": 4, "x": 5, "X": 6}'])
        create("shop.Returns", [{"userID": 1, "why": "size"}])
        query = 'select userid, "Unit Price", "a.b", o.order, x, X from "Shop.Orders-eu" o order by USERID'
        self.assertEqual(rows(query), [(1, 2, 3, 4, 5, 6)])
        query = 'select why from shop.returns join public."Shop.Orders-eu" o on returns.userid = o.userid'
        self.assertEqual(rows(query), [("size",)])
        self.assertIn("does not exist", error('select * from "shop.returns"'))

    def test_a_wildcard_in_joins_and_subqueries(self):
        create("a", [{"id": 1, "x": "a"}])
        create("b", [{"id": 1, "y": "b"}])
        self.assertEqual(objects("select * from a join b using (id)"), [{"id": 1, "x": "a", "y": "b"}])
        self.assertEqual(objects("select * from a, b"), [{"id": 1, "x": "a", "id_1": 1, "y": "b"}])
        query = "with a as (select _offset, * from a) select * from a, (select 2 as two)"
        self.assertEqual(objects(query), [{"_offset": 0, "id": 1, "x": "a", "two": 2}])

    def test_latest_has_the_newest_row_of_each_key(self):
        create("people", partitions=2)
        for key, value, partition, age in [
            ("updated", 1, 0, 0),
            ("updated", 2, 0, 9),
            ("deleted", 3, 0, 0),
            ("deleted", None, 0, 0),
            ("moved", 4, 1, 9),
            ("moved", 5, 0, 1),
        ]:
            send("people", value and {"n": value}, key, partition=partition, timestamp=NEW_YEAR_MS - age)
        flush()
        self.assertEqual(rows("select _key, n from latest(people) order by n"), [("updated", 2), ("moved", 5)])
        self.assertEqual(rows("select count(*) from latest(people) where n = 1 or _partition = 1"), [(0,)])

    def test_latest_unwraps_debezium_events_with_and_without_schemas(self):
        for topic, wrap in [
            ("cdc", lambda it: it),
            ("cdc_schemas", lambda it: {"schema": {"type": "struct"}, "payload": it}),
        ]:
            create(topic)
            for op, number, name in [("r", 1, "a"), ("c", 2, "b"), ("u", 1, "c"), ("d", 2, None)]:
                event = {
                    "before": None,
                    "after": name and {"id": number, "name": name},
                    "source": {"table": "t"},
                    "op": op,
                }
                send(topic, wrap(event), str(number))
            flush()
            self.assertEqual(objects(f"select * from latest({topic})"), [{"id": 1, "name": "c"}])
            self.assertEqual(rows(f"select count(*) from latest({topic})"), [(1,)])
            self.assertEqual(rows(f"select op from {topic} where after.name = 'b'"), [("c",)])

    def test_a_declaration_sets_the_types(self):
        create("prices", [{"Amount": 0.1, "at": NEW_YEAR_MS, "other": 1}, {"Amount": "0.2"}])
        output("create table money (amount decimal(9, 2), at timestamptz) with (topic = 'prices')")
        self.assertIn("0.30  2026-01-01T00:00:00Z", output("select sum(amount), max(at) from money"))
        self.assertIn(("money", "table"), rows("show tables"))
        output("create or replace table money (other struct<a text[]>) with (topic = 'prices')")
        self.assertEqual(rows("describe money")[0], ("other", "struct<a text[]>"))
        output("drop table money")
        self.assertIn("does not exist", error("select * from money"))
        self.assertEqual(rows("select count(*) from prices"), [(2,)])

    def test_only_committed_records_are_read(self):
        create("paid", [{"n": 1}])
        transactional = Producer({"bootstrap.servers": BOOTSTRAP, "transactional.id": "paid"})
        transactional.init_transactions()
        for number, end in [(2, transactional.abort_transaction), (3, transactional.commit_transaction), (4, None)]:
            transactional.begin_transaction()
            transactional.produce("paid", b'{"n": %d}' % number)
            transactional.flush()
            end and end()
        self.assertEqual(rows("select n from paid"), [(1,), (3,)])
        transactional.commit_transaction()
        eventually("the commit marker", lambda: rows("select n from paid") == [(1,), (3,), (4,)])

    def test_conditions_narrow_what_is_read(self):
        create("timed", partitions=2)
        for number in range(200):
            send("timed", {"n": number}, partition=number % 2, timestamp=NEW_YEAR_MS + number * 1000)
        send("timed", {"n": -1}, partition=0, timestamp=NEW_YEAR_MS)
        flush()
        for condition, offsets, count in [
            ("_partition = 1 and _offset = 7", 1, 1),
            ("_offset between 10 and 19", 20, 20),
            ("_time >= '2026-01-01T00:03:10Z'", 11, 10),
            ("_time > now()", 0, 0),
            # The last record is old, so the scan cannot stop early.
            ("_time < '2026-01-01T00:00:01Z'", 201, 2),
        ]:
            query = f"select count(*) from timed where {condition}"
            self.assertEqual((scanned(query), rows(query)), (offsets, [(count,)]), condition)
        self.assertIn("columns=[n], limit=3", output("explain select n from timed limit 3"))
        create("appended", [{"n": 1}], config={"message.timestamp.type": "LogAppendTime"})
        self.assertEqual(scanned("select * from appended where _time < '2026-01-01'"), 0)
