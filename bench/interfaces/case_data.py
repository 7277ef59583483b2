"""The data of the cases, and the servers that they need beside the node."""

import json
import socket
import threading
import time
from collections.abc import Callable
from contextlib import closing
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

import page_views
import psycopg  # type: ignore[import-not-found]
from case_runner import STEP_TIMEOUT_S, Cluster, Step
from case_steps import Bodies, Command, Request, once, program, remember, steps, written
from confluent_kafka import ConsumerGroupTopicPartitions, TopicPartition  # type: ignore[import-not-found]
from kafka_clients import producer
from postgres_server import postgres_server
from processes import BenchmarkError
from testbed import open_testbed

BATCH_BYTES = 256 << 10
REST_JSON = "application/vnd.kafka.json.v2+json"

# A fixed number, or one that depends on `$n`.
type Count = int | Callable[[int], int]


def rows(count: Count, partitions: Count = 1, extra_fields: Count = 0) -> Step:
    """Writes `$rows` page views to files of each format, with their schemas, and to the topic `rows` by `id`."""

    def step(cluster: Cluster) -> None:
        numbers = (count, partitions, extra_fields)
        total, partition_count, field_count = (it(cluster.size) if callable(it) else it for it in numbers)
        if not callable(count):
            total = cluster.testbed.options.scaled(total)
        cluster.variables |= {"rows": total, "last": total - 1, "partitions": partition_count}
        extra = {f"field_{number}": int for number in range(field_count)}
        ending = "".join(f',"{name}":{number}' for number, name in enumerate(extra)) + "}\n"
        views = page_views.generate(cluster.testbed, total).read_text().replace("}\n", ending)
        cluster.path("rows.jsonl").write_text(views)
        cluster.path("keyed.txt").write_text("".join(f"{key}|{it}\n" for key, it in enumerate(views.splitlines())))
        cluster.testbed.duckdb.execute(cluster.expand("COPY (FROM '$directory/rows.jsonl') TO '$directory/rows.csv'"))

        fields = page_views.FIELDS | extra
        avro = [{"name": name, "type": {int: "long", float: "double"}.get(it, "string")} for name, it in fields.items()]
        cluster.path("row.avsc").write_text(json.dumps({"type": "record", "name": "Row", "fields": avro}))
        types = {int: "int32", float: "double", str: "string"}
        protobuf = "".join(f"optional {types[it]} {name} = {at};\n" for at, (name, it) in enumerate(fields.items(), 1))
        cluster.path("row.proto").write_text(f'syntax = "proto3";\nmessage Row {{\n{protobuf}}}\n')
        load("rows")(cluster)

    return step


def create(topic: str = "$new", options: str = "") -> Step:
    return Command(f"keld topic create {topic} -p $partitions {options}")


def load(topic: str = "$new", options: str = "") -> Step:
    return steps(create(topic, options), Command(f"keld produce {topic} -K | -f keyed.txt"))


def register(schema: str, topic: str = "$new") -> Step:
    return steps(create(topic), Command(f"keld schema register {topic}-value {schema}"))


def numbered(name: str, item: str, separator: str = " ") -> Step:
    """Sets `$name` to a list of `$n` items, in which `$i` counts from 0."""
    return lambda cluster: cluster.variables.update({name: separator.join(_numbered(cluster, item))})


def files(name: str, text: str) -> Step:
    """Writes `$n` files, in whose names and texts `$i` counts from 0."""

    def step(cluster: Cluster) -> None:
        cluster.path(name).parent.mkdir(parents=True, exist_ok=True)
        for path, content in zip(_numbered(cluster, name), _numbered(cluster, text), strict=True):
            cluster.path(path).write_text(content)

    return step


def bodies(text: str) -> Bodies:
    """`$n` request bodies, in which `$i` counts from 0."""
    return lambda cluster: [body.encode() for body in _numbered(cluster, text)]


def batches(body: str = "@", item: str = "@", separator: str = ",", quotes: bool = False) -> Bodies:
    """Request bodies with all rows. `@` stands for the items in `body`, and for the row in `item`."""

    def build(cluster: Cluster) -> list[bytes]:
        before, after = cluster.expand(item).split("@")
        encode: Callable[[str], str] = json.dumps if quotes else str.rstrip
        with cluster.path("rows.jsonl").open() as file:
            chunks = iter(partial(file.readlines, BATCH_BYTES), [])
            items = (separator.join(f"{before}{encode(line)}{after}" for line in lines) for lines in chunks)
            return [cluster.expand(body).replace("@", text).encode() for text in items]

    return build


def one_record_each(cluster: Cluster) -> None:
    """Writes a record to each of the topics `t-$i`."""
    cluster.variables["partitions"] = cluster.size
    client = producer(cluster.testbed, {"linger.ms": 100})
    for number in range(cluster.size):
        client.produce(f"t-{number}", f'{{"id":{number}}}', partition=0)
    if client.flush(STEP_TIMEOUT_S):
        raise BenchmarkError(f"timed out after {STEP_TIMEOUT_S} s producing to {cluster.size} topics")


def groups(topic: str) -> Step:
    """Creates the groups `g-$i`, each at the start of a topic."""

    def step(cluster: Cluster) -> None:
        names = enumerate(_numbered(cluster, topic))
        offsets = [ConsumerGroupTopicPartitions(f"g-{at}", [TopicPartition(name, 0, 0)]) for at, name in names]
        for commit in [cluster.admin().alter_consumer_group_offsets([group]) for group in offsets]:
            next(iter(commit.values())).result()

    return step


def send_syslog(cluster: Cluster) -> None:
    messages = b"".join(batches(item="<14>1 2026-01-01T00:00:00Z host shop - - - @\n", separator="")(cluster))
    with socket.create_connection(("127.0.0.1", int(cluster.expand("$port"))), STEP_TIMEOUT_S) as it, cluster.timed():
        it.sendall(messages)


def poll_rest(url: str) -> Step:
    """Repeats a request until it has returned all rows. `$offset` is their number so far."""

    def step(cluster: Cluster) -> None:
        pages, count = [], 0
        deadline = time.monotonic() + STEP_TIMEOUT_S
        while count < int(cluster.expand("$rows")) and time.monotonic() < deadline:
            Request(f"GET {url.replace('$offset', str(count))}", content_type=REST_JSON)(cluster)
            pages.append(cluster.output)
            count += cluster.output.count(b'"offset":')
        cluster.output = b"".join(pages)

    return step


def receiver(delay_s: float = 0) -> Step:
    """Serves `$receiver` during the case, as a webhook and as OpenSearch's bulk API."""

    def step(cluster: Cluster) -> None:
        received: list[bytes] = []

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def do_POST(self) -> None:
                received.append(body := self.rfile.read(int(self.headers["content-length"])))
                time.sleep(delay_s)
                count = body.count(b"\n") // 2 if "_bulk" in self.path else 0
                response = b'{"items":[%s]}' % b",".join([b'{"index":{"status":201}}'] * count)
                self.wfile.write(b"HTTP/1.1 200 OK\r\ncontent-length: %d\r\n\r\n%s" % (len(response), response))

            def log_message(self, format: str, *args: object) -> None:
                pass

        class Server(ThreadingHTTPServer):
            request_queue_size = 128

        server = cluster.case_resources.enter_context(Server(("127.0.0.1", 0), Handler))
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        cluster.case_resources.callback(server.shutdown)
        cluster.variables["receiver"] = f"http://127.0.0.1:{server.server_port}"
        cluster.received = received

    return step


def read_received(cluster: Cluster) -> None:
    cluster.output = b"".join(cluster.received)


def make_directory(cluster: Cluster) -> None:
    cluster.path("$new").mkdir()


def read_files(pattern: str) -> Step:
    def step(cluster: Cluster) -> None:
        cluster.output = b"".join(path.read_bytes() for path in cluster.path("$new").rglob(pattern))

    return step


def psql(statement: str) -> Step:
    """Runs a statement in PostgreSQL."""

    def step(cluster: Cluster) -> None:
        with closing(psycopg.connect(cluster.expand("$postgres"), autocommit=True)) as connection:
            cursor = connection.execute(cluster.expand(statement))
            cluster.output = str(cursor.fetchone()[0] if cursor.description else "").encode()

    return step


def link(options: str, topics: str, count: str = "$rows") -> Step:
    """Mirrors the node on the standby, until the topics that match a pattern have `count` records."""
    command = Command(f"keld link create west --from $broker {options} -b $standby")
    return once(standby, command, written(topics, count, "$standby"))


def drill_passes(cluster: Cluster) -> None:
    """Waits until the standby has a cut and every pipe."""

    def passes() -> bool:
        try:
            Command("keld link drill west -b $standby")(cluster)
        except BenchmarkError:
            return False
        return cluster.output.count(b" p-") == cluster.size

    cluster.wait("a drill that passes", passes)


def needs_sql(cluster: Cluster) -> None:
    program(cluster, "keld-sql")


def _start_standby(cluster: Cluster) -> None:
    testbed = cluster.resources.enter_context(open_testbed(cluster.testbed.options, "keld.registry.listeners="))
    cluster.variables["standby"] = testbed.bootstrap
    cluster.servers.append(testbed.broker)


def _start_sql_server(cluster: Cluster) -> None:
    needs_sql(cluster)
    server = cluster.resources.enter_context(cluster.testbed.sql_server())
    cluster.variables["sql"] = f"http://127.0.0.1:{server.connection.info.port}"
    cluster.servers.append(server.process)


def _start_postgres(cluster: Cluster) -> None:
    url = cluster.resources.enter_context(postgres_server("--wal_level=logical", "--fsync=off"))
    cluster.variables |= {"postgres": url, "postgres_port": urlsplit(url).port}


def _numbered(cluster: Cluster, text: str) -> list[str]:
    expanded = cluster.expand(text)
    return [expanded.replace("$i", str(number)) for number in range(cluster.size)]


standby = once(_start_standby)
sql_server = once(_start_sql_server)
postgres = once(_start_postgres)
sessions = once(
    Request("GET $http/console/api/session"),
    remember("token", '"token":"(.*?)"'),
    Request("GET $http/v3/clusters"),
    remember("cluster", '"cluster_id":"(.*?)"'),
)
