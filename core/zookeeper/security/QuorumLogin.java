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
 * Performs the SASL login of a connection to a leader's quorum port, with the class that ZooKeeper's followers use. It runs on
 * the leader's host, and quorum-login.ts relays the bytes between it and the leader.
 * After a change, run: npm run java-classes
 *
 * Arguments: quorum.auth.kerberos.servicePrincipal, the section of the JAAS file, the leader's name.
 * Prints "login=PORT TOKEN", and accepts two connections on that port, each of which must begin with the token. The first one
 * carries the login. The second one receives the outcome: "done", or the exception.
 */
public class QuorumLogin {
  private static final int TIMEOUT_MS = 30_000;

  public static void main(String[] args) throws Exception {
    String principal = args[0];
    String jaasSection = args[1];
    String leaderName = args[2];
    Object learner = createLearner(principal, jaasSection);
    String token = UUID.randomUUID().toString();
    ServerSocket server = new ServerSocket(0, 8, InetAddress.getByName("127.0.0.1"));
    server.setSoTimeout(TIMEOUT_MS);
    System.out.println("login=" + server.getLocalPort() + " " + token);
    String outcome = "done";
    try (Socket toLeader = accept(server, token)) {
      learner.getClass().getMethod("authenticate", Socket.class, String.class).invoke(learner, toLeader, leaderName);
    } catch (ReflectiveOperationException failure) {
      outcome = String.valueOf(failure.getCause());
    }
    try (PrintStream out = new PrintStream(accept(server, token).getOutputStream())) {
      out.print(outcome);
    }
    System.exit(0);
  }

  /** Creates ZooKeeper's authenticator by reflection, so that one class file fits every release. Newer ones have a fourth argument. */
  private static Object createLearner(String principal, String section) throws ReflectiveOperationException {
    Constructor<?> constructor = Class.forName("org.apache.zookeeper.server.quorum.auth.SaslQuorumAuthLearner").getConstructors()[0];
    Object[] arguments = Arrays.copyOf(new Object[] {true, principal, section}, constructor.getParameterCount());
    if (arguments.length > 3) arguments[3] = Class.forName("org.apache.zookeeper.common.QuorumX509Util").getConstructor().newInstance();
    return constructor.newInstance(arguments);
  }

  /** Any user of the host can connect. Only we know the token. */
  private static Socket accept(ServerSocket server, String token) throws IOException {
    Socket socket = server.accept();
    socket.setSoTimeout(TIMEOUT_MS);
    byte[] sent = new byte[token.length()];
    new DataInputStream(socket.getInputStream()).readFully(sent);
    if (!MessageDigest.isEqual(sent, token.getBytes("US-ASCII"))) throw new IOException("somebody else has connected");
    return socket;
  }
}
