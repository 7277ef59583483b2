"""Adds a database and a dataset through Superset's REST API, saves a chart, and prints the chart's rows."""

import json
import sys

from superset.app import create_app
from superset.extensions import appbuilder, db

uri, view = sys.argv[1:]
app = create_app()
with app.app_context():
    from superset.models.core import Database

    Database.metadata.create_all(db.engine)
    appbuilder.sm.add_user("anna", "Anna", "Nowak", "anna@example.org", appbuilder.sm.add_role("Admin"), "secret")

client = app.test_client()
client.post("/login/", data={"username": "anna", "password": "secret"})


def api(path, **body):
    response = client.open(f"/api/v1/{path}", method="POST" if body else "GET", json=body or None)
    assert response.status_code in (200, 201), (path, response.text)
    return response.json


database = api("database/", database_name="keld", sqlalchemy_uri=uri)["id"]
assert view in [table["value"] for table in api(f"database/{database}/tables/?q=(schema_name:public)")["result"]]
assert api(f"database/{database}/table_metadata/?name={view}&schema=public")["columns"]
dataset = api("dataset/", database=database, schema="public", table_name=view)["id"]

month = {"columnType": "BASE_AXIS", "expressionType": "SQL", "sqlExpression": "day", "label": "day", "timeGrain": "P1M"}
total = {"expressionType": "SIMPLE", "aggregate": "SUM", "column": {"column_name": "total"}, "label": "revenue"}
year = {"col": "day", "op": "TEMPORAL_RANGE", "val": "2026-01-01 : 2027-01-01"}
query = {"columns": [month], "metrics": [total], "filters": [year], "orderby": [[total, True]]}
chart = api(
    "chart/",
    slice_name="Revenue",
    viz_type="echarts_timeseries_bar",
    datasource_id=dataset,
    datasource_type="table",
    query_context=json.dumps({"datasource": {"id": dataset, "type": "table"}, "queries": [query]}),
)
print(json.dumps(api(f"chart/{chart['id']}/data/")["result"][0]["data"]))
