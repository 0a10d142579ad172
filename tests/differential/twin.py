"""A copy of the scenario's table on Cassandra, without indexes.

A query by index must return the rows of a scan. Cassandra refuses many such queries, and its indexes miss some rows.
In both cases the copy gives the answer that Starling's is compared with.
"""

import re
from collections.abc import Sequence
from dataclasses import replace

from answers import Answer
from scan import scan
from server import Server
from steps import Step

TABLE = re.compile(r"\b(FROM|INTO|UPDATE|TABLE|ON) t\b")
INDEX_NAME = re.compile(r"\bi\d+\b")
ANALYSER = re.compile("case_sensitive|normalize|ascii':")
# The only generated texts that an analyser makes equal to another text.
ANALYSED_TEXTS = ("b", "B", "abc", "Abc")


class Twin:
    """The copy is created and brought up to date only when a query needs it."""

    def __init__(self, server: Server, has_analysers: bool) -> None:
        """An analyser changes which rows match. With `has_analysers`, the copy keeps the indexes that have one."""
        self._server = server
        self._has_analysers = has_analysers
        self._name = "analysed_twin" if has_analysers else "twin"
        # The number of steps of the history that the copy has seen.
        self._seen = 0

    def scan(self, history: list[Step], query: Step) -> Answer | None:
        """The answer of a scan. None if the statement is not a query on the scenario's table."""
        if not TABLE.search(query.text) or not query.text.startswith("SELECT"):
            return None
        if not has_indexes(history):
            return scan(self._server, query)
        for step in history[self._seen :]:
            is_kept = not _is_about_index(step) or (self._has_analysers and ANALYSER.search(step.text))
            if TABLE.search(step.text) and is_kept:
                self._copy(step)
        self._seen = len(history)
        return scan(self._server, _for_twin(query, self._name), analysed_columns(history))

    def drop(self) -> None:
        if self._seen:
            self._server.require(f"DROP TABLE {self._name}")
        self._seen = 0

    def _copy(self, step: Step) -> None:
        answer = self._server.run(_for_twin(step, self._name))
        if answer.is_error:
            raise RuntimeError(f"the table's copy refuses {step}: {answer.message}")
        if _is_about_index(step):
            self._server.wait_for_indexes()


def has_indexes(history: Sequence[Step]) -> bool:
    return any(map(_is_about_index, history))


def analysed_columns(history: Sequence[Step]) -> list[str]:
    indexes = [step.text for step in history if _is_about_index(step) and ANALYSER.search(step.text)]
    return [name for text in indexes for name in re.findall(r'ON t \((?:\w+\()?([\w"]+)', text)]


def depends_on_analyser(history: Sequence[Step], query: Step) -> bool:
    """Whether an analyser can change the rows of the query."""
    if " LIKE " in query.text:
        # The scan evaluates LIKE by itself.
        return False
    bound = [value for value in query.statements[0].values if isinstance(value, bytes)]
    has_text = any(
        re.search(f"['\"]{text}['\"]|0x{text.encode().hex()}", query.text)
        or any(text.encode() in each for each in bound)
        for text in ANALYSED_TEXTS
    )
    return has_text and any(name in query.text.partition(" WHERE ")[2] for name in analysed_columns(history))


def _is_about_index(step: Step) -> bool:
    return step.text.startswith(("CREATE INDEX", "CREATE CUSTOM INDEX"))


def _for_twin(step: Step, name: str) -> Step:
    def convert(text: str) -> str:
        text = INDEX_NAME.sub(r"twin_\g<0>", text) if _is_about_index(step) else text
        return TABLE.sub(rf"\1 {name}", text)

    return replace(step, statements=tuple(replace(each, text=convert(each.text)) for each in step.statements))
