import com.datastax.oss.driver.api.core.CqlSession;
import com.datastax.oss.driver.api.core.cql.SimpleStatement;
import java.nio.ByteBuffer;
import java.security.SecureRandom;
import java.util.Map;

/** The snippet of docs/manual/clients/java.md; tests/clients/request_ids.rs runs it. */
final class RequestId {
  private RequestId() {}

  public static void main(String[] arguments) {
    try (CqlSession session = Connection.open()) {
      session.execute("USE ks");

      byte[] id = new byte[16];
      new SecureRandom().nextBytes(id);
      SimpleStatement update =
          SimpleStatement.newInstance("UPDATE views SET total = total + 1 WHERE page = '/home'")
              .setCustomPayload(Map.of("starling-request-id", ByteBuffer.wrap(id)))
              .setIdempotent(true);
      session.execute(update);
      session.execute(update); // a retry: the total stays 1
    }
  }
}
