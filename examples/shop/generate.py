"""Appends a shop's application log, access log and orders to files in a directory."""

import argparse
import contextlib
import itertools
import logging
import time
import uuid
from pathlib import Path
from typing import TextIO

PRODUCTS = ["A1", "A2", "A1", "A3"]


def visit(number: int, access: TextIO, orders: TextIO) -> None:
    """One visitor orders a product. Every tenth payment fails, and some orders are refunded."""
    sku = PRODUCTS[number % len(PRODUCTS)]
    order = f"o-{uuid.uuid4().hex[:8]}"
    is_paid = number % 10 != 9
    logging.getLogger("shop.cart").debug("added %s to order %s", sku, order)

    now = time.strftime("%d/%b/%Y:%H:%M:%S %z")
    request = f'"POST /checkout?sku={sku} HTTP/1.1" {200 if is_paid else 502} 512'
    print(f'192.0.2.{number % 250} - - [{now}] {request} "-" "Mozilla/5.0"', file=access)
    if not is_paid:
        logging.getLogger("shop.pay").error("the bank did not answer for order %s", order)
        return

    logging.getLogger("shop.pay").info("order %s is paid", order)
    exported = time.strftime("%d.%m.%Y %H:%M:%S", time.gmtime())
    print(order, exported, sku, number % 3 + 1, sep=";", file=orders)
    if number % 20 == 0:
        logging.getLogger("shop.refunds").info("order %s is refunded", order)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path)
    parser.add_argument("--visits", type=int, help="write this many at once, not ten a second")
    arguments = parser.parse_args()

    logging.basicConfig(
        filename=arguments.directory / "app.log",
        level=logging.DEBUG,
        format="%(asctime)s - %(name)s - %(levelname)s - %(message)s",
        datefmt="%Y-%m-%d %H:%M:%S %z",
    )
    with (
        (arguments.directory / "access.log").open("a", buffering=1) as access,
        (arguments.directory / "orders.csv").open("a", buffering=1) as orders,
    ):
        if orders.tell() == 0:
            print("id;time;sku;count", file=orders)
        for number in itertools.islice(itertools.count(), arguments.visits):
            visit(number, access, orders)
            if arguments.visits is None:
                time.sleep(0.1)


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        main()
