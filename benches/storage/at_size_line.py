"""Prints one line of at_size.sh, from the figures of a run and the server's counters before and after that run."""

import json
import sys
from pathlib import Path

ROW_BYTES = 1000
RUN_SECONDS = 60


def main(name: str, path: str, before: str, after: str, rows: str) -> int:
    """Returns the exit status."""
    run = json.loads(Path(path).read_text())
    pairs = zip(before.split(), after.split(), strict=True)
    cpu_s, written_bytes, stalled_s = (float(end) - float(start) for start, end in pairs)
    if name == "load":
        per_byte = written_bytes / int(rows) / ROW_BYTES
        print(f"load: {cpu_s * 1e6 / int(rows):.0f} us of CPU per row, {per_byte:.1f} bytes written per byte", end="")
        print(f", stalled for {stalled_s:.1f} s")
        return 0
    rate, failures = run["throughput_per_s"], sum(run["failures"].values()) + run["missing"]
    read_ms, write_ms = (run["latency_us"][kind]["p99"] / 1000 for kind in ("read", "write"))
    print(
        f"{name}: {rate:.0f} requests/s, {cpu_s * 1e6 / rate / RUN_SECONDS:.0f} us of CPU each, "
        f"p99 of reads {read_ms:.1f} ms and of writes {write_ms:.1f} ms, stalled for {stalled_s:.1f} s, "
        f"{written_bytes / 1e6:.0f} MB written, {failures} failed"
    )
    return int(failures > 0 and name != "saturation")


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
