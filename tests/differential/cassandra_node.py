"""Runs one small node of Apache Cassandra from the jars that `.ci/programs` has fetched from Maven Central."""

import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from server import PORT, Server

START_SECONDS_MAX = 300
LOG_CONFIGURATION = """<configuration>
  <appender name="console" class="ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>%level %message%n%exception{3}</pattern></encoder>
  </appender>
  <root level="WARN"><appender-ref ref="console"/></root>
</configuration>"""
# The settings that Cassandra 4.1 lacks. The first allows expiry after 2038, as Starling does.
SINCE_5 = {"storage_compatibility_mode": "NONE", "dynamic_data_masking_enabled": True}
# Cassandra and its libraries use these internal packages of Java 17.
OPENED_PACKAGES = {
    "java.base/java": "io lang lang.module lang.reflect math nio util util.concurrent util.concurrent.atomic",
    "java.base/jdk.internal": "loader math misc module ref reflect util util.jar",
    "java.base/sun": "nio.ch",
    "java.management.rmi/com.sun.jmx": "remote.internal.rmi",
    "java.rmi/sun.rmi": "registry server",
    "jdk.management/com.sun": "management.internal",
}


@contextlib.contextmanager
def running(jars: Path, address: str, **more_settings: object) -> Iterator[None]:
    """Starts a node that listens only on `address`. Afterwards the node is killed and its data is removed."""
    if _is_listening(address):
        raise RuntimeError(f"another server listens on {address}:{PORT}")
    with tempfile.TemporaryDirectory(prefix="starling-cassandra-") as name:
        directory = Path(name)
        # JSON is YAML.
        settings = _settings(address) | ({} if _is_version_4(jars) else SINCE_5) | more_settings
        (directory / "cassandra.yaml").write_text(json.dumps(settings))
        (directory / "logback.xml").write_text(LOG_CONFIGURATION)
        (directory / "hosts").write_text(f"{address} localhost {socket.gethostname()}\n")
        with (directory / "log").open("wb") as log:
            node = subprocess.Popen(_command(jars, directory), stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            deadline = time.monotonic() + START_SECONDS_MAX
            while not _accepts_login(address):
                if node.poll() is not None or time.monotonic() > deadline:
                    raise RuntimeError(f"Cassandra has not started:\n{(directory / 'log').read_text()[-4000:]}")
                time.sleep(0.25)
            yield
        finally:
            node.kill()
            node.wait()


def _is_version_4(jars: Path) -> bool:
    return any(jars.glob("cassandra-all-4.*"))


def _java(jars: Path) -> str:
    """Cassandra does not run on the newest Java, so `.ci/programs` installs older versions."""
    variable = "TEST_JAVA_11" if _is_version_4(jars) else "TEST_JAVA_17"
    if variable not in os.environ:
        raise RuntimeError(f"set {variable} to the bin directory of that Java, or run `.ci/programs install-soak`")
    return f"{os.environ[variable]}/java"


def _settings(address: str) -> dict[str, object]:
    seeds = {"class_name": "org.apache.cassandra.locator.SimpleSeedProvider", "parameters": [{"seeds": address}]}
    return {
        "cluster_name": "differential",
        "listen_address": address,
        "rpc_address": address,
        "seed_provider": [seeds],
        "endpoint_snitch": "SimpleSnitch",
        "partitioner": "org.apache.cassandra.dht.Murmur3Partitioner",
        "num_tokens": 1,
        "commitlog_sync": "periodic",
        "commitlog_sync_period": "10s",
        "auto_snapshot": False,
        "authenticator": "PasswordAuthenticator",
        "authorizer": "CassandraAuthorizer",
        "network_authorizer": "CassandraNetworkAuthorizer",
        # Without caches, a change of roles or permissions takes effect at once.
        **{f"{cache}_validity": "0ms" for cache in ("roles", "permissions", "credentials")},
        "sasi_indexes_enabled": True,
        "materialized_views_enabled": True,
        # A busy machine must not turn an answer into a timeout.
        **{f"{kind}request_timeout": "60s" for kind in ("", "read_", "range_", "write_", "counter_write_")},
    }


def _command(jars: Path, directory: Path) -> list[str]:
    properties = {
        "cassandra.config": (directory / "cassandra.yaml").as_uri(),
        "cassandra.storagedir": directory,
        "cassandra-foreground": "yes",
        "cassandra.skip_wait_for_gossip_to_settle": 0,
        "cassandra.superuser_setup_delay_ms": 0,
        "cassandra.auth_bcrypt_gensalt_log2_rounds": 4,
        # The data need not survive a crash, and schema changes are much faster without these flushes.
        "cassandra.test.flush_local_schema_changes": "false",
        "cassandra.unsafesystem": "true",
        "logback.configurationFile": directory / "logback.xml",
        "java.io.tmpdir": directory,
        "java.net.preferIPv4Stack": "true",
        # Cassandra looks up an inet value that is not an address as a host name. This keeps that off the network.
        "jdk.net.hosts.file": directory / "hosts",
        "jdk.attach.allowAttachSelf": "true",
        "user.timezone": "UTC",
    }
    (agent,) = jars.glob("jamm-*.jar")
    opened = [f"{prefix}.{package}" for prefix, packages in OPENED_PACKAGES.items() for package in packages.split()]
    return [
        # The node ends with this process, even if that is killed.
        *("setpriv", "--pdeathsig", "KILL"),
        *(_java(jars), "-Xmx1g", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-XX:+ExitOnOutOfMemoryError"),
        *(f"--add-opens={package}=ALL-UNNAMED" for package in opened),
        *(f"-D{name}={value}" for name, value in properties.items()),
        *(f"-javaagent:{agent}", "-cp", f"{jars}/*", "org.apache.cassandra.service.CassandraDaemon"),
    ]


def _is_listening(address: str) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((address, PORT)) == 0


def _accepts_login(address: str) -> bool:
    """Cassandra may create its superuser after it has begun to listen."""
    try:
        Server(address, "", 0).close()
    except OSError:
        return False
    return True


if __name__ == "__main__":
    # For other tests: `cassandra_node.py JARS ADDRESS [SETTINGS_AS_JSON]` runs a node until this process is killed.
    # Without the caches, Cassandra would read the roles for each statement of a batch.
    given = json.loads(sys.argv[3]) if sys.argv[3:] else {}
    with running(Path(sys.argv[1]), sys.argv[2], roles_validity="2s", permissions_validity="2s", **given):
        print("ready", flush=True)
        signal.pause()
