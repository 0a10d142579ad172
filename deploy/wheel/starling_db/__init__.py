"""A throw-away Starling node for tests. With pytest, use the fixtures `starling` and `shared_starling`."""

import os
import selectors
import subprocess
from importlib import metadata

__all__ = ["Node"]

# A node that has not started or stopped after so many seconds hangs.
_TIMEOUT = 60


def _binary() -> str:
    """The wheel's binary is not on the PATH unless its virtual environment is activated."""
    installed = [str(file.locate()) for file in metadata.files("starling-db") or [] if file.name == "starling"]
    return os.environ.get("STARLING_BINARY") or (installed[0] if installed else "starling")


class Node:
    """A process of `starling test-node`, with free ports and no data. It is ready when the constructor returns.

    The node ends and removes its data on `stop()`, at the end of a `with` block, or when this process ends.
    Drivers connect to `host` and `port`. The admin API and the web page are at `admin_url`.
    """

    def __init__(self, datacenter: str = "datacenter1") -> None:
        command = [_binary(), "test-node", f"--dc={datacenter}"]
        self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
        try:
            fields = self._ready_fields()
        except BaseException:
            self.stop()
            raise
        host, port = fields["cql"].rsplit(":", 1)
        self.host: str = host
        self.port: int = int(port)
        self.admin_url: str = f"http://{fields['admin']}"
        self.datacenter: str = datacenter

    def _ready_fields(self) -> dict[str, str]:
        assert self._process.stdout is not None
        with self._process.stdout as output, selectors.DefaultSelector() as selector:
            selector.register(output, selectors.EVENT_READ)
            if not selector.select(_TIMEOUT):
                raise TimeoutError(f"the test node is not ready after {_TIMEOUT} s")
            words = output.readline().split()
        if words[:1] != ["ready"]:
            raise RuntimeError("`starling test-node` has not started; its standard error says why")
        return dict(word.split("=", 1) for word in words[1:])

    def stop(self) -> None:
        """Ends the node, and waits until it has removed its data."""
        self._process.terminate()
        try:
            self._process.wait(_TIMEOUT)
        finally:
            self._process.kill()

    def __enter__(self) -> Node:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
