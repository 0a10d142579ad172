"""Writes the Parquet files of the tests with another implementation. It needs pyarrow."""

from decimal import Decimal
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq

FEBRUARY_US = 1_706_745_600_000_000


def write(name: str, columns: dict[str, pa.Array], compression: str = "none") -> None:
    """Writes a file whose pages have checksums, and that has each value only once."""
    pq.write_table(
        pa.table(columns),
        Path(__file__).with_name(f"{name}.parquet"),
        compression=compression,
        store_schema=False,
        write_page_checksum=True,
        write_statistics=False,
    )


write("binary", {"id": pa.array([1]), "name": pa.array([b"Ada"])})
for codec in ["lz4", "brotli"]:
    write(codec, {"id": pa.array([1]), "name": pa.array(["Ada"])}, codec)
write(
    "typed",
    {
        "id": pa.array([1], pa.int16()),
        "price": pa.array([Decimal("12345678901234567890.10")]),
        "version": pa.array(["1.10"]),
        "at": pa.array([FEBRUARY_US], pa.timestamp("us")),
        "precise": pa.array([FEBRUARY_US + 1], pa.timestamp("us")),
        "tags": pa.array([["a"]]),
    },
)
