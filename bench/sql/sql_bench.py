"""Benchmarks SQL on topics. `cargo xtask bench sql` installs the dependencies and runs this script."""

import argparse
import json
import subprocess
import sys
import time
from pathlib import Path

import measure_failover
import measure_idle
import measure_lookup
import measure_nexmark
import measure_scan
import psycopg  # type: ignore[import-not-found]
from processes import BenchmarkError, progress
from publishing import publish, raw_result
from testbed import RELEASE, Options, open_testbed, prepare_process

MEASURES = {
    "scan": measure_scan.measure,
    "nexmark": measure_nexmark.measure,
    "idle": measure_idle.measure,
    "lookup": measure_lookup.measure,
    "failover": measure_failover.measure,
}


def parse_arguments() -> tuple[list[str], Options]:
    parser = argparse.ArgumentParser(prog="cargo xtask bench sql", add_help=False, allow_abbrev=False)
    parser.add_argument("measures", nargs="*")
    parser.add_argument("--scale", type=float, default=1)
    parser.add_argument("--query", action="append", default=[])
    parser.add_argument("--keld-only", action="store_true")
    parser.add_argument("--resume", action="store_true")
    parser.add_argument("--binaries", type=Path, default=RELEASE)
    parser.add_argument("--baseline", type=Path)
    parser.add_argument("--work-directory", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--flink-class-path", default="", help=argparse.SUPPRESS)
    given = parser.parse_intermixed_args()
    if unknown := [name for name in given.measures if name not in MEASURES]:
        parser.error(f"unknown measure `{unknown[0]}`: choose from {', '.join(MEASURES)}")
    if not given.scale > 0:
        parser.error("--scale must be positive")
    if (given.keld_only or given.resume) and given.measures != ["nexmark"]:
        parser.error("--keld-only and --resume apply only to the measure `nexmark`")
    if given.keld_only and given.resume:
        parser.error("--resume cannot be combined with --keld-only")
    measures = given.measures or list(MEASURES)
    if given.query and "nexmark" not in measures:
        parser.error("--query applies only to the measure `nexmark`")
    if given.baseline and not {"scan", "nexmark"} & set(measures):
        parser.error("--baseline applies only to the measures `scan` and `nexmark`")
    if given.baseline and (given.keld_only or given.resume):
        parser.error("--baseline cannot be combined with --keld-only or --resume")
    options = Options(
        binaries=given.binaries,
        baseline=given.baseline,
        work_directory=given.work_directory,
        flink_class_path=given.flink_class_path,
        scale=given.scale,
        queries=given.query,
        is_keld_only=given.keld_only,
        resumes=given.resume,
    )
    return measures, options


def main() -> int:
    measures, options = parse_arguments()
    prepare_process(options)
    is_complete = options.scale == 1 and not options.queries and not options.is_keld_only
    is_published = is_complete and not options.baseline and options.binaries.resolve() == RELEASE.resolve()

    tables, lines, verdicts, failed = [], [], [], []
    for name in measures:
        progress(f"== {name}")
        start = time.monotonic()
        try:
            with open_testbed(options) as testbed:
                result = MEASURES[name](testbed)
        except (BenchmarkError, OSError, psycopg.Error, subprocess.SubprocessError) as error:
            progress(f"{name} failed: {error}")
            failed.append(name)
            continue
        raw = raw_result(name, result, time.monotonic() - start)
        if is_published:
            publish(f"sql {name}", result, raw)
        tables.append(f"## {name} ({raw['duration_s']} s)\n\n{result.table()}\n{result.workload}\n")
        lines.append(json.dumps(raw, ensure_ascii=False))
        verdicts += [f"{name:10}{verdict}" for figure in result.figures if (verdict := figure.verdict())]

    print(*tables, *lines, "", *verdicts, *(f"{name:10}FAILED" for name in failed), sep="\n")
    if options.baseline:
        progress("the documentation is unchanged, because it shows no baseline")
    elif not is_published:
        progress("the documentation is unchanged, because this was not a complete run of the release build")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
