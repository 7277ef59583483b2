"""Reads the Iceberg table or the Parquet files in each directory on standard input, and pickles the rows."""

import pathlib
import pickle
import sys

import pyarrow.parquet
from pyiceberg.table import StaticTable

for line in sys.stdin:
    directory = pathlib.Path(line.strip())
    if (directory / "metadata/version-hint.text").exists():
        rows = StaticTable.from_metadata(str(directory)).scan().to_arrow().to_pylist()
    else:
        rows = [row for file in directory.glob("*.parquet") for row in pyarrow.parquet.read_table(file).to_pylist()]
    pickle.dump(rows, sys.stdout.buffer)
    sys.stdout.flush()
