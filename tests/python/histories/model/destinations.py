"""Every kind of sink: its settings, and an independent reader of what it wrote.

`rows` returns the current rows as a user of that destination would derive them, and `written`
everything that a user could find there.
"""

import json
import threading
from http import HTTPStatus
from urllib.error import HTTPError
from urllib.request import ProxyHandler, Request, build_opener

import pyarrow.parquet
from processes import NotYet, require
from pyiceberg.table import StaticTable
from workloads import postgres_rows

from .events import Event, current_rows, row_of

# Concurrent reads would only contend for the interpreter.
arrow_lock = threading.Lock()

opener = build_opener(ProxyHandler({}))


def files_below(directory):
    """The text of all files, also of those that only an old snapshot has."""
    texts = []
    for path in directory.rglob("*"):
        try:
            if path.suffix == ".parquet":
                with arrow_lock:
                    texts.append(str(pyarrow.parquet.read_table(path).to_pylist()))
            elif path.is_file():
                texts.append(path.read_bytes().decode("latin-1"))
        except FileNotFoundError:
            # The sink has just moved or compacted it.
            continue
    return "\n".join(texts)


def complete_lines(path):
    return [line for line in path.read_text().splitlines(keepends=True) if line.endswith("\n")]


class Destination:
    # Whether it holds rows. The others hold a log of changes.
    IS_TABLE = False

    def __init__(self, seed, topic):
        self.seed = seed
        self.topic = topic
        self.pipe = f"{type(self).__name__.lower()}{seed.number}"
        self.directory = seed.world.lake / self.pipe

    def own_steps(self):
        """The steps that follow the seed's."""
        return []

    def expected(self, rows):
        return list(rows.values())

    def written(self):
        return files_below(self.directory)

    def discard(self):
        """Removes what the end of the group does not."""


class Topic(Destination):
    def topics(self):
        return [self.pipe]

    def settings(self):
        return {"to": self.pipe}

    def read(self, topic):
        lines = (it.split("\t") for it in self.seed.world.read(topic, "%k\\t%s").splitlines())
        events = (Event(key, json.loads(value) if value else None) for key, value in lines)
        return current_rows(events)

    def rows(self):
        return self.read(self.pipe)

    def written(self):
        return self.seed.world.topic_text(self.pipe)


class Routed(Topic):
    """Two topics, between which a row moves when its country changes."""

    def topics(self):
        return [self.pipe, f"{self.pipe}-de"]

    def own_steps(self):
        return [f"route {self.pipe}-de if {{}}.country = DE"]

    def expected(self, rows):
        return [row | {"topic": row["country"]} for row in rows.values()]

    def rows(self):
        topics = {"PL": self.pipe, "DE": f"{self.pipe}-de"}
        return [row | {"topic": name} for name, it in topics.items() for row in self.read(it)]

    def written(self):
        return super().written() + self.seed.world.topic_text(f"{self.pipe}-de")


class Rekeyed(Topic):
    """A topic whose key is a column that changes."""

    def own_steps(self):
        return ["key {}.code"]


class File(Destination):
    def settings(self):
        self.directory.mkdir()
        return {"sink": "file", "sink.folder": self.directory}

    def rows(self):
        lines = (line for path in self.directory.glob("*.jsonl") for line in complete_lines(path))
        return current_rows(Event.of_value(json.loads(line)) for line in lines)


class Objects(Destination):
    def settings(self):
        self.directory.mkdir()
        return {"sink": "objects", "sink.location": self.directory, "sink.interval.ms": 200}

    def rows(self):
        def partition_and_offset(path):
            return [int(number) for number in path.name.split("-")[:2]]

        paths = sorted((self.directory / self.topic).rglob("*.jsonl"), key=partition_and_offset)
        lines = (line for path in paths for line in complete_lines(path))
        return current_rows(Event.of_value(json.loads(line)) for line in lines)


class Http(Destination):
    def settings(self):
        return {"sink": "http", "sink.url": self.seed.world.receiver.url(self.pipe)}

    def rows(self):
        bodies = self.seed.world.receiver.bodies(self.pipe)
        return current_rows(Event.of_value(it) for body in bodies for it in json.loads(body))

    def written(self):
        return "\n".join(self.seed.world.receiver.bodies(self.pipe))


class Postgres(Destination):
    IS_TABLE = True

    def settings(self):
        self.server = self.seed.world.postgres
        self.server.admin(f"CREATE DATABASE {self.pipe}")
        settings = {"port": self.server.port, "database": self.pipe, "user": "keld"}
        settings = {f"sink.{name}": value for name, value in settings.items()}
        return {"sink": "postgres", "sink.table": "people"} | settings

    def rows(self):
        exists = self.server.sql(self.pipe, "SELECT to_regclass('people') IS NOT NULL") == ["t"]
        return postgres_rows(self.server, self.pipe, "people") if exists else []

    def written(self):
        return self.server.dump(self.pipe)


class Iceberg(Destination):
    IS_TABLE = True

    def settings(self):
        self.directory.mkdir()
        settings = {"location": self.directory, "mode": "upsert", "interval.ms": 200}
        return {"sink": "table"} | {f"sink.{name}": value for name, value in settings.items()}

    def rows(self):
        table = self.directory / self.topic
        if not (table / "metadata/version-hint.text").exists():
            return []
        with arrow_lock:
            rows = StaticTable.from_metadata(str(table)).scan().to_arrow().to_pylist()
        return [{name: it for name, it in row.items() if name[0] != "_"} for row in rows]


class OpenSearch(Destination):
    IS_TABLE = True

    def settings(self):
        return {"sink": "opensearch", "sink.url": self.seed.world.opensearch}

    def search(self):
        index = f"{self.seed.world.opensearch}/{self.topic}"
        try:
            opener.open(Request(f"{index}/_refresh", method="POST")).close()
            with opener.open(f"{index}/_search?size=1000") as response:
                return json.load(response)["hits"]["hits"]
        except HTTPError as error:
            require(error.code == HTTPStatus.NOT_FOUND, error)
            return []
        except OSError as error:
            raise NotYet(error) from None

    def rows(self):
        rows = (row_of(hit["_source"]) for hit in self.search())
        return [{name: it for name, it in row.items() if name[0] != "_"} for row in rows]

    def written(self):
        return json.dumps(self.search())

    def discard(self):
        """All groups share the server, which has a limit on its indexes."""
        url = f"{self.seed.world.opensearch}/{self.topic}?ignore_unavailable=true"
        opener.open(Request(url, method="DELETE")).close()


KINDS = [Topic, Routed, Rekeyed, File, Objects, Http, Postgres, Iceberg, OpenSearch]
