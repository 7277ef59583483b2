"""The default directory for the state of views."""

import os
import stat
import tempfile
import time
import unittest
from pathlib import Path

from support import TIMEOUT_S, Server, create, flush, output, rows, send


class StateDirectory(unittest.TestCase):
    def test_state_moves_from_the_temporary_directory_to_the_home_directory(self):
        base = Path(self.enterContext(tempfile.TemporaryDirectory()))
        # Where it exists, this is another file system, so the state is copied.
        other = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None
        old_root = Path(self.enterContext(tempfile.TemporaryDirectory(dir=other))) / "keld-sql"
        root = base / "home/.local/state/keld/sql"
        server = Server()
        self.addCleanup(server.close)
        server.command = server.command[: server.command.index("--state-dir")]

        def restart(**variables):
            server.process.terminate()
            # Closing its standard input first would make it exit without handing over its views.
            server.process.wait(TIMEOUT_S)
            server.process.communicate()
            server.environment = {"TMPDIR": str(old_root.parent), **variables}
            server.start()

        # Without a home directory, the server uses the default of earlier versions.
        restart()
        create("counted", [{"n": 1}])
        output("create materialized view counter as select sum(n) n from counted; wait for counter")
        (old,) = old_root.iterdir()
        (old / "mark").touch()

        long_ago = time.time() - 8 * 86_400
        for name in ["gone", "recent"]:
            (root / name).mkdir(parents=True)
            (root / name / "file").touch()
            os.utime(root / name, (long_ago, long_ago))
        os.utime(root / "gone/file", (long_ago, long_ago))

        restart(HOME=str(base / "home"))
        send("counted", {"n": 2})
        flush()
        self.assertEqual(rows("wait for counter; select n from counter"), [(3,)])
        self.assertEqual(list(old_root.iterdir()), [])
        self.assertEqual({it.name for it in root.iterdir()}, {old.name, "recent"})
        self.assertTrue((root / old.name / "mark").exists())
        self.assertEqual(stat.S_IMODE(root.stat().st_mode), 0o700)
