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

PAGES = Path("docs/benchmarks")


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


def publish(command: str, result: Result, raw: dict[str, Any]) -> None:
    """Replaces the earlier result of the same measure. The first word of `command` names the page."""
    suite = command.split()[0]
    measure = raw["measure"]
    raw_results = PAGES / "data" / f"{suite}.jsonl"
    lines = raw_results.read_text().splitlines() if raw_results.exists() else []
    lines = [line for line in lines if json.loads(line)["measure"] != measure]
    raw_results.write_text("".join(f"{line}\n" for line in sorted([*lines, json.dumps(raw, ensure_ascii=False)])))

    # `cargo xtask bench report` owns the markers that begin with `bench:`.
    begin, end = f"<!-- {suite}-bench: {measure} -->\n", f"<!-- /{suite}-bench -->\n"
    page = PAGES / f"{suite}.md"
    before, rest = page.read_text().split(begin)
    source = f"`cargo xtask bench {command}`, {raw['date']}, commit {raw['commit']}: {raw['machine']}."
    page.write_text(f"{before}{begin}\n{result.table()}\n{result.workload}\n{source}\n\n{end}{rest.split(end, 1)[1]}")
