"""Stores a measure's raw result, and updates its table in the documentation."""

import json
import os
import re
import time
from dataclasses import asdict
from importlib.metadata import version
from pathlib import Path
from typing import Any

from figures import Result
from processes import run

PAGE = Path("docs/benchmarks/sql.md")
RAW_RESULTS = Path("docs/benchmarks/data/sql.jsonl")


def raw_result(measure: str, result: Result, duration_s: float) -> dict[str, Any]:
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    return {
        "measure": measure,
        "date": time.strftime("%Y-%m-%d", time.gmtime()),
        "commit": run(["git", "describe", "--always", "--dirty"]).strip(),
        "machine": f"{len(os.sched_getaffinity(0))} cores ({model[1] if model else 'unknown CPU'})",
        "duckdb": version("duckdb"),
        "duration_s": round(duration_s),
        **asdict(result),
    }


def publish(result: Result, raw: dict[str, Any]) -> None:
    """Replaces the earlier result of the same measure."""
    measure = raw["measure"]
    lines = RAW_RESULTS.read_text().splitlines() if RAW_RESULTS.exists() else []
    lines = [line for line in lines if json.loads(line)["measure"] != measure]
    RAW_RESULTS.write_text("".join(f"{line}\n" for line in sorted([*lines, json.dumps(raw, ensure_ascii=False)])))

    # `cargo xtask bench report` owns the markers that begin with `bench:`.
    begin, end = f"<!-- sql-bench: {measure} -->\n", "<!-- /sql-bench -->\n"
    before, rest = PAGE.read_text().split(begin)
    source = f"`cargo xtask bench sql {measure}`, {raw['date']}, commit {raw['commit']}: {raw['machine']}."
    PAGE.write_text(f"{before}{begin}\n{result.table()}\n{result.workload}\n{source}\n\n{end}{rest.split(end, 1)[1]}")
