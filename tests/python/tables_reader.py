"""Reads tables as analysts do, and is a store that speaks S3.

First it prints where the store is; then a line of JSON with a table and a query gets a line with the rows.
A line with `delete` removes that key from the store.
A line with `download` copies the keys with that prefix into `folder`, and runs its query without a table.
"""

import json
import logging
import sys
from pathlib import Path

import boto3
import duckdb
from moto.server import ThreadedMotoServer
from pyiceberg.table import StaticTable

logging.getLogger("werkzeug").setLevel(logging.ERROR)
server = ThreadedMotoServer(ip_address="127.0.0.1", port=0, verbose=False)
server.start()
endpoint = "http://{}:{}".format(*server.get_host_and_port())
key, secret = "keld", "very-secret"
store = boto3.client(
    "s3",
    endpoint_url=endpoint,
    region_name="us-east-1",
    aws_access_key_id=key,
    aws_secret_access_key=secret,
)
store.create_bucket(Bucket="lake")
properties = {
    "s3.endpoint": endpoint,
    "s3.region": "us-east-1",
    "s3.access-key-id": key,
    "s3.secret-access-key": secret,
}
print(json.dumps(endpoint), flush=True)

for line in sys.stdin:
    asked = json.loads(line)
    if "delete" in asked:
        store.delete_object(Bucket="lake", Key=asked["delete"])
        print("{}", flush=True)
        continue
    try:
        if "download" in asked:
            listing = store.list_objects_v2(Bucket="lake", Prefix=asked["download"])
            for entry in listing.get("Contents", []):
                path = Path(asked["folder"], entry["Key"])
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(store.get_object(Bucket="lake", Key=entry["Key"])["Body"].read())
            rows = duckdb.sql(asked["sql"]).fetchall()
            print(json.dumps({"rows": rows}, default=str), flush=True)
            continue
        scan = StaticTable.from_metadata(asked["table"], properties).scan()
        files = [task.file.file_path for task in scan.plan_files()]
        # PyIceberg reads the files of a store, DuckDB itself those of a folder.
        if asked["table"].startswith("s3://"):
            events = scan.to_arrow()
        else:
            events = duckdb.read_parquet(files, union_by_name=True)
        told = {"rows": duckdb.sql(asked["sql"]).fetchall(), "files": len(files)}
    except Exception as error:  # The table may not be there yet.
        told = {"error": repr(error)}
    print(json.dumps(told, default=str), flush=True)
