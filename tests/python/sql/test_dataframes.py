"""Polars, ADBC and DuckDB's extension, which have their own interpreter."""

import json
import os
import subprocess
import unittest

from support import TIMEOUT_S, Server, create


class DataFrames(unittest.TestCase):
    def test_polars_adbc_and_duckdb_read_a_table(self):
        create("framed", [{"n": 1, "name": "tea"}, {"n": 2, "name": "milk"}])
        server = Server()
        self.addCleanup(server.close)

        command = [os.environ["DATAFRAMES_PYTHON"], "read_with_dataframes.py", str(server.port)]
        printed = subprocess.run(command, stdout=subprocess.PIPE, check=True, timeout=TIMEOUT_S).stdout
        self.assertEqual(json.loads(printed), {client: [[2, "milk"]] for client in ["connectorx", "adbc", "duckdb"]})
