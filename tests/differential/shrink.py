"""Reduces the steps before a difference to the few that it needs."""

import re
from collections.abc import Callable

from differences import Difference
from pair import Pair
from steps import Effect, Step

# A replay truncates the table or creates it again, which takes Cassandra a tenth of a second or more.
REPLAYS_MAX = 60


def shrink(pair: Pair, history: list[Step], difference: Difference, audit: str | None) -> list[Step] | None:
    """The steps of `history` that the difference needs. None if it does not appear again even after all of them."""
    replays = 0

    def reproduces(steps: list[Step]) -> bool:
        nonlocal replays
        replays += 1
        if replays > REPLAYS_MAX:
            return False
        pair.reset(steps)
        return _essence(difference) in map(_essence, pair.run(difference.step, audit))

    # Most differences need no data at all.
    steps = [step for step in history if step.effect is Effect.SCHEMA]
    if not reproduces(steps):
        if not reproduces(history):
            return None
        steps = _remove_chunks(history, reproduces)
    without_changes = [step for step in steps if not re.match("ALTER|DROP", step.text)]
    return without_changes if without_changes != steps and reproduces(without_changes) else steps


def _remove_chunks(steps: list[Step], reproduces: Callable[[list[Step]], bool]) -> list[Step]:
    """Delta debugging: removes halves of the writes, then quarters, and so on down to single writes."""
    size = len(steps)
    while size > 1:
        size = (size + 1) // 2
        start = 0
        while start < len(steps):
            kept = [step for step in steps[start : start + size] if step.text.startswith("CREATE")]
            candidate = steps[:start] + kept + steps[start + size :]
            if len(candidate) < len(steps) and reproduces(candidate):
                steps, start = candidate, start + len(kept)
            else:
                start += size
    return steps


def _essence(difference: Difference) -> tuple[str, str, str]:
    return difference.aspect, difference.ours.outcome, difference.theirs.outcome
