"""Plain views, and JSON operators."""

import unittest

from support import create, error, output, rows


class Statements(unittest.TestCase):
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
            ("create or replace view Far as select * from per_city; select * from far", "name each other"),
            ("drop view far; drop view per_city; select * from per_city", "does not exist"),
        ]:
            self.assertIn(cause, error(statement), statement)
