"""The real Superset and dbt, and the statements of Metabase, as clients of the SQL server."""

import datetime
import json
import os
import subprocess
import tempfile
import unittest
from pathlib import Path

import psycopg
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
    def test_a_sync_and_a_question(self):
        create("orders", ORDERS)
        results = {}
        for section in Path(__file__).with_name("metabase.sql").read_text().split("\n-- ")[1:]:
            name, _, query = section.partition("\n")
            parameters = ["public"] if "$1" in query else []
            results[name] = psycopg.RawCursor(self.connection).execute(query, parameters).fetchall()

        self.assertIn(("public", "orders", True), [row[1:4] for row in results["privileges"]])
        self.assertIn(("public", "orders"), [row[:2] for row in results["tables"]])
        fields = [row[:3] for row in results["fields"] if row[4] == "orders"]
        self.assertEqual(fields[:3], [("city", "text", 0), ("total", "int8", 1), ("placed", "timestamptz", 2)])
        self.assertEqual([results[name] for name in ("enums", "foreign keys", "indexes", "probe")], [[]] * 4)
        self.assertEqual(results["fingerprint"], [("Gdańsk",), ("Oslo",)])
        self.assertEqual(results["question"], [(datetime.date(2026, 6, 28), 5100)])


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
