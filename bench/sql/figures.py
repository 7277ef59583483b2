"""The result of a measure, and its Markdown table."""

import math
from dataclasses import dataclass


@dataclass(frozen=True)
class Goal:
    """A bound on Keld's value, or on its ratio to the peer's if the figure has one."""

    bound: float
    is_minimum: bool = False


@dataclass(frozen=True)
class Figure:
    name: str
    keld: float
    peer: float | None = None
    goal: Goal | None = None

    def verdict(self) -> str | None:
        if self.goal is None:
            return None
        value, unit = (self.keld, "") if self.peer is None else (self.keld / self.peer, "×")
        is_met = value >= self.goal.bound if self.goal.is_minimum else value <= self.goal.bound
        goal = f"{'≥' if self.goal.is_minimum else '≤'} {self.goal.bound:g}{unit}"
        return f"{'met   ' if is_met else 'MISSED'}  {self.name}: {_number(value)}{unit}, goal {goal}"


@dataclass(frozen=True)
class Result:
    # The size of the data, as a sentence.
    workload: str
    peer: str | None
    figures: list[Figure]

    def table(self) -> str:
        rows = [["Metric", "Keld", *([self.peer, "Ratio"] if self.peer else [])]]
        rows.append(["---"] * len(rows[0]))
        for figure in self.figures:
            peer = [_number(figure.peer), f"{_number(figure.keld / figure.peer)}×"] if figure.peer else ["", ""]
            rows.append([figure.name, _number(figure.keld), *(peer if self.peer else [])])
        return "".join(f"| {' | '.join(row)} |\n" for row in rows)


def percentile(values: list[float], percent: int) -> float:
    """The nearest-rank percentile."""
    return sorted(values)[math.ceil(len(values) * percent / 100) - 1]


def _number(value: float) -> str:
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"
