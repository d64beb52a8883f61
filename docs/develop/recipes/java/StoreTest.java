import static java.util.concurrent.TimeUnit.SECONDS;

import io.etcd.jetcd.Client;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeoutException;

/** A test against the cluster of `pintle dev`. See ../../testing.md. */
final class StoreTest {
  void main() throws Exception {
    try (Client client = Main.connect()) {
      var key = Main.bytes("config/web/port");
      var found = client.getKVClient().get(key).get(30, SECONDS).getKvs();
      assert found.getFirst().getValue().equals(Main.bytes("8080"));

      long leader = Long.parseLong(System.getenv("PINTLE_LEADER_PID"));
      ProcessHandle.of(leader).orElseThrow().destroyForcibly();
      for (int attempt = 0; attempt < 100; attempt++) {
        try {
          client.getKVClient().put(key, Main.bytes("9090")).get(3, SECONDS);
          return;
        } catch (ExecutionException | TimeoutException _) {
          Thread.sleep(100);
        }
      }
      throw new AssertionError("no write has succeeded");
    }
  }
}
