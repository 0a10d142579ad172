"""Real embeddings: the one-line descriptions of Debian's packages, by sentence-transformers/all-MiniLM-L6-v2."""

import os
import re
import subprocess
import sys
from pathlib import Path

import numpy as np

MODEL = "sentence-transformers/all-MiniLM-L6-v2"
TEXTS_MIN = 50_000
QUERIES = 200
# A larger table is made of mixtures: each row is a real embedding plus so much of another one.
ADMIXTURE = 0.7


def embed(path: Path) -> None:
    # The import takes many seconds, and later runs do not need it.
    from sentence_transformers import SentenceTransformer

    packages = subprocess.run(["apt-cache", "dumpavail"], capture_output=True, text=True, check=True).stdout
    texts = list(dict.fromkeys(re.findall(r"^Description(?:-en)?: (.*)$", packages, re.MULTILINE)))
    if len(texts) < TEXTS_MIN:
        sys.exit(f"apt knows only {len(texts)} descriptions: run `apt-get update`")
    path.parent.mkdir(parents=True, exist_ok=True)
    np.save(path, SentenceTransformer(MODEL).encode(texts, batch_size=256, normalize_embeddings=True))


def real() -> tuple[np.ndarray, np.ndarray]:
    """Embeddings for the rows, and others for the queries, in random order."""
    path = Path(os.environ["EMBEDDINGS"])
    if not path.exists():
        embed(path)
    vectors = np.random.default_rng(1).permutation(np.load(path))
    return vectors[QUERIES:], vectors[:QUERIES]


def mixed(rows: np.ndarray, count: int) -> np.ndarray:
    generator, result = np.random.default_rng(2), np.empty((count, rows.shape[1]), np.float32)
    for part in np.array_split(result, 20):
        first, second = generator.integers(len(rows), size=(2, len(part)))
        part[:] = rows[first] + ADMIXTURE * rows[second]
        part /= np.linalg.norm(part, axis=1, keepdims=True)
    return result
