package shop;

import static org.springframework.data.cassandra.core.query.Criteria.where;
import static org.springframework.data.cassandra.core.query.Query.query;

import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.dao.OptimisticLockingFailureException;
import org.springframework.data.cassandra.core.CassandraOperations;
import org.springframework.data.cassandra.core.DeleteOptions;
import org.springframework.data.cassandra.core.InsertOptions;
import org.springframework.data.cassandra.core.UpdateOptions;
import org.springframework.data.cassandra.core.WriteResult;
import org.springframework.data.cassandra.core.query.Query;
import org.springframework.data.cassandra.core.query.Update;
import org.springframework.data.cassandra.core.query.VectorSort;
import org.springframework.data.domain.Vector;
import shop.Shop.Account;
import shop.Shop.Address;
import shop.Shop.Customer;
import shop.Shop.Picture;
import shop.Shop.Position;
import shop.Shop.Product;
import shop.Shop.Purchase;
import shop.Shop.Visits;

/** Uses the shop's repositories and template. Prints {@code ok NAME} for each check, and exits with 1 if one fails. */
public final class Checks {
  private static final int THREADS = 4;
  private static final int UPDATES_PER_THREAD = 10;
  private static final Address HOME = new Address("Main Street", 12345, new Position(52.5, 13.4));

  private final CassandraOperations template;
  private final Shop.Customers customers;
  private final Shop.Accounts accounts;
  private final Shop.Products products;

  private Checks(ApplicationContext context) {
    template = context.getBean(CassandraOperations.class);
    customers = context.getBean(Shop.Customers.class);
    accounts = context.getBean(Shop.Accounts.class);
    products = context.getBean(Shop.Products.class);
  }

  public static void main(String[] arguments) {
    System.setProperty("datastax-java-driver.basic.request.consistency", "QUORUM");
    boolean passed;
    try (var context = new AnnotationConfigApplicationContext(Shop.class)) {
      Checks checks = new Checks(context);
      passed =
          run("types", checks::types)
              & run("batches", checks::batches)
              & run("versions", checks::versions)
              & run("concurrent versions", checks::concurrentVersions)
              & run("conditions", checks::conditions)
              & run("counters", checks::counters)
              & run("indexes", checks::indexes)
              & run("vectors", checks::vectors);
    } catch (RuntimeException error) {
      error.printStackTrace();
      passed = false;
    }
    System.exit(passed ? 0 : 1);
  }

  private void types() {
    Address old = new Address("Old Road", null, null);
    Customer ada = new Customer("ada", HOME, List.of(old, HOME), Map.of("work", old));
    customers.save(ada);
    expect(ada, customers.findById("ada").orElseThrow());
    template.update(query(where("name").is("ada")), Update.empty().addTo("past").append(old), Customer.class);
    expect(List.of(old, HOME, old), customers.findById("ada").orElseThrow().past());
  }

  /** The default batch is logged. These span partitions and tables. */
  private void batches() {
    Customer bob = new Customer("bob", HOME, List.of(HOME), Map.of("home", HOME));
    Purchase tea = new Purchase("bob", 1, "tea");
    Purchase pot = new Purchase("cleo", 1, "pot");
    template.batchOps().insert(bob, tea, pot).execute();
    expect(bob, customers.findById("bob").orElseThrow());
    expect(List.of(tea), purchasesOf("bob"));
    expect(List.of(pot), purchasesOf("cleo"));

    Purchase cup = new Purchase("cleo", 1, "cup");
    template.batchOps().delete(bob, tea).update(cup).execute();
    expect(false, customers.existsById("bob"));
    expect(List.of(), purchasesOf("bob"));
    expect(List.of(cup), purchasesOf("cleo"));
  }

  private void versions() {
    Account first = accounts.save(new Account("ada", 10, null));
    expectConflict(() -> accounts.save(new Account("ada", 99, null)));
    Account second = accounts.save(first.plus(5));
    expectConflict(() -> accounts.save(first.plus(7)));
    expectConflict(() -> template.delete(first));
    expect(new Account("ada", 15, first.version() + 1), accounts.findById("ada").orElseThrow());
    template.delete(second);
    expect(false, accounts.existsById("ada"));
  }

  private void concurrentVersions() {
    Account first = accounts.save(new Account("shared", 0, null));
    concurrently(
        () -> {
          while (true) {
            try {
              accounts.save(accounts.findById("shared").orElseThrow().plus(1));
              return;
            } catch (OptimisticLockingFailureException conflict) {
              // Another thread was first: read the account again.
            }
          }
        });
    int updates = THREADS * UPDATES_PER_THREAD;
    expect(new Account("shared", updates, first.version() + updates), accounts.findById("shared").orElseThrow());
  }

  private void conditions() {
    InsertOptions ifAbsent = InsertOptions.builder().withIfNotExists().build();
    Purchase tea = new Purchase("dora", 1, "tea");
    Purchase cup = new Purchase("dora", 1, "cup");
    Purchase pot = new Purchase("dora", 2, "pot");
    expect(true, template.insert(tea, ifAbsent).wasApplied());
    WriteResult refused = template.insert(cup, ifAbsent);
    expect(false, refused.wasApplied());
    expect(tea, template.getConverter().read(Purchase.class, refused.getRows().get(0)));

    expect(false, template.batchOps().insert(List.of(cup, pot), ifAbsent).execute().wasApplied());
    expect(false, template.update(pot, UpdateOptions.builder().withIfExists().build()).wasApplied());
    expect(true, template.update(cup, UpdateOptions.builder().ifCondition(where("item").is("tea")).build()).wasApplied());
    expect(List.of(cup), purchasesOf("dora"));
    expect(true, template.delete(cup, DeleteOptions.builder().withIfExists().build()).wasApplied());
    expect(true, template.batchOps().insert(List.of(tea, pot), ifAbsent).execute().wasApplied());
    expect(List.of(tea, pot), purchasesOf("dora"));
  }

  private void counters() {
    var home = query(where("page").is("home"));
    concurrently(() -> template.update(home, Update.empty().increment("total", 3L), Visits.class));
    template.update(home, Update.empty().decrement("total", 20L), Visits.class);
    expect(new Visits("home", 3 * THREADS * UPDATES_PER_THREAD - 20), template.selectOneById("home", Visits.class));
    template.deleteById("home", Visits.class);
    expect(null, template.selectOneById("home", Visits.class));
  }

  private void indexes() {
    products.save(new Product("tea", "ada", List.of("green", "new"), "Café", "small"));
    products.save(new Product("pot", "bob", List.of("green"), "China", "large"));
    products.save(new Product("cup", "ada", List.of("white"), "china", "small"));
    expect(List.of("cup", "tea"), names(products.findByMaker("ada")));
    expect(List.of("pot", "tea"), names(products.findByLabelsContaining("green")));
    expect(List.of("tea"), names(products.findByShelf("CAFE")));
    expect(List.of("pot"), names(products.findByShelfAndSize("china", "large")));
    products.save(new Product("tea", "bob", List.of("new"), "Café", "small"));
    products.deleteById("pot");
    expect(List.of("tea"), names(products.findByMaker("bob")));
    expect(List.of(), names(products.findByLabelsContaining("green")));
  }

  private void vectors() {
    template.insert(new Picture("near", "ada", Vector.of(1f, 1f)));
    template.insert(new Picture("middle", "bob", Vector.of(2f, 3f)));
    template.insert(new Picture("far", "ada", Vector.of(9f, 9f)));
    expect(List.of("near", "middle"), nearest(Query.empty()));
    expect(List.of("near", "far"), nearest(query(where("owner").is("ada"))));
    template.deleteById("near", Picture.class);
    expect(List.of("middle", "far"), nearest(Query.empty()));
  }

  private List<String> nearest(Query filter) {
    Query search = filter.sort(VectorSort.ann("embedding", Vector.of(1f, 0f))).limit(2);
    return template.select(search, Picture.class).stream().map(Picture::name).toList();
  }

  private static List<String> names(List<Product> found) {
    return found.stream().map(Product::name).sorted().toList();
  }

  private List<Purchase> purchasesOf(String customer) {
    return template.select(query(where("customer").is(customer)), Purchase.class);
  }

  private static void concurrently(Runnable update) {
    Runnable updates = () -> IntStream.range(0, UPDATES_PER_THREAD).forEach(number -> update.run());
    IntStream.range(0, THREADS)
        .mapToObj(number -> CompletableFuture.runAsync(updates, task -> new Thread(task).start()))
        .toList()
        .forEach(CompletableFuture::join);
  }

  private static boolean run(String name, Runnable check) {
    try {
      check.run();
      System.out.println("ok " + name);
      return true;
    } catch (RuntimeException | AssertionError error) {
      System.out.println("failed " + name + ": " + error);
      error.printStackTrace();
      return false;
    }
  }

  private static void expect(Object expected, Object actual) {
    if (!Objects.equals(expected, actual)) {
      throw new AssertionError(actual + " instead of " + expected);
    }
  }

  private static void expectConflict(Runnable write) {
    try {
      write.run();
    } catch (OptimisticLockingFailureException expected) {
      return;
    }
    throw new AssertionError("a write with a stale version was applied");
  }
}
