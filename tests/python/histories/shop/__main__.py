"""Fails the shop over under load, moves it home, and fails it over again.

After a failure the directory is kept, with the servers' logs and data.
"""

import argparse
import shutil
import signal
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import duckdb
from group import in_parallel
from processes import eventually, require

from .cluster import Cluster
from .reports import compare, iceberg_rows
from .shop import SHELVES, Shop


def await_cut(standby):
    """Waits until the link's cut has all that its source has committed so far."""
    began = time.monotonic()

    def check():
        waited = time.monotonic() - began
        link = standby.link(standby.name)
        ages = [link["cut"]["age_s"], link["behind_s"]]
        require(None not in ages and max(ages) < waited, link["cut"])

    eventually(f"{standby.name} has a recent cut", check, interval=0.5)


def await_history(shop, orders):
    def check():
        found = {row[0] for row in iceberg_rows(shop, "sales", "SELECT id FROM sales")}
        require(found >= set(orders), set(orders) - found)

    eventually("the Iceberg table has the orders", check, interval=1)


def fail_back(former):
    def check():
        require(former.link(former.name)["topics"], "it lists no topic")

    eventually(f"link {former.name} has reached its source", check, interval=0.5)
    former.keld("link", "failback", former.name)


def accept_surplus(cluster):
    cluster.keld("pipe", "list")
    cluster.keld("pipe", "resume", "ledger", "--accept-gaps")
    cluster.await_pipes("running")


def begin(shop, east, west):
    shop.create(east)
    shop.open()
    eventually("the stock is captured", lambda: east.rows("SELECT sku FROM latest(shop.public.stock)"), interval=1)
    east.keld("sql", f"CREATE MATERIALIZED VIEW shelves AS {SHELVES.format('latest(shop.public.stock)')}")
    west.keld("link", "create", "west", "--from", east.address, "--pipes")
    shop.order(east, shop.kept_orders)
    await_history(shop, shop.kept_orders)
    await_cut(west)


def lose_the_primary_with_its_last_orders(shop, east, west):
    # The destinations get ahead of the mirrors.
    west.keld("link", "pause", "west")
    eventually("the link is paused", lambda: require(west.link("west")["state"] == "paused", "it is not"))
    shop.order(east, shop.lost_orders)
    await_history(shop, shop.lost_orders)
    east.kill()

    west.keld("link", "failover", "west")
    west.resume_paused_pipes()
    shop.order(west, shop.kept_orders)
    await_history(shop, shop.kept_orders)
    saved = duckdb.sql(f"SELECT id FROM '{shop.files}/history/sales/lost/**/*.parquet'").fetchall()
    assert {row[0] for row in saved} >= set(shop.lost_orders), saved


def let_the_primary_return(shop, east, west):
    east.start()
    shop.order(east, shop.lost_orders)
    east.await_pipes("paused")
    shop.close()
    compare(shop, west)

    # The table of sales has kept the lost orders, and reports them.
    assert west.pipe_states()["ledger"] == "failed"
    accept_surplus(west)


def move_home(shop, east, west):
    shop.open()
    east.keld("link", "create", "east", "--from", west.address, "--pipes")
    fail_back(east)
    shop.order(west, shop.kept_orders)
    await_cut(east)

    for pipe in west.pipe_states():
        west.keld("pipe", "pause", pipe)
    east.keld("link", "promote", "east")
    east.resume_paused_pipes()
    shop.order(east, shop.kept_orders)
    shop.close()
    compare(shop, east)
    east.await_pipes("running")


def lose_the_primary_again(shop, east, west):
    shop.open()
    west.keld("link", "resume", "west")
    fail_back(west)
    shop.order(east, shop.kept_orders)
    await_cut(west)
    east.kill()

    west.keld("link", "failover", "west")
    west.resume_paused_pipes()
    shop.order(west, shop.kept_orders)
    shop.close()
    compare(shop, west)
    accept_surplus(west)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keld", type=Path, required=True, help="the binary, with keld-sql beside it")
    parser.add_argument("--postgres", type=Path, required=True, help="its installation")
    arguments = parser.parse_args()
    # Lets the servers be stopped.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))

    directory = Path(tempfile.mkdtemp(prefix="keld-shop-"))
    # The user `postgres` must be able to enter it.
    directory.chmod(0o755)
    began = time.monotonic()
    with ExitStack() as stack:
        shop = Shop(directory, arguments.postgres)
        clusters = [Cluster(name, arguments.keld, directory, shop.files) for name in ("east", "west")]
        for stop in (shop.postgres.kill, shop.close, *(cluster.kill for cluster in clusters)):
            stack.callback(stop)
        in_parallel(Cluster.start, clusters)

        steps = (
            begin,
            lose_the_primary_with_its_last_orders,
            let_the_primary_return,
            move_home,
            lose_the_primary_again,
        )
        for step in steps:
            print(f"== {time.monotonic() - began:.0f} s: {step.__name__}, in {directory}", flush=True)
            step(shop, *clusters)
    shutil.rmtree(directory)


main()
