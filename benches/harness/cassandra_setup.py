"""The jars, the settings and the command line of Cassandra, as its makers recommend them for new clusters."""

import re
import shlex
import shutil
import socket
import subprocess
from pathlib import Path

from .workspace import CACHE, ROOT, Workspace, require

# The directories with the pom.xml of each version.
VERSIONS = {"cassandra": "tests/differential", "cassandra-6": "tests/differential/cassandra-6"}
JVM = """-Xss256k -XX:+PerfDisableSharedMem -XX:+ExitOnOutOfMemoryError -XX:+UseG1GC -XX:+ParallelRefProcEnabled
    -XX:MaxTenuringThreshold=1 -XX:G1HeapRegionSize=16m -XX:G1RSetUpdatingPauseTimePercent=5 -XX:MaxGCPauseMillis=300
    -XX:InitiatingHeapOccupancyPercent=70 -XX:MaxDirectMemorySize=1g -XX:-UseDynamicNumberOfCompilerThreads
    -Dcassandra-foreground=yes -Dcassandra.skip_wait_for_gossip_to_settle=0 -Djdk.attach.allowAttachSelf=true
    -Dio.netty.tryReflectionSetAccessible=true"""
# Cassandra and its libraries use these internal packages of Java 17.
OPENED = {
    "java.base/java": "io lang lang.module lang.reflect math nio util util.concurrent util.concurrent.atomic",
    "java.base/jdk.internal": "loader math misc module ref reflect util util.jar",
    "java.base/sun": "nio.ch",
    "java.management.rmi/com.sun.jmx": "remote.internal.rmi",
    "java.rmi/sun.rmi": "registry server",
    "jdk.management/com.sun": "management.internal",
}
LOGGING = """<configuration><appender name="out" class="ch.qos.logback.core.ConsoleAppender">
<encoder><pattern>%msg%n</pattern></encoder></appender>
<root level="WARN"><appender-ref ref="out"/></root></configuration>"""
SETTINGS = """
partitioner: org.apache.cassandra.dht.Murmur3Partitioner
endpoint_snitch: SimpleSnitch
seed_provider: [{class_name: org.apache.cassandra.locator.SimpleSeedProvider, parameters: [{seeds: SEED}]}]
listen_address: HOST
rpc_address: HOST
auto_snapshot: false
materialized_views_enabled: true
storage_compatibility_mode: NONE
memtable: {configurations: {trie: {class_name: TrieMemtable}, default: {inherits: trie}}}
memtable_allocation_type: offheap_objects
sstable: {selected_format: bti}
column_index_size: 4KiB
key_cache_size: 0MiB
uuid_sstable_identifiers_enabled: true
default_compaction:
  class_name: UnifiedCompactionStrategy
  parameters: {scaling_parameters: T4, max_sstables_to_compact: 64, target_sstable_size: 1GiB,
    min_sstable_size: 100MiB, sstable_growth: 0.3333333333333333}
commitlog_disk_access_mode: auto
trickle_fsync: true
"""


def jars(space: Workspace, version: str) -> Path:
    """Fetches the jars with Maven, unless those of this pom.xml are there."""
    directory = CACHE / "benchmarks" / version
    project = ROOT / VERSIONS[version] / "pom.xml"
    if not (directory / "pom.xml").exists() or (directory / "pom.xml").read_text() != project.read_text():
        shutil.rmtree(directory, ignore_errors=True)
        space.call(f"mvn -q -B -f '{project}' dependency:copy-dependencies '-DoutputDirectory={directory}'")
        (directory / "pom.xml").write_text(project.read_text())
    return directory


def java_17(space: Workspace) -> str:
    """Returns the program that runs Cassandra, quoted for a shell."""
    program = space.variables.get("CASSANDRA_JAVA") or "java"
    version = subprocess.run([program, "--version"], capture_output=True, text=True, check=False).stdout
    require(re.match(r"\S+ 17\b", version), f"`{program}` is not Java 17, which Cassandra needs. Set CASSANDRA_JAVA")
    return shlex.quote(program)


def configure(space: Workspace, version: str, folder: Path, host: str, ring: list[str], sync: str) -> tuple[str, str]:
    """Writes the files of one node of the ring. Returns the command of the node, and the command of nodetool."""
    settings = SETTINGS.replace("HOST", host).replace("SEED", ring[0]) + f"commitlog_sync: {sync}\n"
    # With fixed tokens and without a bootstrap, all nodes can start at once.
    tokens = (2**60 * step + 2**60 // len(ring) * ring.index(host) + 1 for step in range(-8, 8))
    settings += f"num_tokens: 16\ninitial_token: {','.join(map(str, tokens))}\nauto_bootstrap: false\n"
    settings += "commitlog_sync_period: 10s\n" if sync == "periodic" else ""
    # The first transactions of a cold JVM can take longer than the default timeout.
    settings += "accord: {enabled: true}\nwrite_request_timeout: 60s\n" if version == "cassandra-6" else ""
    # Java looks names up in this file, and never in the network.
    hosts = space.file(f"127.0.0.1 localhost {socket.gethostname()}\n", ".hosts")
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    library, heap = jars(space, version), space.variables.get("CASSANDRA_HEAP", "1g")
    opened = (f"--add-opens={prefix}.{name}=ALL-UNNAMED" for prefix, names in OPENED.items() for name in names.split())
    java = (
        f"{java_17(space)} {' '.join(opened)} -cp '{library}/*' "
        f"-Djava.net.preferIPv4Stack=true -Djdk.net.hosts.file={hosts} "
        f"-Dlogback.configurationFile={space.file(LOGGING, '.xml')} -Djava.io.tmpdir={space.folder}"
    )
    node = (
        f"{java} {JVM} -Xms{heap} -Xmx{heap} '-javaagent:{next(library.glob('jamm-*.jar'))}' "
        f"-Dcassandra.config={space.file(settings, '.yaml').as_uri()} -Dcassandra.storagedir={folder} "
        f"-Dcassandra.jmx.local.port={port} org.apache.cassandra.service.CassandraDaemon"
    )
    return node, f"{java} -Duser.home={folder} org.apache.cassandra.tools.NodeTool -h 127.0.0.1 -p {port}"
