# shellcheck shell=bash
# Sets up Podman for the scripts in this directory, which source this file. They need Debian and root.
# Images and build caches are kept beside the target directory, apart from the machine's own containers.
store="$(realpath -m "${CARGO_TARGET_DIR:?set by the Makefile}/../containers")"
mkdir -p "$store/tmp"
export CONTAINERS_CONF="$store/containers.conf" CONTAINERS_STORAGE_CONF="$store/storage.conf"
# Buildah keeps the Dockerfile's caches here.
export TMPDIR="$store/tmp"
cat >"$CONTAINERS_STORAGE_CONF" <<END
[storage]
driver = "overlay"
graphroot = "$store/images"
runroot = "/run/starling-test-containers"
END
# crun refuses hybrid cgroups, and a container cannot raise its limits above the test's own.
cat >"$CONTAINERS_CONF" <<END
[containers]
default_ulimits = ["nofile=$(ulimit -Hn):$(ulimit -Hn)", "nproc=4096:4096"]
log_driver = "k8s-file"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
tmp_dir = "/run/starling-test-containers/engine"
[network]
network_backend = "netavark"
network_config_dir = "$store/networks"
END

fail() {
    echo "FAILED: $*" >&2
    exit 1
}

# retry COMMAND...: repeats the command until it succeeds, for at most five minutes.
retry() {
    local deadline=$((SECONDS + 300))
    until "$@" >"$TMPDIR/retry.out" 2>&1; do
        [ $SECONDS -lt $deadline ] || fail "$*: $(cat "$TMPDIR/retry.out")"
        sleep 1
    done
}
