"""Loads topics with librdkafka, and runs keld-sql. crates/tools/sql/tests starts the broker."""

import datetime
import decimal
import json
import math
import os
import random
import subprocess
import tempfile
import time

import psycopg
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

BOOTSTRAP = os.environ["BOOTSTRAP"]
KELD = os.environ["KELD"]
KELD_SQL = os.environ["KELD_SQL"]
TIMEOUT_S = 180
# 2026-01-01T00:00:00Z
NEW_YEAR_MS = 1_767_225_600_000

admin = AdminClient({"bootstrap.servers": BOOTSTRAP})
producer = Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True})


def seeded(default=None):
    seed = int(os.environ.get("KELD_SEED", default or random.randrange(1 << 32)))
    print(f"KELD_SEED={seed}", flush=True)
    return random.Random(seed)


def eventually(what, look):
    """Polls until `look` returns a true value, and returns that."""
    start = time.monotonic()
    while not (found := look()):
        waited = time.monotonic() - start
        assert waited < TIMEOUT_S, f"timed out waiting for {what}"
        # Most attempts run a query, which would otherwise keep a core busy for the whole wait.
        time.sleep(min(max(waited / 4, 0.05), 1))
    return found


def topics():
    return admin.list_topics(timeout=TIMEOUT_S).topics


def create(topic, values=(), partitions=1, config=None):
    admin.create_topics([NewTopic(topic, partitions, 1, config=config or {})])[topic].result()
    eventually(topic, lambda: len(getattr(topics().get(topic), "partitions", ())) == partitions)
    for value in values:
        send(topic, value)
    flush()


failures = []


def send(topic, value, key=None, **options):
    """Sends bytes and None as they are, and anything else as JSON."""
    data = value if value is None or isinstance(value, bytes) else json.dumps(value).encode()
    producer.produce(topic, data, key, on_delivery=lambda error, _: error and failures.append(error), **options)
    if len(producer) > 10_000:
        flush()


def flush():
    assert producer.flush(TIMEOUT_S) == 0 and not failures, failures


def consume(topic, count):
    """The first `count` committed records of a topic."""
    consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": "unused", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, partition, 0) for partition in topics()[topic].partitions])
    records = consumer.consume(count, TIMEOUT_S)
    consumer.close()
    return records


def command(*arguments):
    return [KELD_SQL, "-b", BOOTSTRAP, *arguments]


def run(*arguments, **options):
    return subprocess.run(command(*arguments), capture_output=True, timeout=TIMEOUT_S, check=False, **options)


def output(*arguments):
    done = run(*arguments)
    assert done.returncode == 0, done.stderr.decode()
    return done.stdout.decode()


def objects(statements, *arguments):
    return [json.loads(line) for line in output(statements, "--json", *arguments).splitlines()]


def rows(statements, *arguments):
    return [tuple(row.values()) for row in objects(statements, *arguments)]


def warnings(statements):
    """The standard error of statements that must succeed."""
    done = run(statements)
    assert done.returncode == 0, done.stderr.decode()
    return done.stderr.decode()


def error(statements, *arguments):
    """The message of statements that must fail."""
    done = run(*arguments, input=statements.encode())
    assert done.returncode == 1, (done.returncode, done.stdout[:500], done.stderr[:2000])
    return done.stderr.decode()


class Server:
    """A `keld-sql --serve` process."""

    def __init__(self, *arguments, bootstrap=BOOTSTRAP, stderr=None):
        self.stderr = stderr
        self.environment = None
        self.directory = tempfile.TemporaryDirectory()
        self.command = [KELD_SQL, "-b", bootstrap, "--serve", "--listen", "127.0.0.1:0", "--exit-with-parent"]
        self.command += ["--state-dir", self.directory.name, *arguments]
        self.start()

    def start(self):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": self.stderr}
        self.process = subprocess.Popen(self.command, text=True, env=self.environment, **pipes)
        self.port = int(self.process.stdout.readline().rpartition(":")[2])

    def connect(self, **options):
        defaults = {"host": "127.0.0.1", "port": self.port, "user": "anna", "dbname": "keld", "autocommit": True}
        return psycopg.connect(**defaults | options)

    def kill(self):
        self.process.kill()
        self.process.communicate()

    def close(self):
        self.kill()
        self.directory.cleanup()


def _plain(value):
    if isinstance(value, datetime.datetime):
        return value.replace(tzinfo=None)
    return float(value) if isinstance(value, decimal.Decimal) else value


def _order(row):
    def rounded(value):
        return round(float(value), 4) if isinstance(value, int | float) else value

    return [(0,) if value is None else (1, rounded(value)) for value in row]


def wait_for_rows(connection, view, count, nudge):
    """The rows of a stream once it has `count`. `nudge` sends records that move its watermark."""

    def read():
        found = connection.execute(f"select * from {view}").fetchall()
        return len(found) >= count and found

    def complete():
        if not read():
            nudge()
        connection.execute(f"wait for {view}")
        return read()

    return eventually(f"{count} rows of {view}", complete)


def assert_same_rows(actual, expected, what, ordered=False):
    """Compares results, allowing for the rounding of floats and of decimal averages."""
    actual, expected = ([[_plain(value) for value in row] for row in result] for result in (actual, expected))
    if not ordered:
        actual.sort(key=_order)
        expected.sort(key=_order)
    assert len(actual) == len(expected), f"{what}: {len(actual)} rows instead of {len(expected)}"
    for one, other in zip(actual, expected, strict=True):
        for value, wanted in zip(one, other, strict=True):
            is_close = (
                isinstance(value, float)
                and wanted is not None
                and math.isclose(value, wanted, rel_tol=1e-9, abs_tol=1e-6)
            )
            assert is_close or value == wanted, f"{what}: {one} instead of {other}"
