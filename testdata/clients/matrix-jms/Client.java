import jakarta.jms.BytesMessage;
import jakarta.jms.DeliveryMode;
import jakarta.jms.Destination;
import jakarta.jms.JMSException;
import jakarta.jms.MapMessage;
import jakarta.jms.Message;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageProducer;
import jakarta.jms.Session;
import jakarta.jms.TextMessage;
import jakarta.jms.Topic;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.Map;
import java.util.Scanner;
import org.apache.qpid.jms.JmsConnectionFactory;

/**
 * The JMS client of ../matrix. Usage: java Client HOST:PORT
 *
 * <p>It answers each line of its input with one line. Words are separated by tabs, and bodies are hexadecimal.
 */
public class Client {
  static final long WAIT = 120_000; // milliseconds until a message counts as lost
  static final HexFormat HEX = HexFormat.of();
  static final Map<String, Destination> destinations = new HashMap<>();
  static final Map<String, MessageConsumer> consumers = new HashMap<>();
  static Session session;
  static MessageProducer producer;
  static Message current; // made or received last

  /** Returns the destination for KIND:NAME. */
  static Destination destination(String word) throws JMSException {
    if (!destinations.containsKey(word)) {
      String[] part = word.split(":", 2);
      destinations.put(word, switch (part[0]) {
        case "topic" -> session.createTopic(part[1]);
        case "temporary queue" -> session.createTemporaryQueue();
        case "temporary topic" -> session.createTemporaryTopic();
        default -> session.createQueue(part[1]);
      });
    }
    return destinations.get(word);
  }

  static String name(Destination d) {
    return d == null ? "" : (d instanceof Topic ? "topic:" : "queue:") + d;
  }

  static Message make(String kind, byte[] body) throws JMSException {
    String text = new String(body, StandardCharsets.UTF_8);
    if (kind.equals("text")) {
      return session.createTextMessage(text);
    }
    if (kind.equals("map")) {
      MapMessage map = session.createMapMessage();
      map.setString("body", text);
      return map;
    }
    BytesMessage bytes = session.createBytesMessage();
    bytes.writeBytes(body);
    return bytes;
  }

  static String show(Message m) throws JMSException {
    String kind = m instanceof TextMessage ? "text" : m instanceof MapMessage ? "map" : "bytes";
    byte[] body = m instanceof TextMessage text ? text.getText().getBytes(StandardCharsets.UTF_8)
        : m instanceof MapMessage map ? map.getString("body").getBytes(StandardCharsets.UTF_8)
        : m.getBody(byte[].class);
    return String.join("\t", kind, HEX.formatHex(body), m.getJMSType(), m.getJMSCorrelationID(),
        name(m.getJMSReplyTo()), m.getStringProperty("colour"), m.getStringProperty("TAGS"),
        "" + (m.getJMSExpiration() > 0), name(m.getJMSDestination()));
  }

  static String obey(String[] word) throws JMSException {
    switch (word[0]) {
      case "listen" -> consumers.put(word[1], session.createConsumer(destination(word[1])));
      case "make" -> {
        current = make(word[1], HEX.parseHex(word[2]));
        current.setJMSType(word[3]);
        current.setJMSCorrelationID(word[4]);
        current.setJMSReplyTo(destination(word[5]));
        current.setStringProperty("colour", word[6]);
        current.setStringProperty("TAGS", word[7]);
        current.setJMSExpiration(System.currentTimeMillis() + Long.parseLong(word[8]));
      }
      case "send" -> {
        long left = Math.max(current.getJMSExpiration() - System.currentTimeMillis(), 0);
        producer.send(destination(word[1]), current, DeliveryMode.PERSISTENT, current.getJMSPriority(), left);
      }
      case "take" -> {
        current = consumers.get(word[1]).receive(WAIT);
        return current == null ? "error\tno message" : show(current);
      }
      default -> {
        if (current.getJMSReplyTo() == null) {
          return "no address";
        }
        Message answer = make("bytes", HEX.parseHex(word[1]));
        answer.setJMSCorrelationID(current.getJMSCorrelationID());
        producer.send(current.getJMSReplyTo(), answer);
      }
    }
    return "done";
  }

  public static void main(String[] args) throws JMSException {
    try (var connection = new JmsConnectionFactory("guest", "guest", "amqp://" + args[0]).createConnection()) {
      connection.start();
      session = connection.createSession();
      producer = session.createProducer(null);
      for (Scanner in = new Scanner(System.in); in.hasNextLine(); ) {
        try {
          System.out.println(obey(in.nextLine().split("\t")));
        } catch (JMSException | RuntimeException e) {
          System.out.println("error\t" + e);
        }
      }
    }
  }
}
