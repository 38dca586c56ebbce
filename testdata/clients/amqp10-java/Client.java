import static com.rabbitmq.client.amqp.ConsumerBuilder.StreamOffsetSpecification.FIRST;
import static com.rabbitmq.client.amqp.Publisher.Status.ACCEPTED;
import static com.rabbitmq.client.amqp.Publisher.Status.REJECTED;
import static com.rabbitmq.client.amqp.Publisher.Status.RELEASED;
import static java.util.concurrent.TimeUnit.SECONDS;

import com.rabbitmq.client.amqp.AmqpException;
import com.rabbitmq.client.amqp.Connection;
import com.rabbitmq.client.amqp.Consumer;
import com.rabbitmq.client.amqp.ConsumerBuilder;
import com.rabbitmq.client.amqp.Environment;
import com.rabbitmq.client.amqp.Management;
import com.rabbitmq.client.amqp.Message;
import com.rabbitmq.client.amqp.Publisher;
import com.rabbitmq.client.amqp.Requester;
import com.rabbitmq.client.amqp.impl.AmqpEnvironmentBuilder;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.UnaryOperator;

/** RabbitMQ's Java client of AMQP 1.0. Usage: java Client URL PREFIX */
public class Client {
  static final long WAIT = 120; // seconds until a message counts as lost

  /** A check declares a queue called name. */
  interface Check {
    void run(Connection connection, Management management, String name) throws Exception;
  }

  record Delivery(Consumer.Context context, Message message) {
    String text() {
      return new String(message.body());
    }
  }

  /** A consumer whose deliveries wait until a check takes them. */
  static class Inbox {
    final BlockingQueue<Delivery> deliveries = new LinkedBlockingQueue<>();
    final Consumer consumer;

    Inbox(ConsumerBuilder builder) {
      consumer = builder.messageHandler((context, message) -> deliveries.add(new Delivery(context, message))).build();
    }

    Delivery next() throws InterruptedException {
      Delivery d = deliveries.poll(WAIT, SECONDS);
      expect(d != null, true, "a message came");
      return d;
    }

    /** Accepts a message for each character of want, which is its body. */
    void accept(String want) throws InterruptedException {
      String got = "";
      while (got.length() < want.length()) {
        Delivery d = next();
        d.context.accept();
        got += d.text();
      }
      expect(got, want, "messages");
    }
  }

  static void expect(Object got, Object want, String what) {
    if (!want.equals(got)) {
      throw new AssertionError(what + ": got " + got + ", want " + want);
    }
  }

  static void fails(Class<? extends Exception> kind, Runnable action) {
    try {
      action.run();
    } catch (AmqpException e) {
      expect(e.getClass(), kind, e.toString());
      return;
    }
    throw new AssertionError("no " + kind.getSimpleName());
  }

  static Publisher.Status publish(Publisher publisher, Message message) throws Exception {
    CompletableFuture<Publisher.Status> outcome = new CompletableFuture<>();
    publisher.publish(message, context -> outcome.complete(context.status()));
    return outcome.get(WAIT, SECONDS);
  }

  /** Sends a message for each character of bodies. */
  static void send(Connection connection, String queue, String bodies) throws Exception {
    try (Publisher publisher = connection.publisherBuilder().queue(queue).build()) {
      for (String body : bodies.split("")) {
        expect(publish(publisher, publisher.message(body.getBytes())), ACCEPTED, "outcome");
      }
    }
  }

  static void declarations(Connection connection, Management management, String name) throws Exception {
    management.exchange(name).type(Management.ExchangeType.HEADERS).declare();
    Management.QueueInfo info = management.queue(name).maxLength(10).quorum().queue().declare();
    expect(List.of(info.type(), info.members()), List.of(Management.QueueType.QUORUM, List.of(info.leader())), "queue");
    fails(AmqpException.class, () -> management.queue(name).classic().queue().declare());
    fails(AmqpException.AmqpEntityDoesNotExistException.class, () -> management.queueInfo(name + ".missing"));
    fails(AmqpException.AmqpEntityDoesNotExistException.class,
        () -> connection.publisherBuilder().exchange(name + ".missing").build());

    for (String colour : List.of("red", "green")) {
      management.binding().sourceExchange(name).destinationQueue(name).argument("colour", colour).bind();
    }
    management.unbind().sourceExchange(name).destinationQueue(name).argument("colour", "red").unbind();
    Publisher publisher = connection.publisherBuilder().exchange(name).build();
    expect(publish(publisher, publisher.message().property("colour", "red")), RELEASED, "unbound");
    expect(publish(publisher, publisher.message().property("colour", "green")), ACCEPTED, "bound");
    expect(management.queuePurge(name).messageCount(), 1L, "purged");
    management.exchangeDelete(name);
  }

  static void outcomes(Connection connection, Management management, String name) throws Exception {
    management.queue(name).maxLength(1).overflowStrategy(Management.OverflowStrategy.REJECT_PUBLISH).declare();
    Publisher publisher = connection.publisherBuilder().build();
    expect(publish(publisher, publisher.message().toAddress().queue(name).message()), ACCEPTED, "first");
    expect(publish(publisher, publisher.message().toAddress().queue(name).message()), REJECTED, "too many");
    Message unroutable = publisher.message().toAddress().exchange("amq.direct").key(name).message();
    expect(publish(publisher, unroutable), RELEASED, "unroutable");
  }

  static void publishConsume(Connection connection, Management management, String name) throws Exception {
    management.queue(name).declare();
    Inbox inbox = new Inbox(connection.consumerBuilder().queue(name).initialCredits(2));
    send(connection, name, "abcdefg");
    inbox.accept("abcdefg");
    inbox.consumer.pause();
    send(connection, name, "hi");
    expect(management.queueInfo(name).messageCount(), 2L, "messages that wait during the pause");
    inbox.consumer.unpause();
    inbox.accept("hi");
  }

  static void settlements(Connection connection, Management management, String name) throws Exception {
    String dead = management.queue().exclusive(true).declare().name();
    management.queue(name).deadLetterExchange("").deadLetterRoutingKey(dead).quorum().queue().declare();
    send(connection, name, "m");
    Inbox inbox = new Inbox(connection.consumerBuilder().queue(name));
    inbox.next().context.requeue();
    Delivery d = inbox.next();
    expect(List.of(d.message.firstAcquirer(), d.message.deliveryCount(), d.message.annotation("x-delivery-count")),
        List.of(false, 0L, 1L), "after released");
    d.context.requeue(Map.of("x-opt-try", 2L), true);
    d = inbox.next();
    expect(List.of(d.message.annotation("x-opt-try"), d.message.deliveryCount()), List.of(2L, 1L), "after modified");
    d.context.discard(Map.of("x-opt-why", "bad"));
    Inbox letters = new Inbox(connection.consumerBuilder().queue(dead).preSettled());
    Message letter = letters.next().message;
    expect(List.of(letter.annotation("x-opt-why"), letter.annotation("x-first-death-queue")), List.of("bad", name),
        "dead letter");

    send(connection, name, "n");
    inbox.next().context.discard();
    expect(letters.next().message.deliveryCount(), 1L, "delivery-count of a rejected message");
  }

  static void streamFilters(Connection connection, Management management, String name) throws Exception {
    management.queue(name).stream().queue().declare();
    Publisher publisher = connection.publisherBuilder().queue(name).build();
    int n = 0;
    for (String colour : List.of("red", "green", "red", "grey")) {
      Message m = publisher.message(("" + n).getBytes()).subject(colour).property("n", n++);
      expect(publish(publisher, m.annotation("x-stream-filter-value", colour)), ACCEPTED, "outcome");
    }
    Map<String, UnaryOperator<ConsumerBuilder.StreamOptions>> cases = Map.of(
        "123", stream -> stream.offset(1),
        "0123", stream -> stream.offset("1h"),
        "13", stream -> stream.offset(FIRST).filterValues("green", "grey"),
        "2", stream -> stream.offset(FIRST).filter().subject("red").property("n", 2L).stream(),
        "03", stream -> stream.offset(FIRST).filter().sql("n IN (0, 3) AND p.subject LIKE '%re_'").stream());
    for (var c : cases.entrySet()) {
      new Inbox(c.getValue().apply(connection.consumerBuilder().queue(name).stream()).builder()).accept(c.getKey());
    }
  }

  static void replyTo(Connection connection, Management management, String name) throws Exception {
    management.queue(name).declare();
    connection.responderBuilder().requestQueue(name)
        .handler((context, request) -> context.message(request.replyTo().getBytes())
            .property("alive", context.isRequesterAlive(request)))
        .build();
    Requester requester = connection.requesterBuilder().requestTimeout(Duration.ofSeconds(WAIT))
        .requestAddress().queue(name).requester().build();
    Message reply = requester.publish(requester.message()).get(WAIT, SECONDS);
    String address = new String(reply.body());
    expect(address.startsWith("/queues/amq.rabbitmq.reply-to."), true, address + " is direct");
    expect(reply.property("alive"), true, "the requester is alive");
  }

  public static void main(String[] args) {
    Map<String, Check> checks = new LinkedHashMap<>();
    checks.put("declarations", Client::declarations);
    checks.put("outcomes", Client::outcomes);
    checks.put("publish-consume", Client::publishConsume);
    checks.put("settlements", Client::settlements);
    checks.put("stream-filters", Client::streamFilters);
    checks.put("reply-to", Client::replyTo);

    Environment environment = new AmqpEnvironmentBuilder().build();
    int failed = 0;
    for (Map.Entry<String, Check> c : checks.entrySet()) {
      String name = args[1] + "." + c.getKey();
      try (Connection connection = environment.connectionBuilder().uri(args[0]).build()) {
        c.getValue().run(connection, connection.management(), name);
        connection.management().queueDelete(name);
        System.out.println("ok " + c.getKey());
      } catch (Throwable e) {
        failed = 1;
        e.printStackTrace();
        System.out.println("FAIL " + c.getKey() + ": " + e);
      }
    }
    System.exit(failed);
  }
}
