"""The parts of run.sh on text search."""

import math
import multiprocessing
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from pathlib import Path

import numpy as np
import tantivy
from cassandra.concurrent import execute_concurrent
from embeddings import MODEL
from server import Server, bound, integer

VOCABULARY = 200_000
WORDS_PER_TEXT = (20, 100)
QUERIES = 200
# Each of so many rare words is in so many of the first 100,000 texts, and in no later text.
RARE_WORDS, TEXTS_PER_RARE_WORD = 200, 20


def create(server: Server, table: str, analyzer: str, columns: str = "") -> None:
    server.session.execute(f"CREATE TABLE {table} (id int PRIMARY KEY, body text{columns})")
    server.session.execute(
        f"CREATE INDEX ON {table} (body) USING 'sai' WITH OPTIONS = {{'index_analyzer': '{analyzer}'}}"
    )


def pairs(path: Path) -> list[tuple[str, str]]:
    return [line.partition("\t")[::2] for line in path.read_text().rstrip("\n").split("\n")]


def ndcg(directory: Path, search: Callable[[str], list[str]]) -> float:
    """The mean nDCG@10 of the queries that have relevant documents."""
    relevant = defaultdict(set)
    for query, document in pairs(directory / "judgements.tsv"):
        relevant[query].add(document)

    def of_query(query: str, text: str) -> float:
        gain = sum(1 / math.log2(place + 2) for place, found in enumerate(search(text)) if found in relevant[query])
        return gain / sum(1 / math.log2(place + 2) for place in range(min(10, len(relevant[query]))))

    return statistics.mean(of_query(query, text) for query, text in pairs(directory / "queries.tsv") if relevant[query])


def searcher(
    server: Server, cql: str, ids: list[str], values: Callable[[str], list[bytes]]
) -> Callable[[str], list[str]]:
    statement = server.session.prepare(f"SELECT id FROM {cql} LIMIT 10")
    return lambda text: [ids[row[0]] for row in server.session.execute(bound(statement, values(text)))]


def relevance(server: Server, collection: str, language: str) -> None:
    ids, texts = map(list, zip(*pairs(Path(collection, "documents.tsv")), strict=True))
    for analyzer in ("standard", language):
        create(server, analyzer, analyzer)
        server.write(
            f"INSERT INTO {analyzer} (id, body) VALUES (?, ?)",
            ([integer(k), text.encode()] for k, text in enumerate(texts)),
        )
        search = searcher(server, f"{analyzer} ORDER BY body BM25 OF ?", ids, lambda text: [text.encode()])
        print(f"{len(server.pids)} nodes, {analyzer}: nDCG@10 {ndcg(Path(collection), search):.3f}", flush=True)


def hybrid(server: Server, collection: str, language: str) -> None:
    # The import takes many seconds, and the other parts do not need it.
    from sentence_transformers import SentenceTransformer

    model = SentenceTransformer(MODEL)

    def embedded(text: str) -> bytes:
        return bytes(model.encode(text).astype(">f4").tobytes())

    ids, texts = map(list, zip(*pairs(Path(collection, "documents.tsv")), strict=True))
    create(server, "both", language, ", v vector<float, 384>")
    server.session.execute("CREATE INDEX ON both (v) USING 'sai'")
    # A list, because the driver would run a generator in its event loop, and time out meanwhile.
    rows = [[integer(k), text.encode(), embedded(text)] for k, text in enumerate(texts)]
    server.write("INSERT INTO both (id, body, v) VALUES (?, ?, ?)", rows)
    orders: dict[str, Callable[[str], list[bytes]]] = {
        "body BM25 OF ?": lambda text: [text.encode()],
        "v ANN OF ?": lambda text: [embedded(text)],
        "body BM25 OF ?, v ANN OF ?": lambda text: [text.encode(), embedded(text)],
    }
    for order, values in orders.items():
        print(
            f"{order}: nDCG@10 {ndcg(Path(collection), searcher(server, f'both ORDER BY {order}', ids, values)):.3f}",
            flush=True,
        )


class Corpus:
    """Generated texts whose words follow Zipf's law. As in real texts, the common words are short."""

    def __init__(self) -> None:
        generator, letters = (np.random.default_rng(1), np.array(list("abcdefghijklmnopqrstuvwxyz")))
        lengths = (2 + np.log10(np.arange(1, VOCABULARY + 1)) * 1.4).astype(int)
        self.words = np.array(["".join(generator.choice(letters, length)) for length in lengths], dtype=object)
        self.shares = np.cumsum(1 / np.arange(1, VOCABULARY + 1))

    def draw(self, generator: np.random.Generator, count: int, skipped: int = 0) -> list[str]:
        """Words by their frequency, without the `skipped` most common words."""
        points = generator.uniform(self.shares[skipped - 1] if skipped else 0, self.shares[-1], count)
        return list(self.words[np.searchsorted(self.shares, points)])

    def texts(self, start: int, end: int) -> Iterator[tuple[int, str]]:
        generator = np.random.default_rng(start)
        for number in range(start, end):
            words = self.draw(generator, int(generator.integers(*WORDS_PER_TEXT)))
            rare = [f"rare{number % RARE_WORDS}"] * (number < RARE_WORDS * TEXTS_PER_RARE_WORD)
            yield number, " ".join(words + rare)

    def queries(self, skipped: int) -> list[str]:
        generator = np.random.default_rng(7)
        return [" ".join(self.draw(generator, 3, skipped)) for _ in range(QUERIES)]


def load(server: Server, cql: str, texts: list[str]) -> Callable[[], int]:
    statement = server.session.prepare(cql)

    def run() -> int:
        results = execute_concurrent(server.session, [(bound(statement, [text.encode()]), None) for text in texts], 4)
        if not all(result.current_rows for _, result in results):
            sys.exit(f"{cql} has returned no rows")
        return len(texts)

    return run


def tantivy_ms(sizes: list[int], skipped: list[int]) -> list[float]:
    """The CPU time of a search in Tantivy, for each kind of query. It includes fetching the ids."""
    corpus, builder = Corpus(), tantivy.SchemaBuilder()
    schema = builder.add_integer_field("id", stored=True).add_text_field("body", index_option="freq").build()
    with tempfile.TemporaryDirectory() as directory:
        index = tantivy.Index(schema, path=directory)
        writer = index.writer(heap_size=500_000_000, num_threads=1)
        for start, end in zip([0, *sizes], sizes, strict=False):
            for number, text in corpus.texts(start, end):
                writer.add_document(tantivy.Document(id=number, body=text))
        writer.commit()
        writer.wait_merging_threads()
        index.reload()
        reader = index.searcher()

        def cost_ms(queries: list[str]) -> float:
            began_s = time.process_time()
            for query in queries:
                for _, address in reader.search(index.parse_query(query, ["body"]), 10, count=False).hits:
                    reader.doc(address)
            return (time.process_time() - began_s) * 1000 / len(queries)

        return [statistics.median(cost_ms(corpus.queries(common)) for _ in range(5)) for common in skipped]


def texts(server: Server, binary: str) -> None:
    corpus, sizes, skipped, text_bytes = (
        Corpus(),
        [100_000, int(os.environ.get("TEXTS", "1000000"))],
        [0, 100, 2_000],
        0,
    )
    create(server, "texts", "standard")
    ranking, mixed = (
        "SELECT id FROM texts ORDER BY body BM25 OF ? LIMIT 10",
        [f"rare{n} {corpus.words[0]}" for n in range(RARE_WORDS)],
    )
    for start, end in zip([0, *sizes], sizes, strict=False):
        rows = [[integer(number), text.encode()] for number, text in corpus.texts(start, end)]
        text_bytes += sum(len(text) for _, text in rows)
        load_us = server.write("INSERT INTO texts (id, body) VALUES (?, ?)", rows) * 1e6 / len(rows)
        matching_ms, ranking_ms = server.cpu_ms(
            load(server, "SELECT id FROM texts WHERE body : ?", mixed), load(server, ranking, mixed)
        )
        print(f"{end} texts, {load_us:.0f} us to load one")
        print(f"  a rare and a common word: matching {matching_ms:.2f} ms, ranking {ranking_ms:.2f} ms", flush=True)
    ours = server.cpu_ms(*(load(server, ranking, corpus.queries(common)) for common in skipped))
    before_mb, memory_mib = (server.metric("index_disk_bytes") / 1e6, server.peak_memory_mib())
    subprocess.run([binary, "admin", "--host", server.address, "compact"], check=True, capture_output=True)
    print(f"texts {text_bytes / 1e6:.0f} MB; memory {memory_mib:.0f} MiB")
    print(f"index {before_mb:.0f} MB, compacted {server.metric('index_disk_bytes') / 1e6:.0f} MB", flush=True)
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        theirs = pool.apply(tantivy_ms, (sizes, skipped))
    for common, own, other in zip(skipped, ours, theirs, strict=True):
        print(f"three words, without the {common} most common:")
        print(f"  Starling {own:.2f} ms, Tantivy {other:.2f} ms, ratio {own / other:.1f}")


if __name__ == "__main__":
    parts: dict[str, Callable[..., None]] = {
        "relevance": relevance,
        "hybrid": hybrid,
        "texts": texts,
    }
    parts[sys.argv[1]](Server.of_environment(), *sys.argv[2:])
