"""Runs seeds in groups that share their servers, and so each kill of the node.

A failed seed does not stop the others. Its group's directory is kept, with the servers' logs and
data, and the seed's changes, statuses and records in `seed-N.log`.
"""

import argparse
import shutil
import signal
import sys
import tempfile
import time
import traceback
from itertools import batched
from pathlib import Path
from random import Random

from group import in_parallel
from run import seed_range

from .seed import Seed
from .world import World

GROUP_SEEDS = 3
ROUNDS = 4


def each(seeds, action):
    """Runs a step of all seeds. One that fails takes no further part."""

    def step(seed):
        try:
            action(seed)
        except AssertionError as error:
            seed.fail(str(error))
        except Exception:  # noqa: BLE001 - reported as the seed's failure
            seed.fail(traceback.format_exc(limit=-3))

    in_parallel(step, [seed for seed in seeds if not seed.failure])


def run_group(numbers, directory, arguments):
    world = World(directory, arguments)
    seeds = [Seed(number, world) for number in numbers]
    killed_round = Random(numbers[0]).randrange(ROUNDS * 2)
    try:
        world.start()
        each(seeds, Seed.create)
        for number in range(ROUNDS):
            each(seeds, lambda seed: seed.live(number == ROUNDS - 1))  # noqa: B023 - called at once
            if number == killed_round:
                world.node.kill()
                world.node.start()
            each(seeds, Seed.compare)
        each(seeds, Seed.finish)
    finally:
        world.stop()
    return seeds


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seeds", type=seed_range, help="N or FIRST-LAST")
    parser.add_argument("--keld", type=Path, required=True, help="the binary")
    parser.add_argument("--kcat", type=Path, required=True, help="the program")
    parser.add_argument("--postgres", type=Path, required=True, help="its installation")
    parser.add_argument("--opensearch", required=True, help="the URL of an empty server")
    parser.add_argument("--minutes", type=float, help="start no group after this time")
    arguments = parser.parse_args()
    # Lets the running group stop its servers.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))

    root = Path(tempfile.mkdtemp(prefix="keld-model-"))
    # The user `postgres` must be able to enter it.
    root.chmod(0o755)
    began = time.monotonic()
    finished = []
    for numbers in batched(arguments.seeds, GROUP_SEEDS, strict=False):
        if arguments.minutes and time.monotonic() - began > arguments.minutes * 60:
            break
        directory = root / str(numbers[0])
        seeds = run_group(numbers, directory, arguments)
        finished += seeds

        for seed in seeds:
            outcome = f"FAILED, see {seed.journal}\n{seed.failure}" if seed.failure else "passed"
            counts = f"{seed.comparisons} comparisons, {len(seed.stopped)} expected stops"
            elapsed = time.monotonic() - began
            print(f"{elapsed:.0f} s: seed {seed.number} ({counts}) {outcome}", flush=True)
        if not any(seed.failure for seed in seeds):
            shutil.rmtree(directory)

    if failed := [seed.number for seed in finished if seed.failure]:
        sys.exit(f"{len(failed)} of {len(finished)} seeds failed: {failed}")
    shutil.rmtree(root)
    print(f"all {len(finished)} seeds passed")


main()
