import com.rabbitmq.jms.admin.RMQConnectionFactory;
import jakarta.jms.Connection;
import jakarta.jms.DeliveryMode;
import jakarta.jms.Destination;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageProducer;
import jakarta.jms.Queue;
import jakarta.jms.Session;
import jakarta.jms.TextMessage;
import jakarta.jms.Topic;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Enumeration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/**
 * RabbitMQ's JMS client. Usage: java Client URL PREFIX
 *
 * <p>In its last check it prints "publishing" and waits for the end of its input. The broker may be restarted meanwhile.
 */
public class Client {
  static final long WAIT = 120_000; // milliseconds until a message counts as lost
  static final String END = "end"; // the last message; every selector here lets it pass
  static RMQConnectionFactory factory = new RMQConnectionFactory();
  static String prefix;

  interface Check {
    void run(Connection connection, Session session) throws Exception;
  }

  static void expect(Object got, Object want, String what) {
    if (!want.equals(got)) {
      throw new AssertionError(what + ": got " + got + ", want " + want);
    }
  }

  static Message message(Session session, String text, Object... nameValue) throws JMSException {
    Message m = session.createTextMessage(text);
    for (int i = 0; i < nameValue.length; i += 2) {
      m.setObjectProperty((String) nameValue[i], nameValue[i + 1]);
    }
    return m;
  }

  /** Sends messages that have their text as the property "tag" too. */
  static void send(Session session, Destination to, String... texts) throws JMSException {
    MessageProducer producer = session.createProducer(to);
    for (String text : texts) {
      producer.send(message(session, text, "tag", text));
    }
  }

  static String text(Object m) throws JMSException {
    if (m == null) {
      throw new AssertionError("no message came");
    }
    return ((TextMessage) m).getText();
  }

  /** Returns the texts of the messages before END. */
  static String untilEnd(MessageConsumer consumer) throws JMSException {
    List<String> got = new ArrayList<>();
    for (String text; !(text = text(consumer.receive(WAIT))).equals(END); ) {
      got.add(text);
    }
    return String.join(" ", got);
  }

  static void queue(Connection connection, Session session) throws Exception {
    Queue queue = session.createQueue(prefix + ".queue");
    send(session, queue, "a", "b", END);
    expect(untilEnd(session.createConsumer(queue)), "a b", "messages");
  }

  static void browser(Connection connection, Session session) throws Exception {
    Queue queue = session.createQueue(prefix + ".browser");
    Session transacted = connection.createSession(true, Session.SESSION_TRANSACTED);
    send(transacted, queue, "lost");
    transacted.rollback();
    send(transacted, queue, "a", "b", END);
    transacted.commit();
    List<String> got = new ArrayList<>();
    Enumeration<?> browsed = session.createBrowser(queue, "tag <> 'a'").getEnumeration();
    for (Object m : Collections.list(browsed)) {
      got.add(text(m));
    }
    expect(got, List.of("b", END), "browsed");
    expect(untilEnd(session.createConsumer(queue)), "a b", "left");
  }

  static void requestReply(Connection connection, Session session) throws Exception {
    Queue requests = session.createTemporaryQueue(), replies = session.createTemporaryQueue();
    Message request = message(session, "question");
    request.setJMSReplyTo(replies);
    session.createProducer(requests).send(request);
    send(session, session.createConsumer(requests).receive(WAIT).getJMSReplyTo(), "answer");
    expect(text(session.createConsumer(replies).receive(WAIT)), "answer", "reply");
  }

  static void topic(Connection connection, Session session) throws Exception {
    Topic topic = session.createTopic(prefix + ".topic");
    MessageConsumer all = session.createConsumer(topic);
    BlockingQueue<Message> heard = new LinkedBlockingQueue<>();
    connection.createSession().createConsumer(topic, "tag = 'b'").setMessageListener(heard::add);
    send(session, topic, "a", "b", END);
    expect(untilEnd(all), "a b", "without a selector");
    expect(text(heard.poll(WAIT, TimeUnit.MILLISECONDS)), "b", "listener");
  }

  /** Each row has a selector and the messages that it lets pass. Together they have every form of the client's terms. */
  static final String[][] SELECTORS = {
    {"colour = 'red' AND size > 3", "a"},
    {"colour <> 'red'", "b"},
    {"NOT colour = 'red'", "b"},
    {"colour IN ('blue', 'green')", "b"},
    {"colour NOT IN ('blue')", "a"},
    {"colour LIKE 'r_d%'", "a"},
    {"colour NOT LIKE 'r%'", "b"},
    {"note LIKE '5!%%' ESCAPE '!'", "a"},
    {"note = '5% \"off\" \\ it''s'", "a"},
    {"colour IS NULL", "c"},
    {"colour IS NOT NULL", "a b"},
    {"size BETWEEN 2 AND 5", "a b"},
    {"size NOT BETWEEN 2 AND 4", "a c"},
    {"size <= 2 OR size >= 256", "b c"},
    {"-size + 2 * 3 < +1.5", "a c"},
    {"size / 2 = 2.5 OR size - 1 = 1", "a b"},
    {"weight > 1E3", "b"},
    {"express", "a"},
    {"express = FALSE", "b"},
    {"shop.id = 7", "c"},
    {"JMSPriority > 4", "b"},
    {"JMSDeliveryMode = 'NON_PERSISTENT'", "b"},
    {"JMSType = 'order' AND JMSCorrelationID = 'job'", "c"},
    {"JMSMessageID LIKE 'ID:%' AND JMSTimestamp > 1700000000000", "a b c"},
  };

  static void selectors(Connection connection, Session session) throws Exception {
    Topic topic = session.createTopic(prefix + ".selectors");
    List<MessageConsumer> consumers = new ArrayList<>();
    for (String[] row : SELECTORS) {
      consumers.add(session.createConsumer(topic, "tag = 'end' OR (" + row[0] + ")"));
    }
    MessageProducer producer = session.createProducer(topic);
    producer.send(message(session, "a", "colour", "red", "size", 5, "express", true, "note", "5% \"off\" \\ it's"));
    Message b = message(session, "b", "colour", "blue", "size", (short) 2, "express", false, "weight", 1000.5);
    producer.send(b, DeliveryMode.NON_PERSISTENT, 9, 0);
    Message c = message(session, "c", "size", 5_000_000_000L, "shop.id", (byte) 7);
    c.setJMSType("order");
    c.setJMSCorrelationID("job");
    producer.send(c);
    send(session, topic, END);
    List<String> wrong = new ArrayList<>();
    for (int i = 0; i < SELECTORS.length; i++) {
      String got = untilEnd(consumers.get(i));
      if (!got.equals(SELECTORS[i][1])) {
        wrong.add(SELECTORS[i][0] + " passes [" + got + "]");
      }
    }
    expect(wrong, List.of(), "wrong answers");
  }

  static void shared(Connection connection, Session session) throws Exception {
    Topic topic = session.createTopic(prefix + ".shared");
    MessageConsumer first = session.createSharedConsumer(topic, prefix + ".group", "tag <> 'b'");
    MessageConsumer second = session.createSharedConsumer(topic, prefix + ".group", "tag <> 'b'");
    send(session, topic, "a", "b", "c");
    expect(text(first.receive(WAIT)) + text(second.receive(WAIT)), "ac", "messages");
  }

  static void durable(Connection connection, Session session) throws Exception {
    String name = prefix + ".subscription", selector = "tag IN ('a', 'c', 'end')";
    Topic topic = session.createTopic(prefix + ".durable");
    session.createDurableSubscriber(topic, name, selector, false).close();
    Session transacted = connection.createSession(true, Session.SESSION_TRANSACTED);
    send(transacted, topic, "a", "b");
    transacted.commit();
    connection.close();

    System.out.println("publishing");
    System.in.readAllBytes();

    try (Connection again = factory.createConnection()) {
      again.start();
      session = again.createSession();
      send(session, topic, "c", "d", END); // before the subscriber is back, so by the stored bindings
      MessageConsumer subscriber = session.createDurableSubscriber(topic, name, selector, false);
      expect(untilEnd(subscriber), "a c", "messages");
      subscriber.close();
      session.unsubscribe(name);
    }
  }

  public static void main(String[] args) throws Exception {
    factory.setUri(args[0]);
    prefix = args[1];
    Map<String, Check> checks = new LinkedHashMap<>();
    checks.put("queue", Client::queue);
    checks.put("browser", Client::browser);
    checks.put("request-reply", Client::requestReply);
    checks.put("topic", Client::topic);
    checks.put("selectors", Client::selectors);
    checks.put("shared", Client::shared);
    checks.put("durable", Client::durable);

    int failed = 0;
    for (Map.Entry<String, Check> c : checks.entrySet()) {
      try (Connection connection = factory.createConnection()) {
        connection.start();
        c.getValue().run(connection, connection.createSession());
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
