"""LangChain's Cassandra vector store on cassio, which creates the table and its indexes."""

import os
import unittest

from cassandra import ConsistencyLevel
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile
from cassio.table.cql import STANDARD_ANALYZER
from langchain_community.vectorstores import Cassandra
from langchain_core.embeddings import Embeddings

WORDS = ["tea", "pot", "cup", "milk"]
DOCUMENTS = {
    "leaves": ("tea tea tea", {"shelf": "food", "year": 2024}),
    "latte": ("tea milk milk", {"shelf": "food", "year": 2025}),
    "teapot": ("tea tea pot", {"shelf": "china", "year": 2025}),
    "set": ("tea pot cup cup", {"shelf": "china", "year": 2024}),
    "mug": ("cup", {"shelf": "china", "year": 2025}),
}


class WordCounts(Embeddings):
    """Embeds a text as the number of times that each known word occurs in it. The last component keeps it non-zero."""

    def embed_query(self, text: str) -> list[float]:
        return [float(text.split().count(word)) for word in WORDS] + [0.01]

    def embed_documents(self, texts: list[str]) -> list[list[float]]:
        return [self.embed_query(text) for text in texts]


class VectorStore(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cluster = Cluster(
            os.environ["TEST_CONTACT_POINTS"].split(","),
            execution_profiles={
                EXEC_PROFILE_DEFAULT: ExecutionProfile(consistency_level=ConsistencyLevel.QUORUM, request_timeout=60)
            },
            connect_timeout=60,
            control_connection_timeout=60,
            monitor_reporting_enabled=False,
        )
        cls.addClassCleanup(cluster.shutdown)
        cls.session = cluster.connect()
        cls.session.execute(
            "CREATE KEYSPACE library WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}"
        )

    def setUp(self) -> None:
        self.store = Cassandra(
            WordCounts(), self.session, "library", "documents", body_index_options=[STANDARD_ANALYZER]
        )
        self.store.clear()
        texts, metadatas = zip(*DOCUMENTS.values(), strict=True)
        self.store.add_texts(list(texts), list(metadatas), ids=list(DOCUMENTS))

    def search(self, text: str, k: int, **metadata: object) -> list[str]:
        return [document.id for document in self.store.similarity_search(text, k=k, filter=metadata)]

    def test_the_nearest_documents_come_first(self) -> None:
        self.assertEqual(self.search("tea", 3), ["leaves", "teapot", "latte"])
        [(document, score)] = self.store.similarity_search_with_score("cup", k=1)
        self.assertEqual((document.page_content, document.metadata["shelf"]), ("cup", "china"))
        self.assertAlmostEqual(score, 1.0, places=4)

    def test_a_metadata_filter_narrows_the_search(self) -> None:
        self.assertEqual(self.search("tea", 2, shelf="china"), ["teapot", "set"])
        self.assertEqual(self.search("tea", 5, shelf="china", year=2025), ["teapot", "mug"])
        self.assertEqual(self.search("tea", 5, shelf="toys"), [])
        found = self.store.metadata_search({"year": 2024}, n=5)
        self.assertEqual(sorted(document.id for document in found), ["leaves", "set"])

    def test_a_replaced_document_is_found_by_its_new_contents_only(self) -> None:
        self.store.add_texts(["milk"], [{"shelf": "fridge"}], ids=["leaves"])
        self.assertEqual(self.search("tea", 1), ["teapot"])
        self.assertEqual(self.search("milk", 5, shelf="food"), ["latte"])
        self.assertEqual(self.search("milk", 5, shelf="fridge"), ["leaves"])

    def test_deleted_documents_are_not_found(self) -> None:
        self.store.delete(["leaves"])
        self.assertEqual(self.search("tea", 2), ["teapot", "latte"])
        self.assertEqual(self.store.delete_by_metadata_filter({"shelf": "china"}), 3)
        self.assertEqual(self.search("tea", 5), ["latte"])

    def test_a_body_search_needs_all_its_words(self) -> None:
        def search(words: str | list[str]) -> list[str]:
            return [document.id for document in self.store.similarity_search("tea", k=5, body_search=words)]

        self.assertEqual(search("POT"), ["teapot", "set"])
        self.assertEqual(search(["pot", "cup"]), ["set"])
        self.assertEqual(search("coffee"), [])

    def test_a_diverse_search_skips_a_similar_document(self) -> None:
        found = self.store.max_marginal_relevance_search("tea", k=2, fetch_k=5, lambda_mult=0.1)
        self.assertEqual([document.id for document in found], ["leaves", "mug"])
