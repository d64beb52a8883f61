import io.netty.util.concurrent.Promise;
import java.io.IOException;
import java.net.URI;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.stream.Collectors;
import mousio.client.retry.RetryWithTimeout;
import mousio.etcd4j.EtcdClient;
import mousio.etcd4j.EtcdSecurityContext;
import mousio.etcd4j.promises.EtcdResponsePromise;
import mousio.etcd4j.requests.EtcdKeyRequest;
import mousio.etcd4j.requests.EtcdRequest;
import mousio.etcd4j.responses.EtcdException;
import mousio.etcd4j.responses.EtcdKeysResponse;
import mousio.etcd4j.responses.EtcdKeysResponse.EtcdNode;
import mousio.etcd4j.transport.EtcdNettyClient;

/**
 * Calls a cluster with etcd4j and prints the results, without indexes and times. The output must be
 * the same for two clusters.
 *
 * <p>Arguments: {@code tour} or {@code member-down}, and the endpoints of three members, separated
 * by commas. {@code member-down} requires that the first member does not run.
 */
public final class Main {
  private static final int TIMEOUT_MS = 20_000;

  private final EtcdClient client;

  private Main(EtcdClient client) {
    this.client = client;
  }

  public static void main(String[] arguments) throws Exception {
    URI[] members =
        Arrays.stream(arguments[1].split(","))
            .map(endpoint -> URI.create("http://" + endpoint))
            .toArray(URI[]::new);
    try (EtcdClient client = new EtcdClient(new WaitingTransport(members))) {
      client.setRetryHandler(new RetryWithTimeout(50, TIMEOUT_MS));
      Main main = new Main(client);
      if (arguments[0].equals("tour")) {
        main.keys();
        main.compareAndSwap();
        main.directories();
        main.changes();
        main.expiry();
        main.cluster();
      } else {
        main.memberDown();
      }
    }
  }

  private void keys() throws Exception {
    show("put", client.put("keys/a", "one & <two>"));
    show("replace", client.put("keys/a", "ü"));
    show("get", client.get("keys/a"));
    show("linearizable get", client.get("keys/a").consistent());
    show("no key", client.get("keys/b"));
    show("put with TTL", client.put("keys/ttl", "x").ttl(600));
    show("delete", client.delete("keys/a"));
    show("delete again", client.delete("keys/a"));
  }

  private void compareAndSwap() throws Exception {
    show("create", client.put("cas", "1").prevExist(false));
    show("create again", client.put("cas", "2").prevExist(false));
    show("by value", client.put("cas", "2").prevValue("1"));
    show("wrong value", client.put("cas", "3").prevValue("1"));
    long index = client.get("cas").send().get().node.modifiedIndex;
    show("by index", client.put("cas", "3").prevIndex(index));
    show("wrong index", client.put("cas", "4").prevIndex(index));
    show("update", client.put("cas", "5").prevExist(true));
    show("delete wrong value", client.delete("cas").prevValue("4"));
    show("delete by value", client.delete("cas").prevValue("5"));
  }

  private void directories() throws Exception {
    show("directory", client.putDir("dir/inner").ttl(600));
    show("key in it", client.put("dir/inner/key", "x"));
    for (String value : List.of("a", "b", "c")) {
      client.post("dir/queue", value).send().get();
    }
    EtcdNode queue = client.getDir("dir/queue").sorted().send().get().node;
    System.out.println(
        "queue: " + queue.nodes.stream().map(one -> one.value).collect(Collectors.toList()));
    show("tree", client.getDir("dir/inner").recursive());
    show("put to a directory", client.put("dir", "x"));
    show("delete of a full directory", client.deleteDir("dir"));
    show("delete recursively", client.deleteDir("dir").recursive());
  }

  private void changes() throws Exception {
    long index = client.put("watched/key", "1").send().get().node.modifiedIndex;
    EtcdKeyRequest watch = client.getDir("watched").recursive().waitForChange(index + 1);
    // The watch needs another thread, because WaitingTransport blocks until the reply.
    Future<EtcdKeysResponse> change = ForkJoinPool.commonPool().submit(() -> watch.send().get());
    // Without this wait, the reply can come from the history of events.
    while (!change.isDone() && client.getStoreStats().watchers() == 0) {
      Thread.sleep(5);
    }
    client.put("watched/key", "2").send().get();
    show("change", change.get());
    client.put("watched/key", "3").send().get();
    show("old change", client.get("watched/key").waitForChange(index + 1));
    List<EtcdKeysResponse> seen = new ArrayList<>();
    for (int number = 0; number < 3; number++) {
      EtcdKeysResponse next = client.get("watched/key").waitForChange(index).send().get();
      seen.add(next);
      index = next.node.modifiedIndex + 1;
    }
    System.out.println(
        "changes: " + seen.stream().map(one -> one.node.value).collect(Collectors.toList()));
    try {
      client.get("never").waitForChange().timeout(200, TimeUnit.MILLISECONDS).send().get();
      System.out.println("no change: a change");
    } catch (TimeoutException error) {
      System.out.println("no change: timeout");
    }
  }

  private void expiry() throws Exception {
    long index = client.put("ttl", "x").ttl(600).send().get().node.modifiedIndex;
    show("refresh", client.refresh("ttl", 1));
    show("expired", client.get("ttl").waitForChange(index + 1));
    show("after that", client.get("ttl"));
  }

  private void cluster() throws Exception {
    System.out.println(
        "members: "
            + client.getMembers().getMembers().stream()
                .map(member -> member.getName())
                .sorted()
                .collect(Collectors.toList()));
    System.out.println("health: " + client.getHealth().getHealth());
    System.out.println("version: " + (client.version().getCluster() != null));
    System.out.println("state: " + client.getSelfStats().getState().startsWith("State"));
    System.out.println("expired keys: " + client.getStoreStats().getExpireCount());
  }

  private void memberDown() throws Exception {
    show("put", client.put("down", "still writable"));
    show("get", client.get("down").consistent());
  }

  /** Sends a request, and prints its result or the error of the cluster. */
  private static void show(String label, EtcdKeyRequest request) throws Exception {
    try {
      show(label, request.send().get());
    } catch (EtcdException error) {
      System.out.println(label + ": error " + error.errorCode + " " + error.etcdMessage);
    }
  }

  private static void show(String label, EtcdKeysResponse response) {
    String previous = response.prevNode == null ? "" : ", before " + describe(response.prevNode);
    System.out.println(label + ": " + response.action + " " + describe(response.node) + previous);
  }

  private static String describe(EtcdNode node) {
    StringBuilder text = new StringBuilder(node.key);
    text.append(node.dir ? "/" : "=" + node.value);
    text.append(node.expiration == null ? "" : " (with a TTL)");
    if (!node.nodes.isEmpty()) {
      text.append(node.nodes.stream().map(Main::describe).collect(Collectors.toList()));
    }
    return text.toString();
  }

  /**
   * A transport whose {@code send} returns only when etcd4j has stored the result.
   *
   * <p>etcd4j stores it in a listener of Netty's promise. If {@code get} is called after that
   * promise is done and before the listener has run, it throws an IOException without a cause.
   */
  private static final class WaitingTransport extends EtcdNettyClient {
    WaitingTransport(URI[] members) {
      super(EtcdSecurityContext.NONE, members);
    }

    @Override
    public <R> EtcdResponsePromise<R> send(EtcdRequest<R> request) throws IOException {
      EtcdResponsePromise<R> result = super.send(request);
      Promise<R> attempt;
      // A retry cancels the promise of the previous attempt.
      do {
        attempt = result.getNettyPromise();
        CompletableFuture<Void> stored = new CompletableFuture<>();
        // Netty calls listeners in the order in which they were added.
        attempt.addListener(done -> stored.complete(null));
        stored.join();
      } while (attempt != result.getNettyPromise());
      return result;
    }
  }
}
