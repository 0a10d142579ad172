"""Batches, conditional writes, user-defined types, counters and indexes through cqlengine, which creates the schema."""

import os
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from cassandra import ConsistencyLevel
from cassandra.cqlengine import columns, connection, management
from cassandra.cqlengine.models import Model
from cassandra.cqlengine.query import BatchQuery, BatchType, LWTException
from cassandra.cqlengine.usertype import UserType

THREADS = 4
UPDATES = 40


class Position(UserType):
    latitude = columns.Double()
    longitude = columns.Double()


class Address(UserType):
    street = columns.Text()
    zip = columns.Integer()
    position = columns.UserDefinedType(Position)


class Customer(Model):
    name = columns.Text(primary_key=True)
    home = columns.UserDefinedType(Address)
    past = columns.List(columns.UserDefinedType(Address))


class Purchase(Model):
    customer = columns.Text(partition_key=True)
    number = columns.Integer(primary_key=True)
    item = columns.Text()


class Account(Model):
    name = columns.Text(primary_key=True)
    balance = columns.Integer()
    version = columns.Integer()


class Visits(Model):
    page = columns.Text(primary_key=True)
    total = columns.Counter()


class Product(Model):
    shelf = columns.Text(partition_key=True)
    number = columns.Integer(primary_key=True, index=True)
    maker = columns.Text(index=True)
    labels = columns.Set(columns.Text, index=True)
    price = columns.Integer()


def setUpModule() -> None:
    os.environ["CQLENG_ALLOW_SCHEMA_MANAGEMENT"] = "1"
    contact_points = os.environ["TEST_CONTACT_POINTS"].split(",")
    connection.setup(
        contact_points, "shop", consistency=ConsistencyLevel.QUORUM, connect_timeout=60, control_connection_timeout=60
    )
    connection.get_session().default_timeout = 60
    management.create_keyspace_simple("shop", replication_factor=3)
    for model in (Customer, Purchase, Account, Visits, Product):
        management.sync_table(model)


def tearDownModule() -> None:
    connection.get_cluster().shutdown()


def items_of(customer: str) -> list[str]:
    return [purchase.item for purchase in Purchase.filter(customer=customer)]


def concurrently(update: Callable[[], None]) -> None:
    with ThreadPoolExecutor(THREADS) as threads:
        for future in [threads.submit(update) for _ in range(UPDATES)]:
            future.result()


class Types(unittest.TestCase):
    def test_nested_types_are_stored_and_changed(self) -> None:
        home = Address(street="Main Street", zip=12345, position=Position(latitude=52.5, longitude=13.4))
        old = Address(street="Old Road")
        Customer.create(name="ada", home=home, past=[old])
        ada = Customer.get(name="ada")
        self.assertEqual((ada.home, ada.past), (home, [old]))
        ada.home = Address(street="Side Street", zip=54321, position=home.position)
        ada.past.append(home)
        ada.save()
        ada = Customer.get(name="ada")
        self.assertEqual((ada.home.zip, ada.home.position.latitude, ada.past), (54321, 52.5, [old, home]))

    def test_a_second_sync_adds_a_new_field(self) -> None:
        class Name(UserType):
            first = columns.Text()

        class LongerName(UserType):
            __type_name__ = "name"
            first = columns.Text()
            last = columns.Text()

        management.sync_type("shop", Name)
        management.sync_type("shop", LongerName)
        self.assertEqual(
            connection.get_cluster().metadata.keyspaces["shop"].user_types["name"].field_names, ["first", "last"]
        )


class Batches(unittest.TestCase):
    def test_the_default_batch_spans_partitions_and_tables(self) -> None:
        with BatchQuery() as batch:
            Customer.batch(batch).create(name="bob", home=Address(street="High Street"))
            tea = Purchase.batch(batch).create(customer="bob", number=1, item="tea")
            pot = Purchase.batch(batch).create(customer="cleo", number=1, item="pot")
        self.assertEqual(Customer.get(name="bob").home.street, "High Street")
        self.assertEqual((items_of("bob"), items_of("cleo")), (["tea"], ["pot"]))
        with BatchQuery() as batch:
            tea.batch(batch).delete()
            pot.batch(batch).update(item="cup")
        self.assertEqual((items_of("bob"), items_of("cleo")), ([], ["cup"]))

    def test_a_conditional_batch_is_applied_whole_or_not_at_all(self) -> None:
        def replace(expected: str) -> None:
            with BatchQuery() as batch:
                Purchase.filter(customer="dora", number=1).batch(batch).iff(item=expected).update(item="cup")
                Purchase.batch(batch).create(customer="dora", number=2, item="pot")

        Purchase.create(customer="dora", number=1, item="tea")
        with self.assertRaises(LWTException) as refused:
            replace("coffee")
        self.assertEqual(
            refused.exception.existing, {"[applied]": False, "customer": "dora", "number": 1, "item": "tea"}
        )
        self.assertEqual(items_of("dora"), ["tea"])
        replace("tea")
        self.assertEqual(items_of("dora"), ["cup", "pot"])


class Versions(unittest.TestCase):
    def test_a_second_insert_returns_the_existing_row(self) -> None:
        Account.if_not_exists().create(name="ada", balance=10, version=0)
        with self.assertRaises(LWTException) as refused:
            Account.if_not_exists().create(name="ada", balance=99, version=0)
        self.assertEqual(refused.exception.existing, {"[applied]": False, "name": "ada", "balance": 10, "version": 0})

    def test_a_stale_version_is_neither_updated_nor_deleted(self) -> None:
        Account.if_not_exists().create(name="bob", balance=10, version=0)
        bob = Account.filter(name="bob")
        bob.iff(version=0).update(balance=15, version=1)
        with self.assertRaises(LWTException) as refused:
            bob.iff(version=0).update(balance=17, version=1)
        self.assertEqual(refused.exception.existing, {"[applied]": False, "version": 1})
        with self.assertRaises(LWTException):
            bob.iff(version__lt=1).delete()
        self.assertEqual(Account.get(name="bob").balance, 15)
        bob.iff(version=1).delete()
        with self.assertRaises(LWTException):
            bob.if_exists().update(balance=1)
        self.assertEqual(Account.filter(name="bob").count(), 0)

    def test_concurrent_updates_are_not_lost(self) -> None:
        def deposit() -> None:
            while True:
                account = Account.filter(name="shared").consistency(ConsistencyLevel.SERIAL).get()
                unchanged = Account.filter(name="shared").iff(version=account.version)
                try:
                    unchanged.update(balance=account.balance + 5, version=account.version + 1)
                    return
                except LWTException:
                    continue

        Account.if_not_exists().create(name="shared", balance=0, version=0)
        concurrently(deposit)
        account = Account.get(name="shared")
        self.assertEqual((account.balance, account.version), (5 * UPDATES, UPDATES))


class Counters(unittest.TestCase):
    def test_concurrent_increments_add_up(self) -> None:
        concurrently(lambda: Visits.filter(page="home").update(total=3))
        visits = Visits.get(page="home")
        self.assertEqual(visits.total, 3 * UPDATES)
        visits.total -= 20
        visits.save()
        self.assertEqual(Visits.get(page="home").total, 3 * UPDATES - 20)
        visits.delete()
        self.assertEqual(Visits.filter(page="home").count(), 0)

    def test_a_counter_batch_spans_partitions(self) -> None:
        with BatchQuery(batch_type=BatchType.Counter) as batch:
            for page, amount in [("a", 1), ("b", -2), ("a", 4)]:
                Visits.filter(page=page).batch(batch).update(total=amount)
        self.assertEqual([Visits.get(page=page).total for page in "ab"], [5, -2])


class Indexes(unittest.TestCase):
    def test_indexed_columns_are_queried_without_the_partition_key(self) -> None:
        def prices(**conditions: object) -> list[int]:
            return sorted(product.price for product in Product.filter(**conditions))

        tea = Product.create(shelf="food", number=1, maker="ada", labels={"green", "new"}, price=3)
        pot = Product.create(shelf="china", number=1, maker="bob", labels={"green"}, price=20)
        Product.create(shelf="china", number=2, maker="ada", price=5)
        self.assertEqual(prices(maker="ada"), [3, 5])
        self.assertEqual(prices(number=1), [3, 20])
        self.assertEqual(prices(labels__contains="green"), [3, 20])
        self.assertEqual(prices(shelf="china", maker="ada"), [5])
        self.assertEqual(Product.filter(maker="ada", price__gt=4).allow_filtering().count(), 1)
        tea.update(maker="bob", labels={"new"})
        pot.delete()
        self.assertEqual((prices(maker="ada"), prices(maker="bob"), prices(labels__contains="green")), ([5], [3], []))

    def test_a_second_sync_finds_the_indexes(self) -> None:
        management.sync_table(Product)
        indexes = connection.get_cluster().metadata.keyspaces["shop"].tables["product"].indexes
        self.assertEqual(sorted(indexes), ["product_labels_idx", "product_maker_idx", "product_number_idx"])
