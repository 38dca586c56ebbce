import jakarta.jms.Connection;
import jakarta.jms.JMSException;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageProducer;
import jakarta.jms.Session;
import org.apache.qpid.jms.JmsConnectionFactory;

/**
 * qpid-jms in the outage test; README.md describes the arguments and the output.
 *
 * <p>The application never opens a second connection, and relies on "failover:". The consumer has a transacted session.
 */
public class Outage {
  public static void main(String[] args) throws Exception {
    String name = args[0];
    Session receiving = connect(args[2], args[3], args[1]).createSession(Session.SESSION_TRANSACTED);
    MessageConsumer consumer = receiving.createConsumer(receiving.createQueue(name));
    new Thread(() -> consume(receiving, consumer)).start();

    Session sending = connect(args[1], args[2], args[3]).createSession();
    MessageProducer producer = sending.createProducer(sending.createTopic(name));
    for (int n = 1; ; n++) {
      System.out.println("sent " + n);
      try {
        producer.send(sending.createTextMessage(String.valueOf(n)));
        System.out.println("confirmed " + n);
      } catch (JMSException e) {
        System.out.println("failed " + n + " " + e.getClass().getSimpleName());
      }
      Thread.sleep(200);
    }
  }

  static Connection connect(String... addresses) throws JMSException {
    String url = "failover:(amqp://" + String.join(",amqp://", addresses) + ")";
    Connection connection = new JmsConnectionFactory("guest", "guest", url).createConnection();
    connection.setExceptionListener(e -> System.out.println("told " + e.getClass().getSimpleName()));
    connection.start();
    return connection;
  }

  static void consume(Session session, MessageConsumer consumer) {
    while (true) {
      try {
        Thread.sleep(20);
        System.out.println("got " + consumer.receive().getBody(String.class));
        Thread.sleep(100);
        session.commit();
      } catch (JMSException | InterruptedException e) {
        System.out.println("told " + e.getClass().getSimpleName());
      }
    }
  }
}
