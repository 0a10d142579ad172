"""User-defined types through the driver's metadata, its classes and its object mapper."""

from dataclasses import dataclass

from cases import ClusterCase
from cassandra.cqlengine import columns, connection, management
from cassandra.cqlengine.models import Model
from cassandra.cqlengine.usertype import UserType
from session import CONTACT_POINTS, connect


@dataclass
class Address:
    """A class of the application, which the driver maps to a type."""

    street: str
    zip: int | None


class UserTypes(ClusterCase):
    """Each test has types of its own."""

    def test_a_registered_class_is_bound_and_returned(self) -> None:
        self.session.execute("CREATE TYPE address (street text, zip int)")
        self.session.execute("CREATE TABLE people (k int PRIMARY KEY, home address, past list<frozen<address>>)")
        self.cluster.register_user_type(self.keyspace, "address", Address)
        home, past = Address("Main Street", 1), [Address("Old Road", None)]
        self.session.execute(self.session.prepare("INSERT INTO people (k, home, past) VALUES (1, ?, ?)"), (home, past))
        self.assertEqual(tuple(self.session.execute("SELECT home, past FROM people").one()), (home, past))

    def test_metadata_and_prepared_statements_follow_a_changed_type(self) -> None:
        self.session.execute("CREATE TYPE point (x int)")
        self.session.execute("CREATE TABLE points (k int PRIMARY KEY, p point)")
        select = self.session.prepare("SELECT p FROM points WHERE k = 1")
        self.session.execute("ALTER TYPE point ADD y text")
        self.session.execute("UPDATE points SET p.y = 'new' WHERE k = 1")
        self.assertEqual(self.session.execute(select).one().p._asdict(), {"x": None, "y": "new"})
        point = self.cluster.metadata.keyspaces[self.keyspace].user_types["point"]
        self.assertEqual((point.field_names, point.field_types), (["x", "y"], ["int", "text"]))
        self.session.execute("DROP TABLE points")
        self.session.execute("DROP TYPE point")
        self.assertNotIn("point", self.cluster.metadata.keyspaces[self.keyspace].user_types)

    def test_the_object_mapper_creates_and_uses_a_type(self) -> None:
        class Name(UserType):
            """A type that the mapper creates."""

            first = columns.Text()
            last = columns.Text()

        class Author(Model):
            """A table that the mapper creates."""

            __keyspace__ = self.keyspace
            id = columns.Integer(primary_key=True)
            name = columns.UserDefinedType(Name)

        # The mapper changes the row factory of its cluster.
        cluster = connect(CONTACT_POINTS)
        self.addCleanup(cluster.shutdown)
        connection.register_connection("mapper", session=cluster.connect(), default=True)
        management.sync_table(Author)
        Author.create(id=1, name=Name(first="Ada", last="Lovelace"))
        self.assertEqual(Author.get(id=1).name.last, "Lovelace")
