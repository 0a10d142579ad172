"""How a scenario is declared, and what it gets when it runs."""

import importlib.util
import inspect
import shutil
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from .database import Database
from .nodes import Cassandra, Cluster
from .tables import Table
from .workspace import BRIEF_SIZE, Failure, Workspace, require

# Why a scenario cannot run beside Cassandra.
SEVERAL_NODES = "it needs several nodes, and only `quorum` runs several nodes of Cassandra"
INTERNALS = "it uses Starling's own settings, metrics or files"
FEATURE = "Cassandra lacks the feature"
BRIEF = {"rounds": 1, "minutes": 1, "duration": 1, "keys": BRIEF_SIZE, "rows": BRIEF_SIZE}


class Run(Workspace):
    def __init__(
        self, binaries: list[str], brief: bool, variables: dict[str, str], beside: str, arguments: list[str]
    ) -> None:
        super().__init__(binaries, brief, variables)
        self.beside, self.arguments = beside, arguments
        self.tables: dict[tuple[str, ...], Table] = {}
        # A result that is not a table.
        self.text = ""
        self.starling: Cluster | None = None
        self.cassandra: Cassandra | None = None

    def table(self, *keys: str) -> Table:
        """The table whose rows are named by these columns. A column `database` comes last."""
        return self.tables.setdefault(keys, Table(*keys))

    def ratio(self, name: str, value: float) -> None:
        self.table("comparison").add(name, ratio=value)

    def cluster(self, count: int, command: str = "", /, **settings: str) -> Cluster:
        """Starts new nodes in place of the last ones."""
        if self.starling:
            self.starling.remove()
        self.starling = Cluster(self, command, **settings)
        return self.starling.start(*range(1, count + 1))

    def databases(self, count: int = 1, sync: str = "batch") -> list[Database]:
        """New nodes of Starling. One node is followed by an empty Cassandra, if the run is beside Cassandra."""
        return [self.cluster(count, commitlog_sync=sync), *(self.peers(sync) if count == 1 else [])]

    def peers(self, sync: str, count: int = 1, prefix: str = "") -> list[Cassandra]:
        """An empty Cassandra, if the run is beside Cassandra. The prefix comes before the command of a new node."""
        if not self.beside:
            return []
        self.cassandra = self.cassandra or Cassandra(self, self.beside, sync, count, prefix)
        self.cassandra.empty()
        return [self.cassandra]


@dataclass
class Scenario:
    function: Callable[..., None]
    alone: str
    needs: list[str]
    brief: dict[str, object]

    def defaults(self) -> dict[str, Any]:
        return {each.name: each.default for each in list(inspect.signature(self.function).parameters.values())[1:]}

    def parameters(self, variables: Mapping[str, str], brief: bool) -> dict[str, object]:
        """The variable of a parameter has its name in capitals. Any text makes a boolean true."""
        values = {}
        for name, default in self.defaults().items():
            text, kind = variables.get(name.upper()), type(default)
            try:
                values[name] = kind(text) if text else (BRIEF | self.brief if brief else {}).get(name, default)
            except ValueError:
                raise Failure(f"{name.upper()}={text} is not a number like {default}") from None
        return values

    def check(self, beside: str) -> None:
        require(not (beside and self.alone), f"it cannot run beside Cassandra: {self.alone}")
        missing = [name for name in self.needs if not (shutil.which(name) or importlib.util.find_spec(name))]
        require(not missing, f"it needs {', '.join(missing)}: see benches/README.md")


SCENARIOS: dict[str, Scenario] = {}


def scenario(alone: str = "", needs: str = "", **brief: object) -> Callable[[Callable[..., None]], None]:
    """Declares a function as a scenario. `benches/run list` shows the first line of its docstring.

    `alone` says why it cannot run beside Cassandra, and `needs` names programs and Python modules.
    The other arguments are the values of its parameters in the brief form, where those of BRIEF do not fit.
    """

    def declare(function: Callable[..., None]) -> None:
        SCENARIOS[function.__name__.replace("_", "-")] = Scenario(function, alone, needs.split(), brief)

    return declare
