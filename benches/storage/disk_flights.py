"""Prints the first flights of a CSV or Parquet file as CSV for benches/storage/disk.sh, each with its row number.

disk_flights.py FLIGHTS ROWS
"""

import csv
import itertools
import sys
from collections.abc import Iterator

COLUMNS = ["date", "delay", "distance", "origin", "destination"]


def read(path: str) -> Iterator[dict]:
    if path.endswith(".parquet"):
        # Imported here, so that CSV files do not need pyarrow.
        import pyarrow.parquet

        for batch in pyarrow.parquet.ParquetFile(path).iter_batches(columns=COLUMNS):
            yield from batch.to_pylist()
    else:
        with open(path, newline="", encoding="utf-8-sig") as file:
            yield from csv.DictReader(file)


def main(path: str, rows: int) -> None:
    output = csv.writer(sys.stdout, lineterminator="\n")
    count = 0
    for flight in itertools.islice(read(path), rows):
        output.writerow([count, *(flight[column] for column in COLUMNS)])
        count += 1
    if count < rows:
        sys.exit(f"{path} has only {count} of {rows} flights")


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
