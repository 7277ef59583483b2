"""Reflects the table `reflected` with SQLAlchemy, and reads it with pandas. The argument is the server's port."""

import json
import sys

import pandas
import sqlalchemy

engine = sqlalchemy.create_engine(f"postgresql+psycopg://anna@127.0.0.1:{sys.argv[1]}/keld")
table = sqlalchemy.Table("reflected", sqlalchemy.MetaData(), autoload_with=engine)
frame = pandas.read_sql_table("reflected", engine, columns=["n", "name"])
types = {column.name: str(column.type) for column in table.columns if not column.name.startswith("_")}
print(json.dumps({"types": types, "rows": frame.to_dict("records")}))
