import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;

/**
 * The Java client of RabbitMQ's stream protocol. Usage:
 *
 * <pre>
 * java Client checks PREFIX HOST PORT TLS_PORT AMQP_PORT CA_FILE
 * java Client failover STREAM HOST PORT...
 * </pre>
 */
public class Client {
  static String host;
  static volatile boolean failed;

  interface Step {
    void run() throws Exception;
  }

  static void check(String name, Step step) {
    try {
      step.run();
      System.out.println("ok " + name);
    } catch (Exception | AssertionError e) {
      failed = true;
      e.printStackTrace();
      System.out.println("FAIL " + name + ": " + e);
    }
  }

  public static void main(String[] args) throws Exception {
    Thread.currentThread().setUncaughtExceptionHandler((thread, e) -> { // the client's threads would keep it running
      e.printStackTrace();
      System.exit(1);
    });
    host = args[2];
    List<String> rest = Arrays.asList(args).subList(3, args.length);
    if (args[0].equals("failover")) {
      new Failover(args[1], rest).run();
    } else {
      var threads = Executors.newFixedThreadPool(4);
      Checks.ALL.entrySet().stream().map(c -> CompletableFuture.runAsync(() -> check(c.getKey(), () -> {
        try (Checks checks = new Checks(args[1] + "." + c.getKey(), rest)) {
          c.getValue().run(checks);
        }
      }), threads)).toList().forEach(CompletableFuture::join);
    }
    System.exit(failed ? 1 : 0);
  }
}
