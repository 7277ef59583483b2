"""The result of a measure, and its Markdown table."""

from dataclasses import dataclass, field
from statistics import median

# One measurement, or the samples whose median and range are printed.
Value = float | list[float]


@dataclass(frozen=True)
class Goal:
    """A bound on Keld's value, or on its ratio to the peer's if the figure has one."""

    bound: float
    is_minimum: bool = False


@dataclass(frozen=True)
class Figure:
    name: str
    keld: Value
    peer: Value | None = None
    goal: Goal | None = None
    # The value of the earlier `keld-sql` that `--baseline` names.
    baseline: Value | None = None

    def is_missed(self) -> bool:
        if self.goal is None:
            return False
        return self._value() < self.goal.bound if self.goal.is_minimum else self._value() > self.goal.bound

    def verdict(self) -> str | None:
        if self.goal is None:
            return None
        unit = "" if self.peer is None else "×"
        goal = f"{'≥' if self.goal.is_minimum else '≤'} {self.goal.bound:g}{unit}"
        return f"{'MISSED' if self.is_missed() else 'met   '}  {self.name}: {_number(self._value())}{unit}, goal {goal}"

    def _value(self) -> float:
        return _median(self.keld) if self.peer is None else _ratio(self.keld, self.peer)


@dataclass(frozen=True)
class Result:
    # The size of the data, as a sentence.
    workload: str
    peer: str | None
    figures: list[Figure]
    # Figures that appear only in the raw result.
    details: list[Figure] = field(default_factory=list)
    # The output of the baseline's `keld-sql --version`.
    baseline: str | None = None

    def table(self) -> str:
        header = ["Metric", "Keld"]
        rows = [[figure.name, _cell(figure.keld)] for figure in self.figures]
        comparisons = []
        if self.peer:
            header += [self.peer, f"Keld ÷ {self.peer}"]
            comparisons.append([figure.peer for figure in self.figures])
        if self.baseline:
            header += ["Baseline", "Keld ÷ baseline"]
            comparisons.append([figure.baseline for figure in self.figures])

        for values in comparisons:
            for row, figure, value in zip(rows, self.figures, values, strict=True):
                row += [_cell(value), f"{_ratio(figure.keld, value):.2f}×"] if value else ["", ""]
        return "".join(f"| {' | '.join(row)} |\n" for row in [header, ["---"] * len(header), *rows])


def _median(value: Value) -> float:
    return median(value) if isinstance(value, list) else value


def _cell(value: Value) -> str:
    if isinstance(value, list):
        return f"{_number(_median(value))} ({_number(min(value))}–{_number(max(value))})"
    return _number(value)


def _ratio(keld: Value, other: Value) -> float:
    """The quotient of the medians as they are printed, so that a reader can check it."""
    ours, theirs = (float(_number(_median(value)).replace(",", "")) for value in (keld, other))
    return ours / theirs


def _number(value: float) -> str:
    """A count, or a measurement with at least three significant digits from 0.1 on."""
    places = 0 if isinstance(value, int) or value >= 100 else 1 if value >= 10 else 2 if value >= 1 else 3
    return f"{value:,.{places}f}"
