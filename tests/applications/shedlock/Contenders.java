import com.datastax.oss.driver.api.core.CqlSession;
import com.datastax.oss.driver.api.core.DriverException;
import com.datastax.oss.driver.api.core.servererrors.QueryValidationException;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicIntegerArray;
import java.util.stream.IntStream;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.provider.cassandra.CassandraLockProvider;

/**
 * Eight threads compete for one lock without a break. The program exits with 1 as soon as two of them hold it.
 *
 * <p>Usage: {@code Contenders ADDRESS DIRECTORY PHASE...}. A phase begins when a file with its name appears in the
 * directory. It ends when the lock has been taken 200 more times, and by every thread.
 */
final class Contenders {
  private static final int CONTENDERS = 8;
  private static final int ACQUISITIONS_PER_PHASE = 200;
  private static final int ERRORS_PRINTED_PER_PHASE = 10;
  private static final int NOBODY = -1;

  /** If a request fails, the lock may stay taken for this long. */
  private static final Duration LEASE = Duration.ofSeconds(20);

  private final AtomicInteger holder = new AtomicInteger(NOBODY);
  private final AtomicInteger refusals = new AtomicInteger();
  private final AtomicInteger errors = new AtomicInteger();
  private volatile AtomicIntegerArray acquisitions = new AtomicIntegerArray(CONTENDERS);

  public static void main(String[] arguments) throws Exception {
    Thread.setDefaultUncaughtExceptionHandler(
        (thread, error) -> {
          error.printStackTrace();
          System.exit(1);
        });
    CqlSession session =
        CqlSession.builder()
            .addContactPoint(new InetSocketAddress(arguments[0], 9042))
            .withLocalDatacenter("datacenter1")
            .withKeyspace("shedlock")
            .build();
    Contenders contenders = new Contenders();
    for (int number = 0; number < CONTENDERS; number++) {
      contenders.start(number, new CassandraLockProvider(session));
    }
    for (String phase : List.of(arguments).subList(2, arguments.length)) {
      while (!Files.exists(Path.of(arguments[1], phase))) {
        pause(10);
      }
      contenders.runPhase(phase);
    }
    System.exit(0);
  }

  private void runPhase(String phase) {
    AtomicIntegerArray taken = new AtomicIntegerArray(CONTENDERS);
    acquisitions = taken;
    int[] counts;
    do {
      pause(10);
      counts = IntStream.range(0, CONTENDERS).map(taken::get).toArray();
    } while (IntStream.of(counts).sum() < ACQUISITIONS_PER_PHASE || IntStream.of(counts).anyMatch(count -> count == 0));
    int refused = refusals.getAndSet(0);
    System.out.printf("taken %s, refused %d, driver errors %d%n", Arrays.toString(counts), refused, errors.getAndSet(0));
    if (refused == 0) {
      throw new AssertionError("the threads did not compete");
    }
    System.out.println("finished " + phase);
  }

  private void start(int number, LockProvider provider) {
    Runnable compete =
        () -> {
          while (true) {
            try {
              tryOnce(number, provider);
            } catch (QueryValidationException error) {
              throw error;
            } catch (DriverException error) {
              // Requests that are in flight fail when a node is killed.
              if (errors.incrementAndGet() <= ERRORS_PRINTED_PER_PHASE) {
                System.err.println(error);
              }
            }
            pause(ThreadLocalRandom.current().nextInt(20));
          }
        };
    new Thread(compete).start();
  }

  private void tryOnce(int number, LockProvider provider) {
    AtomicIntegerArray taken = acquisitions;
    Instant asked = Instant.now();
    Optional<SimpleLock> lock = provider.lock(new LockConfiguration(asked, "job", LEASE, Duration.ZERO));
    if (lock.isEmpty()) {
      refusals.incrementAndGet();
      return;
    }
    // A lease that is about to expire protects nothing, and a late unlock would release the next holder's lock.
    if (Instant.now().isAfter(asked.plus(LEASE.dividedBy(2)))) {
      return;
    }
    int other = holder.getAndSet(number);
    if (other != NOBODY) {
      throw new AssertionError("contenders " + other + " and " + number + " both hold the lock");
    }
    pause(10);
    holder.set(NOBODY);
    taken.incrementAndGet(number);
    lock.get().unlock();
  }

  private static void pause(int milliseconds) {
    try {
      Thread.sleep(milliseconds);
    } catch (InterruptedException error) {
      throw new IllegalStateException(error);
    }
  }
}
