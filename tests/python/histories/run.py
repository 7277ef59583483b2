"""Copies PostgreSQL, MySQL and MariaDB to PostgreSQL and Iceberg through random histories.

Each seed has tables with constraints, topics of several partitions, transactions and migrations.
It passes through a kill of the node, restores of the source and of both copies, and failovers of
the source and of the cluster. At random times and at the end, both copies must equal the source.

A failed seed does not stop the others. Its group's directory is kept, with the servers' logs and
data, and the seed's statements, statuses and records in `seed-N.log`.
"""

import argparse
import os
import shutil
import signal
import sys
import tempfile
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from databases import MariaDb, MySql, Postgres
from group import Group, group_of

# One seed for each kind of source. They share one group, which costs less than three.
DEFAULT_SEEDS = [1, 2, 3]


def seed_range(text):
    first, _, last = text.partition("-")
    seeds = range(int(first), int(last or first) + 1)
    if not seeds:
        raise ValueError(text)
    return seeds


def run_group(seeds, directory, arguments):
    """Returns the seeds that failed."""
    began = time.monotonic()

    def progress(text):
        print(f"seeds {seeds}, {time.monotonic() - began:.0f} s: {text}", flush=True)

    installations = {
        Postgres: arguments.postgres,
        MySql: arguments.mysql,
        MariaDb: arguments.mariadb,
    }
    group = Group(seeds, directory, arguments.keld, installations)
    group.run(progress)

    failed = [history for history in group.histories if history.failure]
    for history in failed:
        progress(f"seed {history.seed} FAILED, see {history.journal}\n{history.failure}")
    comparisons = sum(history.comparisons for history in group.histories)
    progress(f"{len(seeds) - len(failed)} passed, with {comparisons} comparisons")
    if not failed:
        shutil.rmtree(directory)
    return [history.seed for history in failed]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seeds", type=seed_range, nargs="?", help="N or FIRST-LAST")
    parser.add_argument("--keld", type=Path, required=True, help="the binary")
    for server in ["postgres", "mysql", "mariadb"]:
        parser.add_argument(f"--{server}", type=Path, required=True, help="its installation")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="concurrent groups")
    arguments = parser.parse_args()
    # Lets the running groups end and stop their servers.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))

    root = Path(tempfile.mkdtemp(prefix="keld-histories-"))
    # The user `postgres` must be able to enter it.
    root.chmod(0o755)
    seeds = arguments.seeds or DEFAULT_SEEDS
    groups = defaultdict(list)
    for seed in seeds:
        groups[group_of(seed) if arguments.seeds else "default"].append(seed)

    with ThreadPoolExecutor(arguments.jobs) as pool:
        results = pool.map(lambda name: run_group(groups[name], root / name, arguments), groups)
        failed = sorted(seed for result in results for seed in result)

    if failed:
        sys.exit(f"{len(failed)} of {len(seeds)} seeds failed: {failed}")
    shutil.rmtree(root)
    print(f"all {len(seeds)} seeds passed")


if __name__ == "__main__":
    main()
