"""A producer that cannot reach its partition does not make that partition idle."""

import os
import signal
import time

from support import eventually, flush, producer, send, topics
from view_support import ViewTest, keld

BROKER_PIDS = [int(pid) for pid in os.environ["BROKER_PIDS"].split()]
FROZEN_S = 70


class FrozenBroker(ViewTest):
    def test_no_record_is_late(self):
        keld("topic", "create", "ticks", "-p", "3")
        query = "select window_start, sum(n) n from tumble(ticks, _time, interval '1 second') group by 1"
        self.sql("create table ticks (n int)", f"create stream seconds as {query}")
        self.count = 0
        self.write(seconds=3)
        self.sql("wait for seconds")

        pid = BROKER_PIDS[topics()["ticks"].partitions[0].leader - 1]
        os.kill(pid, signal.SIGSTOP)
        try:
            self.write(FROZEN_S)
        finally:
            os.kill(pid, signal.SIGCONT)
        flush()

        def is_complete():
            # These records move the watermarks, and add nothing.
            for partition in range(3):
                send("ticks", {"n": 0}, partition=partition)
            flush()
            self.assertFalse(self.status("seconds")["late"])
            return self.sql("select sum(n) from seconds") == [(self.count,)]

        eventually("all records", is_complete)

    def write(self, seconds):
        """Sends a record to each partition twice a second."""
        for _ in range(2 * seconds):
            due = time.monotonic() + 0.5
            for partition in range(3):
                send("ticks", {"n": 1}, partition=partition)
                self.count += 1
            while (left := due - time.monotonic()) > 0:
                producer.poll(left)
