"""Checks that Keld's rows equal the peer's."""

import math
from decimal import Decimal

from processes import BenchmarkError
from testbed import Row

# DataFusion truncates a quotient of decimals to six or more places, where DuckDB returns a double.
ABSOLUTE_TOLERANCE = 1e-6


def check_equal(what: str, keld: list[Row], peer: list[Row]) -> None:
    """Compares the rows in order."""
    if len(keld) != len(peer):
        raise BenchmarkError(f"{what}: Keld returned {len(keld)} rows, and the peer {len(peer)}")
    for number, (ours, theirs) in enumerate(zip(keld, peer, strict=True), 1):
        if len(ours) != len(theirs) or not all(map(_values_equal, ours, theirs)):
            raise BenchmarkError(f"{what}: row {number} is {ours} in Keld, and {theirs} in the peer")


def _values_equal(ours: object, theirs: object) -> bool:
    if isinstance(ours, float | Decimal) and isinstance(theirs, float | Decimal):
        return math.isclose(ours, theirs, rel_tol=1e-12, abs_tol=ABSOLUTE_TOLERANCE)
    return ours == theirs
