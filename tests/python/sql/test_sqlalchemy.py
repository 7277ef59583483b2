"""SQLAlchemy and pandas, which have their own interpreter."""

import json
import os
import subprocess
import unittest

from support import TIMEOUT_S, Server, create


class Reflection(unittest.TestCase):
    def test_pandas_reads_a_reflected_table(self):
        rows = [{"n": 1, "name": "tea"}, {"n": 2, "name": "milk"}]
        create("reflected", rows)
        server = Server()
        self.addCleanup(server.close)

        command = [os.environ["SQLALCHEMY_PYTHON"], "read_with_pandas.py", str(server.port)]
        printed = subprocess.run(command, stdout=subprocess.PIPE, check=True, timeout=TIMEOUT_S).stdout
        self.assertEqual(json.loads(printed), {"types": {"n": "BIGINT", "name": "TEXT"}, "rows": rows})
