import com.rabbitmq.stream.*;
import io.netty.channel.EventLoopGroup;
import io.netty.channel.MultiThreadIoEventLoopGroup;
import io.netty.channel.nio.NioIoHandler;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.BooleanSupplier;
import java.util.stream.LongStream;

/** A stream with connections of its own. */
class Fixture {
  static final Duration WAIT = Duration.ofMinutes(2); // until a message counts as lost
  // An environment that has its own takes two seconds to close.
  static final EventLoopGroup LOOPS = new MultiThreadIoEventLoopGroup(4, NioIoHandler.newFactory());

  final String name;
  Environment env;

  Fixture(String name, EnvironmentBuilder connections) {
    this.name = name;
    env = connections.build();
  }

  static EnvironmentBuilder environment(String scheme, List<String> ports) {
    return Environment.builder().rpcTimeout(WAIT).netty().eventLoopGroup(LOOPS).environmentBuilder()
        .uris(ports.stream().map(port -> scheme + "://guest:guest@" + Client.host + ":" + port + "/%2f").toList());
  }

  static void expect(Object got, Object want, String what) {
    if (!got.toString().equals(want.toString())) {
      throw new AssertionError(String.format("%s: got %.300s, want %.300s", what, got, want));
    }
  }

  static void expectCode(Client.Step step, short code, String what) throws Exception {
    try {
      step.run();
    } catch (StreamException e) {
      // the refusal of a vhost has the code only in its text
      expect(e.getCode() == code || e.getMessage().contains(": " + code + " ("), true, what + " (" + e + ")");
      return;
    }
    throw new AssertionError(what + ": no error");
  }

  static <T> T next(BlockingQueue<T> queue) throws InterruptedException {
    return Objects.requireNonNull(queue.poll(WAIT.toSeconds(), TimeUnit.SECONDS), "nothing came");
  }

  /** Waits for a state that the broker does not announce. */
  static void until(String what, BooleanSupplier reached) throws InterruptedException {
    for (long began = System.nanoTime(); !reached.getAsBoolean(); Thread.sleep(10)) {
      if (System.nanoTime() - began > WAIT.toNanos()) {
        throw new AssertionError("waited in vain for " + what);
      }
    }
  }

  static String text(Message m) {
    return new String(m.getBodyAsBinary());
  }

  static List<String> numbers(long first, long end) {
    return LongStream.range(first, end).mapToObj(Long::toString).toList();
  }

  ProducerBuilder producer() {
    return env.producerBuilder().stream(name).confirmTimeout(WAIT);
  }

  /** Sends the messages, and waits for their confirms. */
  static void send(Producer p, List<Message> messages) throws InterruptedException {
    BlockingQueue<ConfirmationStatus> confirms = new LinkedBlockingQueue<>();
    messages.forEach(m -> p.send(m, confirms::add));
    for (int i = 0; i < messages.size(); i++) {
      expect(next(confirms).getCode(), Constants.RESPONSE_CODE_OK, "confirm");
    }
  }

  static void publish(ProducerBuilder builder, List<String> bodies) throws InterruptedException {
    try (Producer p = builder.build()) {
      send(p, bodies.stream().map(body -> p.messageBuilder().addData(body.getBytes()).build()).toList());
    }
  }

  /** Returns a message whose body is its publishing id. */
  static Message identified(Producer p, long id) {
    return p.messageBuilder().publishingId(id).addData(Long.toString(id).getBytes()).build();
  }

  void publishIdentified(String producer, long first, long end) throws InterruptedException {
    try (Producer p = producer().name(producer).build()) {
      send(p, LongStream.range(first, end).mapToObj(id -> identified(p, id)).toList());
    }
  }

  long sequence(String producer) {
    try (Producer p = producer().name(producer).build()) {
      return p.getLastPublishingId();
    }
  }

  record Delivery(Message message, String stream, long offset) {}

  static class Inbox implements MessageHandler {
    final BlockingQueue<Delivery> deliveries = new LinkedBlockingQueue<>();
    Consumer consumer;

    Inbox(ConsumerBuilder builder) {
      consumer = builder.messageHandler(this).build();
    }

    @Override
    public void handle(Context context, Message message) {
      deliveries.add(new Delivery(message, context.stream(), context.offset()));
    }

    List<String> bodies(int n) throws InterruptedException {
      List<String> bodies = new ArrayList<>();
      while (bodies.size() < n) {
        bodies.add(text(next(deliveries).message));
      }
      return bodies;
    }

    /** Reads the offsets from first to end-1, each of which must have its number as body. */
    void expectNumbers(long first, long end) throws InterruptedException {
      for (long i = first; i < end; i++) {
        Delivery d = next(deliveries);
        expect(List.of(d.offset, text(d.message)), List.of(i, i), "offset and body");
      }
    }
  }

  ConsumerBuilder from(OffsetSpecification offset) {
    return env.consumerBuilder().stream(name).offset(offset);
  }

  ConsumerBuilder fromFirst() {
    return from(OffsetSpecification.first());
  }

  /** Returns the stored offset, or -1. */
  long stored(String consumer) {
    var builder = from(OffsetSpecification.next()).name(consumer).manualTrackingStrategy().builder();
    try (Consumer c = builder.messageHandler((context, message) -> {}).build()) {
      return c.storedOffset();
    } catch (NoOffsetException e) {
      return -1;
    }
  }

  /** Stores an offset, and waits until the broker returns it. */
  void store(String consumer, long offset) throws InterruptedException {
    env.storeOffset(consumer, name, offset);
    until("the stored offset", () -> stored(consumer) == offset);
  }
}
