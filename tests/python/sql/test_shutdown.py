"""A server that is stopped while its broker is down. It starts its own broker, in order to kill it."""

import json
import subprocess
import unittest

from support import KELD, TIMEOUT_S, Server


class Shutdown(unittest.TestCase):
    def test_sigterm_does_not_wait_for_an_unreachable_broker(self):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        cluster = self.enterContext(subprocess.Popen([KELD, "dev", "--fixture"], **pipes))
        bootstrap = json.loads(cluster.stdout.readline())["bootstrap_servers"]
        subprocess.run([KELD, "topic", "create", "ticks", "-b", bootstrap], check=True, capture_output=True)
        subprocess.run([KELD, "produce", "ticks", "-b", bootstrap], input=b'{"n": 1}\n', check=True)
        server = Server(bootstrap=bootstrap, stderr=subprocess.PIPE)
        self.addCleanup(server.directory.cleanup)
        self.addCleanup(server.process.kill)
        with server.connect() as connection:
            connection.execute("create stream copied as select n from ticks; wait for copied")

        cluster.communicate(timeout=TIMEOUT_S)
        server.process.terminate()
        # Closing its standard input first would end it at once.
        self.assertEqual(server.process.wait(TIMEOUT_S), 0)
        self.assertIn("no broker responds", server.process.communicate()[1])
