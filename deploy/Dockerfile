# syntax=docker/dockerfile:1
# docker build -f deploy/Dockerfile -t starling:0.1.6 .
# The binary is built with profile-guided and link-time optimisation. `--build-arg BUILD=plain` builds a slower binary in less time.

# Debian with Rust and a C++ compiler.
ARG BUILD_BASE=docker.io/library/rust:1.100-bookworm
# Needs only the C and C++ libraries of the same Debian release, and the CA certificates for TLS.
ARG RUNTIME_BASE=gcr.io/distroless/cc-debian12

FROM ${BUILD_BASE} AS build
RUN apt-get update && apt-get install -y --no-install-recommends libclang-dev busybox-static make python3 && rm -rf /var/lib/apt/lists/*
# The optimised build merges its profiles with llvm-profdata.
ARG BUILD=optimized
RUN [ "$BUILD" != optimized ] || rustup component add llvm-tools
WORKDIR /src
COPY . .
# RocksDB takes long to compile; the caches keep it for the next build.
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/target \
    export CARGO_TARGET_DIR=/target \
    && case "$BUILD" in \
        optimized) deploy/build-optimized /image/starling ;; \
        plain) cargo build --release --locked --bin starling && install -D --strip /target/release/starling /image/starling ;; \
        *) echo "BUILD must be optimized or plain, not $BUILD" >&2; exit 1 ;; \
    esac \
    && mkdir /image/empty
# The first build compiles mdBook into the cache.
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/target \
    make book CARGO_TARGET_DIR=/target BUILD_TOOLS_DIR=/target/tools BOOK=/image/manual

FROM ${RUNTIME_BASE}
ARG VERSION=0.1.6
ARG REVISION=unknown
LABEL org.opencontainers.image.title="Starling" \
      org.opencontainers.image.description="A leaderless database that speaks CQL" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}"
COPY --from=build /image/starling /usr/local/bin/starling
COPY --from=build /image/manual /usr/local/share/starling/manual
# The shell that runs `keys_command`. Tools such as cat and wget are built into it.
COPY --from=build /bin/busybox /bin/sh
COPY --from=build /usr/share/doc/busybox-static/copyright /usr/share/doc/busybox-static/copyright
COPY --from=build --chown=10001:10001 /image/empty /home/starling
COPY --from=build --chown=10001:10001 /image/empty /var/lib/starling
ENV HOME=/home/starling STARLING_DATA_FILE_DIRECTORIES=/var/lib/starling
USER 10001:10001
VOLUME /var/lib/starling
# Clients, other nodes, and the admin API.
EXPOSE 9042 7000/udp 9180
ENTRYPOINT ["starling"]
CMD ["node"]
