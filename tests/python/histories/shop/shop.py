"""The shop's files, database and load, which both clusters share."""

import itertools
import json
import shutil
import signal
import sys
import threading
from contextlib import closing
from pathlib import Path

from databases import Postgres
from processes import Daemon

EXAMPLE = Path(__file__).parents[4] / "examples/shop"

# A desk, of which each order that is sent to a cluster buys seven.
SKU = "A2"
COUNT = 7

UPDATE_INTERVAL_SECONDS = 0.2

SCHEMA = """
CREATE TABLE stock (shelf int PRIMARY KEY, sku text, count int);
INSERT INTO stock SELECT it, 'A' || it % 3 + 1, 100 FROM generate_series(0, 49) it
"""

# A lost change would leave an old count or a deleted shelf in a copy.
UPDATE = """
BEGIN;
INSERT INTO stock VALUES ({0} + 50, 'A' || {0} % 3 + 1, 100);
UPDATE stock SET count = count - {0} % 7 WHERE shelf % 10 = {0} % 10;
DELETE FROM stock WHERE shelf = {0} AND shelf % 4 > 0;
COMMIT
"""

SHELVES = "SELECT sku, count(*) AS shelves, sum(count) AS count FROM {} GROUP BY sku"


class Shop:
    def __init__(self, directory, postgres):
        self.files = directory / "files"
        (self.files / "history").mkdir(parents=True)
        self.declarations = directory / "cluster"
        self.postgres = Postgres(postgres, directory / "postgres", directory / "template")
        self.visitors = Daemon(directory / "visitors.log")
        self.is_closed = threading.Event()
        self.updater = None
        self.update_numbers = itertools.count()
        # The IDs of the orders that were sent to a cluster, and so are in no file.
        self.kept_orders = []
        self.lost_orders = []

    def create(self, cluster):
        """Creates the example, a copy of a captured table, and a table of the sales."""
        self.postgres.create()
        self.postgres.admin("CREATE DATABASE shop; CREATE DATABASE copy")
        self.postgres.sql("shop", SCHEMA)

        shutil.copytree(EXAMPLE / "cluster", self.declarations)
        for path in self.declarations.glob("pipes/*"):
            path.write_text(path.read_text().replace("/tmp/keld-shop", str(self.files)))
        self.declare_pipe("shop", "source", "shop", "source.tables=public.stock")
        self.declare_pipe("copy", "sink", "copy", "from=shop.public.stock")
        self.declare_pipe("ledger", "sink", "copy", "from=sales")
        cluster.keld("apply", "-f", self.declarations)
        flags = ["--format", "csv", "--infer-types", "--key-column", "sku"]
        cluster.keld("produce", "products", *flags, "-f", EXAMPLE / "products.csv")

    def declare_pipe(self, name, end, database, setting):
        connection = {"host": "127.0.0.1", "port": self.postgres.port, "user": "keld", "database": database}
        lines = [f"{end}=postgres", setting, *(f"{end}.{key}={it}" for key, it in connection.items())]
        (self.declarations / f"pipes/{name}.properties").write_text("\n".join(lines))

    def open(self):
        """Starts the visitors, and the changes of the stock."""
        self.visitors.spawn([sys.executable, EXAMPLE / "generate.py", self.files], lambda: None)
        self.is_closed.clear()
        self.updater = threading.Thread(target=self.update_stock)
        self.updater.start()

    def close(self):
        self.visitors.signal(signal.SIGTERM)
        self.is_closed.set()
        if self.updater:
            self.updater.join()

    def update_stock(self):
        with closing(self.postgres.session("shop")) as session:
            while not self.is_closed.wait(UPDATE_INTERVAL_SECONDS):
                session.sql(UPDATE.format(next(self.update_numbers)))

    def order(self, cluster, orders):
        """Produces ten orders, and adds their IDs to `orders`."""
        first = len(self.kept_orders) + len(self.lost_orders)
        ids = [f"direct-{number}" for number in range(first, first + 10)]
        lines = [f"{it}\t{json.dumps({'id': it, 'sku': SKU, 'count': COUNT})}\n" for it in ids]
        cluster.keld("produce", "orders", "-K", "\t", stdin="".join(lines))
        orders += ids
