"""The real Superset and dbt, and the statements of Metabase, as clients of the SQL server."""

import datetime
import json
import os
import subprocess
import tempfile
import unittest
from pathlib import Path

from support import TIMEOUT_S, Server, create, flush, send

ORDERS = [
    {"city": "Gdańsk", "total": 100, "placed": "2026-06-30T10:00:00Z"},
    {"city": "Oslo", "total": 5000, "placed": "2026-06-30T23:00:00Z"},
]
MODELS = {
    "cities": ("materialized_view", "select city, sum(total) as total from public.sold group by 1"),
    "ranked": ("view", "select *, rank() over (order by total desc) as place from {{ ref('cities') }}"),
    "best": ("table", "select city, total from {{ ref('ranked') }} where place = 1"),
}


class Tool(unittest.TestCase):
    def setUp(self):
        self.server = Server()
        self.addCleanup(self.server.close)
        self.connection = self.enterContext(self.server.connect())
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def run_tool(self, command, **variables):
        options = {"cwd": self.directory, "env": os.environ | variables, "timeout": 5 * TIMEOUT_S}
        done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
        self.assertEqual(done.returncode, 0, done.stdout[-4000:] + done.stderr[-4000:])
        return done.stdout


class Metabase(Tool):
    def replay(self, script):
        """The rows of each statement that has any, as text."""
        java = ["java", "-XX:TieredStopAtLevel=1", "-Duser.timezone=UTC", "-cp", os.environ["JDBC_CLASS_PATH"]]
        program = Path(__file__).parents[2] / "java/MetabaseReplay.java"
        url = f"jdbc:postgresql://127.0.0.1:{self.server.port}/keld"
        results = {}
        for line in self.run_tool([*java, program, url, script], LC_ALL="C.UTF-8").splitlines():
            name, *row = line.split("\t")
            results.setdefault(name, []).append(tuple(row))
        return results

    def test_a_sync_and_a_question(self):
        create("carts", [{"buyer": {"id": 1}, "items": [{"n": 2}]}, {"buyer": None, "items": None}])
        create("orders", ORDERS)
        self.connection.execute("create view large as select city from orders where total > 100")
        self.connection.execute("create materialized view revenue as select sum(total) as total from orders")
        results = self.replay(Path(__file__).with_name("metabase.sql"))

        for name in "errors", "enums", "foreign_keys", "indexes", "probe":
            self.assertIsNone(results.get(name), name)
        self.assertEqual(results["valid"] + results["connection"], [("true",), ("1",)])
        self.assertEqual(results["default_zone"], [("UTC",)])
        self.assertEqual({row[0] for row in results["schemas"]} - {"information_schema", "pg_catalog"}, {"public"})

        for table, columns in {
            "orders": [("city", "text", "0"), ("total", "int8", "1"), ("placed", "timestamptz", "2")],
            "large": [("city", "text", "0")],
            "revenue": [("total", "int8", "0")],
        }.items():
            self.assertIn(("public", table, "true"), [row[1:4] for row in results["privileges"]])
            # With an estimate of the row count, Metabase would use TABLESAMPLE for fingerprints.
            self.assertIn(("public", table, "null"), [(*row[:2], row[4]) for row in results["tables"]])
            fields = [row[:3] for row in results["fields"] if row[4] == table and not row[0].startswith("_")]
            self.assertEqual(fields, columns)

        sample = [("Gdańsk", "100", "2026-06-30 10:00:00.0"), ("Oslo", "5000", "2026-06-30 23:00:00.0")]
        self.assertEqual([row[:3] for row in results["fingerprint"]], sample)
        nested = [[json.loads(text) for text in row] for row in results["nested_fingerprint"]]
        self.assertCountEqual(nested, [[{"id": 1}, [{"n": 2}]], [None, None]])
        self.assertEqual(results["question"], [("2026-06-28", "5100")])


class Superset(Tool):
    def test_a_chart_of_a_view(self):
        create("paid", ORDERS)
        self.connection.execute("""create materialized view daily as
            select (placed at time zone 'Europe/Warsaw')::date as day, sum(total) as total from paid group by 1;
            wait for daily""")
        config = self.directory / "config.py"
        settings = {"SECRET_KEY": os.urandom(32).hex(), "WTF_CSRF_ENABLED": False, "FAB_ROLES": {"Admin": [[".*"] * 2]}}
        config.write_text("".join(f"{name} = {value!r}\n" for name, value in settings.items()))

        uri = f"postgresql://anna@127.0.0.1:{self.server.port}/keld"
        command = [os.environ["SUPERSET_PYTHON"], Path(__file__).with_name("superset_chart.py"), uri, "daily"]
        printed = self.run_tool(command, SUPERSET_HOME=str(self.directory), SUPERSET_CONFIG_PATH=str(config))
        bars = json.loads(printed.splitlines()[-1])
        months = [datetime.datetime.fromtimestamp(bar["day"] / 1000, datetime.UTC).month for bar in bars]
        self.assertEqual((months, [bar["revenue"] for bar in bars]), ([6, 7], [100, 5000]))


class Dbt(Tool):
    def write_project(self):
        output = {"type": "postgres", "host": "127.0.0.1", "port": self.server.port, "user": "anna", "password": ""}
        output |= {"dbname": "keld", "schema": "public", "threads": 2}
        related = {"relationships": {"arguments": {"to": "ref('cities')", "field": "city"}}}
        columns = [{"name": "city", "data_tests": ["unique", "not_null", related]}]
        (self.directory / "models").mkdir()
        for name, content in {
            "dbt_project": {"name": "shop", "profile": "shop", "flags": {"send_anonymous_usage_stats": False}},
            "profiles": {"shop": {"target": "keld", "outputs": {"keld": output}}},
            "models/schema": {"models": [{"name": name, "columns": columns} for name in MODELS]},
        }.items():
            (self.directory / f"{name}.yml").write_text(json.dumps(content))
        for name, (kind, query) in MODELS.items():
            (self.directory / f"models/{name}.sql").write_text(f"{{{{ config(materialized='{kind}') }}}}\n{query}")

    def dbt(self, *arguments):
        return self.run_tool([os.environ["DBT_PYTHON"], "-m", "dbt.cli.main", *arguments], DO_NOT_TRACK="1")

    def test_dependent_models_are_built_and_tested_again(self):
        create("sold", ORDERS)
        self.write_project()
        for total, options in (6000, []), (7000, []), (8000, ["--full-refresh"]):
            send("sold", ORDERS[0] | {"city": f"City {total}", "total": total})
            flush()
            self.assertIn("PASS=12 WARN=0 ERROR=0 SKIP=0", self.dbt("build", *options))
            self.assertEqual(self.connection.execute("select * from best").fetchall(), [(f"City {total}", total)])

        self.assertEqual([row for row in self.connection.execute("show tables") if "__dbt" in row[0]], [])
        self.dbt("docs", "generate")
        catalog = json.loads((self.directory / "target/catalog.json").read_text())
        self.assertEqual(list(catalog["nodes"]["model.shop.best"]["columns"]), ["city", "total"])
