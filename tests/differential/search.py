"""Runs scenarios, and collects their differences in groups."""

from collections import Counter
from dataclasses import dataclass, field, replace

import deliberate
from differences import Difference
from pair import Pair
from shrink import shrink
from steps import Effect, Scenario, Step

# Resets of Cassandra are slow. A scenario that needs more than this ends early.
RESETS_MAX = 5


@dataclass
class Group:
    """Equal differences. The one with the shortest statement represents them."""

    difference: Difference
    scenario: Scenario
    # The steps that lead to the difference.
    history: list[Step]
    count: int = 0
    remark: str = "not shrunk"


@dataclass
class Findings:
    scenarios: int = 0
    statements: int = 0
    accepted: int = 0
    groups: dict[str, Group] = field(default_factory=dict)
    # By the title of the rule.
    excused: Counter[str] = field(default_factory=Counter)

    def commonest(self) -> list[Group]:
        return sorted(self.groups.values(), key=lambda group: -group.count)

    def add(self, difference: Difference, scenario: Scenario, history: list[Step]) -> None:
        rule = deliberate.excuse(replace(difference, schema=tuple(s for s in history if s.effect is Effect.SCHEMA)))
        if rule:
            self.excused[rule.title] += 1
            return
        self._add_group(Group(difference, scenario, list(history), count=1))

    def merge(self, other: Findings) -> None:
        self.scenarios += other.scenarios
        self.statements += other.statements
        self.accepted += other.accepted
        self.excused += other.excused
        for group in other.groups.values():
            self._add_group(group)

    def _add_group(self, new: Group) -> None:
        signature = new.difference.signature
        known = self.groups.get(signature, replace(new, count=0))
        shorter = min(known, new, key=lambda group: len(group.difference.step.text))
        self.groups[signature] = replace(shorter, count=known.count + new.count)


def explore(pair: Pair, scenario: Scenario, findings: Findings) -> None:
    """Runs a scenario. When the servers' contents diverge, it makes them equal again, and goes on."""
    pair.reset()
    findings.scenarios += 1
    setup, resets = set(scenario.steps[: scenario.setup_length]), 0
    for step in scenario.steps:
        known = len(pair.history)
        found = pair.run(step, scenario.audit)
        findings.statements += 1
        findings.accepted += pair.was_accepted
        history = pair.history[:known] if found else []
        for difference in found:
            findings.add(difference, scenario, history)
        if step.effect is Effect.NOTHING or not found:
            continue
        has_diverged = any(map(_has_diverged, found))
        if found[0].aspect == "outcome" and found[0].theirs.is_error:
            if has_diverged:
                pair.undo_on_starling()
            # A rule may have excused the error. The step must still have left no trace on either server.
            stored = pair.audit(step, scenario.audit)
            # Only a write that has failed halfway in Cassandra, and was undone on Starling, may leave one.
            is_partial = has_diverged and found[0].theirs.outcome == "WriteFailure"
            for difference in [] if is_partial else stored:
                findings.add(difference, scenario, history)
            has_diverged = bool(stored)
        if not has_diverged:
            continue
        if (resets := resets + 1) > RESETS_MAX:
            return
        # The order is kept: Cassandra would hide a value that is written after its column was dropped and added again.
        pair.reset([each for each in history if each.effect is Effect.SCHEMA or each in setup])
    # Finds a trace of the last writes that both servers have refused.
    for difference in pair.audit(scenario.steps[-1], scenario.audit):
        findings.add(difference, scenario, pair.history)


def shrink_groups(pair: Pair, groups: list[Group]) -> None:
    for group in groups:
        steps = shrink(pair, group.history, group.difference, group.scenario.audit)
        if steps is None:
            group.remark = "did not appear again"
        else:
            group.history, group.remark = steps, "shrunk"


def _has_diverged(difference: Difference) -> bool:
    if difference.aspect == "outcome":
        return not (difference.ours.has_changed_nothing and difference.theirs.has_changed_nothing)
    return difference.aspect.startswith("stored")
