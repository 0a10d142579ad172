"""The relevance and the cost of text search."""

import contextlib
import math
import multiprocessing
import statistics
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from itertools import cycle
from pathlib import Path

from ..embeddings import model, wire
from ..scenario import FEATURE, Run, scenario
from ..session import Queries, Session
from ..workspace import require

with contextlib.suppress(ImportError):
    import numpy as np
    import tantivy

VOCABULARY = 200_000
# Each of so many rare words is in so many of the first texts, and in no later text.
RARE_WORDS, TEXTS_PER_RARE_WORD = 200, 20
# The queries of each kind leave out so many of the most common words.
SKIPPED = (0, 100, 2000)


def create(session: Session, table: str, analyzer: str, columns: str = "") -> None:
    session.execute(f"CREATE TABLE {table} (id int PRIMARY KEY, body text{columns})")
    session.execute(f"CREATE INDEX ON {table} (body) USING 'sai' WITH OPTIONS = {{'index_analyzer': '{analyzer}'}}")


def pairs(run: Run, collection: str, name: str) -> list[tuple[str, str]]:
    """The lines of a collection's file. The brief form makes up a collection with one document."""
    if not collection:
        require(run.brief, "COLLECTION must name a directory: see `benches/run list relevance`")
        return [("1", "1" if name == "judgements" else "starlings fly")]
    return [line.partition("\t")[::2] for line in Path(collection, f"{name}.tsv").read_text().rstrip("\n").split("\n")]


def ndcg(run: Run, session: Session, collection: str, rest: str, values: Callable[[str], list[bytes]]) -> float:
    """The mean nDCG@10 of the queries that have relevant documents."""
    ids, relevant, scores = [key for key, _ in pairs(run, collection, "documents")], defaultdict(set), []
    for query, document in pairs(run, collection, "judgements"):
        relevant[query].add(document)
    queries = {query: values(text) for query, text in pairs(run, collection, "queries") if relevant[query]}
    results = session.queries(f"SELECT id FROM {rest} LIMIT 10", queries.values(), len(queries), 1)()
    for query, rows in zip(queries, results, strict=True):
        gain = sum(1 / math.log2(place + 2) for place, (n,) in enumerate(rows) if ids[n] in relevant[query])
        scores.append(gain / sum(1 / math.log2(place + 2) for place in range(min(10, len(relevant[query])))))
    return statistics.mean(scores)


@scenario(FEATURE, "cassandra")
def relevance(run: Run, collection: str = "", analyzer: str = "english") -> None:
    """nDCG@10 with the standard analyser and with a language's analyser, on one node and on three.

    COLLECTION has documents.tsv and queries.tsv (id, text), and judgements.tsv (query, relevant document).
    """
    rows = [[k, text.encode()] for k, (_, text) in enumerate(pairs(run, collection, "documents"))]
    for nodes in (1, 3):
        session = Session(run.cluster(nodes, commitlog_sync="periodic"))
        for table in ("standard", analyzer):
            create(session, table, table)
            session.insert(table, "id, body", rows)
            score = ndcg(run, session, collection, f"{table} ORDER BY body BM25 OF ?", lambda text: [text.encode()])
            run.table("nodes", "analyser").add(nodes, table, **{"nDCG@10": score})


@scenario(FEATURE, "cassandra sentence_transformers")
def hybrid(run: Run, collection: str = "", analyzer: str = "english") -> None:
    """nDCG@10 by words, by vectors and by both, with a collection as for the scenario `relevance`."""
    session, encode = Session(run.cluster(1, commitlog_sync="periodic")), model().encode
    create(session, "both", analyzer, ", v vector<float, 384>")
    session.execute("CREATE INDEX ON both (v) USING 'sai'")
    # A list, because the driver would run a generator in its event loop, and time out meanwhile.
    rows = [[k, text.encode(), wire(encode(text))] for k, (_, text) in enumerate(pairs(run, collection, "documents"))]
    session.insert("both", "id, body, v", rows)
    orders: dict[str, Callable[[str], list[bytes]]] = {
        "body BM25 OF ?": lambda text: [text.encode()],
        "v ANN OF ?": lambda text: [wire(encode(text))],
        "body BM25 OF ?, v ANN OF ?": lambda text: [text.encode(), wire(encode(text))],
    }
    for order, values in orders.items():
        run.table("ORDER BY").add(
            order, **{"nDCG@10": ndcg(run, session, collection, f"both ORDER BY {order}", values)}
        )


class Corpus:
    """Generated texts whose words follow Zipf's law. As in real texts, the common words are short."""

    def __init__(self) -> None:
        generator, letters = np.random.default_rng(1), np.array(list("abcdefghijklmnopqrstuvwxyz"))
        lengths = (2 + np.log10(np.arange(1, VOCABULARY + 1)) * 1.4).astype(int)
        self.words = np.array(["".join(generator.choice(letters, length)) for length in lengths], dtype=object)
        self.shares = np.cumsum(1 / np.arange(1, VOCABULARY + 1))

    def draw(self, generator: np.random.Generator, count: int, skipped: int = 0) -> list[str]:
        """Words by their frequency, without the `skipped` most common words."""
        points = generator.uniform(self.shares[skipped - 1] if skipped else 0, self.shares[-1], count)
        return list(self.words[np.searchsorted(self.shares, points)])

    def texts(self, numbers: range) -> Iterator[tuple[int, str]]:
        generator = np.random.default_rng(numbers.start)
        for number in numbers:
            rare = [f"rare{number % RARE_WORDS}"] * (number < RARE_WORDS * TEXTS_PER_RARE_WORD)
            yield number, " ".join(self.draw(generator, int(generator.integers(20, 100))) + rare)

    def queries(self, skipped: int) -> list[str]:
        generator = np.random.default_rng(7)
        return [" ".join(self.draw(generator, 3, skipped)) for _ in range(200)]


def tantivy_ms(corpus: Corpus, parts: list[range], directory: str) -> list[float]:
    """The CPU time of a search in Tantivy, for each kind of query. It includes fetching the ids."""
    builder = tantivy.SchemaBuilder().add_integer_field("id", stored=True).add_text_field("body", index_option="freq")
    index = tantivy.Index(builder.build(), path=directory)
    writer = index.writer(heap_size=500_000_000, num_threads=1)
    for number, text in (each for part in parts for each in corpus.texts(part)):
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

    return [statistics.median(cost_ms(corpus.queries(skipped)) for _ in range(5)) for skipped in SKIPPED]


@scenario(FEATURE, "cassandra numpy tantivy", texts=2500)
def texts(run: Run, texts: int = 1_000_000) -> None:
    """Searches in 100,000 and in 1,000,000 generated texts, beside Tantivy."""
    session, corpus, text_bytes = Session(cluster := run.cluster(1, commitlog_sync="periodic")), Corpus(), 0
    create(session, "texts", "standard")

    def searches(queries: list[str], rest: str = "ORDER BY body BM25 OF ? LIMIT 10") -> Queries:
        load = session.queries(f"SELECT id FROM texts {rest}", cycle([text.encode()] for text in queries), 200, 4)
        require(all(load()) or run.brief, f"`{rest}` has returned no rows")
        return load

    parts, mixed = (
        [range(run.size(100_000)), range(run.size(100_000), texts)],
        [f"rare{n} {corpus.words[0]}" for n in range(RARE_WORDS)],
    )
    for part in filter(None, parts):
        rows = [(number, text.encode()) for number, text in corpus.texts(part)]
        text_bytes += sum(len(text) for _, text in rows)
        run.table("texts").add(part.stop, CPU_us_to_load_one=session.insert("texts", "id, body", rows))
        matching, ranking = session.costs_ms(searches(mixed, "WHERE body : ?"), searches(mixed))
        run.table("texts").add(part.stop, ms_to_match_a_rare_and_a_common_word=matching, ms_to_rank_by_them=ranking)
    ours = session.costs_ms(*(searches(corpus.queries(skipped)) for skipped in SKIPPED))
    run.table().add(
        texts_MB=text_bytes / 1e6, peak_MiB=cluster.peak_mib(), index_MB=cluster.metric("index_disk_bytes") / 1e6
    )
    cluster.admin("compact")
    run.table().add(compacted_index_MB=cluster.metric("index_disk_bytes") / 1e6)
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        theirs = pool.apply(tantivy_ms, (corpus, parts, tempfile.mkdtemp(dir=run.folder)))
    for skipped, own, other in zip(SKIPPED, ours, theirs, strict=False):
        run.table("three words, without the most common").add(skipped, CPU_ms=own, Tantivy=other, ratio=own / other)
