"""The definitions that release 5 has stored for the files in `tests/released/5/sql/views`.

Those named `typed_*` were created with `postgres_types`, and those named `plain_*` without.
"""

import base64
import datetime
import json
import re
import tempfile
from decimal import Decimal
from pathlib import Path
from typing import Any

from confluent_kafka import TopicCollection
from support import admin, create, eventually, flush, send
from view_support import ViewTest, keld

CAPTURED = Path(__file__).parents[2] / "released/5/sql"
NAMES = re.compile(r"\b(visits|instants|plain_[a-z]+|typed_[a-z]+)\b")
# The old rules round 2.50 * 1.19 = 2.975 down.
VISIT = {"page": "a", "price": 2.5, "seen": "2026-07-01T12:00:00+02:00"}
LOCAL = datetime.datetime.fromisoformat("2026-07-01T10:00:00")
INSTANT = LOCAL.replace(tzinfo=datetime.UTC)

Definitions = dict[str, Any]


def topic_id(topic: str) -> str:
    uuid = admin.describe_topics(TopicCollection([topic]))[topic].result().topic_id
    halves = uuid.get_most_significant_bits(), uuid.get_least_significant_bits()
    return base64.urlsafe_b64encode(b"".join(it.to_bytes(8, signed=True) for it in halves)).decode().rstrip("=")


def make_older(definition: dict[str, Any]) -> None:
    """Removes what the definitions of release 4 lack."""
    view = definition["view"]
    for table in definition, *(view["tables"].values() if view else ()):
        table["columns"] = [{"name": it["name"], "type": it["type"]} for it in table["columns"]]
    if view:
        view["layout"] = view["layout"].replace("v8", "v7", 1)
        for field in "options", "built_ms", "input_starts":
            del view[field]


class ReleasedViews(ViewTest):
    def load(self, prefix: str, *names: str) -> Definitions:
        """Creates the topics and the files of these definitions, with `prefix` before each name."""
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.directory / "views").mkdir()
        captured = dict(line.split("\t") for line in (CAPTURED / "definitions.tsv").read_text().splitlines())
        create(f"{prefix}_visits", [VISIT])

        definitions = {}
        for name in names:
            text = (CAPTURED / f"views/{name}.sql").read_text()
            (self.directory / f"views/{prefix}_{name}.sql").write_text(NAMES.sub(rf"{prefix}_\1", text))
            definition = json.loads(NAMES.sub(rf"{prefix}_\1", captured[name]))
            if definition["view"]:
                create(definition["topic"], config={"cleanup.policy": "compact"})
            definitions[f"{prefix}_{name}"] = definition

        for view in (it["view"] for it in definitions.values() if it["view"]):
            view["topic_ids"] = {topic: topic_id(topic) for topic in view["topic_ids"]}
        return definitions

    def store(self, definitions: Definitions) -> None:
        # The first statement creates the topic of the definitions.
        self.sql("create or replace view first as select 1 as n")
        for name, definition in definitions.items():
            send("_keld_sql", definition, name)
        flush()

    def stored(self, name: str) -> dict[str, Any]:
        [(text,)] = self.sql(f"select _value from latest(_keld_sql) where _key = '{name}'")
        return json.loads(text)

    def apply(self) -> list[Any]:
        """The changes that `keld apply` makes."""
        return json.JSONDecoder().raw_decode(keld("apply", "-f", str(self.directory), "-o", "json"))[0]

    def edit(self, name: str, old: str, new: str) -> None:
        file = self.directory / f"views/{name}.sql"
        file.write_text(file.read_text().replace(old, new))

    def await_correction(self, name: str, old: dict[str, Any]) -> None:
        application = old["view"]["application"]
        eventually(f"the rebuild of {name}", lambda: self.stored(name)["view"]["application"] != application)
        self.await_state(name, "running")

    def test_views_keep_their_rules_and_their_files_change_nothing(self) -> None:
        definitions = self.load("kept", *sorted(it.stem for it in (CAPTURED / "views").iterdir()))
        self.store(definitions)

        self.assertEqual(self.current("kept_plain_gross"), [("a", 2.98, Decimal("0.833333"), INSTANT)])
        third = Decimal("0.8333333333333333")
        self.assertEqual(self.current("kept_typed_gross"), [("a", Decimal("2.98"), third, LOCAL)])
        self.assertEqual(self.current("kept_plain_dates"), [("2026-07-01", 1)])
        self.assertEqual(self.sql("select seen from kept_visits"), [(LOCAL,)])
        self.assertEqual(self.sql("select seen from kept_instants"), [(INSTANT,)])
        for view, text in ("kept_plain_sum", "0.30000000000000004"), ("kept_typed_sum", "0.3"):
            self.assertEqual(self.sql(f"refresh materialized view {view}", f"select * from {view}"), [(1, text)])

        self.assertEqual(self.apply(), [])
        self.assertEqual({name: self.stored(name) for name in definitions}, definitions)

        self.sql("alter materialized view kept_plain_sum rebuild", "alter materialized view kept_typed_counts rebuild")
        settings = self.stored("kept_plain_sum")["view"]["settings"]
        self.assertEqual(settings, {"postgres_types": "off", "source_types": "on"})
        self.assertRegex(self.stored("kept_typed_counts")["view"]["layout"], "^v9;")

    def test_a_changed_file_keeps_the_types_of_its_view(self) -> None:
        self.store(self.load("changed", "visits", "plain_gross", "plain_sum"))
        self.edit("changed_plain_gross", " FROM", ", count(*) AS n FROM")
        self.edit("changed_plain_sum", "0.2", "0.7")
        self.assertEqual(len(self.apply()), 2)
        self.assertEqual(self.current("changed_plain_gross"), [("a", 2.98, Decimal("0.833333"), INSTANT, 1)])
        self.assertEqual(self.sql("select sum from changed_plain_sum"), [("0.7999999999999999",)])

        self.addCleanup(self.sql, "reset postgres_types")
        self.sql("set postgres_types = on", "create or replace materialized view changed_plain_sum"
                 " with (refresh = 'manual') as select 1 as n, (0.1 + 0.7)::text as sum")
        self.assertEqual(self.sql("select sum from changed_plain_sum"), [("0.8",)])

    def test_an_older_timestamp_stays_an_instant_and_a_later_one_follows_its_file(self) -> None:
        definitions = self.load("declared", "visits", "instants")
        make_older(definitions["declared_visits"])
        self.store(definitions)
        self.assertEqual(self.apply(), [])
        self.assertEqual(self.sql("select seen from declared_visits"), [(INSTANT,)])

        for old, new, value in [
            ("TIMESTAMPTZ", "TIMESTAMP", LOCAL),
            ("TIMESTAMP, id BIGINT", "TIMESTAMPTZ", INSTANT),
            ("TIMESTAMPTZ", "TIMESTAMP", LOCAL),
        ]:
            self.edit("declared_instants", old, new)
            self.assertEqual(len(self.apply()), 1)
            self.assertEqual(self.sql("select seen from declared_instants"), [(value,)])

    def test_a_new_view_converts_an_offset_and_has_a_layout_that_release_5_refuses(self) -> None:
        self.store(self.load("new", "visits"))
        self.sql("create materialized view newest as select max(seen) as seen from new_visits")
        self.assertEqual(self.current("newest"), [(LOCAL,)])
        self.assertRegex(self.stored("newest")["view"]["layout"], "^v11;")

    def test_wrong_days_and_cents_are_rebuilt(self) -> None:
        definitions = self.load("wrong", "visits", "plain_counts", "plain_cents", "plain_days", "plain_dates")
        for definition in definitions.values():
            make_older(definition)
        self.store(definitions)

        for name in "wrong_plain_cents", "wrong_plain_days", "wrong_plain_dates":
            self.await_correction(name, definitions[name])
        self.assertEqual(self.current("wrong_plain_cents"), [("a", 2.98)])
        eventually("the right day", lambda: self.current("wrong_plain_dates") == [("2026-07-01", 1)])
        self.await_state("wrong_plain_dates", "running")
        self.assertEqual(self.stored("wrong_plain_counts"), definitions["wrong_plain_counts"])
        self.assertEqual(self.apply(), [])

    def test_a_wrong_view_whose_input_is_trimmed_stays_incomplete(self) -> None:
        definitions = self.load("trimmed", "visits", "plain_cents")
        make_older(definitions["trimmed_plain_cents"])
        keld("topic", "trim", "trimmed_visits", "--to", "latest", "--execute", "--no-strict")
        send("trimmed_visits", VISIT)
        self.store(definitions)

        self.await_state("trimmed_plain_cents", "incomplete", "earlier release")
        claims = "select count(*) from _keld_sql_status where _key like 'trimmed_plain_cents:claim/%' and _value is null"
        eventually("the server's attempt to end", lambda: self.sql(claims) != [(0,)])
        self.assertEqual(self.stored("trimmed_plain_cents"), definitions["trimmed_plain_cents"])
        self.assertEqual(self.current("trimmed_plain_cents"), [("a", 2.97)])

    def test_an_interrupted_correction_is_finished(self) -> None:
        for prefix, is_publishing in ("backfill", False), ("publication", True):
            definitions = self.load(prefix, "visits", "plain_cents")
            name = f"{prefix}_plain_cents"
            old = definitions[name]
            application = old["view"]["application"][:-8] + "00000000"
            pending = json.loads(json.dumps(old).replace(old["view"]["application"], application))
            make_older(old)
            old["view"]["replacement"] = pending | {"is_publishing": is_publishing, "is_correction": True}
            create(f"{application}-staging", config={"cleanup.policy": "compact"})
            self.store(definitions)

            self.await_correction(name, old)
            self.assertEqual(self.stored(name)["view"]["application"], application)
            self.assertEqual(self.current(name), [("a", 2.98)])
