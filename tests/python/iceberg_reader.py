"""Reads Iceberg tables with PyIceberg or with DuckDB's `iceberg` extension.

`iceberg_reader.py TABLE` prints the rows of the table in a directory as one JSON array.
Without arguments, it reads one JSON request per line and prints one JSON response for each:

| field | meaning |
|---|---|
| `table` | a directory, a metadata file, or `NAMESPACE.NAME` with `catalog` |
| `catalog` | the URL of a REST catalog |
| `engine` | `pyiceberg` (the default) or `duckdb`, which needs `requirements-duckdb.txt` on `PYTHONPATH` |
| `sql` | a query over `events`; without it, each row is returned as an object |
| `filter` | a row filter, with which PyIceberg skips files |
| `history` | if true, `rows` has the first row of `sql` for each snapshot |
| `action` | instead of reading: `register` (with `metadata`), `rewrite`, `expire`, `create-aged`, or `partitions` for their row counts |

The response has `rows`, or `error`. PyIceberg adds `types`, `files` and `snapshots`.
Decimals and times are printed as text, and binary values in Base64.
"""

import base64
import importlib.util
import json
import sys
import time
from functools import cache
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import duckdb
import pyarrow
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.table import StaticTable, Table

Message = dict[str, Any]

# A test repeats its request until a pipe has committed, and each read takes CPU time from that pipe.
POLL_INTERVAL_SECONDS = 0.1


@cache
def catalog(uri: str) -> RestCatalog:
    return RestCatalog("test", uri=uri)


def load(request: Message) -> Table:
    if "catalog" in request:
        return catalog(request["catalog"]).load_table(request["table"])
    return StaticTable.from_metadata(request["table"])


@cache
def connection(has_extensions: bool) -> duckdb.DuckDBPyConnection:
    database = duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1})
    database.execute("set TimeZone = 'UTC'")
    for name in ["avro", "httpfs", "iceberg"] if has_extensions else []:
        package = importlib.util.find_spec(f"duckdb_extension_{name}")
        if package is None or package.origin is None:
            raise ModuleNotFoundError(f"duckdb_extension_{name}")
        # DuckDB loads an extension only if it has DuckDB's signature.
        database.execute(f"load '{next(Path(package.origin).parent.rglob('*.duckdb_extension'))}'")
    return database


def read_with_duckdb(request: Message) -> Message:
    database = connection(True)
    source = f"iceberg_scan('{request['table']}')"
    if "catalog" in request:
        options = f"type iceberg, endpoint '{request['catalog']}', authorization_type 'none'"
        database.execute("detach database if exists lake")
        database.execute(f"attach '' as lake ({options})")
        source = f"lake.{request['table']}"
    database.execute(f"create or replace temporary view events as from {source}")
    if "sql" in request:
        return {"rows": database.sql(request["sql"]).fetchall()}
    return {"rows": database.sql("from events").to_arrow_table().to_pylist()}


def read_with_pyiceberg(request: Message) -> Message:
    table = load(request)
    if request.get("history"):
        scans = [table.scan(snapshot_id=it.snapshot_id).to_arrow() for it in table.snapshots()]
        queries = (connection(False).register("events", it).sql(request["sql"]) for it in scans)
        return {"rows": [query.fetchall()[0] for query in queries]}
    scan = table.scan(row_filter=request.get("filter", "true"))
    events = scan.to_arrow()
    if "sql" in request:
        rows = connection(False).register("events", events).sql(request["sql"]).fetchall()
    else:
        rows = events.to_pylist()
    return {
        "rows": rows,
        "types": {field.name: str(field.field_type) for field in table.schema().fields},
        "files": len(list(scan.plan_files())),
        "snapshots": len(table.snapshots()),
    }


def create_aged(request: Message) -> None:
    """Creates a table with three snapshots that are two days old."""
    lake = catalog(request["catalog"])
    rows = pyarrow.table({"id": [1]})
    table = lake.create_table(f"{request['table']}_new", rows.schema)
    for _ in range(3):
        table.append(rows)

    metadata = json.loads(table.metadata.model_dump_json())
    for entry in metadata["snapshots"] + metadata["snapshot-log"] + metadata["metadata-log"]:
        entry["timestamp-ms"] -= 2 * 86_400_000
    path = Path(urlsplit(table.metadata_location).path).with_name("00009-aged.metadata.json")
    path.write_text(json.dumps(metadata))
    lake.register_table(request["table"], str(path))


def act(request: Message) -> Message:
    if request["action"] == "register":
        lake = catalog(request["catalog"])
        lake.create_namespace_if_not_exists(request["table"].rpartition(".")[0])
        lake.register_table(request["table"], request["metadata"])
    elif request["action"] == "create-aged":
        create_aged(request)
    elif request["action"] == "partitions":
        partitions = load(request).inspect.partitions()
        return {"rows": sorted(partitions["record_count"].to_pylist(), reverse=True)}
    elif request["action"] == "rewrite":
        table = load(request)
        table.overwrite(table.scan().to_arrow())
    elif request["action"] == "expire":
        table = load(request)
        old = [it.snapshot_id for it in table.snapshots() if it != table.current_snapshot()]
        table.maintenance.expire_snapshots().by_ids(old).commit()
    else:
        raise ValueError(f"unknown action {request['action']}")
    return {}


def respond(request: Message) -> Message:
    if "action" in request:
        return act(request)
    if request.get("engine") == "duckdb":
        return read_with_duckdb(request)
    return read_with_pyiceberg(request)


def to_json(value: Any) -> Any:
    """Replaces the values that JSON lacks."""
    if isinstance(value, dict):
        return {str(name): to_json(item) for name, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [to_json(item) for item in value]
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, float) and value - value != 0:
        return json.dumps(value)
    return value if value is None or isinstance(value, (int, float, str)) else str(value)


def main() -> None:
    if len(sys.argv) > 1:
        print(json.dumps(to_json(respond({"table": sys.argv[1]})["rows"])))
        return
    previous = ""
    for line in sys.stdin:
        if line == previous:
            time.sleep(POLL_INTERVAL_SECONDS)
        previous = line
        try:
            response = respond(json.loads(line))
        except Exception as error:  # noqa: BLE001 - the table may not exist yet, and the test retries
            response = {"error": repr(error)}
        print(json.dumps(to_json(response)), flush=True)


if __name__ == "__main__":
    main()
