import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.*;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.curator.framework.*;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryForever;

/**
 * Usage: Leaders CONNECT_STRING... For each argument, a Curator client with default settings holds a latch and a lock.
 * Each input line is answered, once all clients lead again, with how often each was disconnected since the previous line.
 */
public class Leaders {
  public static void main(String[] args) throws Exception {
    List<Leader> leaders = new ArrayList<>();
    for (String servers : args) leaders.add(new Leader(servers, "/leaders/" + UUID.randomUUID()));
    System.out.println("\"ready\"");
    for (BufferedReader input = new BufferedReader(new InputStreamReader(System.in)); input.readLine() != null; ) {
      List<Integer> counts = new ArrayList<>();
      for (Leader leader : leaders) counts.add(leader.takeDisconnections());
      System.out.println(counts);
    }
    System.exit(0);
  }

  static class Leader {
    final AtomicInteger disconnections = new AtomicInteger();
    final InterProcessMutex lock;
    final LeaderLatch latch;

    Leader(String servers, String path) throws Exception {
      CuratorFramework client = CuratorFrameworkFactory.newClient(servers, new RetryForever(100));
      client.getConnectionStateListenable().addListener((ignored, state) -> {
        if (!state.isConnected()) disconnections.incrementAndGet();
      });
      client.start();
      lock = new InterProcessMutex(client, path + "/lock");
      lock.acquire();
      latch = new LeaderLatch(client, path + "/latch");
      latch.start();
      latch.await();
    }

    int takeDisconnections() throws Exception {
      if (lock.getParticipantNodes().size() != 1) throw new IllegalStateException("the lock is lost");
      if (!latch.await(60, TimeUnit.SECONDS)) throw new IllegalStateException("the leadership is lost");
      return disconnections.getAndSet(0);
    }
  }
}
