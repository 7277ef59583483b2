"""A test class with a SQL server, and one connection for all its statements."""

import subprocess
import unittest

from psycopg.rows import dict_row
from support import BOOTSTRAP, KELD, TIMEOUT_S, Server, eventually


def keld(*arguments, check=True, **options):
    """The standard output and error of a command."""
    command = [KELD, *arguments, "-b", BOOTSTRAP]
    done = subprocess.run(
        command,
        capture_output=True,
        text=True,
        timeout=TIMEOUT_S,
        check=False,
        **options,
    )
    assert done.returncode == 0 or not check, done.stdout + done.stderr
    return done.stdout + done.stderr


class ViewTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.server = Server("--failover-timeout", "6")
        cls.addClassCleanup(cls.server.close)
        cls.connect()
        cls.addClassCleanup(lambda: cls.connection.close())

    @classmethod
    def connect(cls):
        cls.connection = cls.server.connect(
            options=f"-c statement_timeout={TIMEOUT_S}000"
        )

    def stop_server(self):
        self.connection.close()
        self.server.process.terminate()
        # Closing its standard input first would make it exit without handing over its views.
        self.server.process.wait(TIMEOUT_S)
        self.server.process.communicate()

    def start_server(self):
        self.server.start()
        self.connect()

    def sql(self, *statements):
        """The rows of the last statement, if it has any."""
        for statement in statements:
            cursor = self.connection.execute(statement, prepare=False)
        return cursor.fetchall() if cursor.description else None

    def current(self, view):
        return sorted(self.sql(f"wait for {view}", f"select * from {view}"))

    def status(self, view):
        views = self.connection.cursor(row_factory=dict_row).execute(
            "show views extended"
        )
        return next(it for it in views if it["name"] == view)

    def failure(self, view):
        return eventually(f"the failure of {view}", lambda: self.status(view)["error"])

    def await_state(self, view, state, reason=""):
        def has_it():
            found = self.status(view)
            return found["state"] == state and reason in (found["reason"] or "")

        eventually(f"{view} to be {state} {reason}", has_it)

    def expire_offsets(self, view):
        """Deletes the group, as the broker does after offsets.retention.minutes."""
        names = keld("group", "list").split()
        (group,) = (it for it in names if it.startswith(f"_keld-sql-{view}-"))
        eventually(
            "the deletion",
            lambda: "error" not in keld("group", "delete", group, check=False),
        )
