"""The servers that a group of seeds shares."""

import json
import threading
from collections import defaultdict
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import databases
from node import Node
from processes import eventually, require, run

# Retention and compaction then run several times a second.
NODE_SETTINGS = """
log.initial.task.delay.ms=0
log.retention.check.interval.ms=300
log.cleaner.backoff.ms=300
"""


class Receiver(ThreadingHTTPServer):
    """Keeps the bodies that HTTP sinks post, by their path."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            length = int(self.headers["Content-Length"])
            body = self.rfile.read(length)
            # A node that is killed leaves a part of a request.
            if len(body) == length:
                self.server.received[self.path].append(body.decode())
                self.send_response(HTTPStatus.NO_CONTENT)
                self.end_headers()

        def log_message(self, *_):
            pass

    def __init__(self):
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.received = defaultdict(list)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def url(self, pipe):
        return f"http://127.0.0.1:{self.server_port}/{pipe}"

    def bodies(self, pipe):
        return list(self.received[f"/{pipe}"])


class Postgres(databases.Postgres):
    def dump(self, database):
        return run([self.installation / "pg_dump", *self.address(), database])


class World:
    def __init__(self, directory, arguments):
        self.directory = directory
        self.kcat = arguments.kcat
        self.opensearch = arguments.opensearch
        self.lake = directory / "lake"
        self.lake.mkdir(parents=True)
        template = directory.parent / "template"
        self.postgres = Postgres(arguments.postgres, directory / "postgres", template)
        self.node = Node(arguments.keld, directory / "node", self.lake)
        with self.node.properties.open("a") as properties:
            properties.write(NODE_SETTINGS)
        self.receiver = Receiver()

    def start(self):
        self.node.start()
        self.postgres.create()

    def stop(self):
        self.node.kill()
        self.postgres.kill()
        self.receiver.shutdown()
        self.receiver.server_close()

    def configure(self, topic, configs):
        flags = ["--alter", "--topic", topic, "--add-config", configs]
        run([self.node.binary, "kafka-configs", "--bootstrap-server", self.node.address, *flags])

    def read(self, topic, form, isolation="read_committed"):
        """A topic's records in kcat's format `form`. A missing topic has none."""
        flags = ["-C", "-t", topic, "-e", "-q", "-f", form + "\\n"]
        flags += ["-X", f"isolation.level={isolation}", "-X", "fetch.wait.max.ms=10"]
        try:
            return run([self.kcat, "-b", self.node.address, *flags], errors="replace")
        except AssertionError as error:
            require("Unknown topic or partition" in str(error), error)
            return ""

    def topic_text(self, topic):
        """The keys, headers and values of a topic, including those of aborted transactions."""
        return self.read(topic, "%p %o %k %h %s", "read_uncommitted")

    def states(self):
        """Each pipe's row of `keld pipe list`."""
        return {it["pipe"]: it for it in json.loads(self.node.keld("pipe", "list", "-o", "json"))}

    def await_cleanup(self, canary, configs, write):
        """Waits until `configs` have removed a tombstone from a new topic that no pipe reads.

        A topic that got them earlier has then had its chance too. `write` adds records to that.
        """
        self.node.keld("topic", "create", canary, "--partitions", 1)
        self.configure(canary, configs)
        produce = [self.kcat, "-b", self.node.address, "-P", "-Z", "-K", "|", "-t", canary]
        run(produce, "deleted|\n")

        def require_removed():
            # Only a write closes the active segment.
            write()
            run(produce, "later|1\n")
            require("deleted" not in self.read(canary, "%k"), "it is still there")

        eventually(f"{configs} removes a tombstone", require_removed, interval=0.3)
        self.node.keld("topic", "delete", canary)
