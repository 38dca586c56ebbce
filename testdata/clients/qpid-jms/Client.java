import jakarta.jms.Connection;
import jakarta.jms.DeliveryMode;
import jakarta.jms.Destination;
import jakarta.jms.InvalidClientIDException;
import jakarta.jms.InvalidDestinationException;
import jakarta.jms.JMSException;
import jakarta.jms.MapMessage;
import jakarta.jms.Message;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageProducer;
import jakarta.jms.Queue;
import jakarta.jms.Session;
import jakarta.jms.TemporaryQueue;
import jakarta.jms.TemporaryTopic;
import jakarta.jms.Topic;
import jakarta.jms.TransactionRolledBackException;
import java.net.URI;
import java.util.ArrayList;
import java.util.Enumeration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import org.apache.qpid.jms.JmsConnectionFactory;

/**
 * Apache Qpid's JMS client, which speaks AMQP 1.0. Usage: java Client URL PREFIX
 *
 * <p>In its last check it prints "publishing" and waits for the end of its input. The broker may be restarted meanwhile.
 */
public class Client {
  static final long WAIT = 120_000; // milliseconds until a message counts as lost
  static final String END = "end"; // the last message; every selector here lets it pass
  static String url, user, password;

  /** A check may use name for destinations, subscriptions and client ids. */
  interface Check {
    void run(Connection connection, Session session, String name) throws Exception;
  }

  static void expect(Object got, Object want, String what) {
    if (!want.equals(got)) {
      throw new AssertionError(what + ": got " + got + ", want " + want);
    }
  }

  static void fails(Class<? extends JMSException> kind, Callable<?> action) throws Exception {
    try {
      action.call();
    } catch (JMSException e) {
      expect(kind.isInstance(e), true, e + " is a " + kind.getSimpleName());
      return;
    }
    throw new AssertionError("no " + kind.getSimpleName());
  }

  static Connection connect(String address) throws JMSException {
    Connection connection = new JmsConnectionFactory(user, password, address).createConnection();
    connection.start();
    return connection;
  }

  static Connection connectAs(String clientId) throws JMSException {
    return connect(url + "?jms.clientID=" + clientId);
  }

  /** Returns a message that has its text as the property "tag" too. */
  static Message message(Session session, String text) throws JMSException {
    Message m = session.createTextMessage(text);
    m.setStringProperty("tag", text);
    return m;
  }

  static void send(Session session, Destination to, String... texts) throws JMSException {
    try (MessageProducer producer = session.createProducer(to)) {
      for (String text : texts) {
        producer.send(message(session, text));
      }
    }
  }

  static Message next(MessageConsumer consumer) throws JMSException {
    Message m = consumer.receive(WAIT);
    expect(m != null, true, "a message came");
    return m;
  }

  static String text(Message m) throws JMSException {
    return m.getBody(String.class);
  }

  /** Returns the texts of the messages before END. */
  static String untilEnd(MessageConsumer consumer) throws JMSException {
    List<String> got = new ArrayList<>();
    for (String text; !(text = text(next(consumer))).equals(END); ) {
      got.add(text);
    }
    return String.join(" ", got);
  }

  static String browse(Session session, Queue queue, String selector) throws JMSException {
    List<String> got = new ArrayList<>();
    for (Enumeration<?> all = session.createBrowser(queue, selector).getEnumeration(); all.hasMoreElements(); ) {
      got.add(text((Message) all.nextElement()));
    }
    return String.join(" ", got);
  }

  /** Returns the text of the next message, and the number of its delivery. */
  static String counted(MessageConsumer consumer) throws JMSException {
    Message m = next(consumer);
    int count = m.getIntProperty("JMSXDeliveryCount");
    expect(m.getJMSRedelivered(), count > 1, "JMSRedelivered");
    return text(m) + count;
  }

  static void queue(Connection connection, Session session, String name) throws Exception {
    Queue queue = session.createQueue(name);
    MessageProducer anonymous = session.createProducer(null);
    MapMessage map = session.createMapMessage();
    map.setShort("n", (short) 7);
    map.setJMSType("order");
    anonymous.send(queue, map);
    anonymous.send(queue, message(session, "urgent"), DeliveryMode.PERSISTENT, 9, 0);
    MessageConsumer consumer = session.createConsumer(queue);
    expect(text(next(consumer)), "urgent", "the message with the higher priority");
    MapMessage got = (MapMessage) next(consumer);
    expect(List.of(got.getObject("n"), got.getJMSType(), got.getJMSMessageID(), got.getJMSDestination()),
        List.of((short) 7, "order", map.getJMSMessageID(), queue), "map message");
    expect(consumer.receiveNoWait() == null, true, "the queue is empty");
  }

  static void topic(Connection connection, Session session, String name) throws Exception {
    Topic news = session.createTopic(name + ".eu.news");
    send(session, news, "before");
    List<MessageConsumer> subscribers = new ArrayList<>();
    for (String pattern : List.of(".eu.news", ".*.news", ".#")) {
      subscribers.add(session.createConsumer(session.createTopic(name + pattern)));
    }
    send(session, news, "a");
    send(session, session.createTopic(name + ".us.news"), "b");
    send(session, session.createTopic(name + ".us"), "c");
    send(session, news, END);
    for (String want : List.of("a", "a b", "a b c")) {
      expect(untilEnd(subscribers.remove(0)), want, "messages");
    }
  }

  static void temporary(Connection connection, Session session, String name) throws Exception {
    TemporaryQueue queue = session.createTemporaryQueue();
    TemporaryTopic topic = session.createTemporaryTopic();
    Queue requests = session.createQueue(name);
    try (Connection other = connect(url)) {
      Session responder = other.createSession();
      MessageConsumer incoming = responder.createConsumer(requests);
      for (Destination replies : List.of(queue, topic)) {
        MessageConsumer consumer = session.createConsumer(replies);
        Message request = message(session, "ping");
        request.setJMSReplyTo(replies);
        session.createProducer(requests).send(request);
        Destination replyTo = next(incoming).getJMSReplyTo();
        send(responder, replyTo, "pong");
        expect(text(next(consumer)), "pong", "reply");
        consumer.close();
        if (replies == queue) {
          queue.delete();
        } else {
          topic.delete();
        }
        fails(InvalidDestinationException.class, () -> responder.createProducer(replyTo));
      }
    }
  }

  static void clientId(Connection connection, Session session, String name) throws Exception {
    try (Connection first = connectAs(name)) {
      fails(InvalidClientIDException.class, () -> connectAs(name));
    }
    connectAs(name).close();
  }

  static void selectors(Connection connection, Session session, String name) throws Exception {
    Queue queue = session.createQueue(name);
    Topic topic = session.createTopic(name);
    String selector = "tag IN ('b', 'end') AND JMSPriority = 4 AND JMSDeliveryMode = 'PERSISTENT'";
    for (Destination destination : List.of(queue, topic)) {
      MessageConsumer consumer = session.createConsumer(destination, selector);
      send(session, destination, "a", "b", "c", END);
      expect(untilEnd(consumer), "b", "selected from " + destination.getClass().getSimpleName());
      consumer.close();
    }
    send(session, queue, END);
    expect(untilEnd(session.createConsumer(queue)), "a c", "left in the queue");
  }

  static void noLocal(Connection connection, Session session, String name) throws Exception {
    Topic topic = session.createTopic(name);
    MessageConsumer foreign = session.createConsumer(topic, null, true), all = session.createConsumer(topic);
    send(session, topic, "own");
    try (Connection other = connect(url)) {
      send(other.createSession(), topic, "other", END);
    }
    expect(List.of(untilEnd(foreign), untilEnd(all)), List.of("other", "own other"), "messages");
  }

  static void browser(Connection connection, Session session, String name) throws Exception {
    Queue queue = session.createQueue(name);
    send(session, queue, "a", "b", "c");
    expect(List.of(browse(session, queue, null), browse(session, queue, "tag <> 'b'")), List.of("a b c", "a c"), "seen");
    MessageConsumer consumer = session.createConsumer(queue);
    expect(counted(consumer) + counted(consumer) + counted(consumer), "a1b1c1", "deliveries");
  }

  static void shared(Connection connection, Session session, String name) throws Exception {
    Topic topic = session.createTopic(name);
    try (Connection other = connect(url + "?jms.prefetchPolicy.all=0")) {
      Session pulling = other.createSession();
      MessageConsumer first = pulling.createSharedConsumer(topic, name);
      MessageConsumer second = pulling.createSharedConsumer(topic, name);
      session.createSharedDurableConsumer(topic, name).close();
      send(session, topic, "a", "b", "c", END);
      expect(List.of(text(next(first)), text(next(second)), untilEnd(first)), List.of("a", "b", "c"), "shares");
      try (MessageConsumer durable = pulling.createSharedDurableConsumer(topic, name)) {
        expect(untilEnd(durable), "a b c", "the durable subscription of another connection");
      }
      pulling.unsubscribe(name);
    }
  }

  static void delay(Connection connection, Session session, String name) throws Exception {
    for (Destination destination : List.of(session.createQueue(name), session.createTopic(name))) {
      MessageConsumer consumer = session.createConsumer(destination);
      MessageProducer producer = session.createProducer(destination);
      producer.setDeliveryDelay(3_600_000);
      producer.send(message(session, "in an hour"));
      producer.setDeliveryDelay(100);
      producer.send(message(session, "soon"));
      expect(text(next(consumer)), "soon", "the first message that is due");
    }
  }

  static void groups(Connection connection, Session session, String name) throws Exception {
    Queue queue = session.createQueue(name);
    MessageProducer producer = session.createProducer(queue);
    for (String text : List.of("a1", "a2", "b1")) {
      Message m = message(session, text);
      m.setStringProperty("JMSXGroupID", text.substring(0, 1));
      producer.send(m);
    }
    try (Connection other = connect(url + "?jms.prefetchPolicy.all=0")) {
      MessageConsumer first = other.createSession(Session.CLIENT_ACKNOWLEDGE).createConsumer(queue);
      MessageConsumer second = other.createSession().createConsumer(queue);
      Message held = next(first);
      expect(List.of(text(held), text(next(second))), List.of("a1", "b1"), "while a1 is unacknowledged");
      expect(text(next(first)), "a2", "the consumer that has a1");
    }
  }

  static void redelivery(Connection connection, Session session, String name) throws Exception {
    Queue queue = session.createQueue(name);
    send(session, queue, "seen", "prefetched");
    for (String want : List.of("seen1", "seen2")) {
      try (Session failing = connection.createSession(Session.CLIENT_ACKNOWLEDGE)) {
        expect(counted(failing.createConsumer(queue)), want, "delivery");
      }
    }
    MessageConsumer consumer = session.createConsumer(queue);
    expect(List.of(counted(consumer), counted(consumer)), List.of("seen3", "prefetched1"), "deliveries");
  }

  static void transactions(Connection connection, Session session, String name) throws Exception {
    Queue in = session.createQueue(name), left = session.createQueue(name + ".l"), right = session.createQueue(name + ".r");
    send(session, in, "m");
    Session transacted = connection.createSession(Session.SESSION_TRANSACTED);
    MessageConsumer consumer = transacted.createConsumer(in);
    for (String delivery : List.of("m1", "m2")) {
      expect(counted(consumer), delivery, "delivery");
      send(transacted, left, delivery);
      send(transacted, right, delivery);
      expect(browse(session, left, null) + browse(session, right, null), "", "visible before the commit");
      if (delivery.equals("m1")) {
        transacted.rollback();
      } else {
        transacted.commit();
      }
    }
    transacted.close();
    for (Queue queue : List.of(in, left, right)) {
      MessageConsumer reader = session.createConsumer(queue);
      if (queue != in) {
        expect(text(next(reader)), "m2", queue.getQueueName());
      }
      send(session, queue, END);
      expect(untilEnd(reader), "", "left in " + queue.getQueueName());
    }

    TemporaryQueue gone = session.createTemporaryQueue();
    try (Connection other = connect(url)) {
      Session refused = other.createSession(Session.SESSION_TRANSACTED);
      MessageProducer producer = refused.createProducer(null);
      gone.delete();
      producer.send(session.createQueue(gone.getQueueName()), message(refused, "m"));
      fails(TransactionRolledBackException.class, () -> {
        refused.commit();
        return null;
      });
    }
  }

  static void durable(Connection connection, Session session, String name) throws Exception {
    Topic topic = session.createTopic(name);
    String selector = "tag <> 'b'";
    try (Connection subscriber = connectAs(name)) {
      subscriber.createSession().createDurableSubscriber(topic, "s", selector, false);
    }
    Session transacted = connection.createSession(Session.SESSION_TRANSACTED);
    send(transacted, topic, "a", "b");
    transacted.commit();
    connection.close();

    try (Connection again = connect("failover:(" + url + ")?jms.clientID=" + name)) {
      session = again.createSession();
      System.out.println("publishing");
      System.in.readAllBytes();

      send(session, topic, "c", "b", END); // before the subscriber is back, so by the stored binding
      try (MessageConsumer subscriber = session.createDurableSubscriber(topic, "s", selector, false)) {
        expect(untilEnd(subscriber), "a c", "messages");
      }
      Session last = session;
      last.unsubscribe("s");
      fails(InvalidDestinationException.class, () -> {
        last.unsubscribe("s");
        return null;
      });
    }
  }

  public static void main(String[] args) throws Exception {
    URI uri = new URI(args[0]);
    url = "amqp://" + uri.getHost() + ":" + uri.getPort(); // qpid-jms takes neither a user nor a path in its URL
    user = uri.getUserInfo().split(":")[0];
    password = uri.getUserInfo().split(":")[1];
    Map<String, Check> checks = new LinkedHashMap<>();
    checks.put("queue", Client::queue);
    checks.put("topic", Client::topic);
    checks.put("temporary", Client::temporary);
    checks.put("client-id", Client::clientId);
    checks.put("selectors", Client::selectors);
    checks.put("no-local", Client::noLocal);
    checks.put("browser", Client::browser);
    checks.put("shared", Client::shared);
    checks.put("delay", Client::delay);
    checks.put("groups", Client::groups);
    checks.put("redelivery", Client::redelivery);
    checks.put("transactions", Client::transactions);
    checks.put("durable", Client::durable);

    int failed = 0;
    for (Map.Entry<String, Check> c : checks.entrySet()) {
      try (Connection connection = connect(url)) {
        c.getValue().run(connection, connection.createSession(), args[1] + "." + c.getKey());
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
