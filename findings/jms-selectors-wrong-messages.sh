#!/usr/bin/env bash
# rabbitmq-jms 3.7.0 with the plugin rabbitmq_jms_topic_exchange of RabbitMQ 3.13.7 delivers wrong messages to subscribers that have
# selectors, without an error:
# - The client groups arithmetic from the right: 10 - 3 - 2 is 9 and not 5, and 18 / 2 / 2 * 2 is 36 and not 9.
# - All such subscribers of one session share an exchange, which ignores the keys of its bindings. So each of them also gets the
#   messages of the others' topics.
# Needs java, mvn, python3 and micromamba. Exits non-zero if the behaviour changes.
set -euo pipefail
dir=$(mktemp -d); trap 'rm -rf "$dir"' EXIT
plugins=rabbitmq_jms_topic_exchange
. "$(dirname "$0")/rabbitmq.inc"
cat >"$dir/pom.xml" <<'XML'
<project>
  <modelVersion>4.0.0</modelVersion><groupId>finding</groupId><artifactId>finding</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>com.rabbitmq.jms</groupId><artifactId>rabbitmq-jms</artifactId><version>3.7.0</version></dependency>
  </dependencies>
</project>
XML
mvn -q -B -f "$dir/pom.xml" org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies -DoutputDirectory="$dir/jars"

cat >"$dir/Selectors.java" <<'JAVA'
import com.rabbitmq.jms.admin.RMQConnectionFactory;
import jakarta.jms.*;
import java.util.*;

public class Selectors {
  static Session session;

  static void send(Topic topic, String text, Object value) throws JMSException {
    Message m = session.createTextMessage(text);
    m.setObjectProperty("v", value);
    m.setBooleanProperty("last", text.equals("last"));
    session.createProducer(topic).send(m);
  }

  static List<String> received(MessageConsumer consumer) throws JMSException {
    List<String> got = new ArrayList<>();
    for (String text; !(text = ((TextMessage) consumer.receive(60_000)).getText()).equals("last"); ) got.add(text);
    return got;
  }

  public static void main(String[] args) throws Exception {
    RMQConnectionFactory factory = new RMQConnectionFactory();
    factory.setPort(Integer.parseInt(args[0]));
    Connection connection = factory.createConnection();
    connection.start();

    int n = 0;
    for (String selector : List.of("v = 10 - 3 - 2", "v = 18 / 2 / 2 * 2")) {
      session = connection.createSession();
      Topic topic = session.createTopic("topic" + n++);
      MessageConsumer consumer = session.createConsumer(topic, "last OR " + selector);
      for (Object v : List.of(5, 9, 36)) send(topic, v.toString(), v);
      send(topic, "last", 0);
      System.out.println(selector + " passes " + received(consumer));
    }

    session = connection.createSession();
    Topic orders = session.createTopic("orders"), salaries = session.createTopic("salaries");
    MessageConsumer consumer = session.createConsumer(orders, "last OR v > 0");
    session.createConsumer(salaries, "v > 0");
    send(orders, "order", 1);
    send(salaries, "salary", 1);
    send(orders, "last", 0);
    System.out.println("the subscriber of orders gets " + received(consumer));
    System.exit(0);
  }
}
JAVA
timeout 120 java -cp "$dir/jars/*" "$dir/Selectors.java" "$port" | tee "$dir/seen"

diff "$dir/seen" - <<'SEEN'
v = 10 - 3 - 2 passes [9]
v = 18 / 2 / 2 * 2 passes [36]
the subscriber of orders gets [order, salary]
SEEN
