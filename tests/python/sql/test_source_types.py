"""Values whose type their JSON does not show."""

import json
import unittest
import zlib

from support import (
    Server,
    create,
    error,
    eventually,
    flush,
    output,
    rows,
    send,
    warnings,
)

UNCHANGED = "__debezium_unavailable_value"


def event(row: dict[str, object], version: str = "keld-1") -> dict[str, object]:
    return {"before": None, "after": row, "source": {"version": version}, "op": "u"}


def send_typed(topic: str, value: object, types: object, key: str = "1") -> None:
    """Sends a record as a pipe does."""
    data = json.dumps(value).encode()
    send(topic, data, key, headers={"__keld.types": f"{zlib.crc32(data):08x}{json.dumps(types)}"})
    flush()


class SourceTypes(unittest.TestCase):
    def test_float_is_double_precision(self):
        query = "select '1234567.89'::float, cast(16777217 as float(53)), 16777217::float(24), array[0.1]::float[]"
        self.assertEqual(rows(query), [(1234567.89, 16777217.0, 16777216.0, [0.1])])

    def test_ordering_numbers_as_text_gives_a_warning(self):
        create("sheet", [{"name": "Ann", "total": "9.50"}, {"name": "Bob", "total": "120.00"}])
        for query in [
            "select name from sheet order by total",
            "select total as price from sheet order by price",
            "select max(total) from sheet",
            "select name from sheet where total > '20'",
            "select rank() over (order by total) from sheet",
        ]:
            self.assertIn("is text", warnings(query), query)
        for query in [
            "select total::numeric as total from sheet order by total",
            "select max(name) from sheet where total = '9.50'",
        ]:
            self.assertNotIn("is text", warnings(query), query)
        self.assertIn("Cannot cast", error("select name from sheet where total > 20"))

    def test_latest_has_the_types_that_a_pipe_has_stored(self):
        create("shop.orders")
        for number, total in [(1, "9.50"), (2, "100.00")]:
            row = {"total": total, "placed": number * 1_000_001, "day": number, "card": "***"}
            send("shop.orders", event(row), str(number))
        flush()
        self.assertIn("source types of topic shop.orders are unknown", warnings("select * from latest(shop.orders)"))

        numeric = {"id": 1700, "modifier": (10 << 16) + 2 + 4}
        types = {"total": numeric, "placed": {"id": 1114, "modifier": -1}, "day": {"id": 1082, "modifier": -1}}
        columns = [{"name": name, "type": it, "key": False} for name, it in (types | {"card": numeric}).items()]
        create("__keld_pipe_positions")
        send("__keld_pipe_positions", {"columns": columns, "since_ms": 0}, "shop/*/table/shop.orders")
        flush()
        query = "select * from latest(shop.orders) order by total desc limit 1"
        self.assertEqual(rows(query), [(100, "1970-01-01T00:00:02.000002", "1970-01-03", "***")])
        self.assertIn("column card of topic shop.orders is read as text", warnings(query))

        self.assertEqual(rows("set source_types = off; select max(placed) from latest(shop.orders)"), [(2_000_002,)])

        # This statement is valid only without source types.
        seconds = "select max(to_timestamp(placed / 1000000)) as at from latest(shop.orders)"
        self.assertIn("Timestamp", error(seconds))
        self.assertEqual(rows(f"set source_types = off; {seconds}"), [("1970-01-01T00:00:02Z",)])
        self.assertIn("SET source_types = off", error("set type_fallback = on"))

        self.assertEqual(rows("select max(after['total']) from shop.orders"), [(100,)])

        # A view follows the source to another unit.
        server = Server()
        self.addCleanup(server.close)
        output("create materialized view placed as select max(placed) as placed from latest(shop.orders); wait for placed")
        columns[1]["type"] = {"id": 1114, "modifier": 3}
        send("__keld_pipe_positions", {"columns": columns, "since_ms": 1}, "shop/*/table/shop.orders")
        flush()
        send("shop.orders", event({"placed": 60_000}), "1", headers={"__keld.snapshot": "5"})
        flush()
        self.assertEqual(rows("wait for placed; select * from placed"), [("1970-01-01T00:01:00",)])

        # A numeric without a scale is never rounded.
        column = {"name": "amount", "type": {"id": 1700, "modifier": -1}, "key": False}
        send("__keld_pipe_positions", {"columns": [column], "since_ms": 0}, "shop/*/table/tokens")
        create("tokens")
        for amount, expected in [("1.50", 1.5), ("0.000000000012345678", 0.000000000012345678)]:
            send("tokens", event({"amount": amount}), "1")
            flush()
            self.assertEqual(rows("select amount from latest(tokens)"), [(expected,)])

        # A declaration still decides.
        output("create table raw_orders (placed bigint) with (topic = 'shop.orders')")
        self.assertEqual(rows("select max(placed) from latest(raw_orders)"), [(2_000_002,)])

    def test_each_record_is_read_with_its_own_connect_schema(self):
        def wrapped(scale: int, total: str) -> dict[str, object]:
            decimal = {"name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": str(scale)}}
            fields = [{"field": "total", **decimal}, {"field": "at", "name": "io.debezium.time.MicroTimestamp"}]
            return {"schema": {"type": "struct", "fields": fields}, "payload": {"total": total, "at": 1_000_000}}

        # 0x3132 is 12594.
        create("wrapped", [wrapped(2, "MTI="), wrapped(3, "MTI=")])
        second = "1970-01-01T00:00:01"
        self.assertEqual(rows("select * from wrapped"), [(125.94, second), (12.594, second)])

        inner = wrapped(2, "MTI=")
        schema = {"type": "struct", "fields": [{"field": "lines", "type": "array", "items": inner["schema"]}]}
        create("nested", [{"schema": schema, "payload": {"lines": [inner["payload"]]}}])
        self.assertEqual(rows("select lines from nested"), [([{"total": 125.94, "at": second}],)])

    def test_a_connect_array_is_a_list_if_the_sample_has_only_nulls(self):
        field = {"field": "days", "type": "array", "items": {"type": "int32", "name": "io.debezium.time.Date"}}
        create("no_days", [{"schema": {"type": "struct", "fields": [field]}, "payload": {"days": None}}])
        self.assertIn(("days", "date[]"), rows("describe no_days"))

    def test_a_quotient_of_a_sum_needs_the_width_of_its_source_column(self):
        fields = [{"field": "small", "type": "int32"}, {"field": "big", "type": "int64"}]
        schema = {"type": "struct", "fields": [{"field": "after", "type": "struct", "fields": fields}]}
        change = event({"small": 3, "big": 3}, "3.0")
        for topic, value in ("widths", {"schema": schema, "payload": change}), ("no_widths", change):
            create(topic)
            send(topic, value, "1")
        flush()

        self.assertEqual(rows("select sum(small) / 2, sum(big) / 2 from latest(widths)"), [(1, 1.5)])
        for query in "sum(small) / 2 from latest(no_widths)", "sum(after['small']) / 2 from no_widths":
            self.assertIn("sum(n)::bigint", error(f"select {query}"))
        casts = "sum(small)::bigint / 2, sum(big)::numeric / 2, max(big) / 2"
        self.assertEqual(rows(f"select {casts} from latest(no_widths)"), [(1, 1.5, 1)])
        self.assertEqual(rows("set postgres_types = off; select sum(big) / 2 from latest(no_widths)"), [(1,)])

    def test_a_quotient_of_a_sum_follows_the_declared_width(self):
        create("sized", [{"small": 3, "big": 3}])
        rows("create table sized (small integer, big bigint)")
        self.assertEqual(rows("select sum(small) / 2, sum(big) / 2 from sized"), [(1, 1.5)])
        self.assertRegex(rows("show create table sized")[0][1], "small.? integer, .?big.? bigint")

    def test_the_decimals_of_any_connect_map_are_numbers(self):
        decimal = {"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}}
        number, text = {"type": "int32"}, {"type": "string"}
        maps = {
            "by_id": (number, decimal, [[7, "MTI="], [8, None]]),
            "by_price": (decimal, text, [["MTI=", "MTI="]]),
            "lines": (number, {"type": "struct", "fields": [{"field": "n", **decimal}]}, [[7, {"n": "MTI="}]]),
            "few": (text, decimal, {"a": "MTI="}),
            "many": (text, decimal, {f"k{it}": "MTI=" for it in range(101)}),
        }
        fields = [{"field": name, "type": "map", "keys": it[0], "values": it[1]} for name, it in maps.items()]
        payload = {name: it[2] for name, it in maps.items()}
        create("maps", [{"schema": {"type": "struct", "fields": fields}, "payload": payload}])
        self.assertEqual(
            rows("select by_id, by_price, lines[1][2], few, many->>'k9' from maps"),
            [([[7, 125.94], [8, None]], [["125.94", "MTI="]], '{"n": 125.94}', {"a": 125.94}, "125.94")],
        )
        # Old views have such a table.
        self.assertEqual(rows("set source_types = off; select few from maps"), [({"a": "MTI="},)])

    def test_each_record_is_read_with_its_own_types_header(self):
        create("piped")
        types = {"total": "decimal 2", "at": "utc-us", "raw": "bytes", "days": ["array", {}, "date"]}
        send_typed("piped", {"total": "12", "at": 1_000_000, "raw": "\xff", "days": [1]}, types)
        send_typed("piped", {"total": 0.1, "at": {"seconds": 90}}, {"total": "digits 3", "at": "timestamp"})
        expected = [
            ("125.940", "1970-01-01T00:00:01Z", "ff", ["1970-01-02"]),
            ("0.100", "1970-01-01T00:01:30Z", None, None),
        ]
        report = "select total::text, at, encode(raw, 'hex'), days from {} order by at".format
        self.assertEqual(rows(report("piped")), expected)

        server = Server()
        self.addCleanup(server.close)
        connection = self.enterContext(server.connect())
        for kind, view in ("stream", "piped_copy"), ("materialized view", "piped_rows"):
            connection.execute(f"create {kind} {view} as select * from piped where total > 0; wait for {view}")
            self.assertEqual(rows(report(view)), expected)
        minutes = "select window_start, sum(total) as total from tumble(piped, at, interval '1 minute') group by 1"
        connection.execute(f"create stream piped_minutes with (time = 'at', grace = '0 seconds') as {minutes}")
        found = eventually("a window", lambda: connection.execute("select total::text from piped_minutes").fetchone())
        self.assertEqual(found, ("125.940",))

        # A header that was copied from another value does not apply.
        send("piped", {"at": 5}, headers={"__keld.types": f"00000000{json.dumps(types)}"})
        flush()
        self.assertIn("column at of topic piped is read as text", warnings("select at from piped"))

    def test_an_event_keeps_its_types_header_when_an_unchanged_value_is_filled(self):
        create("piped_events")
        for body in "long", UNCHANGED:
            send_typed("piped_events", event({"at": 1_000_000, "body": body}), {"after": {"at": "local-us"}})
        self.assertEqual(rows("select * from latest(piped_events)"), [("1970-01-01T00:00:01", "long")])
        self.assertEqual(rows("select distinct after['at'] from piped_events"), [(1_000_000,)])

    def test_an_unchanged_large_value_is_taken_from_the_previous_row(self):
        create("documents")
        for row in [{"n": 1, "body": "long"}, {"n": 2, "body": UNCHANGED}, {"n": 3, "body": UNCHANGED}]:
            send("documents", event(row, "3.0"), "a")
        flush()
        server = Server()
        self.addCleanup(server.close)
        output("create materialized view bodies as select * from latest(documents); wait for bodies")
        for table in ["latest(documents)", "bodies"]:
            self.assertEqual(rows(f"select * from {table}"), [(3, "long")])

        send("documents", event({"n": 4, "body": UNCHANGED}, "3.0"), "b")
        flush()
        self.assertIn("REPLICA IDENTITY FULL", error("select * from latest(documents)"))
