"""The fixtures for pytest, which finds them when the wheel is installed."""

from collections.abc import Iterator

import pytest

from starling_db import Node


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("starling_datacenter", "The datacenter of Starling's test nodes.", default="datacenter1")


@pytest.fixture
def starling(pytestconfig: pytest.Config) -> Iterator[Node]:
    """A new Starling node for this test. Connect to its `host` and `port`."""
    with Node(pytestconfig.getini("starling_datacenter")) as node:
        yield node


@pytest.fixture(scope="session")
def shared_starling(pytestconfig: pytest.Config) -> Iterator[Node]:
    """One Starling node for all tests of this process. Connect to its `host` and `port`."""
    with Node(pytestconfig.getini("starling_datacenter")) as node:
        yield node
