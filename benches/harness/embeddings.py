"""Real embeddings: the one-line descriptions of Debian's packages, by sentence-transformers/all-MiniLM-L6-v2."""

import contextlib
import importlib
import re
from pathlib import Path
from typing import Any

from .workspace import CACHE, Workspace, require

with contextlib.suppress(ImportError):
    import numpy as np

QUERIES = 200


def model() -> Any:  # noqa: ANN401
    """The import takes many seconds, and most runs do not need it."""
    return importlib.import_module("sentence_transformers").SentenceTransformer(
        "sentence-transformers/all-MiniLM-L6-v2"
    )


def wire(vector: np.ndarray) -> bytes:
    return bytes(vector.astype(">f4").tobytes())


def real(space: Workspace) -> tuple[np.ndarray, np.ndarray]:
    """Embeddings for the rows, and others for the queries, in random order. The file EMBEDDINGS keeps them."""
    path = Path(
        CACHE / "embeddings-brief.npy" if space.brief else space.variables.get("EMBEDDINGS", CACHE / "embeddings.npy")
    )
    if not path.exists():
        texts = list(dict.fromkeys(re.findall(r"^Description(?:-en)?: (.*)$", space.call("apt-cache dumpavail"), re.M)))
        require(len(texts) >= 50_000, f"apt knows only {len(texts)} descriptions: run `apt-get update`")
        path.parent.mkdir(parents=True, exist_ok=True)
        np.save(path, model().encode(texts[: space.size(len(texts))], batch_size=256, normalize_embeddings=True))
    vectors = np.random.default_rng(1).permutation(np.load(path))
    return vectors[QUERIES:], vectors[:QUERIES]


def mixed(space: Workspace, count: int) -> tuple[np.ndarray, np.ndarray]:
    """A larger table and its queries. Each row is a real embedding plus 0.7 times another one."""
    rows, queries = real(space)
    generator, result = np.random.default_rng(2), np.empty((space.size(count), rows.shape[1]), np.float32)
    for part in np.array_split(result, 20):
        first, second = generator.integers(len(rows), size=(2, len(part)))
        part[:] = rows[first] + 0.7 * rows[second]
        part /= np.linalg.norm(part, axis=1, keepdims=True)
    return result, queries
