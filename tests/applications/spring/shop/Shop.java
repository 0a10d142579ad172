package shop;

import java.util.List;
import java.util.Map;
import org.springframework.context.annotation.Configuration;
import org.springframework.data.annotation.Id;
import org.springframework.data.annotation.Version;
import org.springframework.data.cassandra.config.AbstractCassandraConfiguration;
import org.springframework.data.cassandra.config.SchemaAction;
import org.springframework.data.cassandra.core.cql.PrimaryKeyType;
import org.springframework.data.cassandra.core.cql.keyspace.CreateKeyspaceSpecification;
import org.springframework.data.cassandra.core.mapping.CassandraType;
import org.springframework.data.cassandra.core.mapping.Frozen;
import org.springframework.data.cassandra.core.mapping.Indexed;
import org.springframework.data.cassandra.core.mapping.PrimaryKeyColumn;
import org.springframework.data.cassandra.core.mapping.SaiIndexed;
import org.springframework.data.cassandra.core.mapping.SimilarityFunction;
import org.springframework.data.cassandra.core.mapping.Table;
import org.springframework.data.cassandra.core.mapping.UserDefinedType;
import org.springframework.data.cassandra.core.mapping.VectorType;
import org.springframework.data.cassandra.repository.CassandraRepository;
import org.springframework.data.cassandra.repository.config.EnableCassandraRepositories;
import org.springframework.data.domain.Vector;

/** The application's configuration and entities. Spring Data creates the keyspace, types, tables and indexes from them. */
@Configuration
@EnableCassandraRepositories(considerNestedRepositories = true)
public class Shop extends AbstractCassandraConfiguration {
  @UserDefinedType
  public record Position(double latitude, double longitude) {}

  @UserDefinedType
  public record Address(String street, Integer zip, @Frozen Position position) {}

  @Table
  public record Customer(@Id String name, Address home, List<@Frozen Address> past, Map<String, @Frozen Address> named) {}

  @Table
  public record Purchase(
      @PrimaryKeyColumn(type = PrimaryKeyType.PARTITIONED) String customer, @PrimaryKeyColumn int number, String item) {}

  @Table
  public record Account(@Id String name, int balance, @Version Long version) {
    Account plus(int amount) {
      return new Account(name, balance + amount, version);
    }
  }

  @Table
  public record Visits(@Id String page, @CassandraType(type = CassandraType.Name.COUNTER) long total) {}

  @Table
  public record Product(
      @Id String name,
      @Indexed String maker,
      @Indexed List<String> labels,
      @SaiIndexed(caseSensitive = false, ascii = true) String shelf,
      @SaiIndexed String size) {}

  @Table
  public record Picture(
      @Id String name,
      @SaiIndexed String owner,
      @SaiIndexed(similarityFunction = SimilarityFunction.EUCLIDEAN) @VectorType(dimensions = 2) Vector embedding) {}

  public interface Products extends CassandraRepository<Product, String> {
    List<Product> findByMaker(String maker);

    List<Product> findByLabelsContaining(String label);

    List<Product> findByShelf(String shelf);

    List<Product> findByShelfAndSize(String shelf, String size);
  }

  public interface Customers extends CassandraRepository<Customer, String> {}

  public interface Accounts extends CassandraRepository<Account, String> {}

  @Override
  protected String getContactPoints() {
    return System.getenv("TEST_CONTACT_POINTS");
  }

  @Override
  protected String getKeyspaceName() {
    return "shop";
  }

  @Override
  protected List<CreateKeyspaceSpecification> getKeyspaceCreations() {
    return List.of(CreateKeyspaceSpecification.createKeyspace(getKeyspaceName()).withSimpleReplication(3));
  }

  @Override
  public SchemaAction getSchemaAction() {
    return SchemaAction.CREATE_IF_NOT_EXISTS;
  }
}
