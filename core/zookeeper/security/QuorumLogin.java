import java.io.DataInputStream;
import java.io.IOException;
import java.io.PrintStream;
import java.lang.reflect.Constructor;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.security.MessageDigest;
import java.util.Arrays;
import java.util.UUID;

/**
 * Logs a connection in to a leader, with ZooKeeper's own class for that. See quorum-login.ts.
 * After a change, run: npm run quorum-login
 *
 * Arguments: quorum.auth.kerberos.servicePrincipal, the section of the JAAS file, the leader's name.
 * Prints "login=PORT TOKEN". The first connection that sends the token is logged in, and the second one reads the outcome.
 */
public class QuorumLogin {
  private static final int PATIENCE_MS = 30_000;

  public static void main(String[] args) throws Exception {
    Object learner = learner(args[0], args[1]);
    String token = UUID.randomUUID().toString();
    ServerSocket server = new ServerSocket(0, 8, InetAddress.getByName("127.0.0.1"));
    server.setSoTimeout(PATIENCE_MS);
    System.out.println("login=" + server.getLocalPort() + " " + token);
    String outcome = "done";
    try (Socket toLeader = accept(server, token)) {
      learner.getClass().getMethod("authenticate", Socket.class, String.class).invoke(learner, toLeader, args[2]);
    } catch (ReflectiveOperationException failure) {
      outcome = String.valueOf(failure.getCause());
    }
    try (PrintStream out = new PrintStream(accept(server, token).getOutputStream())) {
      out.print(outcome);
    }
    System.exit(0);
  }

  /** By reflection, so that one class file fits every release. Newer ones have a fourth argument. */
  private static Object learner(String principal, String section) throws ReflectiveOperationException {
    Constructor<?> make = Class.forName("org.apache.zookeeper.server.quorum.auth.SaslQuorumAuthLearner").getConstructors()[0];
    Object[] given = Arrays.copyOf(new Object[] {true, principal, section}, make.getParameterCount());
    if (given.length > 3) given[3] = Class.forName("org.apache.zookeeper.common.QuorumX509Util").getConstructor().newInstance();
    return make.newInstance(given);
  }

  /** Any user of the host can connect. Only we know the token. */
  private static Socket accept(ServerSocket server, String token) throws IOException {
    Socket socket = server.accept();
    socket.setSoTimeout(PATIENCE_MS);
    byte[] sent = new byte[token.length()];
    new DataInputStream(socket.getInputStream()).readFully(sent);
    if (!MessageDigest.isEqual(sent, token.getBytes("US-ASCII"))) throw new IOException("somebody else has connected");
    return socket;
  }
}
