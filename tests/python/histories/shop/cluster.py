"""One site: three nodes that run pipes, and a SQL server."""

import json
import signal
import subprocess

from group import in_parallel
from node import Node
from processes import TIMEOUT_SECONDS, Daemon, NotYet, eventually, require, run


class Cluster:
    def __init__(self, name, binary, directory, files):
        self.name = name
        self.binary = binary
        self.directory = directory / name
        self.directory.mkdir()
        self.nodes = [Node(binary, self.directory / str(it), files, is_alone=False) for it in (1, 2, 3)]
        cluster_id = run([binary, "storage", "random-uuid"]).strip()
        for node in self.nodes:
            node.format(self.nodes, cluster_id)
        self.address = ",".join(node.address for node in self.nodes)
        self.server = Daemon(self.directory / "sql.log")

    def start(self):
        in_parallel(Node.start, self.nodes)
        command = [self.binary, "sql", "--serve", "--listen", "none", "-b", self.address]
        self.server.spawn([*command, "--state-dir", self.directory / "sql"], lambda: None)

    def kill(self):
        in_parallel(Node.kill, self.nodes)
        self.server.signal(signal.SIGKILL)

    def keld(self, *words, stdin=""):
        """Runs a command that must succeed, and prints it with its output."""
        command = [self.binary, *words, "-b", self.address]
        print(f"{self.name}$ keld", *words, flush=True)
        subprocess.run(command, input=stdin, text=True, check=True, timeout=TIMEOUT_SECONDS)

    def read(self, *words):
        """The output of a command that may fail for a while."""
        try:
            return run([self.binary, *words, "-b", self.address])
        except AssertionError as error:
            raise NotYet(error) from None

    def rows(self, query):
        return [tuple(json.loads(line).values()) for line in self.read("sql", "--json", query).splitlines()]

    def link(self, name):
        return json.loads(self.read("link", "describe", name, "--json"))

    def pipe_states(self):
        pipes = json.loads(self.read("pipe", "list", "--json"))
        return {pipe["pipe"]: pipe["state"] for pipe in pipes}

    def resume_paused_pipes(self):
        for pipe, state in self.pipe_states().items():
            if state == "paused":
                self.keld("pipe", "resume", pipe)

    def await_pipes(self, state):
        def check():
            states = self.pipe_states()
            require(set(states.values()) == {state}, states)

        eventually(f"the pipes of {self.name} are {state}", check, interval=1)
