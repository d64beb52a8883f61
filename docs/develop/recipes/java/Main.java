import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import java.io.File;
import java.time.Duration;
import javax.net.ssl.SSLException;

/** The examples of the guides, as one program with a command for each. */
final class Main {
  private static final String USAGE =
      "commands: reload NAME | register NAME INSTANCE ADDRESS | discover NAME | lead NAME HOST";

  static Client connect() throws SSLException {
    String endpoints = System.getenv().getOrDefault("ETCDCTL_ENDPOINTS", "127.0.0.1:2379");
    var builder = Client.builder();
    if (System.getenv("ETCDCTL_CACERT") != null) {
      var ca = new File(System.getenv("ETCDCTL_CACERT"));
      var cert = new File(System.getenv("ETCDCTL_CERT"));
      var key = new File(System.getenv("ETCDCTL_KEY"));
      builder.sslContext(tls -> tls.trustManager(ca).keyManager(cert, key));
    }
    return builder
        .target("ip:///" + endpoints.replaceAll("https?://", ""))
        // Otherwise, reading a prefix fails above 4 MB.
        .maxInboundMessageSize(Integer.MAX_VALUE)
        // Otherwise, calls that we have given up on would pile up while the cluster is down.
        .waitForReady(false)
        // Pings detect a member that has died without closing its connections.
        .keepaliveTime(Duration.ofSeconds(10))
        .keepaliveTimeout(Duration.ofSeconds(3))
        .keepaliveWithoutCalls(false)
        .build();
  }

  public static void main(String[] args) throws InterruptedException, SSLException {
    Client client = connect();
    while (true) {
      try {
        run(client, args);
      } catch (Exception error) {
        System.err.println("starting again: " + error);
      }
      SECONDS.sleep(1);
    }
  }

  private static void run(Client client, String[] args) throws Exception {
    if (args.length == 2 && args[0].equals("reload")) {
      Configuration.reload(client, args[1]);
    } else if (args.length == 4 && args[0].equals("register")) {
      Services.register(client, args[1], args[2], args[3]);
    } else if (args.length == 2 && args[0].equals("discover")) {
      Services.discover(client, args[1]);
    } else if (args.length == 3 && args[0].equals("lead")) {
      Election.lead(client, args[1], args[2]);
    } else {
      System.err.println(USAGE);
      System.exit(1);
    }
  }

  static ByteSequence bytes(String text) {
    return ByteSequence.from(text, UTF_8);
  }
}
