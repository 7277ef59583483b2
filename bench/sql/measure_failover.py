"""Application failover of `examples/shop`: the cut's age, the recovery time, and the cost of the marks."""

import json
import shutil
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any
from urllib.parse import urlsplit

import psycopg  # type: ignore[import-not-found]
from confluent_kafka import TopicPartition  # type: ignore[import-not-found]
from figures import Figure, Goal, Result
from kafka_clients import consumer, producer
from postgres_server import postgres_server
from processes import TIMEOUT_S, BenchmarkError, progress, start, wait_until
from testbed import SqlServer, Testbed, open_testbed

EXAMPLE = Path("examples/shop")

# The number of rows in the large view. The small one has a tenth.
ROWS = 1_000_000
BURST_ORDERS = 500_000
ORDERS_PER_S = 1_000
LOAD_S = 60
ROUNDS = 3
TICK_S = 0.05

# The probe is an order of a product of its own. Its second copy has correct rows only if the state has survived.
PROBE = "probe"
OUTPUTS = ("revenue", "order_totals", "PostgreSQL", "Iceberg")


@dataclass(frozen=True)
class Shop:
    primary: Testbed
    server: SqlServer
    standby: Testbed
    files: Path
    database: Any

    def cut_age_s(self) -> float | None:
        age: float | None = json.loads(self.standby.keld("link", "describe", "west", "--json"))["cut"]["age_s"]
        return age

    def await_outputs(self) -> None:
        """Waits until the primary's views have the sale of every order."""
        ((orders,),) = self.server.query("SELECT count(*) FROM orders")
        total = "SELECT coalesce(sum(orders), 0) FROM revenue"
        wait_until("the sales", lambda: bool(self.server.query(total)[0][0] >= orders))
        self.server.query("WAIT FOR order_totals")


def measure(testbed: Testbed) -> Result:
    rows = testbed.options.scaled(ROWS)
    burst = testbed.options.scaled(BURST_ORDERS)
    ages: list[float] = []
    recoveries: dict[str, list[float]] = {}
    bursts: dict[bool, list[tuple[float, float]]] = {True: [], False: []}
    for number in range(ROUNDS):
        for size in (rows // 10, rows):
            progress(f"failover with {size:,} rows")
            with _shop(testbed, has_marks=True) as shop:
                for output, seconds in _fail_over(shop, size, ages).items():
                    recoveries.setdefault(f"{size:,} rows: first correct row of {output}, s", []).append(seconds)
        for has_marks in (number % 2 == 0, number % 2 == 1):
            progress(f"{burst:,} orders {'with' if has_marks else 'without'} marks")
            with _shop(testbed, has_marks) as shop:
                bursts[has_marks].append(_burst(shop, burst))

    rates = {has_marks: [rate for rate, _ in rounds] for has_marks, rounds in bursts.items()}
    figures = [
        Figure("cut's age: p50, s", median(ages)),
        Figure("cut's age: p99, s", sorted(ages)[len(ages) * 99 // 100], goal=Goal(2)),
        *(Figure(name, seconds, goal=Goal(10)) for name, seconds in recoveries.items()),
        Figure("with marks: orders/s", rates[True]),
        Figure("without marks: orders/s", rates[False]),
        Figure("throughput lost to marks, %", 100 * (1 - median(rates[True]) / median(rates[False])), goal=Goal(5)),
        Figure("with marks: the primary's CPU per order, µs", [cpu_us for _, cpu_us in bursts[True]]),
        Figure("without marks: the primary's CPU per order, µs", [cpu_us for _, cpu_us in bursts[False]]),
    ]
    load = f"{testbed.options.scaled(ORDERS_PER_S):,} orders/s with {len(ages):,} samples of the cut"
    return Result(f"{load}, and bursts of {burst:,}. Median (minimum–maximum) of {ROUNDS} rounds.", None, figures)


@contextmanager
def _shop(testbed: Testbed, has_marks: bool) -> Iterator[Shop]:
    """Starts the shop on a new primary, with a standby. Without marks, its link mirrors only topics and groups."""
    with ExitStack() as stack:
        files = Path(stack.enter_context(TemporaryDirectory(dir=testbed.directory)))
        url = stack.enter_context(postgres_server())
        primary = stack.enter_context(open_testbed(testbed.options, f"keld.pipes.folders={files}"))
        standby = stack.enter_context(open_testbed(testbed.options, f"keld.pipes.folders={files}"))
        server = stack.enter_context(primary.sql_server())
        stack.enter_context(standby.sql_server())

        (files / "history").mkdir()
        declarations = shutil.copytree(EXAMPLE / "cluster", files / "cluster")
        for path in declarations.glob("pipes/*"):
            path.write_text(path.read_text().replace("/tmp/keld-shop", str(files)))
        sink = f"sink.host=127.0.0.1\nsink.port={urlsplit(url).port}\nsink.user=bench\nsink.database=postgres"
        (declarations / "pipes/ledger.properties").write_text(f"from=sales\nsink=postgres\n{sink}\n")
        products = files / "products.csv"
        products.write_text(f"{(EXAMPLE / 'products.csv').read_text()}{PROBE},probe,1\n")

        primary.keld("apply", "-f", declarations)
        primary.keld("produce", "products", "--format", "csv", "--infer-types", "--key-column", "sku", "-f", products)
        server.query("CREATE MATERIALIZED VIEW order_totals AS SELECT id, sum(cents) AS cents FROM sales GROUP BY id")
        standby.keld("link", "create", "west", "--from", primary.bootstrap, *(["--pipes"] if has_marks else []))
        stack.enter_context(start([sys.executable, EXAMPLE / "generate.py", files], files / "visitors.txt"))

        database = stack.enter_context(closing(psycopg.connect(url, autocommit=True)))
        shop = Shop(primary, server, standby, files, database)
        _send_probe(primary, 1)
        shop.await_outputs()
        if has_marks:
            wait_until("a cut", lambda: shop.cut_age_s() is not None)
        yield shop


def _order(client: Any, name: str, sku: str = "A1", count: int = 1) -> None:
    client.produce("orders", json.dumps({"id": name, "sku": sku, "count": count}), name)


def _flush(client: Any) -> None:
    if client.flush(TIMEOUT_S):
        raise BenchmarkError(f"timed out after {TIMEOUT_S} s producing orders")


def _send_probe(site: Testbed, count: int) -> None:
    # A broker may not know yet that its topic is no mirror.
    errors: list[Any] = [None]
    client = producer(site, {"acks": "all"})

    def is_written() -> bool:
        order = json.dumps({"id": PROBE, "sku": PROBE, "count": count})
        client.produce("orders", order, PROBE, on_delivery=lambda error, _: errors.append(error))
        _flush(client)
        return errors[-1] is None

    wait_until("the probe's acknowledgement", is_written)


def _burst(shop: Shop, orders: int) -> tuple[float, float]:
    """Returns the orders per second that reach the views, and the primary's CPU time for each in µs."""
    processes = (shop.primary.broker, shop.server.process)
    client = producer(shop.primary, {"enable.idempotence": "true", "queue.buffering.max.messages": 0})
    cpu_s = sum(process.cpu_s() for process in processes)
    began = time.perf_counter()
    for number in range(orders):
        _order(client, f"burst-{number}")
    _flush(client)
    shop.await_outputs()
    seconds = time.perf_counter() - began
    return orders / seconds, (sum(process.cpu_s() for process in processes) - cpu_s) * 1e6 / orders


@contextmanager
def _steady_orders(site: Testbed, ids: int) -> Iterator[None]:
    """Repeats the IDs of a burst, so that the views keep their size."""
    rate = site.options.scaled(ORDERS_PER_S)
    client = producer(site, {"enable.idempotence": "true", "log_level": 0})
    is_stopped = threading.Event()

    def send() -> None:
        began = time.perf_counter()
        sent = 0
        while not is_stopped.wait(TICK_S):
            while sent < (time.perf_counter() - began) * rate:
                _order(client, f"burst-{sent % ids}")
                sent += 1
            client.poll(0)

    with ThreadPoolExecutor() as pool:
        sending = pool.submit(send)
        try:
            yield
        finally:
            is_stopped.set()
            sending.result()
            client.purge()


def _fail_over(shop: Shop, rows: int, ages: list[float]) -> dict[str, float]:
    """Adds samples to `ages`, and returns the seconds from the command to each output's first correct row."""
    _burst(shop, rows)
    written = "SELECT count(*) FROM sales"
    wait_until("the sink's table", lambda: bool(shop.database.execute("SELECT to_regclass('sales')").fetchone()[0]))
    wait_until("the sink", lambda: bool(shop.database.execute(written).fetchone()[0] >= rows))
    caught_up = time.monotonic()
    wait_until("the standby", lambda: (shop.cut_age_s() or TIMEOUT_S) < time.monotonic() - caught_up)

    with ExitStack() as stack:
        checks = _probe_checks(shop, stack)
        with _steady_orders(shop.primary, rows):
            deadline = time.monotonic() + max(10, shop.primary.options.scaled(LOAD_S))
            while time.monotonic() < deadline:
                if (age := shop.cut_age_s()) is None:
                    raise BenchmarkError("the link has lost its cut")
                ages.append(age)
                time.sleep(TICK_S)
            shop.primary.broker.child.kill()
            shop.server.process.child.kill()

        began = time.perf_counter()
        shop.standby.keld("link", "failover", "west")
        for pipe in json.loads(shop.standby.keld("pipe", "list", "--json")):
            if pipe["state"] == "paused":
                shop.standby.keld("pipe", "resume", pipe["pipe"])
        seconds: dict[str, float] = {}
        _send_probe(shop.standby, 2)
        with _steady_orders(shop.standby, rows):
            while missing := [output for output in OUTPUTS if output not in seconds]:
                if time.perf_counter() - began > TIMEOUT_S:
                    raise BenchmarkError(f"no correct row after {TIMEOUT_S} s in {', '.join(missing)}")
                seconds |= {output: time.perf_counter() - began for output in missing if checks[output]()}
                time.sleep(TICK_S)
    return {output: seconds[output] for output in OUTPUTS}


def _probe_checks(shop: Shop, stack: ExitStack) -> dict[str, Callable[[], bool]]:
    """For each output, a check of whether it has the row of the second probe."""

    def view(name: str) -> Callable[[], bool]:
        # A query's time would grow with the view.
        client = stack.enter_context(consumer(shop.standby))
        partitions = client.list_topics(name, TIMEOUT_S).topics[name].partitions
        ends = [client.get_watermark_offsets(TopicPartition(name, it), TIMEOUT_S)[1] for it in partitions]
        client.assign([TopicPartition(name, index, end) for index, end in zip(partitions, ends, strict=True)])

        def has_row() -> bool:
            values = [record.value() for record in client.consume(100_000, 0) if not record.error()]
            return any(json.loads(it)["cents"] == 3 for it in values if it and PROBE.encode() in it)

        return has_row

    def postgres() -> bool:
        return bool(shop.database.execute("SELECT 1 FROM sales WHERE id = %s AND cents = 2", [PROBE]).fetchone())

    table = shop.files / "history/sales"
    checked = set(table.glob("data/**/*.parquet"))

    def iceberg() -> bool:
        hint = table / "metadata/version-hint.text"
        committed_at = hint.stat().st_mtime if hint.exists() else 0
        new = {it for it in set(table.glob("data/**/*.parquet")) - checked if it.stat().st_mtime <= committed_at}
        checked.update(new)
        query = "SELECT 1 FROM read_parquet(?) WHERE id = ? AND cents = 2"
        return any(shop.standby.duckdb.execute(query, [str(it), PROBE]).fetchone() for it in new)

    return {"revenue": view("revenue"), "order_totals": view("order_totals"), "PostgreSQL": postgres, "Iceberg": iceberg}
