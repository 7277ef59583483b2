"""Decimals, times and bytes of every format keep their values through transforms, in every reader and sink."""

import base64
import copy
import csv
import datetime
import decimal
import http.server
import json
import os
import pathlib
import pickle
import random
import re
import struct
import subprocess
import threading
import time
import unittest
import urllib.parse
import urllib.request

import model
import psycopg
from confluent_kafka import Producer
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import (
    descriptor_pb2,
    descriptor_pool,
    json_format,
    message_factory,
    timestamp_pb2,
)

TIMEOUT_S = 120
ROWS = 4
LAKE = pathlib.Path(os.environ["LAKE"])
LOGIN = {"host": "127.0.0.1", "port": os.environ["PGPORT"], "user": "keld", "password": os.environ["PGPASSWORD"]}
TABLE_SINKS = {"iceberg": ["sink=table"], "parquet": ["sink=objects", "sink.partition=none", "sink.format=parquet"]}
# This seed gives every format nulls, maps and arrays, and Avro also unions that transforms move.
SEED = int(os.environ.get("KELD_SEED", "10"))

registry = SchemaRegistryClient({"url": os.environ["REGISTRY"]})
producer = Producer({"bootstrap.servers": os.environ["BOOTSTRAP"]})
database = psycopg.connect(dbname="postgres", autocommit=True, row_factory=psycopg.rows.dict_row, **LOGIN)
received = {}


class Receiver(http.server.BaseHTTPRequestHandler):
    """Stands in for a webhook and for OpenSearch's bulk API. Keeps the documents by path and by their field `id`."""

    def do_POST(self):
        lines = parse(self.rfile.read(int(self.headers["Content-Length"])).decode())
        documents = lines[1::2] if self.path.endswith("/_bulk") else lines[0]
        received[self.path] = received.get(self.path, {}) | {it["id"]: it for it in documents}

        body = json.dumps({"items": [{"index": {"status": 201}}] * len(documents)}).encode()
        self.send_response_only(200)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)


def keld(*arguments, text="", check=True):
    command = [os.environ["KELD"], *arguments, "-b", os.environ["BOOTSTRAP"]]
    done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert done.returncode == 0 or not check, (arguments, done.stderr)
    return done


def printed(topic, *arguments):
    return keld("consume", topic, "-o", "beginning", "-e", "--read-committed", *arguments, check=False).stdout


def parse(text):
    return [json.loads(line, parse_float=decimal.Decimal) for line in text.split("\n") if line]


def console_rows(topic, **search):
    """The rows that the console's record browser shows."""
    api = os.environ["CONSOLE"] + "api"
    with urllib.request.urlopen(f"{api}/session", timeout=TIMEOUT_S) as session:
        headers = {"x-keld-token": json.load(session)["token"]}
    query = {"topic": topic, "from": "beginning", "readable": "true", "read_committed": "true", "bytes": 1 << 20}
    request = urllib.request.Request(f"{api}/records?{urllib.parse.urlencode(query | search)}", headers=headers)
    with urllib.request.urlopen(request, timeout=TIMEOUT_S) as response:
        events = [json.loads(line.removeprefix(b"data:")) for line in response if line.startswith(b"data:")]

    assert not any("error" in event for event in events), events
    values = [parse(record["value"])[0] for event in events for record in event.get("records", [])]
    return [it.get("after", it.get("payload", it)) for it in values]


def pipe(name, settings, steps=()):
    settings = [*settings, *(f"step.{number}={step}" for number, step in enumerate(steps, 1))]
    keld("pipe", "create", name, *(f"-c{setting}" for setting in settings))


def table_pipe(name, sink, settings):
    """Starts one of `TABLE_SINKS`, and returns its directory."""
    (LAKE / name).mkdir()
    pipe(name, [*settings, *TABLE_SINKS[sink], f"sink.location={LAKE / name}", "sink.interval.ms=100"])
    return LAKE / name


def postgres(side):
    return [f"{side}=postgres", f"{side}.database=postgres", *(f"{side}.{name}={it}" for name, it in LOGIN.items())]


def register(topic, schema):
    return struct.pack(">bi", 0, registry.register_schema(f"{topic}-value", Schema(json.dumps(schema), "AVRO")))


def send(topic, values):
    keld("topic", "create", topic)
    for value in values:
        producer.produce(topic, value)
    assert producer.flush(TIMEOUT_S) == 0


def avro_rows(topic, schema):
    records = parse(printed(topic, "-J"))
    values = [base64.b64decode(it["value_base64"]) if "value_base64" in it else it["value"].encode() for it in records]
    return [model.decode(schema, value[5:]) for value in values]


def table_rows(table):
    exists = database.execute(f"SELECT to_regclass('{table}') AS oid").fetchone()["oid"]
    return database.execute(f"TABLE {table}").fetchall() if exists else []


def connect_schema(shape):
    if isinstance(shape, model.Union):
        return connect_schema(model.only_kind(shape)) | {"optional": True}
    if isinstance(shape, model.Map):
        return {"type": "map", "keys": {"type": "string"}, "values": connect_schema(shape["a"])}
    if isinstance(shape, list):
        return {"type": "array", "items": connect_schema(shape[0])}
    if isinstance(shape, dict):
        return {"type": "struct", "fields": [connect_schema(it) | {"field": name} for name, it in shape.items()]}
    base = {"int": "int32", "long": "int64"}.get(shape.base, shape.base)
    return {"type": base, "name": shape.connect, "parameters": {"scale": str(shape.scale)}}


def describe(message, shape):
    """Gives a Protobuf message descriptor the fields of `shape`."""
    scalars = {model.LONG: "TYPE_INT64", model.TEXT: "TYPE_STRING", model.BYTES: "TYPE_BYTES"}
    for number, (name, inner) in enumerate(shape.items(), 1):
        label, item = ("LABEL_REPEATED", inner[0]) if isinstance(inner, list) else ("LABEL_OPTIONAL", inner)
        item = model.only_kind(item) or item
        if isinstance(item, model.Map):
            entry = message.nested_type.add(name=f"{name.title()}Entry", options={"map_entry": True})
            describe(entry, {"key": model.TEXT, "value": item["a"]})
            message.nested_type.extend(entry.nested_type)
            entry.ClearField("nested_type")
            label, of = "LABEL_REPEATED", {"type": "TYPE_MESSAGE", "type_name": entry.name}
        elif isinstance(item, dict):
            describe(message.nested_type.add(name=f"{message.name}{number}"), item)
            of = {"type": "TYPE_MESSAGE", "type_name": f"{message.name}{number}"}
        elif item in scalars:
            of = {"type": scalars[item]}
        else:
            of = {"type": "TYPE_MESSAGE", "type_name": ".google.protobuf.Timestamp"}
        if isinstance(inner, model.Union):
            of["oneof_index"] = len(message.oneof_decl)
            message.oneof_decl.add(name=f"has_{name}")
        message.field.add(name=name, number=number, label=label, **of)


def json_text(value):
    return base64.b64encode(value).decode() if isinstance(value, bytes) else value.isoformat()


def write(form, topic, shape, stored, rows):
    """Writes the input. Returns its topic, and the steps that take a row out of its envelope."""
    if form == "avro":
        schema = model.avro_schema(shape)
        send(topic, [register(topic, schema) + model.encode(schema, row) for row in stored])
        return topic, []
    if form == "protobuf":
        file = descriptor_pb2.FileDescriptorProto(name=f"{topic}.proto", syntax="proto3")
        file.dependency.append(timestamp_pb2.DESCRIPTOR.name)
        describe(file.message_type.add(name="R"), shape)
        added = descriptor_pool.Default().AddSerializedFile(file.SerializeToString())
        message = message_factory.GetMessageClass(added.message_types_by_name["R"])
        context = SerializationContext(topic, MessageField.VALUE)
        messages = [json_format.Parse(json.dumps(row, default=json_text), message()) for row in rows]
        send(topic, [ProtobufSerializer(message, registry)(it, context) for it in messages])
        return topic, []

    if form == "connect":
        wrapped = [{"schema": connect_schema(shape), "payload": row} for row in stored]
        send(topic, [json.dumps(it, default=json_text) for it in wrapped])
    else:
        columns = ", ".join(f"{name} {model.only_kind(kind).sql}" for name, kind in shape.items())
        database.execute(f"SET TimeZone = UTC; CREATE TABLE {topic} ({columns}, PRIMARY KEY (id))")
        for row in rows:
            database.execute(f"INSERT INTO {topic} VALUES ({', '.join(['%s'] * len(row))})", list(row.values()))
        pipe(topic, [*postgres("source"), f"source.tables=public.{topic}"])
        topic = f"{topic}.public.{topic}"
    envelope = "payload" if form == "connect" else "after"
    return topic, [*(f"rename .{envelope}.{name} .{name}" for name in shape), "project ." + " .".join(shape)]


def like(expected, found, is_text):
    """Gives `found` the Python types of `expected`. A time may be a string only if the reader `is_text`."""
    match expected, found:
        case dict() | list() | int(), str() if is_text:
            return like(expected, parse(found)[0], is_text)
        case dict(), dict():
            return {name: like(inner, found.get(name), is_text) for name, inner in expected.items()}
        case dict(), list():
            return like(expected, dict(found), is_text)
        case None, "" if is_text:
            return None
        case list(), list():
            return [like(wanted, item, is_text) for wanted, item in zip(expected, found, strict=True)]
        case datetime.date() | datetime.time(), str() if is_text:
            return like(expected, type(expected).fromisoformat(found), is_text)
        case datetime.datetime(), datetime.datetime() if not found.tzinfo:
            return found.replace(tzinfo=datetime.UTC)
        case decimal.Decimal(), str() if is_text:
            return decimal.Decimal(found)
        case bytes(), str():
            return base64.b64decode(found)
    return found


def parse_unions(shape, found):
    """Reads the text in which a table stores a union of a decimal and a time."""
    match shape, found:
        case dict(), dict() | list():
            return {name: parse_unions(shape.get(name), value) for name, value in dict(found).items()}
        case list(), list():
            return [parse_unions(shape[0], item) for item in found]
        case model.Union(), str() if not model.only_kind(shape):
            time_type = datetime.date if model.DATE in shape else datetime.datetime
            return time_type.fromisoformat(found) if "-" in found else decimal.Decimal(found)
    return found


def parse_counts(shape, found, kinds=model.KINDS):
    """Lets fastavro read the times that a reader leaves as counts: those of `kinds`, and those in a map."""
    kinds = model.KINDS if isinstance(shape, model.Map) else kinds
    match shape, found:
        case dict() | list(), str():
            return parse_counts(shape, parse(found)[0], kinds)
        case dict(), dict():
            return {name: parse_counts(shape.get(name), value, kinds) for name, value in found.items()}
        case list(), list():
            return [parse_counts(shape[0], item, kinds) for item in found]
        case model.Union(), _:
            kind = model.only_kind(shape) or next(it for it in shape if it and it.unit)
            return parse_counts(kind, found, kinds)
        case model.Kind(), int() if shape in kinds and not shape.scale:
            schema = model.avro_schema(shape)
            return model.decode(schema, model.encode(schema, found))
        case model.Kind(), dict() if shape in kinds:
            return timestamp_pb2.Timestamp(**found).ToDatetime(datetime.UTC)
    return found


def as_characters(value):
    match value:
        case dict():
            return {name: as_characters(inner) for name, inner in value.items()}
        case list():
            return [as_characters(item) for item in value]
    return value.decode("latin-1") if isinstance(value, bytes) else value


def sql_rows(table, shape, has_local_times=False):
    """SQL has no column type for a time of day. The model has a local time as the same time in UTC."""
    text = keld("sql", "--json", f"SELECT * FROM {table}").stdout
    rows = parse(re.sub(r'(\dT[\d:.]+)"', r'\1Z"', text) if has_local_times else text)
    return parse_counts([shape], rows, [model.TIME])


class TypedValues(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        print(f"KELD_SEED={SEED}", flush=True)
        command = [os.environ["TABLES_PYTHON"], pathlib.Path(__file__).with_name("read_tables.py")]
        cls.tables = cls.enterClassContext(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))

        server = cls.enterClassContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Receiver))
        threading.Thread(target=server.serve_forever).start()
        cls.addClassCleanup(server.shutdown)
        cls.url = f"http://127.0.0.1:{server.server_port}"

    def read_table(self, directory):
        self.tables.stdin.write(f"{directory}\n".encode())
        self.tables.stdin.flush()
        return pickle.load(self.tables.stdout)

    def check(self, reader, read, rows, is_text=False):
        deadline = time.monotonic() + TIMEOUT_S
        while len(found := read()) < len(rows):
            if time.monotonic() > deadline:
                self.fail(f"{reader} has {found}: {keld('pipe', 'list').stdout}")
            time.sleep(0.2)
        self.assertEqual(like(rows, sorted(found, key=lambda row: int(row["id"])), is_text), rows, reader)

    def check_plain(self, reader, read, rows, form):
        """In plain JSON, Avro's bytes have one character each, and only a change event quotes its decimals."""
        self.check(reader, read, as_characters(rows) if form == "avro" else rows, is_text=form == "events")

    def check_dead_letter(self, name, text):
        self.check(text, lambda: [{"id": 1}] * (text in printed(f"{name}-errors", "-f", "%h")), [{"id": 1}])

    def check_warning(self, name, text):
        self.check(text, lambda: [{"id": 1}] * (text in keld("pipe", "explain", name, check=False).stdout), [{"id": 1}])

    def check_sinks(self, name, topic, steps, shape, rows, form="avro"):
        lake = LAKE / name
        files = ["sink=objects", "sink.partition=none"]
        wider = model.avro_schema(shape, model.WIDER)
        register(f"{name}_out", wider)
        pipe(f"{name}_out", [f"from={topic}", f"to={name}_out"], [*steps, f"convert {name}_out-value"])
        sinks = {
            "csv": [*files, "sink.format=csv", "sink.fields=" + ",".join(shape)],
            "jsonl": [*files, "sink.format=jsonl"],
            "parquet": [*files, "sink.format=parquet"],
            "iceberg": ["sink=table"],
        }
        for sink, settings in sinks.items():
            (lake / sink).mkdir(parents=True)
            settings += [f"sink.location={lake / sink}", "sink.interval.ms=100"]
        sinks["file"] = ["sink=file", f"sink.folder={lake}"]
        sinks |= {sink: [f"sink={sink}", f"sink.url={self.url}/{name}"] for sink in ("http", "opensearch")}
        sinks["rows"] = [*postgres("sink"), f"sink.table={name}_rows"]
        for sink, settings in sinks.items():
            pipe(f"{name}_{sink}", [f"from={topic}", *settings], steps)

        def csv_rows():
            files = (lake / "csv" / topic).glob("*.csv")
            return [row for file in files for row in csv.DictReader(file.read_text().splitlines())]

        def json_rows(directory):
            # The `file` sink may be in the middle of a line.
            texts = [file.read_bytes().rpartition(b"\n")[0].decode() for file in directory.glob("*.jsonl")]
            return parse_counts([shape], [row for text in texts for row in parse(text)])

        def posted_rows(path):
            return parse_counts([shape], list(received.get(path, {}).values()))

        self.check("convert", lambda: avro_rows(f"{name}_out", wider), rows)
        self.check("SQL after convert", lambda: sql_rows(f"{name}_out", shape), rows, is_text=True)
        self.check_plain("JSON Lines", lambda: json_rows(lake / "jsonl" / topic), rows, form)
        self.check_plain("file", lambda: json_rows(lake), rows, form)
        self.check_plain("HTTP", lambda: posted_rows(f"/{name}"), rows, form)
        self.check_plain("OpenSearch", lambda: posted_rows(f"/{name}/_bulk"), rows, form)
        self.check("CSV", csv_rows, rows, is_text=True)
        for sink in "parquet", "iceberg":
            self.check(sink, lambda sink=sink: parse_unions([shape], self.read_table(lake / sink / topic)), rows)
        # PostgreSQL stores objects as JSON.
        scalars = [field for field, inner in shape.items() if model.only_kind(inner)]
        self.check("PostgreSQL", lambda: table_rows(f"{name}_rows"), [{field: row[field] for field in scalars} for row in rows])

        register(f"{name}_again", wider)
        keld("produce", f"{name}_again", "--value-format", "typed", text=printed(f"{name}_out", "--value-format", "typed"))
        self.check("produce", lambda: avro_rows(f"{name}_again", wider), rows)
        for sink in [*sinks, "out"]:
            keld("pipe", "delete", f"{name}_{sink}")

    def check_search(self, choices, topic, prefix, shape, rows):
        self.check("console", lambda: console_rows(topic), rows, is_text=True)
        paths = model.comparable(shape)
        for path in choices.sample(paths, min(3, len(paths))):
            bound = choices.choice(model.values(rows, path))
            condition = f"{prefix}{model.text(path)} >= {model.literal(bound)}"
            found = [it.get("after", it)["id"] for it in parse(printed(topic, "--where", condition))]
            matching = [row["id"] for row in rows if model.values([row], path) >= [bound]]
            self.assertEqual(sorted(found), matching, condition)
            self.assertEqual(sorted(it["id"] for it in console_rows(topic, where=condition)), matching, condition)

            # Keld omits the trailing zeros of a second's fraction.
            text = model.literal(bound).strip("'").removesuffix("+00:00").removesuffix("000")
            found = printed(topic, "--grep", text, "-f", "%o ").split()
            self.assertGreaterEqual(len(found), model.values(rows, path).count(bound), text)
            self.assertEqual(len(console_rows(topic, find=text)), len(found), text)

    def check_format(self, form, fields):
        name = f"{form}{SEED}"
        choices = random.Random(name)
        shape = {"id": model.LONG} | fields(choices)
        stored = [model.stored(choices, shape, number > 0) | {"id": number + 1} for number in range(ROWS)]
        schema = model.avro_schema(shape)
        rows = [model.decode(schema, model.encode(schema, row)) for row in stored]
        topic, first = write(form, name, shape, stored, rows)

        def readable(topic):
            return lambda: [it.get("after", it) for it in parse(printed(topic, "--value-format", "auto"))]

        def steps():
            return [model.random_step(choices, shape, rows, form != "protobuf") for _ in range(4)]

        self.check("consume", readable(topic), rows, is_text=True)
        self.check_search(choices, topic, ".after" if form == "events" else "", shape, rows)
        table = f"latest('{topic}')" if form == "events" else topic
        self.check("SQL", lambda: sql_rows(table, shape, form in ("connect", "events")), rows, is_text=True)
        pipe(f"{name}_all", [f"from={topic}", f"to={name}_all"], ["filter value"])
        first += steps()
        print(name, schema, first, flush=True)
        pipe(f"{name}_mid", [f"from={name}_all", f"to={name}_mid"], first)
        self.check("pipe", readable(f"{name}_mid"), rows, is_text=True)
        self.check_plain("stored JSON", lambda: parse_counts([shape], parse(printed(f"{name}_mid"))), rows, form)
        self.check_search(choices, f"{name}_mid", "", shape, rows)

        second = steps()
        topic, chain = choices.choice([(topic, first + second), (f"{name}_mid", second)])
        print(topic, chain, flush=True)
        self.check_sinks(name, topic, chain, shape, rows, form)

    def test_avro(self):
        self.check_format("avro", lambda choices: model.random_shape(choices, model.KINDS, has_unions=True))

    def test_connect_json(self):
        self.check_format("connect", lambda choices: model.random_shape(choices, model.KINDS))

    def test_protobuf(self):
        self.check_format("protobuf", lambda choices: model.random_shape(choices, model.KINDS[:5]))

    def test_change_events(self):
        def columns(choices):
            kinds = [model.nullable(choices, kind) for kind in choices.sample(model.KINDS, 10)]
            return dict(zip([*model.NAMES, *"cdefghi"], kinds, strict=True))

        self.check_format("events", columns)

    def test_a_moved_field_of_a_wrapper_keeps_its_unit_and_scale(self):
        name = f"moved{SEED}"
        shape = {"id": model.LONG, "a": model.MILLIS, "b": model.MICROS, "c": model.DECIMALS[0], "d": model.DECIMALS[1]}
        write("connect", name, shape, [{"id": 1, "a": 1000, "b": 7, "c": b"12", "d": b"5"}], [])
        steps = ["key .id", "rename .payload.a .payload.b", "rename .payload.c .payload.d"]
        pipe(f"{name}_rows", [f"from={name}", *postgres("sink")], steps)
        table = ["sink=table", "sink.mode=upsert", f"sink.location={LAKE}", "sink.interval.ms=100"]
        pipe(f"{name}_iceberg", [f"from={name}", *table], steps)
        rows = [{"b": datetime.datetime.fromtimestamp(1, datetime.UTC), "d": decimal.Decimal("125.94")}]
        self.check("Iceberg", lambda: self.read_table(LAKE / name), rows)
        self.check("PostgreSQL", lambda: table_rows(name), rows)

    def test_every_sink_gets_the_defaults_of_an_older_record(self):
        name = f"older{SEED}"
        shape = {"id": model.LONG, "day": model.DATE, "price": model.DECIMALS[0]}
        newer = model.avro_schema(shape)
        older = copy.deepcopy(newer) | {"fields": newer["fields"][:1]}
        newer["fields"][1]["default"], newer["fields"][2]["default"] = 1, "12"
        send(name, [register(name, older) + model.encode(older, {"id": 1})])
        register(name, newer)
        row = {"id": 1, "day": datetime.date(1970, 1, 2), "price": decimal.Decimal("125.94")}
        self.check_sinks(name, name, [], shape, [row])

    def test_a_pipe_without_logical_types_keeps_its_records_and_warns(self):
        name = f"keys{SEED}"
        shape = {"id": model.LONG, "price": model.DECIMALS[0], "day": model.DATE}
        write("avro", name, shape, [{"id": 1, "price": b"12", "day": 1000}], [])
        steps = ["filter .day ~ '^1972' and .day ~ '^1000' and .price ~ '^125'", "key .price", "remove .day"]
        for types, key in ("false", "12"), ("true", "125.94"):
            out = f"{name}_{types}"
            pipe(out, [f"logical.types={types}", f"from={name}", f"to={out}"], steps)
            self.check("pipe", lambda out=out: parse(printed(out)), [{"id": 1}])
            self.assertEqual((printed(out, "-f", "%k"), "__keld.types" in printed(out, "-J")), (key, types == "true"))
        self.assertEqual(sql_rows(f"{name}_true", shape), [{"id": 1, "price": decimal.Decimal("125.94")}])
        self.check_warning(f"{name}_false", "the bytes of a decimal")
        pipe(f"{name}_file", [f"from={name}", "logical.types=false", "sink=file", f"sink.folder={LAKE}"])
        self.check_warning(f"{name}_file", "decimals as bytes")

    def test_tables_and_files_stop_at_a_number_in_another_unit(self):
        name = f"counts{SEED}"
        send(name, [json.dumps({"id": 1}), json.dumps({"id": 2, "at": 1_767_225_600_000})])
        database.execute(f"CREATE TABLE {name} (id int, at timestamp)")
        # The command fails if it already sees the error.
        keld("pipe", "create", f"{name}_rows", *(f"-c{it}" for it in [f"from={name}", *postgres("sink")]), check=False)
        table_pipe(f"{name}_lenient", "iceberg", [f"from={name}", "sink.column.at=timestamp", "sink.mismatch=other"])
        for sink in TABLE_SINKS:
            table_pipe(f"{name}_{sink}", sink, [f"from={name}", "sink.column.at=timestamp"])
        rows = [{"at": None}, {"at": datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)}]
        for sink in *TABLE_SINKS, "lenient":
            self.check(sink, lambda sink=sink: self.read_table(LAKE / f"{name}_{sink}" / name), rows)
        keld("produce", name, text=json.dumps({"id": 3, "at": 1_767_225_600}))
        for sink in *TABLE_SINKS, "lenient":
            self.check_warning(f"{name}_{sink}", "an unlikely time in milliseconds")
        self.check_warning(f"{name}_rows", "an unlikely time")

    def test_a_duration_keeps_its_unit_in_every_column(self):
        name = f"durations{SEED}"
        micros, nanos = (model.Kind("long", "", connect=f"io.debezium.time.{it}Duration") for it in ("Micro", "Nano"))
        shape = {"id": model.LONG, "a": micros, "b": nanos, "c": micros}
        stored = {"id": 1, "a": 2000, "b": 2000, "c": 2000}
        write("connect", name, shape, [stored, stored | {"id": 2, "a": datetime.timedelta(hours=25) // model.US}], [])
        database.execute(f"CREATE TABLE {name} (id int, a time(3), b interval, c bigint)")
        pipe(f"{name}_rows", [f"from={name}", *postgres("sink")])
        self.check("PostgreSQL", lambda: table_rows(name), [{"a": datetime.time(microsecond=2000), "b": 2 * model.US, "c": 2000}])

        schema = model.avro_schema({"id": model.LONG, "at": model.TIME, "took": model.LONG})
        schema["fields"][2]["type"] = {"type": "long", "connect.name": nanos.connect}
        topic = f"{name}_avro"
        send(topic, [register(topic, schema) + model.encode(schema, {"id": 1, "at": 0, "took": 2000})])
        settings = [f"from={topic}"]
        pipe(topic, [*settings, *postgres("sink")])
        directory = table_pipe(f"{name}_table", "iceberg", [*settings, "step.1=compute .at = .took + 1000"]) / topic
        self.check("new column", lambda: table_rows(topic), [{"took": 2 * model.US}])
        self.check("Iceberg", lambda: self.read_table(directory), [{"at": datetime.time(microsecond=3), "took": 2000}])

    def test_a_postgres_column_of_another_type_keeps_the_value_or_is_reported(self):
        name = f"columns{SEED}"
        shape = {"id": model.LONG, "span": model.TIME, "label": model.MILLIS, "day": model.MILLIS}
        keld("topic", "create", name)
        untyped = ["logical.types=false", "sink.exact=false"]
        for suffix, settings, day in ("whole", [], "timestamptz"), ("stopped", [], "date"), ("old", untyped, "timestamptz"):
            table = f"{name}_{suffix}"
            database.execute(f"CREATE TABLE {table} (id int, span interval, label text, day {day})")
            pipe(table, [*settings, f"from={name}", *postgres("sink"), f"sink.table={table}"])
        database.execute(f"CREATE TABLE {name} (id int, day date)")
        pipe(f"{name}_rounded", [*untyped, f"from={name}", *postgres("sink")], ["project .id .day"])

        # The record comes last, because `pipe create` fails if its pipe fails at once.
        schema = model.avro_schema(shape)
        stored = {"id": 1, "span": 45_000_000_000, "label": 1000, "day": 1000}
        producer.produce(name, register(name, schema) + model.encode(schema, stored))
        self.assertEqual(producer.flush(TIMEOUT_S), 0)

        row = {"span": datetime.timedelta(hours=12.5), "label": "1970-01-01T00:00:01Z"}
        self.check("PostgreSQL", lambda: table_rows(f"{name}_whole"), [row])
        self.check_warning(f"{name}_stopped", "would round")
        self.assertEqual(table_rows(f"{name}_stopped"), [])
        self.check("a count", lambda: table_rows(f"{name}_old"), [{"label": "1000"}])
        self.check("sink.exact=false", lambda: table_rows(name), [{"day": datetime.date(1970, 1, 1)}])

    def test_each_value_of_a_union_keeps_its_own_unit(self):
        name = f"unions{SEED}"
        union = model.Union([model.TEXT, model.DATE, model.MILLIS])
        shape = {"id": model.LONG, "map": model.Map(a=union, b=union), "list": [{"at": union}]}
        stored = ["never", 1, 86_400_000_000]
        spelled = ["never", "1970-01-02", "1972-09-27T00:00:00Z"]

        def rows(values):
            maps = [{"a": value, "b": values[0]} for value in values]
            return [{"id": number, "map": it, "list": [{"at": at} for at in values]} for number, it in enumerate(maps)]

        write("avro", name, shape, rows(stored), [])
        keld("topic", "create", f"{name}_mid")
        pipe(f"{name}_mid", [f"from={name}", f"to={name}_mid"], ["project .id .map .list"])
        table_pipe(f"{name}_counts", "parquet", [f"from={name}", "logical.types=false"])
        for topic, sink in (name, "iceberg"), (f"{name}_mid", "parquet"):
            directory = table_pipe(f"{name}_{sink}", sink, [f"from={topic}"]) / topic
            expected = rows(spelled) if topic == name else [{"list": row["list"]} for row in rows(spelled)]
            self.check(sink, lambda directory=directory: self.read_table(directory), expected)
        self.check_warning(f"{name}_counts", "set logical.types=true")

    def test_a_numeral_is_never_stored_as_bytes(self):
        name = f"prices{SEED}"
        schema = model.avro_schema({"price": model.DECIMALS[0]})
        register(name, schema)
        for form, price, is_stored in [
            ("auto", "19.99", False),
            ("auto", "19,99", False),
            ("auto", "12", False),
            ("auto", "N/A", False),
            ("typed", "N/A", False),
            ("avro", "9.50", False),
            ("avro", "12", False),
            ("avro", "N/A", True),
            ("avro", 125.94, True),
            ("typed", "12", True),
        ]:
            done = keld("produce", name, "--value-format", form, "--no-readable", "--no-strict", text=json.dumps({"price": price}), check=False)
            self.assertEqual((done.returncode == 0, "field price" in done.stderr), (is_stored, not is_stored), done)
        prices = [str(row["price"]) for row in avro_rows(name, schema)]
        self.assertEqual(prices, ["51239.05", "125.94", "12.00"])
        self.assertEqual(printed(name, "--grep", "125.94", "-f", "%o"), "1")

    def test_a_changed_scale_is_refused_and_a_changed_unit_is_converted(self):
        name = f"changed{SEED}"
        millis, micros, plain = (model.avro_schema({"id": model.LONG, "at": it}) for it in (model.MILLIS, model.MICROS, model.LONG))
        register(f"{name}_price", model.avro_schema({"price": model.DECIMALS[0]}))
        with self.assertRaisesRegex(Exception, "LOGICAL_TYPE_MISMATCH"):
            register(f"{name}_price", model.avro_schema({"price": model.DECIMALS[1]}))

        send(name, [register(name, millis) + model.encode(millis, {"id": 1, "at": 7})])
        register(f"{name}_out", plain)
        pipe(name, [f"from={name}", f"to={name}_out"], [f"convert {name}_out-value"])
        self.check("stored unit", lambda: [{"id": 1}] * (f"{name}/*convert" in printed("__keld_pipe_positions", "-f", "%k")), [{"id": 1}])
        keld("pipe", "pause", name)
        for number, count in (2, 8000), (3, 8001):
            producer.produce(name, register(name, micros) + model.encode(micros, {"id": number, "at": count}))
        self.assertEqual(producer.flush(TIMEOUT_S), 0)
        keld("pipe", "resume", name)
        self.check_dead_letter(name, "another unit")
        self.check("convert", lambda: avro_rows(f"{name}_out", plain), [{"id": 1, "at": 7}, {"id": 2, "at": 8}])

    def test_an_unlikely_time_is_written_once_its_unit_is_named(self):
        name = f"unlikely{SEED}"
        schema = model.avro_schema({"id": model.LONG, "at": model.MICROS})
        register(f"{name}_out", schema)
        send(name, [json.dumps({"id": 1, "at": 1_767_225_600_000})])
        settings, convert, step = [f"from={name}", f"to={name}_out"], f"convert {name}_out-value", "compute .at = time(.at, 'ms')"
        pipe(name, settings, [convert])
        self.check_dead_letter(name, step)

        pipe(f"{name}_named", settings, [step, convert])
        pipe(f"{name}_rows", [f"from={name}", *postgres("sink")], [step])
        rows = [{"id": 1, "at": datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)}]
        self.check("convert", lambda: avro_rows(f"{name}_out", schema), rows)
        self.check("PostgreSQL", lambda: table_rows(name), rows)

    def test_change_events_keep_their_types_in_a_topic_without_stored_columns(self):
        name = f"mirror{SEED}"
        row = {"id": 1, "at": datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC), "span": datetime.time(12, 30)}
        shape = {"id": model.LONG, "at": model.MILLIS, "span": model.Kind("int", "time(3)")}
        topic, _ = write("events", name, {field: model.Union([kind]) for field, kind in shape.items()}, [], [row])
        self.check("source", lambda: [it["after"] for it in parse(printed(topic))], [{"id": 1}])
        keld("produce", f"{name}_copy", "-J", text=printed(topic, "-J"))

        database.execute(f"CREATE TABLE {name}_copy (id int PRIMARY KEY, at timestamp(6), span time(6))")
        pipe(f"{name}_rows", [f"from={name}_copy", *postgres("sink")])
        self.check("PostgreSQL", lambda: table_rows(f"{name}_copy"), [row])
        found = parse(printed(f"{name}_copy", "--where", ".after.at = 2026-01-01"))
        self.assertEqual([it["after"]["at"] for it in found], ["2026-01-01T00:00:00"])

    def test_a_schema_whose_rule_encrypts_is_refused(self):
        name = f"rules{SEED}"
        rule = {"name": "pii", "kind": "TRANSFORM", "type": "ENCRYPT", "mode": "WRITEREAD", "tags": ["PII"]}
        for topic in name, f"{name}_view":
            body = json.dumps({"defaultRuleSet": {"domainRules": [rule]}}).encode()
            url = f"{os.environ['REGISTRY']}/config/{topic}-value"
            urllib.request.urlopen(urllib.request.Request(url, body, {"Content-Type": "application/json"}, method="PUT"), timeout=TIMEOUT_S).close()
        register(name, model.avro_schema({"card": model.TEXT}))
        send(f"{name}_in", [json.dumps({"card": "4111"})])

        for text, command in [
            ('{"card":"4111"}', ["produce", name, "--value-format", "auto"]),
            ("card\n4111\n", ["produce", name, "--format", "csv"]),
            ("", ["sql", f"CREATE MATERIALIZED VIEW {name}_view WITH (format = 'avro') AS SELECT card FROM {name}_in"]),
        ]:
            done = keld(*command, text=text, check=False)
            self.assertEqual((done.returncode != 0, "ENCRYPT rule `pii`" in done.stderr), (True, True), done)

        # The pipe stops at its first record, which can be after the command has seen it run.
        keld("pipe", "create", name, f"-cfrom={name}_in", f"-cto={name}", f"-cstep.1=convert {name}-value", check=False)
        deadline = time.monotonic() + TIMEOUT_S
        while "ENCRYPT rule `pii`" not in (described := keld("pipe", "describe", name, check=False).stdout):
            self.assertLess(time.monotonic(), deadline, described)
        self.assertIn("failed", described)
        self.assertEqual(printed(name), "")

    def test_a_search_decodes_each_record_and_fails_if_it_cannot(self):
        name = f"mixed{SEED}"
        schema = model.avro_schema({"id": model.LONG})
        send(name, [register(name, schema) + model.encode(schema, {"id": 4242}), *[json.dumps({"id": 1})] * 300])
        self.assertEqual(parse(keld("consume", name, "--where", ".id = 4242").stdout), [{"id": 4242}])
        self.assertEqual(keld("consume", name, "--grep", "4242", "-f", "%o").stdout, "0")
        for search in {"where": ".id = 4242"}, {"find": "4242"}:
            self.assertEqual(console_rows(name, **search), [{"id": 4242}])

        keld("produce", name, text='{"id":"2026-01-02"}')
        done = keld("consume", name, "--where", ".id = 2026-01-02", check=False)
        self.assertEqual((done.returncode, parse(done.stdout)), (1, [{"id": "2026-01-02"}]), done)

        producer.produce(name, struct.pack(">bi", 0, 999_999) + b"\x02")
        self.assertEqual(producer.flush(TIMEOUT_S), 0)
        done = keld("consume", name, "--where", ".id = 4242", check=False)
        self.assertEqual((done.returncode, "schema 999999 is not known" in done.stderr), (1, True), done)
        with self.assertRaisesRegex(AssertionError, "schema 999999 is not known"):
            console_rows(name, where=".id = 4242")

    def test_older_bytes_become_text_and_unions_keep_their_values_in_postgres(self):
        name = f"promoted{SEED}"
        older, newer = (model.avro_schema({"id": model.LONG, "word": it}) for it in (model.BYTES, model.TEXT))
        first = register(name, older) + model.encode(older, {"id": 1, "word": "é".encode()})
        send(name, [first, register(name, newer) + model.encode(newer, {"id": 2, "word": "é"})])
        pipe(name, [f"from={name}", *postgres("sink")])
        directory = table_pipe(f"{name}_table", "iceberg", [f"from={name}"]) / name
        for read in (lambda: table_rows(name)), (lambda: self.read_table(directory)):
            self.check("promotion", read, [{"word": "é"}] * 2)

        topic = f"{name}_union"
        shape = {"id": model.LONG, "at": model.Union([model.DATE, model.MILLIS, model.DECIMALS[0]])}
        write("avro", topic, shape, [{"id": number, "at": it} for number, it in enumerate([1, 86_400_000_000, b"12"])], [])
        pipe(topic, [f"from={topic}", *postgres("sink")])
        self.check("union", lambda: table_rows(topic), [{"at": it} for it in ("1970-01-02", "1972-09-27T00:00:00Z", "125.94")])


if __name__ == "__main__":
    unittest.main()
