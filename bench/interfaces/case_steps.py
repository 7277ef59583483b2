"""The steps of a case. Their texts may contain the `$names` of `Cluster.variables`."""

import http.client
import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass
from fnmatch import fnmatch
from pathlib import Path
from urllib.parse import quote, urlsplit

from case_runner import STEP_TIMEOUT_S, Cluster, Step
from confluent_kafka import (  # type: ignore[import-not-found]
    ConsumerGroupTopicPartitions,
    IsolationLevel,
    KafkaException,
    TopicPartition,
)
from confluent_kafka.admin import OffsetSpec  # type: ignore[import-not-found]
from processes import BenchmarkError, MissingProgramError, wait_until

MARKER_TIMEOUT_S = 5

type Bodies = Callable[[Cluster], Sequence[bytes]]


@dataclass(frozen=True)
class Command:
    """Runs `keld` or another program in the cluster's directory."""

    line: str

    def __str__(self) -> str:
        return self.line

    def __call__(self, cluster: Cluster) -> None:
        name, *arguments = shlex.split(cluster.expand(self.line))
        usage, output = cluster.path("usage.txt"), cluster.path("output.txt")
        launcher = [sys.executable, "-I", "-S", str(Path(__file__).with_name("command_usage.py")), str(usage)]
        with (
            output.open("wb") as file,
            subprocess.Popen(
                [*launcher, program(cluster, name), *arguments],
                cwd=cluster.testbed.directory,
                env={**os.environ, "KELD_BOOTSTRAP_SERVERS": cluster.testbed.bootstrap},
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=subprocess.PIPE,
                process_group=0,
            ) as child,
        ):
            try:
                _, errors = child.communicate(timeout=STEP_TIMEOUT_S)
            finally:
                if child.poll() is None:
                    os.killpg(child.pid, signal.SIGKILL)

        cluster.output = output.read_bytes()
        if child.returncode != 0:
            raise BenchmarkError(f"`{self}` failed: {_excerpt(cluster.output + errors)}")
        wall_s, cpu_s, peak_mb = map(float, usage.read_text().split())
        cluster.cost.wall_ms += wall_s * 1000
        cluster.cost.client_cpu_ms += cpu_s * 1000
        cluster.cost.memory_mb = max(cluster.cost.memory_mb, peak_mb)


@dataclass(frozen=True)
class Request:
    """Sends `METHOD URL` on one connection: once for each body, and all that `times` times."""

    line: str
    body: str | Bodies = ""
    content_type: str = "application/json"
    times: int = 1

    def __str__(self) -> str:
        return self.line + (f" ({self.times} times)" if self.times > 1 else "")

    def __call__(self, cluster: Cluster) -> None:
        method, url = cluster.expand(self.line).split(maxsplit=1)
        address = urlsplit(url).netloc
        path = quote(url.partition(address)[2], safe="/?&=:")
        bodies = [cluster.expand(self.body).encode()] if isinstance(self.body, str) else self.body(cluster)
        headers = {"content-type": self.content_type, "accept": self.content_type}
        if path.startswith("/console/api/") and "token" in cluster.variables:
            headers["x-keld-token"] = cluster.expand("$token")

        responses = []
        with closing(http.client.HTTPConnection(address, timeout=STEP_TIMEOUT_S)) as connection, cluster.timed():
            for body in [*bodies] * cluster.testbed.options.scaled(self.times):
                connection.request(method, path, body or None, headers)
                response = connection.getresponse()
                responses.append(response.read())
                if response.status >= 300:
                    raise BenchmarkError(f"`{self}` returned {response.status}: {_excerpt(responses[-1])}")
        cluster.output = b"\n".join(responses)


def program(cluster: Cluster, name: str) -> str:
    directory = cluster.testbed.options.binaries.resolve() if name.startswith("keld") else None
    if not (found := shutil.which(name, path=directory)):
        raise MissingProgramError(f"{name} is missing from {directory or 'PATH'}")
    return found


def duckdb(statement: str) -> Step:
    def step(cluster: Cluster) -> None:
        cpu_before_s = time.process_time()
        with cluster.timed():
            rows = cluster.testbed.duckdb.execute(cluster.expand(statement)).fetchall()
        cluster.cost.client_cpu_ms += (time.process_time() - cpu_before_s) * 1000
        cluster.output = "\n".join(" ".join(map(str, row)) for row in rows).encode()

    return step


def steps(*parts: Step) -> Step:
    return lambda cluster: [part(cluster) for part in parts]


def once(*parts: Step) -> Step:
    """Steps that only the first case that needs them runs on a cluster."""

    def step(cluster: Cluster) -> None:
        if step not in cluster.prepared:
            steps(*parts)(cluster)
            cluster.prepared.add(step)

    return step


def remember(name: str, pattern: str) -> Step:
    """Sets `$name` to the pattern's group in the output."""
    return lambda cluster: cluster.variables.update({name: _search(cluster, pattern)[1].decode()})


def has(pattern: str) -> Step:
    """Checks that the output has a match, once its numbers are without thousands separators."""
    return lambda cluster: _search(cluster, pattern)


def each(pattern: str, count: str = "$n") -> Step:
    """Checks that the output has `count` different matches."""

    def step(cluster: Cluster) -> None:
        found = len(set(re.findall(cluster.expand(pattern).encode(), cluster.output)))
        if found != (expected := int(cluster.expand(count))):
            raise BenchmarkError(f"{found} matches of `{pattern}` instead of {expected}: {_excerpt(cluster.output)}")

    return step


def holds(topic: str = "$new", count: str = "$rows") -> Step:
    """Checks the number of committed records. It waits for it, because a transaction's markers can be late."""

    def step(cluster: Cluster) -> None:
        def is_right() -> bool:
            Command(f"keld topic usage {topic} --count --over 0 --json")(cluster)
            return bool(json.loads(cluster.output)[0]["records"] == int(cluster.expand(count)))

        try:
            wait_until(cluster.expand(f"{count} records"), is_right, MARKER_TIMEOUT_S)
        except BenchmarkError as error:
            raise BenchmarkError(f"{error}: {_excerpt(cluster.output)}") from error

    return step


def afterwards(cleanup: Step) -> Step:
    """Runs a step at the end of the case, even if the case fails."""
    return lambda cluster: cluster.case_resources.callback(cleanup, cluster)


def pipe(*settings: str, name: str = "$new", replaces: bool = False) -> Step:
    """Starts a pipe, which is deleted after the case."""
    create = f"keld pipe create {name} {' '.join(f'-c {shlex.quote(setting)}' for setting in settings)}"
    if replaces:
        return Command(f"{create} --replace")
    slot = " --drop-slot" if "source=postgres" in settings else ""
    return steps(Command(create), afterwards(Command(f"keld pipe delete {name}{slot}")))


def listening(cluster: Cluster) -> None:
    def accepts() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", int(cluster.expand("$port")))) == 0

    cluster.wait("a listener on port $port", accepts)


def written(topics: str = "$new", count: str = "$rows", broker: str = "$broker") -> Step:
    """Waits until the topics that match a pattern have `count` stable offsets in all."""

    def step(cluster: Cluster) -> None:
        total = int(cluster.expand(count))
        cluster.wait(f"{count} records in {topics}", lambda: _end_offsets(cluster, topics, broker) >= total)

    return step


def consumed(topics: str = "rows", name: str = "$new") -> Step:
    """Waits until a pipe has committed the end offsets of the topics that match a pattern."""

    def step(cluster: Cluster) -> None:
        if (total := _end_offsets(cluster, topics, "$broker")) <= 0:
            raise BenchmarkError(f"found no records in {cluster.expand(topics)}")
        group = [ConsumerGroupTopicPartitions(cluster.expand(f"keld-pipe-{name}"))]

        def has_finished() -> bool:
            (offsets,) = cluster.admin().list_consumer_group_offsets(group).values()
            return bool(sum(max(0, it.offset) for it in offsets.result().topic_partitions) >= total)

        cluster.wait(f"the offsets of pipe {name}", has_finished)

    return step


def _end_offsets(cluster: Cluster, topics: str, broker: str) -> int:
    admin = cluster.admin(broker)
    pattern = cluster.expand(topics)
    try:
        listed = admin.list_topics(None if "*" in pattern else pattern, STEP_TIMEOUT_S).topics.values()
        matching = [topic for topic in listed if fnmatch(topic.topic, pattern)]
        ends = {TopicPartition(it.topic, number): OffsetSpec.latest() for it in matching for number in it.partitions}
        offsets = admin.list_offsets(ends, isolation_level=IsolationLevel.READ_COMMITTED) if ends else {}
        return sum(future.result().offset for future in offsets.values())
    except KafkaException:
        # A new partition has no leader yet.
        return -1


def _search(cluster: Cluster, pattern: str) -> re.Match[bytes]:
    ungrouped = re.sub(rb"(?<=\d),(?=\d{3}\b)", b"", cluster.output)
    if not (found := re.search(cluster.expand(pattern).encode(), ungrouped)):
        raise BenchmarkError(f"no match of `{cluster.expand(pattern)}`: {_excerpt(cluster.output)}")
    return found


def _excerpt(output: bytes) -> str:
    shown = output if len(output) <= 600 else output[:300] + b" ... " + output[-300:]
    return " ".join(shown.decode(errors="replace").split())
