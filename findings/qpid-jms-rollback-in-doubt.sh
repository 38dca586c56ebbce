#!/usr/bin/env bash
# qpid-jms 2.10.0 gives the two kinds of failed commits the wrong way round. AMQP 1.0 (4.5.8) has the condition
# amqp:transaction:rollback for a transaction that is certainly rolled back. For that condition Session.commit throws
# JmsTransactionInDoubtException. For any other condition, even amqp:internal-error, it throws
# TransactionRolledBackException. The peer is a coordinator on Proton-J 0.34.1 that rejects each commit.
# Needs java and mvn. Exits non-zero if the behaviour changes.
set -euo pipefail
dir=$(mktemp -d); trap 'rm -rf "$dir"' EXIT
cat >"$dir/pom.xml" <<'XML'
<project>
  <modelVersion>4.0.0</modelVersion><groupId>finding</groupId><artifactId>finding</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.qpid</groupId><artifactId>qpid-jms-client</artifactId><version>2.10.0</version></dependency>
  </dependencies>
</project>
XML
mvn -q -B -f "$dir/pom.xml" org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies -DoutputDirectory="$dir/jars"

cat >"$dir/Commit.java" <<'JAVA'
import java.net.*;
import java.util.*;
import org.apache.qpid.jms.JmsConnectionFactory;
import org.apache.qpid.proton.Proton;
import org.apache.qpid.proton.amqp.*;
import org.apache.qpid.proton.amqp.messaging.*;
import org.apache.qpid.proton.amqp.transaction.*;
import org.apache.qpid.proton.amqp.transport.*;
import org.apache.qpid.proton.engine.*;

public class Commit {
  static DeliveryState answer(Object request, String condition) {
    if (request instanceof Discharge discharge) {
      Rejected rejected = new Rejected();
      rejected.setError(new ErrorCondition(Symbol.valueOf(condition), "no"));
      return discharge.getFail() ? Accepted.getInstance() : rejected;
    }
    Declared declared = new Declared();
    declared.setTxnId(new Binary(UUID.randomUUID().toString().substring(0, 8).getBytes()));
    return declared;
  }

  static void handle(Event e, String condition) {
    switch (e.getType()) {
      case CONNECTION_REMOTE_OPEN -> e.getConnection().open();
      case CONNECTION_REMOTE_CLOSE -> e.getConnection().close();
      case SESSION_REMOTE_OPEN -> e.getSession().open();
      case SESSION_REMOTE_CLOSE -> e.getSession().close();
      case LINK_REMOTE_CLOSE -> e.getLink().close();
      case LINK_REMOTE_OPEN -> {
        e.getLink().setTarget(e.getLink().getRemoteTarget());
        e.getLink().open();
        e.getReceiver().flow(100);
      }
      case DELIVERY -> {
        if (e.getDelivery().isReadable()) {
          byte[] encoded = new byte[e.getDelivery().pending()];
          e.getReceiver().recv(encoded, 0, encoded.length);
          var m = Proton.message();
          m.decode(encoded, 0, encoded.length);
          e.getDelivery().disposition(answer(((AmqpValue) m.getBody()).getValue(), condition));
          e.getDelivery().settle();
        }
      }
      default -> {}
    }
  }

  static Void serve(Socket socket, String condition) throws Exception {
    Connection connection = Proton.connection();
    Collector events = Proton.collector();
    Transport transport = Proton.transport();
    connection.setContainer("peer");
    connection.collect(events);
    transport.bind(connection);
    for (int b; (b = socket.getInputStream().read()) >= 0 && transport.capacity() > 0; ) {
      transport.tail().put((byte) b);
      transport.process();
      for (; events.peek() != null; events.pop()) handle(events.peek(), condition);
      while (transport.pending() > 0) {
        byte[] out = new byte[transport.pending()];
        transport.head().get(out);
        transport.pop(out.length);
        socket.getOutputStream().write(out);
      }
    }
    return null;
  }

  public static void main(String[] args) throws Exception {
    for (String condition : List.of("amqp:transaction:rollback", "amqp:internal-error")) {
      ServerSocket server = new ServerSocket(0, 1, InetAddress.getLoopbackAddress());
      new Thread(new java.util.concurrent.FutureTask<>(() -> serve(server.accept(), condition))).start();
      String url = "amqp://127.0.0.1:" + server.getLocalPort() + "?amqp.saslLayer=false";
      try (var connection = new JmsConnectionFactory(url).createConnection()) {
        connection.createSession(jakarta.jms.Session.SESSION_TRANSACTED).commit();
      } catch (jakarta.jms.JMSException e) {
        System.out.println(condition + " " + e.getClass().getSimpleName());
      }
    }
    System.exit(0);
  }
}
JAVA
seen=$(timeout 120 java -cp "$dir/jars/*" "$dir/Commit.java" 2>"$dir/errors") || { cat "$dir/errors"; exit 1; }
echo "$seen"
[ "$seen" = "amqp:transaction:rollback JmsTransactionInDoubtException
amqp:internal-error TransactionRolledBackException" ]
