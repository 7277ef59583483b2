"""Output formats, scripts and the shell."""

import csv
import io
import os
import pty
import select
import signal
import subprocess
import tempfile
import unittest
from pathlib import Path

import duckdb
from support import BOOTSTRAP, KELD, TIMEOUT_S, command, create, error, output, run

ROWS = [{"n": -1, "text": '=cmd|"x"\n\x1b[2J', "list": [1]}, {"n": None, "text": "", "list": None}]


def setUpModule():
    create("exported", ROWS)


class Output(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def test_text_stays_text_in_tables_and_spreadsheets(self):
        table = output("select * from exported")
        self.assertEqual((len(table.splitlines()), "\x1b" in table), (3, False))
        cells = list(csv.reader(io.StringIO(output("select * from exported", "-o", "csv"))))
        self.assertEqual(cells, [["n", "text", "list"], ["-1", "'" + ROWS[0]["text"], "[1]"], ["", "", ""]])

    def test_duckdb_reads_the_parquet_file(self):
        file = self.directory / "out.parquet"
        output("select * from exported", "-o", "parquet", "--output-file", file)
        self.assertEqual(duckdb.sql(f"from '{file}'").fetchall(), [tuple(row.values()) for row in ROWS])

    def test_a_failed_query_leaves_the_old_file(self):
        file = self.directory / "out.csv"
        file.write_text("old")
        error("select 1 / (n + 1) from exported", "-o", "csv", "--output-file", file)
        self.assertEqual({path.name: path.read_text() for path in self.directory.iterdir()}, {"out.csv": "old"})

    def test_scripts_in_other_encodings(self):
        file = self.directory / "script.sql"
        for encoding in ["utf-8", "utf-8-sig", "utf-16"]:
            file.write_bytes("-- a; comment\r\nselect 'żółć;' a;\r\nselect 2 b".encode(encoding))
            self.assertEqual(output("-f", file, "--json"), '{"a":"żółć;"}\n{"b":2}\n', encoding)
        file.write_bytes(b"-- old line ends\rselect 2 b")
        self.assertEqual(output("-f", file, "--json"), '{"b":2}\n')
        file.write_bytes("select 'café'".encode("latin-1"))
        self.assertIn(b"UTF-8", run("-f", file).stderr)

    def test_keld_sql_runs_the_executable(self):
        done = subprocess.run(
            [KELD, "sql", "-b", BOOTSTRAP, "select count(*) n from exported", "--json"], capture_output=True, check=True
        )
        self.assertEqual(done.stdout, b'{"n":2}\n')

    def test_ctrl_c_stops_a_query(self):
        endless = command("select * from generate_series(1, 1000000000000)", "--json")
        with subprocess.Popen(endless, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
            process.stdout.readline()
            process.send_signal(signal.SIGINT)
            self.assertIn(b"canceled", process.communicate(timeout=TIMEOUT_S)[1])
        self.assertEqual(process.returncode, 1)

    def test_the_shell_completes_names_and_keeps_a_history(self):
        def session(*steps):
            outer, inner = pty.openpty()
            environment = os.environ | {"TERM": "xterm", "XDG_STATE_HOME": str(self.directory)}
            with subprocess.Popen(command(), stdin=inner, stdout=inner, stderr=inner, env=environment) as shell:
                self.addCleanup(os.close, outer)
                os.close(inner)
                try:
                    for typed, awaited in [(b"", b""), *steps]:
                        os.write(outer, typed)
                        seen = b""
                        while awaited not in seen or b"keld> " not in seen.partition(awaited or b"\n")[2]:
                            self.assertTrue(select.select([outer], [], [], TIMEOUT_S)[0], seen)
                            seen += os.read(outer, 4096)
                    os.write(outer, b"\x04")
                    self.assertEqual(shell.wait(TIMEOUT_S), 0)
                finally:
                    shell.kill()

        session(
            (b"selec nothing;\r", b"not supported"),
            (b"select count(*) + 40\rfrom expo\t where lis\t is null;\r", b" 41"),
        )
        session((b"\x10\r", b" 41"))
