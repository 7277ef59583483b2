"""PostgreSQL clients have the identity and the ACLs of a cluster user."""

import base64
import contextlib
import http.client
import json
import os
import select
import socket
import socketserver
import subprocess
import threading
import unittest
from pathlib import Path

import psycopg
from confluent_kafka import Producer
from support import (
    BOOTSTRAP,
    KELD,
    TIMEOUT_S,
    Server,
    create,
    eventually,
    flush,
    send,
    topics,
)

ELSEWHERE = "127.0.0.2"


def server_of(user, bootstrap=None):
    """A SQL server that logs in to the brokers as `user`."""
    module = "org.apache.kafka.common.security.plain.PlainLoginModule"
    login = f'-Xsasl.jaas.config={module} required username="{user}" password="{user}-secret";'
    options = ["-Xsecurity.protocol=SASL_PLAINTEXT", "-Xsasl.mechanism=PLAIN", login]
    return Server(*options, bootstrap=bootstrap or os.environ["SASL_BOOTSTRAP"])


class Relay(socketserver.ThreadingTCPServer):
    """Connects its clients to a port from the address `ELSEWHERE`, which libpq cannot do itself."""

    daemon_threads = True

    def __init__(self, port):
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.target = ("127.0.0.1", port)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request, _client_address):
        with socket.create_connection(self.target, source_address=(ELSEWHERE, 0)) as upstream:
            peers = {request: upstream, upstream: request}
            while True:
                source = select.select(list(peers), [], [])[0][0]
                if not (data := source.recv(65536)):
                    return
                peers[source].sendall(data)


class OldBroker(socketserver.ThreadingTCPServer):
    """Makes a listener ignore the address of a proxy's client, as Apache Kafka does."""

    daemon_threads = True
    allow_reuse_address = True
    # The tag 10,002 as a varint, and one that no broker knows.
    CLAIM_TAG = b"\x92\x4e"
    UNKNOWN_TAG = b"\xff\x4e"
    API_VERSIONS = (18).to_bytes(2)

    def __init__(self):
        advertised, port = map(int, os.environ["OLD_PORTS"].split())
        super().__init__(("127.0.0.1", advertised), socketserver.BaseRequestHandler)
        self.target = ("127.0.0.1", port)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request, _client_address):
        with socket.create_connection(self.target) as upstream, contextlib.suppress(ConnectionError):
            while True:
                if upstream in select.select([request, upstream], [], [])[0]:
                    if not (response := upstream.recv(65536)):
                        return
                    request.sendall(response)
                elif size := request.recv(4, socket.MSG_WAITALL):
                    frame = request.recv(int.from_bytes(size), socket.MSG_WAITALL)
                    if frame.startswith(self.API_VERSIONS):
                        frame = frame[:8] + frame[8:].replace(self.CLAIM_TAG, self.UNKNOWN_TAG, 1)
                    upstream.sendall(size + frame)
                else:
                    return


def allow(operations, name, kind="-t", verb="add"):
    subprocess.run(
        [KELD, "acl", verb, "anna", operations, kind, name, "-b", BOOTSTRAP], check=True, capture_output=True
    )


def metrics():
    login = base64.b64encode(b"service:service-secret").decode()
    connection = http.client.HTTPConnection(os.environ["METRICS_ADDRESS"], timeout=TIMEOUT_S)
    connection.request("GET", "/metrics", headers={"Authorization": f"Basic {login}"})
    text = connection.getresponse().read().decode()
    connection.close()
    return text


def store_as_anna(name, definition, headers=None):
    """Writes a definition without a statement, and returns the name of the broker's error."""
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "anna"}
    producer = Producer({"bootstrap.servers": os.environ["SASL_BOOTSTRAP"], "sasl.password": "anna-secret", **login})
    errors = []
    value = definition and json.dumps(definition)
    producer.produce("_keld_sql", value, name, headers=headers, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(TIMEOUT_S) == 0
    return errors[0] and errors[0].name()


class Access(unittest.TestCase):
    def test_users_have_only_their_own_permissions(self):
        for topic in ["open", "listed", "payroll"]:
            create(topic, [{"n": 1}])
        allow("read", "open")
        allow("describe", "listed")
        server = server_of("service")
        self.addCleanup(server.close)
        for user, password in [
            ("anna", "wrong"),
            ("service", 'x" password="service-secret'),
            ("nobody", "anna-secret"),
        ]:
            with self.assertRaisesRegex(psycopg.OperationalError, "authentication failed"):
                server.connect(user=user, password=password)
        service = self.enterContext(server.connect(user="service", password="service-secret"))
        anna = self.enterContext(server.connect(password="anna-secret"))
        notices = []
        anna.add_notice_handler(lambda notice: notices.append(notice.message_primary))

        def assert_denied(statement):
            with self.assertRaises(psycopg.errors.InsufficientPrivilege, msg=statement):
                anna.execute(statement)

        self.assertEqual(anna.execute("select n from open").fetchall(), [(1,)])
        self.assertEqual(notices, [])
        listed = "select table_name from information_schema.tables where table_schema = 'public' order by 1"
        self.assertEqual(anna.execute(listed).fetchall(), [("listed",), ("open",)])
        jdbc_privileges = """SELECT c.relname,r.rolname,c.relacl FROM pg_catalog.pg_namespace n,
            pg_catalog.pg_class c, pg_catalog.pg_roles r WHERE c.relnamespace = n.oid AND c.relowner = r.oid"""
        self.assertEqual(anna.execute(jdbc_privileges).fetchall(), [("open", "keld", "{anna=r/keld}")])
        for topic in ["payroll", "listed"]:
            assert_denied(f"select count(*) from {topic}")
        audit_log = Path(os.environ["AUDIT_LOG"])
        eventually(
            "the audit event",
            lambda: any("User:anna" in it and "payroll" in it for it in audit_log.read_text().splitlines()),
        )

        module = "org.apache.kafka.common.security.plain.PlainLoginModule"
        login = f'-Xsasl.jaas.config={module} required username="anna" password="anna-secret";'
        why = [KELD, "why", "open", "--is", "topic", "--watch", "0", "-b", os.environ["SASL_BOOTSTRAP"], "-o", "json"]
        why += ["-Xsecurity.protocol=SASL_PLAINTEXT", "-Xsasl.mechanism=PLAIN", login]
        diagnostics = ["anna", "describe-configs", "--cluster", "-b", BOOTSTRAP]
        subprocess.run([KELD, "acl", "add", *diagnostics], check=True, capture_output=True)
        diagnosed = subprocess.run(why, capture_output=True, text=True, check=False, timeout=TIMEOUT_S)
        subprocess.run([KELD, "acl", "remove", *diagnostics], check=True, capture_output=True)
        self.assertIn("not checked as a SQL view: that needs Read on _keld_sql", diagnosed.stdout, diagnosed.stderr)

        # The server may read everything, but runs a view only if its creator may.
        service.execute("create stream salaries as select n from payroll")
        allow("read", "_keld_sql")
        allow("all", "mine*")
        assert_denied("create stream mine as select n from open")
        eventually("the topic of the refused stream to be deleted", lambda: "mine" not in topics())
        allow("write", "_keld_sql")
        assert_denied("create stream mine as select n from salaries")
        allow("describe", "salaries")
        assert_denied("create stream mine as select n from salaries")
        assert_denied("create stream theirs as select n from open")
        anna.execute("create stream mine2 as select n from open")
        service.execute("wait for mine2")
        self.assertEqual(anna.execute("select n from mine2").fetchall(), [(1,)])

        self.check_owners(service)

        # Tables and plain views belong to the users who may write a topic with their name.
        service.execute("create view report as select n from open")
        service.execute("create table typed (n bigint) with (topic = 'open')")
        allow("read", "report")
        assert_denied("create or replace view report as select 0 as n")
        assert_denied("drop view report")
        assert_denied("drop table typed")
        self.assertEqual(anna.execute("select distinct n from report").fetchall(), [(1,)])
        anna.execute("create view mine3 as select n from open")
        anna.execute("drop view mine3")
        anna.execute("create view mine4 as select n from report")
        with self.assertRaisesRegex(psycopg.Error, "already dropped mine4; .* a part of DROP VIEW report"):
            anna.execute("begin; drop view report cascade; commit")

        # Each refused DROP leaves the definition as it was, until she has every permission.
        def definitions():
            return service.execute("select count(*) from _keld_sql").fetchall()

        service.execute("wait for salaries")
        service.execute("create stream bonuses as select n from salaries")
        assert_denied("drop stream salaries")
        service.execute("drop stream bonuses")
        before = definitions()
        for operations, name, kind in [
            ("delete", "_keld-sql-salaries-*", "-g"),
            ("delete", "_keld-sql-salaries-*", "-t"),
            ("delete", "salaries", "-t"),
            ("all", "_keld_sql_status", "-t"),
        ]:
            assert_denied("drop stream salaries")
            self.assertEqual(definitions(), before)
            allow(operations, name, kind)
        anna.execute("drop stream salaries")

        # The server would finish a rebuild that had begun, and so empty a stream that is not hers.
        for kind in ["-g", "-t"]:
            allow("all", "_keld-sql-mine2-*", kind)
        service.execute("create stream behind as select n from mine2")
        before = definitions()
        with self.assertRaisesRegex(psycopg.errors.InsufficientPrivilege, "needs Write on topic behind"):
            anna.execute("alter stream mine2 rebuild")
        self.assertEqual(definitions(), before)

        self.check_requested_rebuilds(service)

        def changes():
            lines = audit_log.read_text().splitlines(keepends=True)
            own = [it for it in lines if it.endswith("\n") and "SQL_DEFINITION" in it and '"salaries"' in it]
            return [("User:anna" in it, json.loads(it)["changes"][0]["after"]) for it in own]

        eventually("the audit events of the definition", lambda: len(changes()) >= 3)
        self.assertEqual(changes(), [(False, "written"), (True, "stopped"), (True, "deleted")])

        # The brokers do not trust this server, so only the client ID has the client's address.
        self.assertIn('@127.0.0.1"', audit_log.read_text())

    def test_acl_hosts_apply_to_the_address_of_the_client(self):
        def grant(*options):
            acl = ["bob", "read", "-t", "guarded", *options, "-b", BOOTSTRAP]
            subprocess.run([KELD, "acl", "add", *acl], check=True, capture_output=True)

        def connect(server, is_elsewhere):
            port = server.port
            if is_elsewhere:
                relay = self.enterContext(Relay(port))
                self.addCleanup(relay.shutdown)
                port = relay.server_address[1]
            return self.enterContext(server.connect(user="bob", password="bob-secret", port=port))

        def read(session):
            return session.execute("select n from guarded").fetchall()

        create("guarded", [{"n": 1}])
        grant()
        # Neither server may describe the cluster, and the brokers trust only the first.
        trusted, untrusted = servers = [server_of("proxy"), server_of("bob")]
        for server in servers:
            self.addCleanup(server.close)
        sessions = [connect(server, is_elsewhere=True) for server in servers]
        self.assertEqual([read(session) for session in sessions], [[(1,)], [(1,)]])

        grant("--host", ELSEWHERE, "--deny")
        with self.assertRaises(psycopg.errors.InsufficientPrivilege):
            read(sessions[0])
        with self.assertRaisesRegex(psycopg.Error, f"TOPIC guarded give User:bob less from {ELSEWHERE}"):
            read(sessions[1])
        with self.assertRaisesRegex(psycopg.OperationalError, f"may not connect from {ELSEWHERE}"):
            connect(untrusted, is_elsewhere=True)
        self.assertEqual(connect(trusted, is_elsewhere=True).execute("select 1").fetchall(), [(1,)])
        self.assertEqual([read(connect(server, is_elsewhere=False)) for server in servers], [[(1,)], [(1,)]])

        old_broker = self.enterContext(OldBroker())
        self.addCleanup(old_broker.shutdown)
        ahead = server_of("service", bootstrap=f"127.0.0.1:{old_broker.server_address[1]}")
        self.addCleanup(ahead.close)
        with self.assertRaisesRegex(psycopg.OperationalError, f"from {ELSEWHERE}, because the broker cannot apply"):
            connect(ahead, is_elsewhere=True)
        self.assertEqual(read(connect(ahead, is_elsewhere=False)), [(1,)])

        def denied_hosts():
            lines = Path(os.environ["AUDIT_LOG"]).read_text().splitlines(keepends=True)
            events = [json.loads(it) for it in lines if it.endswith("\n") and '"refusal"' in it and '"guarded"' in it]
            return {it["host"] for it in events if it["operation"] == "READ" and it["principal"] == "User:bob"}

        self.assertEqual(eventually("the audit event of the denial", denied_hosts), {ELSEWHERE})

    def check_requested_rebuilds(self, service):
        def request(name, **fields):
            query = "select _value from latest(_keld_sql) where _key = %s"
            stored = json.loads(service.execute(query, [name]).fetchone()[0])
            if fields.get("is_materialized"):
                fields["replacement"] = {"columns": [], "view": stored["view"], "is_publishing": True}
            return store_as_anna(name, stored | {"view": stored["view"] | fields})

        allow("write", "behind")
        self.assertIsNone(request("behind"))
        self.assertEqual(request("behind", rebuild="asked"), "TOPIC_AUTHORIZATION_FAILED")
        self.assertEqual(request("behind", rebuild="asked", is_materialized=True), "TOPIC_AUTHORIZATION_FAILED")

        # Only the server knows which streams consume hers.
        self.assertIsNone(request("mine2", rebuild="asked"))
        refusal = "User:anna lacks Delete on topic behind"
        eventually("the refusal", lambda: refusal in str(service.execute("show views").fetchall()))
        self.assertEqual(service.execute("select min(_offset) from mine2").fetchall(), [(0,)])

    def check_owners(self, service):
        def view(name):
            cursor = service.cursor(row_factory=psycopg.rows.dict_row)
            return next(it for it in cursor.execute("show views").fetchall() if it["name"] == name)

        def stored(name):
            query = "select _value from latest(_keld_sql) where _key = %s"
            return json.loads(service.execute(query, [name]).fetchone()[0])

        service.execute("wait for salaries")
        self.assertEqual([view(name)["owner"] for name in ["mine2", "salaries"]], ["User:anna", "User:service"])

        # Her session is idle, so only her view can use this new quota, once a record wakes it.
        quota = ["--alter", "--user", "anna", "--add-config", "request_percentage=10000"]
        configs = [KELD, "kafka-configs", "--bootstrap-server", BOOTSTRAP]
        subprocess.run([*configs, *quota], check=True, capture_output=True)
        usage = 'keld_quota_used_ratio{quota="request_percentage",user="anna",'
        send("open", {"n": 1})
        flush()
        eventually("the view to count against her quota", lambda: usage in metrics())

        # The broker refuses the definitions that her statements could not have made.
        own = stored("mine2")
        other = stored("salaries")
        members = [KELD, "group", "members", own["view"]["application"], "-b", BOOTSTRAP]
        self.assertIn(b"keld.owner=anna;", subprocess.run(members, check=True, capture_output=True).stdout)
        denied = "TOPIC_AUTHORIZATION_FAILED"

        def replaced_by(next_view):
            replacement = {"columns": [], "view": next_view, "is_publishing": False}
            return own | {"view": own["view"] | {"replacement": replacement}}

        for name, definition, expected in [
            ("mine2", own | {"view": own["view"] | {"tables": other["view"]["tables"]}}, denied),
            ("mine2", own | {"view": own["view"] | {"application": other["view"]["application"]}}, "INVALID_RECORD"),
            ("salaries", other | {"view": other["view"] | {"is_dropped": True}}, denied),
            ("mine2", replaced_by(own["view"] | {"tables": other["view"]["tables"]}), denied),
            ("mine2", replaced_by(other["view"]), "INVALID_RECORD"),
            ("salaries", None, denied),
            ("payroll", {"topic": "open", "columns": [], "view": None}, denied),
        ]:
            self.assertEqual(store_as_anna(name, definition), expected, definition)
        self.assertIsNone(store_as_anna("mine2", own, {"keld.writer.principal": "User:service"}))
        self.assertEqual(view("mine2")["owner"], "User:anna")

        allow("read", "open", verb="remove")
        eventually("the view to stop", lambda: "owner User:anna lacks" in (view("mine2")["error"] or ""))
        allow("read", "open")
        eventually("the view to continue", lambda: view("mine2")["state"] == "running")
