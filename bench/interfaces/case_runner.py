"""The cluster that the cases of one dimension share, and the measurement of one case on it."""

import itertools
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from string import Template
from tempfile import TemporaryDirectory
from typing import Any

from confluent_kafka.admin import AdminClient  # type: ignore[import-not-found]
from processes import Process, free_port, wait_until
from testbed import Options, Testbed, open_testbed

# The longest time that a command, a request or a wait may take.
STEP_TIMEOUT_S = 60

# A part of a case: a command, a request, a wait or a check.
type Step = Callable[[Cluster], object]

_case_numbers = itertools.count(1)


@dataclass
class Cost:
    wall_ms: float = 0
    client_cpu_ms: float = 0
    node_cpu_ms: float = 0
    # The peak RSS of the largest command, plus the rise of the servers' RSS.
    memory_mb: float = 0

    @property
    def cpu_ms(self) -> float:
        return self.client_cpu_ms + self.node_cpu_ms


@dataclass(frozen=True)
class Peer:
    """Another way to do a case's job at the large size, or a computed floor."""

    name: str
    cost: Callable[[Cluster], Cost]
    # The highest ratio of Keld's cost to the peer's, by the name of an attribute of `Cost`.
    bounds: dict[str, float]


class Case:
    """Only `run` is measured. `before` prepares it, and `checks` fail unless its result is right."""

    def __init__(
        self,
        run: Step,
        *checks: Step,
        name: str = "",
        before: Sequence[Step] = (),
        streams: bool | None = None,
        growth_max: float = 12,
        peer: Peer | None = None,
    ) -> None:
        self.run = run
        self.checks = checks
        self.name = name or str(run)
        self.before = before
        # Whether the job needs no more memory at the large size. By default, the dimension decides.
        self.streams = streams
        # The highest ratio of the CPU time at the large size to that at the small one.
        self.growth_max = growth_max
        self.peer = peer

    def measure(self, cluster: Cluster) -> Cost:
        cluster.testbed.broker.check_running()
        cluster.variables |= {"new": f"new{next(_case_numbers)}", "port": free_port()}
        with cluster.case_resources:
            for step in self.before:
                step(cluster)

            rss_mb = sum(map(_reset_peak_rss_mb, cluster.servers))
            cluster.cost = Cost()
            cpu_before_s = sum(server.cpu_s() for server in cluster.servers)
            self.run(cluster)
            cost = replace(cluster.cost)
            cost.node_cpu_ms = (sum(server.cpu_s() for server in cluster.servers) - cpu_before_s) * 1000
            cost.memory_mb += max(0, sum(server.peak_rss_mb() for server in cluster.servers) - rss_mb)

            for step in self.checks:
                step(cluster)
        return cost


@dataclass(frozen=True)
class Dimension:
    """Cases that run in order on one cluster of the usual size, and on one of ten times that size."""

    name: str
    size: int
    prepare: Sequence[Step]
    cases: Sequence[Case]
    streams: bool = False
    # Options of the node, in which `$store` is an empty directory.
    overrides: Sequence[str] = ()


@dataclass
class Cluster:
    testbed: Testbed
    size: int
    # The values of the `$names` in commands, requests and checks.
    variables: dict[str, object]
    # The processes whose CPU time and memory count.
    servers: list[Process]
    # Closed at the end of the dimension, and of each case.
    resources: ExitStack
    case_resources: ExitStack = field(default_factory=ExitStack)
    cost: Cost = field(default_factory=Cost)
    # The output of the last command, or the last step's responses.
    output: bytes = b""
    # The request bodies that a sink has sent.
    received: list[bytes] = field(default_factory=list)
    prepared: set[Step] = field(default_factory=set)
    admins: dict[str, Any] = field(default_factory=dict)

    def expand(self, text: str) -> str:
        return Template(text).safe_substitute(self.variables)

    def path(self, name: str) -> Path:
        return self.testbed.directory / self.expand(name)

    def admin(self, address: str = "$broker") -> Any:
        if address not in self.admins:
            settings = {"allow.auto.create.topics": False, "log_level": 0}
            self.admins[address] = AdminClient({"bootstrap.servers": self.expand(address), **settings})
        return self.admins[address]

    @contextmanager
    def timed(self) -> Iterator[None]:
        """Adds the block to the wall time, which so leaves out the generation of requests."""
        began = time.perf_counter()
        yield
        self.cost.wall_ms += (time.perf_counter() - began) * 1000

    def wait(self, what: str, condition: Callable[[], bool]) -> None:
        # A poll costs the node CPU time for each partition.
        interval_s = 0.01 + int(self.expand("$partitions")) / 10_000
        with self.timed():
            wait_until(self.expand(what), condition, STEP_TIMEOUT_S, interval_s)


@contextmanager
def open_cluster(options: Options, dimension: Dimension, size: int) -> Iterator[Cluster]:
    """Starts a node with every HTTP listener, and prepares the dimension's data."""
    urls = {name: f"http://127.0.0.1:{free_port()}" for name in ("http", "registry", "connect")}
    overrides = [f"keld.{name}.listeners={url}" for name, url in urls.items()]
    overrides += [f"keld.pipes.folders={options.work_directory.resolve()}", "group.initial.rebalance.delay.ms=0"]
    with ExitStack() as resources:
        store = resources.enter_context(TemporaryDirectory(dir=options.work_directory.resolve()))
        overrides += [it.replace("$store", store) for it in dimension.overrides]
        testbed = resources.enter_context(open_testbed(options, *overrides))
        variables = {**urls, "n": size, "broker": testbed.bootstrap, "directory": testbed.directory, "partitions": 1}
        cluster = Cluster(testbed, size, variables, [testbed.broker], resources)
        resources.callback(cluster.admins.clear)
        for step in dimension.prepare:
            step(cluster)
        yield cluster


def _reset_peak_rss_mb(server: Process) -> float:
    """Lowers the server's peak RSS to its current RSS, and returns that."""
    for pid in server.pids():
        Path(f"/proc/{pid}/clear_refs").write_text("5")
    return server.peak_rss_mb()
