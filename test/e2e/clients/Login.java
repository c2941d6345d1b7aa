import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.Collectors;
import org.apache.zookeeper.*;
import org.apache.zookeeper.client.ZKClientConfig;
import org.apache.zookeeper.data.Stat;

/**
 * Usage: Login SERVERS CLIENT_CFG. An authenticated Java client that never opens a second session, and keeps creating
 * znodes that only its identity may read. For each input line, it writes once more, checks that all its znodes exist,
 * and reports in JSON.
 */
public class Login {
  static final List<String> faults = new CopyOnWriteArrayList<>();
  static final List<String> acknowledged = new CopyOnWriteArrayList<>();
  static ZooKeeper zk;

  interface Call<T> { T call() throws Exception; }

  static <T> T retryOnConnectionLoss(Call<T> call) throws Exception {
    for (;;) {
      try {
        return call.call();
      } catch (KeeperException.ConnectionLossException lost) {
        Thread.sleep(50);
      }
    }
  }

  static void createPrivateZnode() throws Exception {
    acknowledged.add(retryOnConnectionLoss(() -> zk.create("/private/", new byte[1], ZooDefs.Ids.CREATOR_ALL_ACL, CreateMode.PERSISTENT_SEQUENTIAL)));
  }

  public static void main(String[] args) throws Exception {
    Watcher watcher = event -> {
      if (List.of("AuthFailed", "Expired").contains(event.getState().name())) faults.add(event.getState().name());
    };
    zk = new ZooKeeper(args[0], 40_000, watcher, new ZKClientConfig(args[1]));
    if (retryOnConnectionLoss(() -> zk.exists("/private", false)) == null) zk.create("/private", null, ZooDefs.Ids.CREATOR_ALL_ACL, CreateMode.PERSISTENT);
    String held = zk.create("/private/held-", null, ZooDefs.Ids.CREATOR_ALL_ACL, CreateMode.EPHEMERAL_SEQUENTIAL);
    Thread writer = new Thread(() -> {
      try {
        for (;; Thread.sleep(200)) createPrivateZnode();
      } catch (Exception failure) {
        faults.add(failure.getClass().getSimpleName());
      }
    });
    writer.setDaemon(true);
    writer.start();
    System.out.println("{}");
    for (BufferedReader in = new BufferedReader(new InputStreamReader(System.in)); in.readLine() != null;) {
      createPrivateZnode();
      List<String> wanted = List.copyOf(acknowledged);
      List<String> there = retryOnConnectionLoss(() -> zk.getChildren("/private", false));
      for (String path : wanted) if (!there.contains(path.substring("/private/".length()))) faults.add("lost " + path);
      if (retryOnConnectionLoss(() -> zk.exists(held, false)) == null) faults.add("lost " + held);
      String identity = retryOnConnectionLoss(() -> zk.getACL(wanted.get(wanted.size() - 1), new Stat())).get(0).getId().toString().trim();
      String quoted = faults.stream().map(fault -> '"' + fault + '"').collect(Collectors.joining(","));
      System.out.printf("{\"done\":%d,\"faults\":[%s],\"identity\":\"%s\"}%n", wanted.size(), quoted, identity);
    }
    zk.close();
  }
}
