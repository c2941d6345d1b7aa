import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.*;
import org.apache.curator.framework.*;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryForever;
import org.apache.curator.x.discovery.*;
import org.apache.zookeeper.ZooKeeper;

/**
 * Usage: AbruptRecipes ZOOKEEPER. Clients take Curator's locks, stand for election and register services, and then vanish
 * without releasing anything. One resident client keeps a lock, a leadership and a registration throughout.
 *
 * Each input line is answered with a line of JSON: `start` lets the clients come and go, `count` reports how many have
 * gone, `pause` waits until none is left and reports the resident's session, and `end` reports the faults.
 */
public class AbruptRecipes {
  static final int THREADS = 3;
  static final Set<String> faults = ConcurrentHashMap.newKeySet();
  static final Set<String> acknowledged = ConcurrentHashMap.newKeySet();
  static final AtomicInteger visits = new AtomicInteger();
  static final AtomicInteger disconnections = new AtomicInteger();
  static volatile boolean isPaused;

  public static void main(String[] args) throws Exception {
    CuratorFramework resident = connect(args[0], 40_000);
    resident.getConnectionStateListenable().addListener((ignored, state) -> {
      if (!state.isConnected()) disconnections.incrementAndGet();
    });
    long session = getHandle(resident).getSessionId();
    new InterProcessMutex(resident, "/curator/locks/resident").acquire();
    LeaderLatch latch = new LeaderLatch(resident, "/curator/elections/resident");
    latch.start();
    latch.await();
    // Not started, or it would register again when it reconnects, and change the tree that is to be compared.
    ServiceDiscovery<Void> discovery = register(resident, "resident");
    List<Thread> threads = new ArrayList<>();
    System.out.println("\"ready\"");

    BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = input.readLine()) != null; ) {
      if (line.equals("start")) {
        isPaused = false;
        for (int index = 0; index < THREADS; index++) threads.add(startVisitors(args[0]));
      } else if (!line.equals("count")) {
        isPaused = true;
        for (Thread thread : threads) thread.join();
      }
      if (line.equals("end")) {
        if (getHandle(resident).getSessionId() != session) faults.add("the resident has another session");
        if (!latch.await(30, TimeUnit.SECONDS)) faults.add("the resident no longer leads");
        if (discovery.queryForInstances("resident").size() != 1) faults.add("the resident is not registered");
        try (CuratorFramework rival = connect(args[0], 40_000)) {
          if (new InterProcessMutex(rival, "/curator/locks/resident").acquire(1, TimeUnit.SECONDS))
            faults.add("the resident's lock is free");
        }
        for (String path : acknowledged)
          if (resident.checkExists().forPath(path) == null) faults.add(path + " is lost");
      }
      List<String> quoted = faults.stream().map(fault -> '"' + fault.replace('"', '\'') + '"').toList();
      System.out.printf("{\"done\":%d,\"session\":\"%x\",\"disconnections\":%d,\"faults\":%s}%n",
          visits.get(), session, disconnections.get(), quoted);
    }
    System.exit(0);
  }

  static Thread startVisitors(String servers) {
    Thread thread = new Thread(() -> {
      try {
        while (!isPaused) visit(servers);
      } catch (Exception failure) {
        faults.add(failure.toString());
      }
    });
    thread.start();
    return thread;
  }

  /** The paths are few, so that their containers are often deleted and created again. */
  static void visit(String servers) throws Exception {
    Random random = ThreadLocalRandom.current();
    try (CuratorFramework client = connect(servers, 4_000)) {
      new LeaderLatch(client, "/curator/elections/" + random.nextInt(8)).start();
      register(client, "service-" + random.nextInt(8)).start();
      if (new InterProcessMutex(client, "/curator/locks/" + random.nextInt(8)).acquire(200, TimeUnit.MILLISECONDS))
        acknowledged.add(client.create().idempotent().creatingParentsIfNeeded().forPath("/curator/work/" + UUID.randomUUID()));
      // This ends the client without telling the server, as a crash does, so the session has to expire.
      if (random.nextInt(3) == 0) getHandle(client).getTestable().injectSessionExpiration();
    }
    visits.incrementAndGet();
  }

  static ServiceDiscovery<Void> register(CuratorFramework client, String name) throws Exception {
    ServiceDiscovery<Void> discovery =
        ServiceDiscoveryBuilder.builder(Void.class).client(client).basePath("/curator/services").build();
    discovery.registerService(ServiceInstance.<Void>builder().name(name).address("192.0.2.1").port(80).build());
    return discovery;
  }

  static CuratorFramework connect(String servers, int sessionTimeoutMs) throws Exception {
    CuratorFramework client = CuratorFrameworkFactory.builder().connectString(servers).ensembleTracker(false)
        .sessionTimeoutMs(sessionTimeoutMs).retryPolicy(new RetryForever(100)).build();
    client.start();
    client.blockUntilConnected();
    return client;
  }

  static ZooKeeper getHandle(CuratorFramework client) throws Exception {
    return client.getZookeeperClient().getZooKeeper();
  }
}
