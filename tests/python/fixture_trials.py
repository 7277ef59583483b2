"""fixture_trials.py REPEATS times|starts|drops: a trial of `cargo xtask bench fixture`."""

import os
import statistics
import subprocess
import sys
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, Producer, TopicPartition
from keld_testing import Keld

REPEATS = int(sys.argv[1])
SHORT_BACKOFFS = {"retry.backoff.ms": 10, "reconnect.backoff.ms": 10}


def first_record_ms(flags, settings):
    """The times until the fixture is ready, and until a group has consumed a record."""
    began = time.monotonic()
    with Keld(*flags) as keld:
        ready = time.monotonic() - began
        servers = {"bootstrap.servers": keld.bootstrap_servers, **settings}
        producer = Producer(servers)
        producer.produce("orders", "paid")
        assert producer.flush(60) == 0
        consumer = Consumer({**servers, "group.id": "billing", "auto.offset.reset": "earliest"})
        consumer.subscribe(["orders"])
        assert consumer.poll(60).value() == b"paid"
        took = time.monotonic() - began
        consumer.close()
        del producer
    return round(ready * 1000), round(took * 1000)


def start_with_registry(_):
    with Keld() as keld, urllib.request.urlopen(f"{keld.schema_registry_url}/subjects") as answer:
        assert answer.read() == b"[]"


def cleanup_ms():
    """Kills a test runner, and waits until its directory and every process that it started are gone."""
    script = "import keld_testing as k; c = k.Keld(); print(c.ready['data_directory']); input()"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-u", "-c", script], text=True, **pipes) as runner:
        directory = runner.stdout.readline().strip()
        assert os.path.isdir(directory)
        runner.kill()
        began = time.monotonic()
        # The supervisor shares this pipe, and exits after its nodes.
        runner.stderr.read()
        assert not os.path.exists(directory)
        return (time.monotonic() - began) * 1000


def copies_after_a_dropped_response(keld, idempotence, topic):
    servers = {"bootstrap.servers": keld.bootstrap_servers, "log_level": 0}
    keld.command("fault", api="Produce", action="drop-response")
    producer = Producer({**servers, "enable.idempotence": idempotence})
    producer.produce(topic, "paid", partition=0)
    assert producer.flush(60) == 0
    consumer = Consumer({**servers, "group.id": "billing"})
    return consumer.get_watermark_offsets(TopicPartition(topic, 0), 60)[1]


def print_times():
    for case, runs, flags, settings in (
        ("1 Keld node", REPEATS // 5, [], {}),
        ("1 Keld node, seeded topic", REPEATS // 5, ["--seed", "tests/fixture-seed"], {}),
        ("1 Keld node, short backoffs", REPEATS // 5, [], SHORT_BACKOFFS),
        ("3 Keld nodes", REPEATS // 10, ["--nodes", "3"], {}),
    ):
        times = [first_record_ms(flags, settings) for _ in range(max(runs, 1))]
        ready, consumed = zip(*times, strict=True)
        print(
            f"librdkafka, {case}: ready after {statistics.median(ready):.0f} ms,",
            f"first record after {statistics.median(consumed):.0f} ms",
            f"({min(consumed)} to {max(consumed)} in {len(consumed)} runs)",
        )


def start_many():
    with ThreadPoolExecutor(16) as pool:
        started = len(list(pool.map(start_with_registry, range(10 * REPEATS))))
    print(f"{started} fixtures started, 16 at a time, each with its registry")

    took = cleanup_ms()
    print(f"nothing is left {took:.0f} ms after kill -9 of the test runner")
    assert took <= 2000


def drop_responses():
    with Keld("--request-faults") as keld:
        for repeat in range(REPEATS):
            assert copies_after_a_dropped_response(keld, True, f"once-{repeat}") == 1
            assert copies_after_a_dropped_response(keld, False, f"twice-{repeat}") == 2
    print(f"librdkafka: a dropped response duplicates only without idempotence, {REPEATS} times")


{"times": print_times, "starts": start_many, "drops": drop_responses}[sys.argv[2]]()
