"""Plain views, and JSON operators."""

import unittest

from support import create, error, objects, output, rows, warnings


class Statements(unittest.TestCase):
    def test_the_sessions_time_zone_decides_local_times(self):
        create("nights", [{"at": "2026-07-01T22:30:00Z", "stay": {"until": "2026-12-01T23:00:00Z"}}])
        zone = "set timezone = 'Europe/Warsaw';"
        expected = {
            "at": "2026-07-02T00:30:00+02:00",
            "stay.until": "2026-12-02T00:00:00+01:00",
            "at::date": "2026-07-02",
            "at::timestamp": "2026-07-02T00:30:00",
            "date_trunc('day', at)": "2026-07-02T00:00:00+02:00",
            "at::date + interval '1 hour'": "2026-07-02T01:00:00",
            "to_char(at, 'HH24:MI')": "00:30",
            "at = '2026-07-02 00:30' and at = timestamp '2026-07-02 00:30:00' and at > date '2026-07-02'": True,
            "extract(hour from window_start)": 0,
            "to_char(now(), '%z') in ('+0100', '+0200')": True,
        }
        columns = ", ".join(f"{expression} as c{number}" for number, expression in enumerate(expected))
        (found,) = rows(f"{zone} select {columns} from tumble(nights, at, interval '1 hour')")
        self.assertEqual(dict(zip(expected, found, strict=True)), expected)
        self.assertEqual(rows(f"{zone} reset timezone; select at::date from nights"), [("2026-07-01",)])

    def test_a_plain_view_runs_inside_its_readers_query(self):
        create("trips", [{"cityId": 1, "km": 5}, {"cityId": 1, "km": 50}, {"cityId": 2, "km": 70}])
        output("create view Far as select * from trips where km > 10")
        output("create view per_city as select cityid, sum(km) as km from far group by 1")
        self.assertEqual(rows("select c.cityid, km from per_city c order by 1"), [(1, 50), (2, 70)])
        self.assertEqual(rows("describe per_city"), [("cityId", "bigint"), ("km", "bigint")])
        self.assertIn(("per_city", "view"), rows("show tables"))
        self.assertEqual(rows("with far as (select 7 n) select * from far"), [(7,)])

        output("create or replace view Far as select * from trips where km > 60")
        self.assertEqual(rows("select * from per_city"), [(2, 70)])
        for statement, cause in [
            ("create view per_city as select 1", "view per_city already exists"),
            ("create view trips as select 1", "topic trips already exists"),
            ("create or replace table per_city (n int) with (topic = 'trips')", "already exists"),
            ("create stream s as select * from per_city", "is a plain view"),
            ("select * from latest(per_city)", "is a plain view"),
            ("with trips as (select 1) select * from per_city", "hides trips"),
            ("create or replace view Far as select * from per_city", "would read itself"),
            ("create or replace view Far as select * from far", "would read itself"),
            ("drop view far; drop view per_city; select * from per_city", "does not exist"),
        ]:
            self.assertIn(cause, error(statement), statement)

    def test_a_plain_view_warns_of_the_topic_that_it_hides(self):
        output("create view hiding as select 1 as n")
        self.assertNotIn("hides", warnings("select * from hiding"))
        create("hiding")
        self.assertIn("view hiding hides the topic", warnings("select * from hiding"))
        output("drop view hiding")

    def test_the_result_of_an_arrow_is_compared_as_jsonb(self):
        create("scalars", [{"s": "123", "n": None, "t": 5, "o": {"a": [1, 2], "b": 2**62}}])
        cases = [
            ("""_value->'s' = '"123"'::jsonb""", True),
            ("_value->'s' = '123'::jsonb", False),
            ("_value->'n' = 'null'::jsonb", True),
            ("_value->'missing' = 'null'::jsonb", None),
            ("_value->'t' < '10'::jsonb", True),
            ("_value->'t' > _value->'s'", True),
            ("_value->'t' between '-7'::jsonb and '5.5'::jsonb", True),
            ("_value->'t' in ('1'::jsonb, '5.0'::jsonb)", True),
            ("_value#>'{o,a}' = '[1,2.0]'::jsonb", True),
            (f"_value->'o'->'b' < '{2**62 + 1}'::jsonb", True),
            ("_value#>>'{o,a,1}'", "2"),
            ("_value->'s' = '123'", False),
            ("(_value->'n') is null", False),
            ("'[1,2]'::jsonb->>'0'", None),
        ]
        columns = ", ".join(f"{expression} as c{index}" for index, (expression, _) in enumerate(cases))
        [row] = rows(f"select {columns} from scalars")
        self.assertEqual([(expression, value) for (expression, _), value in zip(cases, row, strict=True)], cases)
        untyped = "set postgres_types = off; select _value->'s' = '123' as a, (_value->'n') is null as b from scalars"
        self.assertEqual(rows(untyped), [(True, True)])

        inner = "(select _value->'s' s, _value->'o'->'a' a, jsonb_extract_path(_value, 's') p from scalars)"
        self.assertEqual(rows(f"select jsonb_typeof(s) from {inner}"), [("string",)])
        untyped = f"set postgres_types = off; select jsonb_typeof(s) from {inner}"
        self.assertIn("need the result of -> directly", error(untyped))
        self.assertEqual(rows(f"select jsonb_typeof(p), jsonb_array_length(a) from {inner}"), [("string", 2)])

    def test_a_column_that_holds_json_is_compared_as_jsonb(self):
        create("held", [{"s": "123", "t": 5, "u": 10, "v": 5.0}])
        columns = "_value->'s' s, _value->'t' t, _value->'u' u, _value->'v' v, jsonb_extract_path(_value, 't') p"
        output(f"create view holding as select {columns} from held")
        for condition, expected in [
            ("""s = '"123"'::jsonb""", True),
            ("s = '123'::jsonb", False),
            ("t < '10'::jsonb", True),
            ("p < '10'::jsonb", True),
            ("t in ('1'::jsonb, '5.0'::jsonb)", True),
            ("t < u and t = v and s < t", True),
        ]:
            self.assertEqual(rows(f"select {condition} as c from holding"), [(expected,)], condition)
        self.assertEqual(rows("select count(*) from holding a join holding b on a.t = b.v"), [(1,)])
        self.assertEqual(rows("select s = 'null'::jsonb from holding"), [(False,)])
        output("drop view holding")

    def test_jsonb_operators_and_functions(self):
        create("documents", [{"id": 1, "none": None, "o": {"a": [1, "x", {"b": 2.0}]}}])
        for expression, expected in [
            ("_value #>> '{o,a,1}'", "x"),
            ("_value ? 'id'", True),
            ("_value ? 'b'", False),
            ("""_value::jsonb @> '{"o": {"a": [{"b": 2}]}}'""", True),
            ("""_value @> '{"o": {"a": 1}}'""", False),
            ("""'"x"'::jsonb <@ (_value->'o'->'a')""", True),
            ("array[1, 2] @> array[2]", True),
            ("jsonb_typeof(_value->'none')", "null"),
            ("jsonb_typeof(_value->'missing')", None),
            ("json_typeof(_value #> '{o,a,1}')", "string"),
            ("jsonb_array_length(_value->'o'->'a')", 3),
            ("jsonb_extract_path_text(_value::jsonb, 'o', 'a', '0')", "1"),
        ]:
            self.assertEqual(rows(f"select {expression} as result from documents"), [(expected,)], expression)

        items = "select item from documents, jsonb_array_elements_text(_value->'o'->'a') item"
        self.assertEqual(rows(items), [("1",), ("x",), ('{"b":2.0}',)])
        self.assertEqual(rows("select jsonb_object_keys(_value) from documents"), [("id",), ("none",), ("o",)])
        self.assertIn("expected an array", error("select jsonb_array_length(_value) from documents"))

    def test_a_repeated_alias_gets_a_suffix(self):
        self.assertEqual(objects("select 1 as a, 2 as a"), [{"a": 1, "a_1": 2}])
