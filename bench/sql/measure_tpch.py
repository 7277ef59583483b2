"""The 22 TPC-H queries over topics, beside DuckDB on the same records in JSON Lines files.

TPC-H is a benchmark of the Transaction Processing Performance Council. The data and the queries
come from DuckDB's `tpch` extension.
"""

import time
from importlib.resources import files
from pathlib import Path
from statistics import median

import psycopg  # type: ignore[import-not-found]
from comparison import check_equal
from figures import Figure, Goal, Result
from processes import BenchmarkError, progress
from testbed import SqlServer, Testbed

SCALE_FACTOR = 0.1
ROUNDS = 3


def measure(testbed: Testbed) -> Result:
    scale_factor = SCALE_FACTOR * testbed.options.scale
    progress(f"loading TPC-H at scale factor {scale_factor:g}")
    extension = next(Path(str(files("duckdb_extension_tpch"))).rglob("*.duckdb_extension"))
    testbed.duckdb.load_extension(str(extension))
    testbed.duckdb.execute(f"CALL dbgen(sf = {scale_factor})")
    declarations = [_move_to_topic(testbed, table) for (table,) in testbed.duckdb.execute("SHOW TABLES").fetchall()]

    times_ms: dict[str, tuple[float, float]] = {}
    failures = []
    with testbed.sql_server() as server:
        for declaration in declarations:
            server.query(declaration)
        for name, query in testbed.duckdb.execute("SELECT 'q' || query_nr, query FROM tpch_queries()").fetchall():
            if not testbed.options.selects(name):
                continue
            try:
                keld_ms, duckdb_ms = times_ms[name] = _time_query(testbed, server, query)
                progress(f"{name}: Keld {keld_ms:.0f} ms, DuckDB {duckdb_ms:.0f} ms")
            except (BenchmarkError, psycopg.Error) as error:
                server.process.check_running()
                failures.append(f"{name}: {error}")
    if failures or not times_ms:
        raise BenchmarkError("\n".join(failures) or "--query names no TPC-H query")

    keld_ms, duckdb_ms = map(sum, zip(*times_ms.values(), strict=True))
    figures = [Figure("total, ms", keld_ms, duckdb_ms, Goal(2))]
    figures += [Figure(f"{name}, ms", *times) for name, times in times_ms.items()]
    workload = f"Scale factor {scale_factor:g}, median of {ROUNDS} rounds. All {len(times_ms)} results equal DuckDB's."
    return Result(workload, "DuckDB", figures)


def _move_to_topic(testbed: Testbed, table: str) -> str:
    """Loads a table into a topic, and replaces it in DuckDB with a view of a file. Returns Keld's declaration."""
    columns = {name: type_ for name, type_, *_ in testbed.duckdb.execute(f"DESCRIBE {table}").fetchall()}
    file = testbed.export(table, f"SELECT * FROM {table}")
    testbed.duckdb.execute(f"DROP TABLE {table}")
    testbed.duckdb.execute(f"CREATE VIEW {table} AS FROM read_ndjson('{file}', columns = {columns})")
    testbed.create_topic(table)
    testbed.load(table, file)
    return f"CREATE TABLE {table} ({', '.join(f'{name} {type_}' for name, type_ in columns.items())})"


def _time_query(testbed: Testbed, server: SqlServer, query: str) -> tuple[float, float]:
    """The median times of Keld and DuckDB in milliseconds."""
    keld_s, duckdb_s = [], []
    for _ in range(ROUNDS):
        start = time.perf_counter()
        rows = server.query(query)
        middle = time.perf_counter()
        expected = testbed.duckdb.execute(query).fetchall()
        duckdb_s.append(time.perf_counter() - middle)
        keld_s.append(middle - start)
        check_equal("wrong result", rows, expected)
    return median(keld_s) * 1000, median(duckdb_s) * 1000
