#!/usr/bin/env bash
# The Java client 5.34.0 recovers a lost connection by default, and subscribes again with the original x-stream-offset. So a
# consumer of a stream that began at "first" gets the whole stream again, not marked as redelivered, and one that began at "next"
# misses the messages that were published meanwhile. The peer is RabbitMQ 3.13.7.
# Needs java, mvn, python3 and micromamba. Exits non-zero if the behaviour changes.
set -euo pipefail
dir=$(mktemp -d); trap 'rm -rf "$dir"' EXIT
. "$(dirname "$0")/rabbitmq.inc"
cat >"$dir/pom.xml" <<'XML'
<project>
  <modelVersion>4.0.0</modelVersion><groupId>finding</groupId><artifactId>finding</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>com.rabbitmq</groupId><artifactId>amqp-client</artifactId><version>5.34.0</version></dependency>
  </dependencies>
</project>
XML
mvn -q -B -f "$dir/pom.xml" org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies -DoutputDirectory="$dir/jars"

cat >"$dir/Recovery.java" <<'JAVA'
import com.rabbitmq.client.*;
import java.util.*;
import java.util.concurrent.*;

public class Recovery {
  static java.net.Socket socket; // of the latest connection

  public static void main(String[] args) throws Exception {
    ConnectionFactory factory = new ConnectionFactory();
    factory.setPort(Integer.parseInt(args[0]));
    factory.setSocketConfigurator(s -> socket = s);
    Channel publisher = factory.newConnection().createChannel();
    publisher.queueDeclare("log", true, false, false, Map.of("x-queue-type", "stream"));
    Connection connection = factory.newConnection();
    Channel channel = connection.createChannel();
    channel.basicQos(100);

    Map<String, BlockingQueue<String>> inboxes = new TreeMap<>();
    for (String start : List.of("first", "next")) {
      inboxes.put(start, new LinkedBlockingQueue<>());
      channel.basicConsume("log", false, Map.of("x-stream-offset", start),
          (tag, d) -> inboxes.get(start).add(new String(d.getBody()) + (d.getEnvelope().isRedeliver() ? "!" : "")), tag -> {});
    }
    publisher.basicPublish("", "log", null, "before".getBytes());
    while (inboxes.values().stream().anyMatch(Collection::isEmpty)) Thread.sleep(10);

    socket.close();
    publisher.basicPublish("", "log", null, "meanwhile".getBytes());
    CountDownLatch recovered = new CountDownLatch(1);
    ((Recoverable) connection).addRecoveryListener(new RecoveryListener() {
      public void handleRecoveryStarted(Recoverable r) {}
      public void handleRecovery(Recoverable r) { recovered.countDown(); }
    });
    recovered.await();
    publisher.basicPublish("", "log", null, "after".getBytes());
    while (!inboxes.values().stream().allMatch(inbox -> inbox.contains("after"))) Thread.sleep(10);
    inboxes.forEach((start, inbox) -> System.out.println("from " + start + ": " + inbox));
    System.exit(0);
  }
}
JAVA
timeout 120 java -cp "$dir/jars/*" "$dir/Recovery.java" "$port" | tee "$dir/seen"

diff "$dir/seen" - <<'SEEN'
from first: [before, before, meanwhile, after]
from next: [before, after]
SEEN
