"""A Keld node that runs pipes."""

import json
import signal
from http.client import HTTPConnection

from processes import TIMEOUT_SECONDS, Daemon, NotYet, require, run


class Node(Daemon):
    def __init__(self, binary, directory, lake, is_alone=True):
        super().__init__(directory / "node.log")
        self.binary = binary
        self.address = f"127.0.0.1:{self.free_port()}"
        self.connect_port = self.free_port()
        self.properties = directory / "server.properties"

        self.controller = f"127.0.0.1:{self.free_port()}"
        self.lake = lake
        if is_alone:
            self.format([self], run([binary, "storage", "random-uuid"]).strip())

    def format(self, nodes, cluster):
        """Makes this one of the `nodes` of a cluster."""
        directory = self.properties.parent
        voters = ",".join(f"{number}@{it.controller}" for number, it in enumerate(nodes, 1))
        settings = {
            "process.roles": "broker,controller",
            "node.id": nodes.index(self) + 1,
            "controller.quorum.voters": voters,
            "controller.listener.names": "CONTROLLER",
            "listeners": f"PLAINTEXT://{self.address},CONTROLLER://{self.controller}",
            "log.dirs": directory / "data",
            "offsets.topic.replication.factor": len(nodes),
            "offsets.topic.num.partitions": 2,
            "transaction.state.log.replication.factor": len(nodes),
            "transaction.state.log.min.isr": 1,
            "transaction.state.log.num.partitions": 2,
            "group.initial.rebalance.delay.ms": 0,
            "log.cleaner.backoff.ms": 5000,
            "keld.http.listeners": "127.0.0.1:0",
            "keld.connect.listeners": f"http://127.0.0.1:{self.connect_port}",
            "keld.pipes.enable": "true",
            "keld.pipes.folders": self.lake,
            "default.replication.factor": len(nodes),
        }
        directory.mkdir()
        self.properties.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        run([self.binary, "storage", "format", "-t", cluster, "-c", self.properties])

    def start(self):
        command = [self.binary, "start", self.properties]
        self.spawn(command, lambda: self.request("GET", "/connectors"))

    def kill(self):
        self.signal(signal.SIGKILL)

    def keld(self, *words):
        return run([self.binary, *words, "-b", self.address])

    def compact_often(self):
        """Compacts the pipes' own topics, which every start of a pipe reads."""
        for topic in ["__keld_pipes", "__keld_pipe_positions"]:
            flags = ["--alter", "--topic", topic, "--add-config", "segment.ms=5000"]
            run([self.binary, "kafka-configs", "--bootstrap-server", self.address, *flags])

    def request(self, method, path):
        """Calls the Connect API, which costs less than a command."""
        connection = HTTPConnection("127.0.0.1", self.connect_port, timeout=TIMEOUT_SECONDS)
        try:
            connection.request(method, path)
            response = connection.getresponse()
            body = response.read()
        except ConnectionError as error:
            raise NotYet(error) from None
        finally:
            connection.close()
        require(response.status < 300, f"{method} {path}: {body}")
        return json.loads(body) if body else None

    def records(self, topic, form):
        """The committed records of a topic, in the format `form` of `keld consume`."""
        try:
            flags = ["-o", "beginning", "-e", "--read-committed", "-f", form + "\\n"]
            return self.keld("consume", topic, *flags)
        except AssertionError as error:
            raise NotYet(error) from None
