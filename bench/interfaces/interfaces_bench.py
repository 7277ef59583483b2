"""Runs every case at two sizes. `cargo xtask bench interfaces` installs the dependencies and runs this script."""

import argparse
import sys
import time
from contextlib import ExitStack
from dataclasses import astuple, dataclass, field
from pathlib import Path
from statistics import median

from case_runner import Case, Cost, Dimension, open_cluster
from case_table import DIMENSIONS
from figures import Figure, Goal, Result
from processes import MissingProgramError, progress
from publishing import publish, raw_result
from testbed import RELEASE, Options, prepare_process

# The growth in memory that a streaming job may have, because its buffers fill only at the large size.
BUFFERS_MB = 32
METRICS = {"wall_ms": "wall time", "cpu_ms": "CPU", "memory_mb": "memory"}


@dataclass
class Samples:
    """The costs of one case, one for each round."""

    dimension: Dimension
    case: Case
    small: list[Cost] = field(default_factory=list)
    large: list[Cost] = field(default_factory=list)
    peer: list[Cost] = field(default_factory=list)
    failure: str | None = None
    missing_program: str | None = None

    @property
    def name(self) -> str:
        return f"{self.dimension.name}: {self.case.name}"

    def row(self) -> Row:
        case = self.case
        small, large = _median(self.small), _median(self.large)
        peer = _median(self.peer) if self.peer else None
        goals = [Figure("CPU growth", large.cpu_ms, small.cpu_ms, Goal(case.growth_max))]
        if self.dimension.streams if case.streams is None else case.streams:
            growth_mb = max(0.0, large.memory_mb - small.memory_mb)
            goals.append(Figure("memory growth, MB", growth_mb, goal=Goal(BUFFERS_MB)))
        if case.peer and peer:
            for metric, bound in case.peer.bounds.items():
                name = f"{METRICS[metric]} ÷ {case.peer.name}"
                goals.append(Figure(name, getattr(large, metric), getattr(peer, metric), Goal(bound)))
        verdicts = [" ".join(str(goal.verdict()).split()) for goal in goals]
        return Row(self.name, small, large, peer, verdicts, any(goal.is_missed() for goal in goals))


@dataclass(frozen=True)
class Row:
    name: str
    small: Cost
    large: Cost
    peer: Cost | None
    verdicts: list[str]
    is_missed: bool

    def cells(self) -> list[str]:
        """The wall time, CPU time and memory at both sizes, and the goals."""
        pairs = [f"{getattr(self.small, it):,.1f} → {getattr(self.large, it):,.1f}" for it in METRICS]
        return [*pairs, "; ".join(self.verdicts)]

    def __str__(self) -> str:
        wall, cpu, memory, verdicts = self.cells()
        node = f"{self.large.node_cpu_ms:,.1f} in the node"
        return f"{self.name}\n    wall {wall} ms, CPU {cpu} ms ({node}), memory {memory} MB\n    {verdicts}"


@dataclass(frozen=True)
class Report(Result):
    rows: list[Row] = field(default_factory=list)

    def table(self) -> str:
        lines = [["Case", "Wall time, ms", "CPU time, ms", "Memory, MB", "Goals"], ["---"] * 5]
        lines += [[f"`{row.name.replace('|', r'\|')}`", *row.cells()] for row in self.rows]
        return "".join(f"| {' | '.join(line)} |\n" for line in lines)


def parse_arguments() -> tuple[Options, list[str], int]:
    parser = argparse.ArgumentParser(prog="cargo xtask bench interfaces", allow_abbrev=False)
    parser.add_argument("--binaries", type=Path, default=RELEASE)
    parser.add_argument("--case", action="append", default=[])
    parser.add_argument("--scale", type=float, default=1)
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--work-directory", type=Path, default=Path("target/bench/interfaces"))
    given = parser.parse_args()
    if not (given.scale > 0 and given.rounds > 0):
        parser.error("--scale and --rounds must be positive")
    if not (given.binaries / "keld").is_file():
        parser.error(f"keld is missing from {given.binaries}")
    names = [Samples(dimension, case).name for dimension in DIMENSIONS for case in dimension.cases]
    if unknown := [text for text in given.case if not any(text in name for name in names)]:
        parser.error(f"no case has `{unknown[0]}` in its name")
    return Options(given.binaries, given.work_directory, given.scale), given.case, given.rounds


def run_round(options: Options, dimension: Dimension, selected: list[Samples], counter: str) -> None:
    size = options.scaled(dimension.size)
    progress(f"== {counter}: {size:,} and {10 * size:,} {dimension.name}, {len(selected)} cases")
    with ExitStack() as stack:
        # No error may end the run, and the libraries' errors share no base class.
        try:
            small, large = (stack.enter_context(open_cluster(options, dimension, it)) for it in (size, 10 * size))
        except Exception as error:  # noqa: BLE001
            print(f"FAILED to prepare the {dimension.name}: {error}", flush=True)
            for samples in selected:
                samples.failure = "its data could not be prepared"
            return

        for samples in selected:
            case = samples.case
            try:
                samples.small.append(case.measure(small))
                samples.large.append(case.measure(large))
                if case.peer:
                    samples.peer.append(case.peer.cost(large))
            except MissingProgramError as error:
                samples.missing_program = str(error)
                print(f"SKIPPED {'the peer of ' if samples.large else ''}{samples.name}: {error}", flush=True)
            except Exception as error:  # noqa: BLE001
                samples.failure = f"{type(error).__name__}: {error}"
                print(f"FAILED {samples.name}: {samples.failure}", flush=True)
            if samples.large and not samples.failure:
                print(f"{time.strftime('%H:%M:%S')}  {samples.row()}", flush=True)


def main() -> int:
    options, texts, rounds = parse_arguments()
    prepare_process(options)
    began = time.monotonic()
    results = [Samples(dimension, case) for dimension in DIMENSIONS for case in dimension.cases]
    results = [samples for samples in results if not texts or any(text in samples.name for text in texts)]
    for number in range(1, rounds + 1):
        for dimension in DIMENSIONS:
            if selected := [it for it in results if it.dimension is dimension and not it.failure]:
                run_round(options, dimension, selected, f"round {number} of {rounds}")

    duration_s = time.monotonic() - began
    rows = [samples.row() for samples in results if samples.large and not samples.failure]
    missed = [row for row in rows if row.is_missed]
    skipped = [f"SKIPPED {it.name}: {it.missing_program}" for it in results if it.missing_program]
    failed = [f"FAILED {it.name}: {it.failure}" for it in results if it.failure]
    totals = f"{len(missed)} missed a goal, {len(skipped)} lacked a program, {len(failed)} failed"
    print(f"\n{len(results)} cases in {duration_s:.0f} s: {totals}", *missed, *skipped, *failed, sep="\n")

    if options.scale == 1 and not (texts or skipped or failed) and options.binaries.resolve() == RELEASE.resolve():
        sizes = ", ".join(f"{dimension.size:,} {dimension.name}" for dimension in DIMENSIONS)
        report = Report(f"Usual sizes: {sizes}. Rounds: {rounds}.", None, [], rows=rows)
        publish("interfaces", report, raw_result("interfaces", report, duration_s))
    else:
        progress("the documentation is unchanged, because this was not a complete run of the release build")
    return 1 if failed else 0


def _median(costs: list[Cost]) -> Cost:
    return Cost(*(round(float(median(values)), 3) for values in zip(*map(astuple, costs), strict=True)))


if __name__ == "__main__":
    sys.exit(main())
