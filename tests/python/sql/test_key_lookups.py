"""A lookup by key gives the row of a scan, without reading the topic."""

import base64
import collections
import contextlib
import datetime
import http.client
import json
import os
import pathlib
import re
import signal
import subprocess
import threading
import urllib.parse
import urllib.request
import uuid
from concurrent.futures import ThreadPoolExecutor

import psycopg
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from psycopg.types.json import Jsonb
from support import (
    BOOTSTRAP,
    KELD,
    NEW_YEAR_MS,
    TIMEOUT_S,
    Server,
    create,
    eventually,
    flush,
    producer,
    seeded,
    send,
)
from test_view_owners import SECURED, add_user, login
from view_support import ViewTest, keld

COMPACTED = {"cleanup.policy": "compact"}
UNCHANGED = "__debezium_unavailable_value"


def requests():
    """The number of requests that the broker has served, by API."""
    with urllib.request.urlopen(os.environ["METRICS"], timeout=TIMEOUT_S) as response:
        found = re.findall(r'^keld_requests_total\{api="(\w+)"\} (\d+)', response.read().decode(), re.MULTILINE)
    return collections.Counter({api: int(count) for api, count in found})


def get(*arguments, bootstrap=BOOTSTRAP):
    command = [KELD, "get", "-b", bootstrap, *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)


def connect_http(server):
    return contextlib.closing(http.client.HTTPConnection("127.0.0.1", server.port, timeout=TIMEOUT_S))


def fetch(connection, topic, key, **headers):
    connection.request("GET", f"/topics/{topic}/keys/{urllib.parse.quote(key, safe='')}", headers=headers)
    response = connection.getresponse()
    return response.status, json.load(response)


def known_partitions(topic):
    """Also refreshes the producer's metadata."""
    return producer.list_topics(topic, TIMEOUT_S).topics[topic].partitions


def stored_keys(topic):
    settings = {"bootstrap.servers": BOOTSTRAP, "group.id": "unused", "enable.auto.commit": False}
    with contextlib.closing(Consumer(settings | {"enable.partition.eof": True})) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0)])
        keys = []
        while not (record := consumer.poll(TIMEOUT_S)).error():
            keys.append(record.key())
        assert record.error().code() == KafkaError._PARTITION_EOF
        return keys


class Lookups(ViewTest):
    def find(self, query, *values):
        return self.connection.execute(query, values, prepare=True).fetchall()

    def assert_compiled(self, query, values, rows, fetches_min=200):
        """Repeated executions return `rows`, with at most one fetch each and none of the requests of planning."""
        for _ in range(2):
            self.assertEqual(self.find(query, *values), rows)
        before = requests()
        for _ in range(200):
            self.assertEqual(self.find(query, *values), rows)
        made = requests() - before
        self.assertLess(made["ListOffsets"], 100, (query, made))
        self.assertIn(made["Fetch"], range(fetches_min, 300), (query, made))

    def test_random_changes_give_the_rows_of_a_scan(self):
        random = seeded()
        create("items", partitions=2, config={"retention.ms": "-1"})
        scanner = self.enterContext(self.server.connect(options="-c pushdown=off"))
        web = self.enterContext(connect_http(self.server))
        partitions = 2
        clock = NEW_YEAR_MS
        headers = {}
        # The keys and partitions whose next event may leave the large value out.
        present = set()
        # The timestamps order events across partitions, and no truncation may precede such an event's row.
        truncated_ms = unchanged_ms = 0

        def emit(number, operation, partition, more_headers=()):
            nonlocal clock, truncated_ms, unchanged_ms
            clock += random.choice([0, 1, 5])
            timestamp = clock - random.choice([0, 0, 9])
            if operation == "t":
                timestamp = max(timestamp, unchanged_ms + 1)
                truncated_ms = max(timestamp, truncated_ms)
            row = {"id": number, "n": random.randrange(1000), "large": f"text {clock}"}
            if operation == "u" and (number, partition) in present and random.random() < 0.5:
                row["large"] = UNCHANGED
                unchanged_ms = max(timestamp, unchanged_ms)
            has_row = operation in ("u", "r")
            (present.add if has_row and timestamp > truncated_ms else present.discard)((number, partition))
            event = {"before": None, "after": row if has_row else None, "source": {"lsn": clock}, "op": operation}
            key = None if operation == "t" else f'{{"id":{number}}}'
            options = {"partition": partition, "timestamp": timestamp}
            send("items", event if operation else None, key, headers=headers | dict(more_headers), **options)

        for number in range(8):
            emit(number, "u", number % partitions)
        for step in range(18):
            match step % 9:
                case 2:
                    emit(None, "t", random.randrange(partitions))
                    present.clear()
                case 4:
                    clock += 20
                    headers = {"__keld.snapshot": str(clock)}
                    present.clear()
                    for number in random.sample(range(8), 3):
                        emit(number, "r", number % partitions, {"__keld.snapshot.continues": ""})
                case 6:
                    partitions += 1
                    keld("topic", "grow", "items", "-p", str(partitions))
                    eventually("the partition", lambda last=partitions - 1: last in known_partitions("items"))
            for _ in range(0 if step % 9 == 4 else 6):
                emit(random.randrange(8), random.choice("uuuud") if step else "u", random.randrange(partitions))
            if step % 9 == 7:
                emit(random.randrange(8), None, random.randrange(partitions))
            flush()

            scanned = scanner.execute("select _key, id, n, large from latest(items)").fetchall()
            for number in range(9):
                key = f'{{"id":{number}}}'
                rows = [row[1:] for row in scanned if row[0] == key]
                self.assertEqual(self.find("select id, n, large from latest(items) where id = %s", number), rows, step)
                self.assertEqual(self.find("select id, n, large from latest(items) where _key = %s", key), rows, step)
                _, report = fetch(web, "items", str(number))
                self.assertEqual([tuple(report["row"].values())] if report["row"] else [], rows, step)
                self.assertEqual(report["scanned_offsets"], 0, step)

    def test_an_unchanged_value_is_not_taken_from_a_row_that_another_partition_has_truncated(self):
        create("notes", partitions=2, config={"retention.ms": "-1"})

        def emit(second, partition, operation, text=None):
            event = {"before": None, "after": text and {"id": 1, "text": text}, "source": {}, "op": operation}
            send("notes", event, text and '{"id":1}', partition=partition, timestamp=NEW_YEAR_MS + second * 1000)
            flush()

        lookup = "select text from latest(notes) where id = 1"
        emit(1, 0, "c", "former")
        emit(2, 0, "u", UNCHANGED)
        self.assertEqual(self.find(lookup), [("former",)])

        # A filter has dropped the row's second insert.
        emit(4, 0, "u", UNCHANGED)
        emit(3, 1, "t")
        for query in (lookup, "select text from latest(notes)"):
            with self.assertRaisesRegex(psycopg.Error, "lacks a large value"):
                self.find(query)
        emit(5, 0, "u", "whole")
        self.assertEqual(self.find(lookup), [("whole",)])

    def test_views_are_found_by_their_key_columns(self):
        create("clients", config=COMPACTED)
        create("sales", partitions=3, config=COMPACTED)
        send("clients", {"id": 1, "name": "Anna"}, "1")
        for number in range(100):
            sale = {"id": 100 + number, "client": 1, "region": "eu", "day": f"2026-01-0{1 + number % 2}"}
            send("sales", sale, str(100 + number))
        flush()
        self.sql(
            "create materialized view daily as select region, day, count(*) as n from latest(sales) group by 1, 2",
            "create materialized view named as select s.id, c.name from latest(sales) s "
            "join latest(clients) c on c.id = s.client",
            "wait for daily",
            "wait for named",
        )

        by_day = "select n + 1 from daily d where d.region = %s and day = %s limit 1"
        self.assert_compiled(by_day, ["eu", datetime.date(2026, 1, 2)], [(51,)], fetches_min=1)
        by_id = "select * from named where id = %s and name <> 'Bob'"
        self.assert_compiled(by_id, [117], [(117, "Anna")], fetches_min=1)
        self.assertIn("index=[id]", str(self.sql("explain select * from named where id = 117")))
        self.assertEqual(self.sql("select name from named where id = 117"), [("Anna",)])
        self.assertEqual(self.find("select id from named where id = %s", None), [])
        self.assertNotIn("index=", str(self.sql("explain select * from named where name = 'Anna'")))
        # The record keys have this column, but so many rows share its value that the index is given up.
        self.assertEqual(self.sql("select count(*) from latest(sales) where client = 1"), [(100,)])

        send("sales", None, "117")
        flush()
        self.sql("wait for daily", "wait for named")
        self.assertEqual(self.find(by_day, "eu", datetime.date(2026, 1, 2)), [(50,)])
        self.assertEqual(self.find(by_id, 117), [])
        row = json.loads(get("daily", '["eu","2026-01-01"]', "--server", f"http://127.0.0.1:{self.server.port}").stdout)
        self.assertEqual(row, {"region": "eu", "day": "2026-01-01", "n": 50})

        self.sql("drop materialized view daily", "drop materialized view named")
        with self.assertRaises(psycopg.errors.UndefinedTable):
            self.find(by_day, "eu", datetime.date(2026, 1, 2))

    def test_a_lookup_in_a_busy_view_is_not_behind_an_earlier_statement(self):
        create("beats", [{"id": 1}])
        self.sql("create materialized view beaten as select id, count(*) as n from beats group by 1", "wait for beaten")
        query = "select n from beaten where id = %s"
        is_done = threading.Event()

        def keep_a_recent_round():
            with self.server.connect() as other:
                while not is_done.is_set():
                    other.execute(query, [1], prepare=True)

        with ThreadPoolExecutor() as threads:
            busy = threads.submit(keep_a_recent_round)
            try:
                for count in range(2, 12):
                    send("beats", {"id": 1})
                    flush()
                    if count % 2:
                        self.sql("wait for beaten")
                        self.assertEqual(self.find(query, 1), [(count,)])
                        continue
                    scanned = 0
                    while scanned < count:
                        [(scanned,)] = self.sql("select max(n) from beaten")
                        self.assertGreaterEqual(self.find(query, 1), [(scanned,)])
            finally:
                is_done.set()
            busy.result()
        self.sql("drop materialized view beaten")

    def test_only_committed_records_count(self):
        create("balances", partitions=3, config=COMPACTED)
        writer = Producer({"bootstrap.servers": BOOTSTRAP, "transactional.id": "balances"})
        writer.init_transactions(TIMEOUT_S)
        query = "select cents from latest(balances) where _key = %s"

        def write(cents):
            writer.begin_transaction()
            writer.produce("balances", json.dumps({"cents": cents}), "anna")
            self.assertEqual(writer.flush(TIMEOUT_S), 0)

        write(1)
        writer.commit_transaction(TIMEOUT_S)
        eventually("the commit", lambda: self.sql("select count(*) from balances") == [(1,)])
        write(2)
        self.assert_compiled(query, ["anna"], [(1,)])
        writer.abort_transaction(TIMEOUT_S)
        write(3)
        self.assertEqual(self.find(query, "anna"), [(1,)])
        writer.commit_transaction(TIMEOUT_S)
        eventually("the commit", lambda: self.sql("select count(*) from balances") == [(2,)])
        self.assertEqual(self.find(query, "anna"), [(3,)])

        def read_own_writes(name):
            own = Producer({"bootstrap.servers": BOOTSTRAP, "linger.ms": 0})
            with self.server.connect() as connection:
                for cents in range(40):
                    own.produce("balances", json.dumps({"cents": cents}), name)
                    self.assertEqual(own.flush(TIMEOUT_S), 0)
                    self.assertEqual(connection.execute(query, [name], prepare=True).fetchall(), [(cents,)])

        with ThreadPoolExecutor() as threads:
            list(threads.map(read_own_writes, "abcd"))

    def test_a_row_that_moves_to_another_record_key_is_always_found_once(self):
        create("moving", partitions=2, config=COMPACTED)
        send("moving", {"id": 7, "owner": 0}, "[7,0]", partition=0)
        flush()
        writer = Producer({"bootstrap.servers": BOOTSTRAP, "transactional.id": "moving", "linger.ms": 0})
        writer.init_transactions(TIMEOUT_S)

        def move():
            for owner in range(1, 40):
                writer.begin_transaction()
                writer.produce("moving", None, f"[7,{owner - 1}]", partition=(owner - 1) % 2)
                writer.produce("moving", json.dumps({"id": 7, "owner": owner}), f"[7,{owner}]", partition=owner % 2)
                writer.commit_transaction(TIMEOUT_S)

        query = "select id from latest(moving) where id = %s"
        self.assert_compiled(query, [7], [(7,)])
        with ThreadPoolExecutor() as threads:
            moving = threads.submit(move)
            while not moving.done():
                self.assertEqual(self.find(query, 7), [(7,)])
            moving.result()

    def test_erased_trimmed_and_recreated_records_are_gone(self):
        # The topic is not compacted, so the erasure writes no tombstone.
        create("people")
        for name in ["anna", "bob", "carol"]:
            send("people", {"mail": f"{name}@example.com"}, name)
        flush()
        query = "select mail from latest(people) where _key = %s"
        self.assert_compiled(query, ["bob"], [("bob@example.com",)])

        keld("topic", "erase", "people", "--key", "bob", "--execute")
        self.assertEqual(self.find(query, "bob"), [])
        with connect_http(self.server) as web:
            eventually("the new index", lambda: fetch(web, "people", "anna")[1]["scanned_offsets"] == 0)
        keld("topic", "trim", "people", "--to", "1", "--execute")
        self.assertEqual(self.find(query, "anna"), [])
        self.assertEqual(self.find(query, "carol"), [("carol@example.com",)])

        keld("topic", "delete", "people")
        create("people")
        for _ in range(5):
            send("people", {"mail": "dave@example.com"}, "dave")
        flush()
        self.assertEqual(self.find(query, "carol"), [])
        self.assertEqual(self.find(query, "dave"), [("dave@example.com",)])

    def test_the_files_have_no_readable_record(self):
        create("secrets", config=COMPACTED)
        for number in range(2000):
            send("secrets", {"text": "confidential " * 8}, f"customer-{number}")
        flush()
        self.assertEqual(self.sql("select count(*) from latest(secrets) where _key = 'customer-7'"), [(1,)])

        files = [it for it in pathlib.Path(self.server.directory.name, "key-indexes").rglob("*") if it.is_file()]
        stored = b"".join(it.read_bytes().rstrip(b"\0") for it in files)
        self.assertGreater(len(stored), 200_000)
        self.assertFalse(b"confidential" in stored or b"customer-" in stored)

    def test_a_tombstone_that_compaction_has_removed_counts(self):
        eager = {"segment.ms": "1", "delete.retention.ms": "0", "min.cleanable.dirty.ratio": "0"}
        create("flags", config=COMPACTED | eager)
        send("flags", {"n": 1}, "old")
        flush()
        query = "select n from latest(flags) where _key = %s"
        self.assertEqual(self.find(query, "old"), [(1,)])

        def is_compacted():
            send("flags", {"n": 2}, "new")
            flush()
            return b"old" not in stored_keys("flags")

        lists = pathlib.Path(f"/proc/{self.server.process.pid}/task").glob("*/children")
        (queries,) = (int(pid) for it in lists for pid in it.read_text().split())
        os.kill(queries, signal.SIGSTOP)
        try:
            send("flags", None, "old")
            eventually("compaction", is_compacted)
        finally:
            os.kill(queries, signal.SIGCONT)
        self.assertEqual(self.find(query, "old"), [])

    def test_keld_get_works_with_and_without_a_server(self):
        create("paths", partitions=2, config=COMPACTED)
        send("paths", {"n": 1}, "a/b?c é", partition=1, timestamp=NEW_YEAR_MS)
        flush()
        server = ["--server", f"http://127.0.0.1:{self.server.port}"]
        for flags, scanned in [([], 1), (server, 0)]:
            self.assertEqual(get("paths", "a/b?c é", *flags).stdout, '{"n":1}\n')
            report = json.loads(get("paths", "a/b?c é", "--json", *flags).stdout)
            self.assertGreater(report.pop("as_of_ms"), NEW_YEAR_MS)
            found = {"topic": "paths", "key": "a/b?c é", "row": {"n": 1}, "partition": 1, "offset": 0}
            self.assertEqual(report, found | {"timestamp_ms": NEW_YEAR_MS, "scanned_offsets": scanned, "warnings": []})
            for topic, message in [("paths", "paths has no key x"), ("nowhere", "topic nowhere does not exist")]:
                done = get(topic, "x", *flags)
                self.assertEqual((done.returncode, done.stdout), (1, ""))
                self.assertIn(message, done.stderr)

        # The broker's HTTP port is no SQL server.
        done = get("paths", "a/b?c é", "--server", os.environ["METRICS"].removesuffix("/metrics"))
        self.assertEqual(done.stdout, '{"n":1}\n')
        self.assertIn("warning: reading the whole topic", done.stderr)

        with connect_http(self.server) as web:
            self.assertEqual(fetch(web, "paths", "x")[0], 404)
            self.assertEqual(fetch(web, "a%22b", "x")[0], 422)
            self.assertEqual(fetch(web, "paths", "x", Host="shop.example")[0], 403)
            self.assertEqual(fetch(web, "paths", "x", **{"Sec-Fetch-Site": "cross-site"})[0], 403)
            self.assertEqual(fetch(web, "paths", "x", **{"Keld-Cluster-Id": "another"})[0], 421)

    def test_a_key_is_found_in_every_spelling(self):
        fields = [
            {"field": "day", "type": "int32", "name": "io.debezium.time.Date"},
            {"field": "id", "type": "string", "name": "io.debezium.data.Uuid"},
        ]
        row = {"day": 20513, "id": "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"}
        envelope = [{"field": it, "type": "struct", "fields": fields, "optional": True} for it in ("before", "after")]
        schema = {"type": "struct", "fields": [*envelope, {"field": "op", "type": "string"}]}
        create("visits", config=COMPACTED)
        event = {"schema": schema, "payload": {"before": None, "after": row, "op": "c"}}
        send("visits", event, json.dumps(row, separators=(",", ":")))
        flush()

        web = self.enterContext(connect_http(self.server))
        for key, status in [
            ({"id": row["id"], "day": 20513}, 200),
            (["2026-03-01", row["id"]], 200),
            (["2026-03-02", row["id"]], 404),
            ([20514, row["id"]], 404),
        ]:
            self.assertEqual(fetch(web, "visits", json.dumps(key))[0], status, key)
        self.assertIn("have 2 values", fetch(web, "visits", "17")[1]["error"])

        for style in "b", "t":
            query = f"select %{style}::jsonb ->> 'a' from latest(visits) where id = %{style}"
            found = self.connection.execute(query, [Jsonb({"a": "x"}), uuid.UUID(row["id"])])
            self.assertEqual(found.fetchall(), [("x",)])

    def test_a_reader_of_a_view_needs_no_other_acl_for_its_current_rows(self):
        create("tips", [{"cents": 1}])
        self.sql("create materialized view tipped as select 'all' k, sum(cents) s from tips", "wait for tipped")
        send("tips", {"cents": 5})
        flush()
        self.sql("wait for tipped")
        for user in ["service", "waiter"]:
            add_user(user)
        keld("acl", "add", "waiter", "read", "-t", "tipped")

        server = Server(*login("service"), bootstrap=SECURED)
        self.addCleanup(server.close)
        waiter = self.enterContext(server.connect(user="waiter", password="waiter-secret"))
        eventually("the ACL", lambda: ("tipped", "topic") in waiter.execute("show tables").fetchall())
        self.assertEqual(waiter.execute("select * from tipped").fetchall(), [("all", 6)])

    def test_every_caller_needs_read_on_the_topic(self):
        create("payroll", config=COMPACTED)
        send("payroll", {"cents": 5}, "anna")
        flush()
        # The server's own user has no ACL at all.
        for user in ["service", "reader", "viewer"]:
            add_user(user)
        keld("acl", "add", "reader", "read", "-t", "payroll")
        keld("acl", "add", "viewer", "describe", "-t", "payroll")
        server = Server(*login("service"), bootstrap=SECURED, stderr=subprocess.DEVNULL)
        self.addCleanup(server.close)
        web = self.enterContext(connect_http(server))

        def status(credentials):
            basic = f"Basic {base64.b64encode(credentials.encode()).decode()}"
            return fetch(web, "payroll", "anna", Authorization=basic)[0]

        eventually("the ACL", lambda: status("reader:reader-secret") == 200)
        callers = ["reader:reader-secret"] * 3 + ["viewer:viewer-secret", "reader:wrong"]
        self.assertEqual([status(it) for it in callers], [200, 200, 200, 403, 401])
        self.assertEqual(fetch(web, "payroll", "anna")[0], 401)

        flags = ["payroll", "anna", "--json", "--server", f"http://127.0.0.1:{server.port}"]
        self.assertEqual(json.loads(get(*flags, *login("reader"), bootstrap=SECURED).stdout)["scanned_offsets"], 0)
        denied = get(*flags, *login("viewer"), bootstrap=SECURED)
        self.assertEqual((denied.returncode, denied.stdout), (1, ""))

        connection = self.enterContext(server.connect(user="reader", password="reader-secret"))

        def is_denied():
            try:
                connection.execute("select cents from latest(payroll) where _key = %s", ["anna"], prepare=True)
            except psycopg.errors.InsufficientPrivilege:
                return True
            return False

        self.assertFalse(any(is_denied() for _ in range(4)))
        keld("acl", "remove", "reader", "read", "-t", "payroll")
        eventually("the denial", is_denied)
