import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Row;
import org.apache.spark.sql.SparkSession;

/** The job of docs/manual/clients/spark.md. */
public final class Revenue {
  public static void main(String[] arguments) {
    SparkSession spark = SparkSession.builder()
        .config("spark.sql.catalog.starling", "com.datastax.spark.connector.datasource.CassandraCatalog")
        .config("spark.cassandra.input.consistency.level", "LOCAL_QUORUM")
        .getOrCreate();

    spark.sql("INSERT INTO starling.sales.revenue "
        + "SELECT customer, sum(cents) AS cents FROM starling.sales.orders GROUP BY customer");

    Dataset<Row> view = spark.read().format("org.apache.spark.sql.cassandra")
        .option("keyspace", "sales").option("table", "orders_by_status").load();
    System.out.println("open orders: " + view.where("status = 'open'").count());
    spark.stop();
    // The connector's threads would keep the process alive.
    System.exit(0);
  }
}
