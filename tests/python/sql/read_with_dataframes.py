"""Reads the table `framed` with Polars and DuckDB, which both use COPY. The argument is the server's port."""

import json
import sys
from pathlib import Path

import duckdb
import duckdb_extension_postgres_scanner
import polars

uri = f"postgresql://anna@127.0.0.1:{sys.argv[1]}/keld"
found = {
    engine: polars.read_database_uri("select n, name from framed where n > 1", uri, engine=engine).rows()
    for engine in ["connectorx", "adbc"]
}

(extension,) = Path(duckdb_extension_postgres_scanner.__path__[0]).rglob("*.duckdb_extension")
database = duckdb.connect(config={"autoinstall_known_extensions": False})
database.load_extension(str(extension))
database.execute(f"attach '{uri}' as keld (type postgres, read_only)")
found["duckdb"] = database.execute("select n, name from keld.framed where n > 1 and name = 'milk'").fetchall()
print(json.dumps(found))
