// The driver loads a policy by its name only if the class is in a package.
package stops;

import com.datastax.oss.driver.api.core.context.DriverContext;
import com.datastax.oss.driver.api.core.metadata.Node;
import com.datastax.oss.driver.api.core.session.Request;
import com.datastax.oss.driver.api.core.session.Session;
import com.datastax.oss.driver.internal.core.loadbalancing.DefaultLoadBalancingPolicy;
import java.net.InetSocketAddress;
import java.util.Comparator;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.stream.Collectors;

/** The default policy, except that every request tries the last contact point first. */
public final class LastNodeFirst extends DefaultLoadBalancingPolicy {
  private static final String[] CONTACT_POINTS = System.getenv("TEST_CONTACT_POINTS").split(",");
  private static final InetSocketAddress LAST = new InetSocketAddress(CONTACT_POINTS[CONTACT_POINTS.length - 1], 9042);

  public LastNodeFirst(DriverContext context, String profile) {
    super(context, profile);
  }

  @Override
  public Queue<Node> newQueryPlan(Request request, Session session) {
    return super.newQueryPlan(request, session).stream()
        .sorted(Comparator.comparing(node -> !node.getEndPoint().resolve().equals(LAST)))
        .collect(Collectors.toCollection(ConcurrentLinkedQueue::new));
  }
}
