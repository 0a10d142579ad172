"""The fixtures of the installed wheel. Run with `-o starling_datacenter=eu`."""

from http.client import HTTPConnection

import pytest
from cassandra.cluster import Cluster
from starling_db import Node

REPLICATION = "replication = {'class': 'NetworkTopologyStrategy', 'eu': 3}"


@pytest.mark.parametrize("earlier_tests", [0, 1])
def test_only_the_shared_node_keeps_its_data(starling: Node, shared_starling: Node, earlier_tests: int) -> None:
    for node, expected in [(starling, 0), (shared_starling, earlier_tests)]:
        with Cluster([node.host], port=node.port) as cluster:
            session = cluster.connect()
            assert sum(name.startswith("shop") for name in cluster.metadata.keyspaces) == expected
            assert [host.datacenter for host in cluster.metadata.all_hosts()] == [node.datacenter] == ["eu"]
            session.execute(f"CREATE KEYSPACE shop{earlier_tests} WITH {REPLICATION}")


def test_a_node_works_without_a_fixture() -> None:
    with Node() as node:
        admin = HTTPConnection(node.admin_url.removeprefix("http://"))
        admin.request("GET", "/readyz")
        assert admin.getresponse().status == 200
        admin.close()


def test_a_node_that_does_not_start_is_an_error() -> None:
    with pytest.raises(RuntimeError, match="has not started"):
        Node(datacenter="")


def test_the_variable_names_another_binary(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STARLING_BINARY", "./missing")
    with pytest.raises(FileNotFoundError, match="missing"):
        Node()
