"""Formats the findings of a run."""

import deliberate
from search import Findings, Group
from steps import Effect


def report(findings: Findings) -> str:
    lines = [_describe(group) for group in findings.commonest()]
    lines.append("Deliberate differences, by their rows in docs/manual/differences.md:")
    lines += [f"{findings.excused[rule.title]:7}  {rule.title}" for rule in deliberate.RULES]
    unexcused = sum(group.count for group in findings.groups.values())
    lines.append(
        f"{findings.scenarios} scenarios, {findings.statements} statements, "
        f"{findings.accepted} accepted by both servers; "
        f"{sum(findings.excused.values())} deliberate differences; {unexcused} others in {len(findings.groups)} groups"
    )
    return "\n".join(lines)


def _describe(group: Group) -> str:
    steps = [step for step in group.history if group.remark == "shrunk" or step.effect is Effect.SCHEMA]
    lines = [f"{group.count} times: {group.difference.signature} ({group.scenario.name}, {group.remark})"]
    lines += [f"    {step}" for step in steps]
    lines += [f"  > {group.difference.step}", group.difference.describe(), ""]
    return "\n".join(lines)
