"""A step is one request that both servers get: a statement with everything that decides its result."""

import enum
from dataclasses import dataclass

# Stands for the name of the run's keyspace in a statement's text.
KEYSPACE = "$keyspace"
# A keyspace that a scenario may create.
OTHER_KEYSPACE = f"{KEYSPACE}_other"
# Roles that can log in and run steps, and roles that a scenario may create, change and drop.
ACTORS = (f"{KEYSPACE}_actor0", f"{KEYSPACE}_actor1")
GROUPS = tuple(f"{KEYSPACE}_group{number}" for number in range(3))
# The superuser that Cassandra starts with. The actors have its password too.
SUPERUSER = PASSWORD = "cassandra"


class Unset(enum.Enum):
    """The protocol's unset value."""

    UNSET = "unset"


class Effect(enum.Enum):
    """What a statement changes if it is accepted."""

    NOTHING = "nothing"
    DATA = "data"
    SCHEMA = "schema"


@dataclass(frozen=True)
class Statement:
    """A statement's text, and the values of its bind markers in wire format."""

    text: str
    values: tuple[bytes | Unset | None, ...] = ()
    is_prepared: bool = False

    def __str__(self) -> str:
        shown = ["null" if v is None else "unset" if v is Unset.UNSET else f"0x{v.hex()}" for v in self.values]
        notes = ["prepared"] * self.is_prepared + [f"values {', '.join(shown)}"] * bool(shown)
        return f"{self.text};" + "".join(f" /* {note} */" for note in notes)


@dataclass(frozen=True)
class Step:
    """One statement, or with `batch_type` the statements of a BATCH message."""

    statements: tuple[Statement, ...]
    effect: Effect
    batch_type: int | None = None
    page_size: int | None = None
    # The client's timestamp for writes. Without one, each server uses its clock.
    timestamp: int | None = None
    # The request's "now", in seconds after the start of the scenario. TTLs are counted by it.
    seconds: int = 0
    # The role that runs the step. None is the superuser.
    role: str | None = None

    @property
    def text(self) -> str:
        return "; ".join(statement.text for statement in self.statements)

    def __str__(self) -> str:
        notes = {"BATCH message of type": self.batch_type, "page size": self.page_size, "second": self.seconds or None}
        notes["as"] = self.role
        if self.effect is Effect.DATA:
            notes["timestamp"] = self.timestamp
        shown = "".join(f" /* {name} {value} */" for name, value in notes.items() if value is not None)
        return " ".join(map(str, self.statements)) + shown


@dataclass(frozen=True)
class Scenario:
    """Steps that run in an empty keyspace."""

    name: str
    steps: list[Step]
    # Reads the table, and after a "; " its view. It runs after each write, so that a wrong write is found at once.
    audit: str | None = None
    # This many steps at the start create the schema and its first rows.
    setup_length: int = 0


def plain(text: str, timestamp: int | None = None, seconds: int = 0) -> Step:
    """A step without bound values. Its first word decides its effect."""
    word = text.split()[0].upper()
    effect = Effect.DATA if word in ("INSERT", "UPDATE", "DELETE", "BEGIN", "TRUNCATE") else Effect.NOTHING
    effect = Effect.SCHEMA if word in ("CREATE", "ALTER", "DROP", "GRANT", "REVOKE") else effect
    return Step((Statement(text),), effect, timestamp=timestamp, seconds=seconds)
