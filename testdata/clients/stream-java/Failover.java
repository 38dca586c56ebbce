import com.rabbitmq.stream.*;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.*;
import java.util.concurrent.atomic.*;

/** Publishes and consumes, and leaves reconnecting and repeating to the client. See ../README.md for its dialogue. */
class Failover extends Fixture {
  static final int WINDOW = 200; // unconfirmed messages
  static final BackOffDelayPolicy SOON = BackOffDelayPolicy.fixed(Duration.ofSeconds(1)); // the default is 5 s

  final Semaphore window = new Semaphore(WINDOW);
  final AtomicLong refused = new AtomicLong();
  long sent = WINDOW;

  Failover(String name, List<String> ports) {
    super(name, environment("rabbitmq-stream", ports)
        .recoveryBackOffDelayPolicy(SOON).topologyUpdateBackOffDelayPolicy(SOON));
  }

  void awaitConfirms(int n) throws InterruptedException {
    expect(window.tryAcquire(n, WAIT.toSeconds(), TimeUnit.SECONDS), true, "confirmed in time");
  }

  void sendWindow(Producer p) throws InterruptedException {
    for (int i = 0; i < WINDOW; i++) {
      awaitConfirms(1);
      until("the producer's recovery", () -> offer(p));
      sent++;
    }
  }

  /** Sends the next message, and returns false if the producer refuses it at once, as it does while it reconnects. */
  boolean offer(Producer p) {
    AtomicBoolean taken = new AtomicBoolean(true);
    p.send(identified(p, sent), status -> {
      if (status.getCode() == Constants.CODE_PRODUCER_NOT_AVAILABLE) {
        taken.set(false);
      } else {
        refused.addAndGet(status.isConfirmed() ? 0 : 1);
        window.release();
      }
    });
    return taken.get();
  }

  /** Offsets may have gaps: in RabbitMQ a stored offset takes one. */
  void expectAll(Inbox inbox) throws InterruptedException {
    for (long i = 0, last = -1; i < sent; ) {
      Delivery d = next(inbox.deliveries);
      if (d.offset() != last) { // a consumer that has reconnected subscribes at its last offset, not after it
        expect(text(d.message()), i++, "message");
      }
      last = d.offset();
    }
  }

  void run() throws Exception {
    publishIdentified("early", 0, WINDOW);
    store("reader", 42);
    Inbox inbox = new Inbox(fromFirst());
    Producer p = producer().name("producer").enqueueTimeout(Duration.ZERO).build();
    FutureTask<byte[]> input = new FutureTask<>(System.in::readAllBytes);
    new Thread(input).start();

    Client.check("confirms", () -> {
      sendWindow(p);
      sendWindow(p);
      System.out.println("publishing");
      while (!input.isDone()) {
        sendWindow(p);
      }
      sendWindow(p);
      awaitConfirms(WINDOW);
      window.release(WINDOW);
      sent -= WINDOW; // once more, for the new leader to drop
      sendWindow(p);
      sendWindow(p);
      awaitConfirms(WINDOW);
      expect(refused, 0, "refused messages");
    });
    Client.check("consumer", () -> expectAll(inbox));
    Client.check("stream", () -> expectAll(new Inbox(fromFirst())));
    Client.check("sequences", () -> {
      expect(sequence("early"), WINDOW - 1, "sequence of an earlier producer");
      expect(p.getLastPublishingId(), sent - 1, "sequence");
    });
    Client.check("stored-offset", () -> expect(stored("reader"), 42, "stored offset"));
  }
}
