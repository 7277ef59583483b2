"""Streams behind other views, late records, and days in a time zone."""

import datetime
import time

from support import create, eventually, flush, send, topics
from view_support import ViewTest


class ViewChains(ViewTest):
    def test_a_stream_joins_the_rows_that_a_view_has_yet_to_write(self):
        create("guests")
        create("bookings")
        self.sql(
            "create table guests (id int)",
            "create table bookings (guest int)",
            "create materialized view known as select id from latest(guests)",
            "create stream greeted as select guest from bookings join known on guest = id",
        )
        for number in range(4):
            # The view was created before any record showed that these are change events.
            event = {"before": None, "after": {"id": number}, "source": {}, "op": "c"}
            send("guests", event, str(number))
            flush()
            send("bookings", {"guest": number})
            flush()
            self.assertEqual(len(self.current("greeted")), number + 1)
        self.sql("drop materialized view known cascade")

    def test_a_roll_up_waits_for_the_windows_of_its_input(self):
        create("ticks", [{"n": 1}] * 5)
        options = "idle_timeout = '500 milliseconds', grace"
        query = "select window_start, sum(n) n from tumble({}, _time, interval '1 second') group by 1"
        self.sql(
            f"create stream fine with ({options} = '5 seconds') as {query.format('ticks')}",
            f"create stream coarse with ({options} = '0 seconds') as {query.format('fine')}",
        )
        eventually(
            "the roll-up", lambda: self.sql("select sum(n) from coarse") == [(5,)]
        )

        late_ms = int(time.time() - 7200) * 1000
        for number in [7, 8]:
            send("ticks", {"n": number}, "k", timestamp=late_ms)
        flush()
        (late,) = (
            it
            for it in topics()
            if it.startswith("_keld-sql-fine-") and it.endswith("-late")
        )
        query = f'select _key, _value from "{late}" order by 2'
        eventually(
            "the late records",
            lambda: self.sql(query) == [("k", '{"n": 7}'), ("k", '{"n": 8}')],
        )
        eventually("the state", lambda: self.status("coarse")["state"] == "incomplete")

        self.sql("alter stream fine rebuild")
        self.sql("wait for coarse")
        eventually(
            "the rebuilt roll-up",
            lambda: self.sql("select sum(n) from coarse") == [(20,)],
        )
        self.sql("drop stream fine cascade")

    def test_a_day_in_a_time_zone_has_23_to_25_hours(self):
        create("hours", config={"retention.ms": "-1"})
        expected = []
        for midnight, hours in [
            ("2025-03-30T00:00+01:00", 23),
            ("2025-10-26T00:00+02:00", 25),
        ]:
            start = datetime.datetime.fromisoformat(midnight)
            expected.append((start, hours))
            for hour in range(hours):
                send(
                    "hours",
                    {"n": 1},
                    timestamp=int(start.timestamp() + hour * 3600) * 1000,
                )
        # This record is in the next day, just after the grace period.
        send("hours", {"n": 0}, timestamp=int(start.timestamp() + 25 * 3600 + 6) * 1000)
        flush()

        query = """select window_start, count(*) n
            from tumble(hours, _time, interval '1 day', 'Europe/Warsaw') where n = 1 group by 1"""
        self.assertEqual(sorted(self.sql(query)), expected)
        self.sql(f"create stream days with (idle_timeout = '1 hour') as {query}")
        eventually("the days", lambda: self.current("days") == expected)
        self.assertEqual(sorted(self.sql("select _time, n from days")), expected)
        self.sql("drop stream days")
