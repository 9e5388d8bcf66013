// Tests etcd's Java client, jetcd. Usage: java -cp LIBRARIES Conformance.java HOST:PORT
//
// A watch, a keep-alive stream and ordinary puts share one connection with calls whose deadlines expire while they are
// being sent. gRPC for Java then sends frames in unusual orders, which must not affect the other calls.
// Every expectation must also hold for etcd 3.7, so run a new check against etcd first.
import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MICROSECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.lease.LeaseKeepAliveResponse;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.support.Observers;
import io.grpc.*;
import java.net.SocketAddress;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicInteger;

public class Conformance {
  static final int ROUNDS = 300;
  static final int EXPIRING_CALLS_PER_ROUND = 20;
  static final int TIMEOUT_S = 60;
  static boolean failed = false;

  /** Gives each delete a deadline of at most 3 ms, and records how the calls end. */
  static class Deadlines implements ClientInterceptor {
    final Random random = new Random(1);
    final Set<SocketAddress> connections = ConcurrentHashMap.newKeySet();
    final AtomicInteger expired = new AtomicInteger();

    @Override
    public <Q, R> ClientCall<Q, R> interceptCall(MethodDescriptor<Q, R> method, CallOptions options, Channel next) {
      if (method.getBareMethodName().equals("DeleteRange")) {
        options = options.withDeadlineAfter(1 + random.nextInt(1 + random.nextInt(3000)), MICROSECONDS);
      }
      ClientStreamTracer tracer = new ClientStreamTracer() {
        @Override
        public void streamCreated(Attributes transport, Metadata headers) {
          connections.add(transport.get(Grpc.TRANSPORT_ATTR_LOCAL_ADDR));
        }

        @Override
        public void streamClosed(Status status) {
          expired.addAndGet(status.getCode() == Status.Code.DEADLINE_EXCEEDED ? 1 : 0);
        }
      };
      return next.newCall(method, options.withStreamTracerFactory(new ClientStreamTracer.Factory() {
        @Override
        public ClientStreamTracer newClientStreamTracer(ClientStreamTracer.StreamInfo info, Metadata headers) {
          return tracer;
        }
      }));
    }
  }

  static ByteSequence bytes(String text) {
    return ByteSequence.from(text, UTF_8);
  }

  static <T> T await(Future<T> result) throws Exception {
    return result.get(TIMEOUT_S, SECONDS);
  }

  static void check(String what, Object got, Object wanted) {
    boolean ok = wanted.equals(got);
    failed |= !ok;
    System.out.println(ok ? "ok: " + what : "FAILED: " + what + ": got " + got + ", wanted " + wanted);
  }

  static void run(Client client, Deadlines deadlines) throws Exception {
    var errors = new CopyOnWriteArrayList<Throwable>();
    var events = new LinkedBlockingQueue<Long>();
    var renewals = new LinkedBlockingQueue<LeaseKeepAliveResponse>();
    var key = bytes("java/watched");
    var lease = await(client.getLeaseClient().grant(15));
    client.getLeaseClient().keepAlive(lease.getID(),
        Observers.<LeaseKeepAliveResponse>builder().onNext(renewals::add).onError(errors::add).build());
    client.getWatchClient().watch(key, WatchOption.builder().withRevision(lease.getHeader().getRevision() + 1).build(),
        response -> response.getEvents().forEach(event -> events.add(event.getKeyValue().getModRevision())), errors::add);

    int delivered = 0;
    for (int round = 0; round < ROUNDS; round++) {
      for (int i = 0; i < EXPIRING_CALLS_PER_ROUND; i++) {
        client.getKVClient().delete(bytes("java/absent"));
      }
      var put = await(client.getKVClient().put(key, bytes("v"), PutOption.builder().withLeaseId(lease.getID()).build()));
      delivered += Objects.equals(events.poll(TIMEOUT_S, SECONDS), put.getHeader().getRevision()) ? 1 : 0;
    }
    check("some deadlines expired", deadlines.expired.get() > 0, true);
    check("the watch delivered each put", delivered, ROUNDS);
    renewals.clear();
    check("the lease is still renewed", renewals.poll(TIMEOUT_S, SECONDS).getTTL(), lease.getTTL());

    var lock = await(client.getLockClient().lock(bytes("java/lock"), lease.getID()));
    check("the lock has a key", await(client.getKVClient().get(lock.getKey())).getCount(), 1L);
    var won = await(client.getElectionClient().campaign(bytes("java/election"), lease.getID(), bytes("v")));
    check("the candidate wins", won.getLeader().getLease(), lease.getID());
    check("no stream failed", errors, List.of());
    check("all calls used one connection", deadlines.connections.size(), 1);
  }

  public static void main(String[] arguments) {
    var deadlines = new Deadlines();
    // Retries would hide a lost connection.
    try (Client client = Client.builder().endpoints("http://" + arguments[0]).retryMaxAttempts(0).interceptor(deadlines).build()) {
      run(client, deadlines);
    } catch (Exception error) {
      error.printStackTrace();
      failed = true;
    }
    System.exit(failed ? 1 : 0);
  }
}
