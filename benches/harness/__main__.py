"""Measures Starling, alone or beside Apache Cassandra. benches/README.md has examples."""

import argparse
import hashlib
import inspect
import json
import os
import re
import shutil
import signal
import sys
import time
import traceback
from pathlib import Path

from . import page, scenarios  # noqa: F401 (importing the scenarios declares them)
from .page import Job
from .scenario import SCENARIOS, Run
from .workspace import CACHE, ROOT, Failure, require

FIGURES = ROOT / "docs/manual/figures.md"
# These variables change the figures, and are no parameters of one scenario.
SHARED_VARIABLES = ("KEYS", "VALUE_BYTES", "READINGS", "CASSANDRA_HEAP")


def parse(words: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="benches/run", description=__doc__)
    add = parser.add_argument
    add("names", nargs="+", metavar="NAME", help="list [SCENARIO...], SCENARIO..., all, or figures [PART...]")
    add("--starling", action="append", metavar="BINARY", help="default: the binary of `make build`")
    add("--brief", action="store_true", help="little data for a few seconds: a test, and no measurement")
    add("--beside", default="", metavar="PEER", help="cassandra, cassandra-6, or ADDRESS:PID of a running node")
    add("--apart", action="store_true", help="give half of the cores to `starling bench`, and half to the nodes")
    add("--write", action="store_true", help="run the page's commands for these scenarios, and replace their tables")
    add("--page", type=Path, default=FIGURES, help="default: docs/manual/figures.md")
    add("--keep", type=Path, metavar="DIRECTORY", help="keep each result there, and skip the results that are there")
    add("--json", action="store_true", help="print each row as JSON, with its medians")
    end = words.index("--") if "--" in words else len(words)
    options = parser.parse_intermixed_args(words[:end], argparse.Namespace(arguments=words[end + 1 :]))
    release = Path(os.environ.get("CARGO_TARGET_DIR", CACHE / "target"), "release/starling")
    options.starling = [shutil.which(path) or path for path in options.starling or [str(release)]]
    return options


def describe(names: list[str]) -> None:
    for name in names or sorted(SCENARIOS):
        require(name in SCENARIOS, f"there is no scenario {name}")
        scenario = SCENARIOS[name]
        summary, _, details = (inspect.getdoc(scenario.function) or "").partition("\n")
        print(f"{name:22}{' ' if scenario.alone else '*'} {summary}")
        if names:
            print(details, *(f"  {key.upper()}={value or ''}" for key, value in scenario.defaults().items()), sep="\n")
            print(f"Needs: {', '.join(scenario.needs) or 'nothing'}. Beside Cassandra: {scenario.alone or 'yes'}.")
    print("* also runs beside Cassandra. `benches/run list SCENARIO` shows a scenario's variables.")


def select(options: argparse.Namespace) -> list[Job]:
    names = sorted(SCENARIOS) if options.names == ["all"] else options.names
    if names[0] != "figures":
        for name in names:
            require(name in SCENARIOS, f"there is no scenario {name}: see `benches/run list`")
        if not options.write:
            is_all = options.names == ["all"]
            return [Job(name, name, "" if is_all and SCENARIOS[name].alone else options.beside) for name in names]
    blocks = page.blocks(options.page.read_text())
    if names[0] == "figures":
        parts, jobs = names[1:], [job for block in blocks for job in block]
        for part in parts:
            require(any(job.is_named(part) for job in jobs), f"{options.page} has no part {part}")
        jobs = [job for job in jobs if not parts or any(map(job.is_named, parts))]
    else:
        jobs = [job for block in blocks if any(job.scenario in names for job in block) for job in block]
        require(jobs, f"{options.page} has no table of {', '.join(names)}")
    for job in jobs:
        # The given peer stands for Cassandra 5.0, unless it is given for one job.
        if options.beside and job.beside and (job.beside == "cassandra" or len(jobs) == 1):
            job.beside = options.beside
    return jobs


def measure(job: Job, options: argparse.Namespace) -> str:
    """Runs a job, and prints its tables even if it fails."""
    scenario, variables = SCENARIOS[job.scenario], {**os.environ, **job.variables}
    scenario.check(job.beside)
    parameters = scenario.parameters(variables, options.brief)
    with Run(options.starling, options.brief, variables, job.beside, options.arguments) as run:
        if options.apart:
            run.divide_cores()
        try:
            scenario.function(run, **parameters)
        finally:
            tables = [table for table in run.tables.values() if table.rows]
            text = "".join(f"{table.markdown()}\n" for table in tables) + run.text
            rows = "".join(f"{json.dumps(row)}\n" for table in tables for row in table.medians())
            print(rows + run.text if options.json else text, end="", flush=True)
    return f"{text}{page.origin()}{deviations(job, options)}\n"


def deviations(job: Job, options: argparse.Namespace) -> str:
    """Names what the caller has changed, for the line under the tables."""
    names = {*map(str.upper, SCENARIOS[job.scenario].defaults()), *SHARED_VARIABLES} - job.variables.keys()
    given = "".join(f" `{name}={os.environ[name]}`" for name in sorted(names & os.environ.keys()))
    given += " `--apart`" * options.apart
    return f" With{given}." if given else ""


def kept_file(job: Job, options: argparse.Namespace) -> Path | None:
    """The file for a job's result. A run with other variables or without the peer has another file."""
    if not options.keep:
        return None
    variant = deviations(job, options) + " beside" * (bool(job.beside) and not job.line)
    suffix = f"-{hashlib.sha256(variant.encode()).hexdigest()[:8]}" if variant else ""
    return Path(options.keep, f"{job.name}{suffix}.txt")


def claim(directory: Path, options: argparse.Namespace) -> None:
    """Makes sure that all results in a directory are of one binary."""
    checksum = hashlib.sha256(Path(options.starling[0]).read_bytes()).hexdigest() + " brief" * options.brief + "  -\n"
    directory.mkdir(parents=True, exist_ok=True)
    path = directory / "binary.sha256"
    require(not path.exists() or path.read_text() == checksum, f"{directory} has the figures of another binary or form")
    path.write_text(checksum)


def main(options: argparse.Namespace) -> None:
    if options.names[0] == "list":
        return describe(options.names[1:])
    jobs, results, failed = select(options), {}, []
    require(re.fullmatch(r"|cassandra|cassandra-6|.+:\d+", options.beside), f"--beside {options.beside} names no peer")
    require(not (options.write and options.brief and options.page.samefile(FIGURES)), "brief runs give no figures")
    for name in ("KEYS", "VALUE_BYTES", "READINGS"):
        require(re.fullmatch(r"\d*", os.environ.get(name, "")), f"{name}={os.environ.get(name)} is not a number")
    for binary in options.starling:
        require(shutil.which(binary), f"there is no binary {binary}: run `make build`, or give --starling")
    if options.keep:
        claim(options.keep, options)
    for job in jobs:
        kept, began_s = kept_file(job, options), time.monotonic()
        try:
            results[job.name] = kept.read_text() if kept and kept.exists() else measure(job, options)
        except Exception as error:
            failed.append(job.name)
            print(f"{job.name}:", error if isinstance(error, Failure) else traceback.format_exc(), file=sys.stderr)
            continue
        print(f"{job.name} has ended after {time.monotonic() - began_s:.0f} s", file=sys.stderr)
        if kept:
            kept.write_text(results[job.name])
        if options.write:
            options.page.write_text(page.rewritten(options.page.read_text(), results))
    require(not failed, f"failed: {' '.join(failed)}")


if __name__ == "__main__":
    # No client may follow a connection profile to another cluster.
    os.environ.pop("STARLING_PROFILE", None)
    for ending in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(ending, lambda number, _frame: sys.exit(128 + number))
    try:
        main(parse(sys.argv[1:]))
    except (Failure, OSError) as failure:
        sys.exit(f"benches/run: {failure}")
