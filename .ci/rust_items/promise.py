"""The list of what the releases offered, and the rules for what has been added since."""

from collections.abc import Collection, Iterable
from itertools import groupby
from pathlib import Path

from .facts import ALIAS, EXHAUSTIVE, REQUIRED, Describer, Fact
from .paths import Workspace

Promise = set[tuple[str, str]]

SEPARATOR = " | "
HEADER = "# The Rust items that the releases offered. `.ci/semver --record` writes this file: see docs/RELEASING.md.\n"


def read(file: Path) -> Promise:
    """Returns each promised fact with its path."""
    lines = [line.split(SEPARATOR) for line in file.read_text().splitlines() if not line.startswith("#")]
    return {(path, text) for path, *texts in lines for text in texts}


def write(file: Path, promise: Promise) -> None:
    """Writes one line for each path."""
    by_path = groupby(sorted(promise), key=lambda fact: fact[0])
    lines = (SEPARATOR.join([path, *(text for _, text in facts)]) + "\n" for path, facts in by_path)
    file.write_text(HEADER + "".join(lines))


def describe(workspace: Workspace, promise: Promise) -> list[Fact]:
    """Lists the facts of a workspace, with each item under the same path as in the promise."""
    described = {path for path, text in promise if not text.startswith(ALIAS)}
    return list(Describer(workspace, described).facts())


def offered(workspace: Workspace, facts: Iterable[Fact], driver_crates: Collection[str]) -> list[Fact]:
    """Selects the facts that the driver's documentation shows, also about items that it re-exports."""
    names = [name for name in workspace.names.values() if name.path.partition("::")[0] in driver_crates]
    items = {name.item for name in names if name.is_shown}
    return [fact for fact in facts if fact.is_shown and fact.owner in items]


def breaks(promise: Promise, facts: list[Fact]) -> list[str]:
    """Names what programs could rely on, and cannot any more."""
    current: dict[str, set[str]] = {}
    for fact in facts:
        current.setdefault(fact.path, set()).add(fact.text)
    released = {path for path, _ in promise}
    gone = released - current.keys()
    problems = [f"{path} is gone" for path in gone if path.rpartition("::")[0] not in gone]
    for path, text in promise:
        if path not in gone and text not in current[path] and text != REQUIRED:
            added = sorted(new for new in current[path] if (path, new) not in promise)
            problems.append(f"{path} has lost `{text}`" + "".join(f", and has gained `{new}`" for new in added))
    for fact in facts:
        if fact.text == REQUIRED and fact[:2] not in promise and fact.path.rpartition("::")[0] in released:
            problems.append(f"{fact.path} needs a default, because programs implement the trait")
    return sorted(problems)


def wrong_additions(promise: Promise, facts: list[Fact], new_offers: list[Fact]) -> list[str]:
    """Names the new items that are offered outside the driver, and the driver's new types that cannot grow."""
    released, allowed = {path for path, _ in promise}, {fact.path for fact in new_offers}
    shown = {fact.path for fact in facts if fact.declaration and fact.is_shown} - released - allowed
    outermost = {path for path in shown if path.rpartition("::")[0] not in shown}
    problems = [f"{path} is new and not the driver's: give it #[doc(hidden)]" for path in outermost]
    types = {fact.path for fact in new_offers if fact.text.startswith(("enum", "struct"))} - released
    for fact in new_offers:
        if fact.path in types and fact.text.startswith((f"{EXHAUSTIVE}fields", f"{EXHAUSTIVE}variants")):
            problems.append(f"{fact.path} is new and cannot grow: give it #[non_exhaustive]")
    return sorted(problems)
