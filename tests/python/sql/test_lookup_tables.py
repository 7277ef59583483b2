"""A stream's lookup table moves to disk when it outgrows its memory."""

import unittest
from pathlib import Path

from support import Server, assert_same_rows, create, flush, seeded, send

# Longer than a key of the database on disk.
LONG = "x" * 70_000


class LookupTables(unittest.TestCase):
    def test_a_table_beyond_its_memory_joins_like_the_query(self):
        random = seeded()
        server = Server("--lookup-memory", "1")
        self.addCleanup(server.close)
        connection = self.enterContext(server.connect())
        create("articles", partitions=2)
        create("asked")
        self.lsn = 0

        def change(operation, key=None, row=None):
            self.lsn += 1
            send("articles", {"before": None, "after": row, "source": {"lsn": self.lsn}, "op": operation}, key)

        def update(keys, note="short"):
            for key in keys:
                change("u", str(key), {"id": key, "shelf": f"s{random.randrange(20)}", "note": note})

        join = "select a.round, a.shelf, id, length(note) size from asked a left join latest(articles) using (shelf)"

        def check(number):
            flush()
            for shelf in [*(f"s{shelf}" for shelf in range(21)), LONG, None]:
                send("asked", {"round": number, "shelf": shelf})
            flush()
            connection.execute("wait for found")
            found = connection.execute(f"select * from found where round = {number}").fetchall()
            assert_same_rows(found, connection.execute(f"{join} where round = {number}").fetchall(), number)
            self.assertGreaterEqual(len(found), 23)

        def is_on_disk():
            return any(Path(server.directory.name).glob("*/*/lookup-0"))

        update(range(30))
        flush()
        connection.execute("create table asked (round int, shelf text)")
        connection.execute(f"create stream found as {join}")
        check(1)
        self.assertFalse(is_on_disk())

        update(range(20, 50), note="n" * 50_000)
        check(2)
        self.assertTrue(is_on_disk())

        update(range(0, 60, 3))
        change("u", LONG, {"id": 99, "shelf": LONG, "note": ""})
        for key in range(0, 60, 5):
            change("d", str(key))
        check(3)

        change("t")
        flush()
        update(range(3))
        check(4)
