"""Answers a query on Cassandra in the plainest way: by filtering, without pages, and with LIMIT applied afterwards."""

import re
import struct
from collections.abc import Callable, Container
from dataclasses import replace
from itertools import compress

from answers import Answer
from server import Server
from steps import Statement, Step

MARKER = re.compile(r"\?|:m\d+")
LIMIT = re.compile(r"(?<!PARTITION) LIMIT (\d+|\?|:m\d+)$")
NEAREST = re.compile(r"SELECT .*? (FROM .*) ORDER BY embedding ANN OF (.*)")
LIKE = re.compile(r"(SELECT .*? )(FROM \w+) WHERE (\S+) LIKE (\?|:m\d+|'(?:[^']|'')*')(?: AND (.*))?")


def scan(server: Server, query: Step, ignoring_case: Container[str] = ()) -> Answer:
    """Cassandra's scans know neither ANN nor LIKE. So a vector search is answered by sorting all rows by their
    similarity, which is exact, and LIKE is evaluated here. It ignores case on the columns in `ignoring_case`."""

    def run(statement: Statement) -> Answer:
        allowed = replace(statement, text=f"{statement.text} ALLOW FILTERING")
        return server.run(replace(query, statements=(allowed,), page_size=None))

    statement, limit = _without_limit(query.statements[0])
    nearest, like = NEAREST.fullmatch(statement.text), LIKE.fullmatch(statement.text)
    if not nearest:
        answer = _filter_by_like(run, statement, like, ignoring_case) if like else run(statement)
        return replace(answer, rows=answer.rows[:limit])
    source, vector = nearest.groups()
    # Cassandra refuses fromJson in a selection clause.
    vector = re.sub(r"fromJson\('(.*)'\)", r"\1", vector)
    count = len(MARKER.findall(source))
    of_source, of_vector = statement.values[:count], statement.values[count:]
    answer = run(Statement(statement.text.partition(" ORDER BY ")[0], of_source, is_prepared=True))
    # The generated vectors have length 1, so all similarity functions give the same order.
    scores = run(Statement(f"SELECT similarity_euclidean(embedding, {vector}) {source}", of_vector + of_source, True))
    if scores.is_error:
        return scores
    scored = [
        (struct.unpack(">f", score), row) for (score,), row in zip(scores.rows, answer.rows, strict=False) if score
    ]
    scored.sort(key=lambda pair: pair[0], reverse=True)
    return replace(answer, rows=[row for _, row in scored[:limit]])


def _filter_by_like(
    run: Callable[[Statement], Answer], statement: Statement, like: re.Match[str], ignoring_case: Container[str]
) -> Answer:
    selection, source, column, term, rest = like.groups()
    source += f" WHERE {rest}" if rest else ""
    values = statement.values
    if term.startswith("'"):
        pattern = term[1:-1].replace("''", "'")
    elif values and isinstance(values[0], bytes):
        pattern, values = values[0].decode(errors="replace"), values[1:]
    else:
        return Answer("Invalid", "LIKE has no pattern")
    answer, texts = (run(Statement(start + source, values, True)) for start in (selection, f"SELECT {column} "))
    if answer.is_error or texts.is_error:
        return answer if answer.is_error else texts
    expression = ".*" * pattern.startswith("%") + re.escape(pattern.strip("%")) + ".*" * pattern.endswith("%")
    matcher = re.compile(expression, re.IGNORECASE if column in ignoring_case else 0)
    are_matching = [text is not None and matcher.fullmatch(text.decode()) for (text,) in texts.rows]
    return replace(answer, rows=list(compress(answer.rows, are_matching)))


def _without_limit(statement: Statement) -> tuple[Statement, int | None]:
    """Removes ALLOW FILTERING, and a LIMIT that has a number."""
    statement = replace(statement, text=statement.text.removesuffix(" ALLOW FILTERING"))
    found = LIMIT.search(statement.text)
    if not found:
        return statement, None
    shorter = replace(statement, text=statement.text[: found.start()])
    if found.group(1).isdigit():
        return shorter, int(found.group(1))
    if statement.values and isinstance(statement.values[-1], bytes):
        return replace(shorter, values=statement.values[:-1]), int.from_bytes(statement.values[-1])
    return statement, None
