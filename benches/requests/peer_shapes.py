"""Records the rounds that benches/requests/peer.sh measures for each shape, and prints their medians.

peer_shapes.py record ROUNDS_FILE RUN_JSON SHAPE SERVER CPU_TICKS
peer_shapes.py table ROUNDS_FILE
"""

import json
import os
import statistics
import sys
from pathlib import Path


def record(rounds_file: str, run_file: str, shape: str, server: str, cpu_ticks: str) -> None:
    """Appends one run to the rounds, and prints it. `cpu_ticks` includes the background work after the run."""
    run = json.loads(Path(run_file).read_text())
    name = f"{shape}, {server}, connections: {run['connections']}"
    if run["failures"] or run["missing"]:
        sys.exit(f"{name}: failures: {run['failures']}, reads with missing rows: {run['missing']}")
    cpu_us = int(cpu_ticks) * 1e6 / os.sysconf("SC_CLK_TCK") / run["operations"]
    rate = run["throughput_per_s"]
    during_us = run["server_cpu_us_per_operation"]
    print(f"{name}: {rate:.0f}/s, CPU {cpu_us:.1f} us ({during_us:.1f} us during the run)")
    with open(rounds_file, "a") as rounds:
        print(json.dumps([shape, server, run["connections"], cpu_us, rate]), file=rounds)


def table(rounds_file: str) -> None:
    """Prints the medians as a Markdown table. Each ratio is Starling's figure divided by the other database's."""
    rounds = {}
    for line in Path(rounds_file).read_text().splitlines():
        shape, server, connections, *figures = json.loads(line)
        rounds.setdefault((shape, server, connections), []).append(figures)
    medians = {key: [statistics.median(column) for column in zip(*figures)] for key, figures in rounds.items()}
    rows = []
    for (shape, server, connections), (cpu_us, rate) in medians.items():
        if server != "starling":
            continue
        if connections == 1:
            other_us, other_rate = medians[shape, "other", 1]
            figures = f"{cpu_us:.0f} | {other_us:.0f} | {rate:,.0f} | {other_rate:,.0f}"
            rows.append(f"| `{shape}` | {figures} | {cpu_us / other_us:.2f} | {rate / other_rate:.2f} |")
        else:
            share = medians[shape, server, 1][1] / rate
            print(f"\n{shape}: Starling's rate on one connection is {share:.2f} of its rate on {connections}.")
            rows.append(f"| `{shape}`, {connections} connections | {cpu_us:.0f} | | {rate:,.0f} | | | |")
    print("\n| shape | CPU us: Starling | other | per second: Starling | other | ratio of CPU | ratio of rates |")
    print("| --- | --- | --- | --- | --- | --- | --- |")
    print("\n".join(rows))


if __name__ == "__main__":
    {"record": record, "table": table}[sys.argv[1]](*sys.argv[2:])
