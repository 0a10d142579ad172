# Starling's commands. Both `make demo` and `make test` set up what they need (on Debian, as root, with apt);
# elsewhere they name what is missing and stop. The tests also need the Python of .python-version, which is not installed for you.
#
# The target directory is outside the checkout, so that a new checkout reuses it (docs/decisions/0001-build.md).

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

export CARGO_TARGET_DIR ?= $(HOME)/.cache/starling/target
export BUILD_TOOLS_DIR ?= $(abspath $(CARGO_TARGET_DIR)/../tools)
export PATH := $(BUILD_TOOLS_DIR)/bin:$(HOME)/.cargo/bin:$(PATH)
export CARGO_BUILD_JOBS := $(or $(CARGO_BUILD_JOBS),$(shell .ci/compiler-jobs))
export SECONDS_EACH ?= 1200
export CARGO_TERM_COLOR ?= never
# Tests and benchmarks must not connect to the cluster in a developer's connection profile.
unexport STARLING_PROFILE

CARGO := cargo
# A node looks for the manual in share/starling/manual beside the directory of its binary.
BOOK := $(CARGO_TARGET_DIR)/share/starling/manual
# The commit that `make semver` compares with.
RELEASE = $(firstword $(shell tail -n 1 .ci/releases.txt))

.PHONY: help env demo test soak check fmt bench fuzz fuzz-planted build dist perf setup-build setup-test deny
.PHONY: book setup-book setup-lint setup-all setup-semver semver released-items test-slow test-ecosystem test-instructions record-seeds
.PHONY: build-tests

help:
	@echo 'make demo    build quickly, and start a cluster of three nodes on loopback with a shell'
	@echo 'make test    one build, and the tests in their short forms; the summary comes last'
	@echo 'make test-slow          the planted bugs, and the tests with much data; in the build of make test'
	@echo 'make test-ecosystem     the tests with drivers of other languages, a browser and Kubernetes'
	@echo '.ci/run      those three, the lints, the licences and the released Rust items'
	@echo 'make test-instructions  the instruction counts of requests, in a release build; also a part of make soak'
	@echo 'make soak    the long forms of the tests: hours'
	@echo 'make record-seeds       record the seeds of the planted bugs and of the mixed scenario, if a summary reports stale seeds'
	@echo 'make released-items     check that the crates keep the released Rust items, and that only the driver offers more'
	@echo 'make semver  the same, and cargo-semver-checks against the last release'
	@echo 'make build   the optimised binary: $(CARGO_TARGET_DIR)/release/starling'
	@echo 'make book    the manual with a search, in $(BOOK); the nodes that you build serve it'
	@echo 'make dist    an archive, a Debian package and a Python wheel with a smaller binary, in $(CARGO_TARGET_DIR)/packages'
	@echo 'make perf    an optimised binary that rebuilds quickly, for experiments: $(CARGO_TARGET_DIR)/perf/starling'
	@echo 'make check   formatting and lints only'
	@echo 'make fmt     format the sources'
	@echo 'make env     the variables for running cargo by hand: eval "$$(make -s env)"'
	@echo 'make bench   the criterion benches'
	@echo 'make fuzz    coverage-guided fuzzing, 20 minutes for each target'

env:
	@printf 'export CARGO_TARGET_DIR=%q BUILD_TOOLS_DIR=%q PATH=%q\n' "$$CARGO_TARGET_DIR" "$$BUILD_TOOLS_DIR" "$$PATH"
	@printf 'export CARGO_BUILD_JOBS=%q\n' "$$CARGO_BUILD_JOBS"
	@.ci/programs env

setup-build setup-book setup-test setup-lint setup-all setup-semver:
	@.ci/setup $(@:setup-%=%)

build: setup-build
	$(CARGO) build --release --locked --bin starling

book: setup-book
	@deploy/book/build "$(BOOK)"

# The compiler's C++ library may be newer than the system's, so the binary contains it. The linker takes the static
# library because it finds that directory first. Packed relocations save 1.8 MB, and need glibc 2.36.
dist: setup-build setup-book
	mkdir -p "$(CARGO_TARGET_DIR)/static"
	ln -sf "$$($${CXX:-c++} -print-file-name=libstdc++.a)" "$(CARGO_TARGET_DIR)/static"
	$(CARGO) rustc --profile dist --locked --bin starling -- -L "native=$(CARGO_TARGET_DIR)/static" \
		-C link-arg=-Wl,-z,pack-relative-relocs
	deploy/package/build "$(CARGO_TARGET_DIR)/dist/starling" "$(CARGO_TARGET_DIR)/packages"
	deploy/wheel/build "$(CARGO_TARGET_DIR)/packages"

perf: setup-build
	$(CARGO) build --profile perf --locked --bin starling

demo: setup-build
	$(CARGO) build --locked --bin starling
	@echo 'This is the quick build, with assertions and little optimisation. To measure or deploy, use `make build`.'
	@"$(CARGO_TARGET_DIR)/debug/starling" demo

build-tests: setup-test
	$(CARGO) t --locked --no-run

test: setup-test
	@.ci/tests core

test-slow: setup-test
	@.ci/tests slow

record-seeds: setup-test
	@STARLING_RECORD_SEEDS=1 .ci/tests slow planted::
	@STARLING_RECORD_SEEDS=1 .ci/tests core mixed::seeds_

test-ecosystem test-instructions: setup-all
	@.ci/tests $(@:test-%=%)

soak: setup-all
	@.ci/soak

released-items: setup-lint
	@.ci/semver

semver: setup-semver
	@.ci/semver $(RELEASE)

# The advisory database is not fetched: it cannot be reached from everywhere, and a build must not hang on it.
deny: setup-lint
	cargo-deny --locked check --hide-inclusion-graph licenses bans sources

check: setup-lint
	$(CARGO) fmt --all --check
	.ci/lint-scripts
	actionlint .github/workflows/*.yml
	$(CARGO) clippy --locked --workspace --all-targets --features starling-simulation/planted -- -D warnings

fmt:
	$(CARGO) fmt --all

bench: setup-build
	$(CARGO) bench --locked --workspace

fuzz: setup-build
	@tests/fuzz/run $(TARGETS)

# Ends well if the fuzzer finds the panic.
fuzz-planted: setup-build
	@! CARGO_TARGET_DIR="$(CARGO_TARGET_DIR)/planted" WITH_PLANTED=1 tests/fuzz/run storage
