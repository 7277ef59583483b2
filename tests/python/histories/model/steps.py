"""Random steps, each as its setting and as a function on the model's rows."""

from collections.abc import Callable
from dataclasses import dataclass


@dataclass
class Step:
    """`text` has `{}` for the path of the row. `apply` returns `None` for a row that it drops."""

    text: str
    apply: Callable

    @property
    def kind(self):
        return self.text.split()[0]


def without(row, name):
    return {key: value for key, value in row.items() if key != name}


def renamed(row, old, new):
    return without(row, old) | ({new: row[old]} if old in row else {})


def masked(text, kept):
    return "*" * (len(text) - kept) + text[len(text) - kept :]


FILTERS = [
    Step("filter {}.country = PL", lambda row: row if row["country"] == "PL" else None),
    Step("filter {}.n > 3", lambda row: row if row["n"] > 3 else None),
    Step("filter {}.id != 2", lambda row: row if row["id"] != 2 else None),
]

HIDING = [
    Step("mask {}.card keep 4", lambda row: row | {"card": masked(row["card"], 4)}),
    Step("mask {}.card", lambda row: row | {"card": masked(row["card"], 0)}),
    Step("remove {}.card", lambda row: without(row, "card")),
]

OTHERS = [
    Step("compute {0}.twice = {0}.n * 2", lambda row: row | {"twice": row["n"] * 2}),
    Step("rename {0}.body {0}.story", lambda row: renamed(row, "body", "story")),
    Step("remove {}.note", lambda row: without(row, "note")),
]


def random_steps(random):
    steps = [random.choice(group) for group in (FILTERS, HIDING) if random.random() < 0.75]
    steps += [step for step in OTHERS if random.random() < 0.35]
    random.shuffle(steps)
    return steps


def output_of(steps, rows):
    """The rows that `steps` make of `rows`, by key."""
    for step in steps:
        rows = {key: new for key, row in rows.items() if (new := step.apply(row))}
    return rows
