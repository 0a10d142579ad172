"""The search finds a planted difference, and nothing else. TEST_CONTACT_POINTS names two separate Starling nodes."""

import dataclasses
import os
import unittest

from answers import Answer
from compare import connected
from generator import scenarios
from search import Findings, explore, shrink_groups
from server import Server
from steps import Effect, Step

ADDRESSES = os.environ["TEST_CONTACT_POINTS"].split(",")
STEPS = 150


class LosesDeletions(Server):
    """Checks a DELETE, but deletes nothing: its timestamp is older than the data."""

    def run(self, step: Step) -> Answer:
        return super().run(dataclasses.replace(step, timestamp=1) if step.text.startswith("DELETE") else step)


def search(our_class: type[Server], kinds: list[str]) -> Findings:
    findings = Findings()
    with connected(*ADDRESSES, our_class) as pair:
        for kind in kinds:
            scenario = scenarios.generate(0, kind)
            explore(pair, dataclasses.replace(scenario, steps=scenario.steps[:STEPS]), findings)
        shrink_groups(pair, findings.commonest()[:1])
    return findings


class Search(unittest.TestCase):
    def test_equal_servers_give_equal_answers(self) -> None:
        findings = search(Server, ["plain", "conditional", "counters", "masked", "roles"])
        self.assertEqual((list(findings.groups), findings.excused), ([], {}))
        self.assertGreater(findings.accepted, findings.statements / 2)
        self.assertLess(findings.accepted, findings.statements)

    def test_a_planted_difference_is_found_and_shrunk(self) -> None:
        group = search(LosesDeletions, ["plain"]).commonest()[0]
        self.assertEqual((group.difference.aspect, group.remark), ("stored rows", "shrunk"))
        self.assertRegex(group.difference.step.text, "^DELETE")
        self.assertEqual(len([step for step in group.history if step.effect is Effect.DATA]), 1)
