import static org.apache.rocketmq.spring.core.RocketMQLocalTransactionState.*;

import java.io.PrintStream;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.LockSupport;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.spring.annotation.*;
import org.apache.rocketmq.spring.core.*;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.messaging.Message;
import org.springframework.messaging.support.MessageBuilder;

/** An application with Spring's starter and its defaults. rocketmq_test.go describes its arguments and its output. */
@EnableAutoConfiguration
public class Client {
    static final PrintStream out = System.out;
    static final Map<String, RocketMQLocalTransactionState> database = new ConcurrentHashMap<>();

    @RocketMQMessageListener(
        topic = "${name}_steps", consumerGroup = "${name}_steps", consumeMode = ConsumeMode.ORDERLY)
    public static class Steps implements RocketMQListener<String> {
        public void onMessage(String body) { out.println("got " + body); }
    }

    @RocketMQMessageListener(topic = "${name}_orders", consumerGroup = "${name}_orders")
    public static class Orders implements RocketMQListener<String> {
        public void onMessage(String body) { out.println("got " + body); }
    }

    @RocketMQTransactionListener
    public static class Transactions implements RocketMQLocalTransactionListener {
        public RocketMQLocalTransactionState executeLocalTransaction(Message message, Object number) {
            int n = (int) number;
            var state = n % 4 == 0 ? ROLLBACK : COMMIT;
            decide(new String((byte[]) message.getPayload()), state);
            return n % 5 == 0 ? UNKNOWN : state;
        }

        public RocketMQLocalTransactionState checkLocalTransaction(Message message) {
            return database.getOrDefault(new String((byte[]) message.getPayload()), UNKNOWN);
        }
    }

    /** Stores a decision, unless there is one. */
    static void decide(String body, RocketMQLocalTransactionState state) {
        if (database.putIfAbsent(body, state) == null) {
            out.println((state == COMMIT ? "confirmed " : "aborted ") + body);
        }
    }

    static void pause() { LockSupport.parkNanos(100_000_000); }

    static void sendInOrder(RocketMQTemplate template, String topic, String key) {
        for (int n = 1; ; pause()) {
            try {
                if (template.syncSendOrderly(topic, key + " " + n, key).getSendStatus() == SendStatus.SEND_OK) {
                    out.println("confirmed " + key + " " + n++);
                }
            } catch (RuntimeException e) {
                // the template has logged it
            }
        }
    }

    /** On a busy machine the client's timeouts may end while it loads its classes. So a start is repeated. */
    static RocketMQTemplate start(String name, String instance, String servers) {
        for (; ; pause()) {
            try {
                return new SpringApplicationBuilder(Client.class, Steps.class, Orders.class, Transactions.class)
                    .properties("name=" + name, "rocketmq.name-server=" + servers,
                        "rocketmq.producer.group=" + instance)
                    .run().getBean(RocketMQTemplate.class);
            } catch (RuntimeException e) {
                // Spring has logged it
            }
        }
    }

    public static void main(String[] args) {
        String name = args[0], instance = args[1];
        System.setOut(System.err); // for Spring's log
        var template = start(name, instance, args[2]);
        for (int i = 0; i < 4; i++) {
            String key = instance + "-" + i;
            new Thread(() -> sendInOrder(template, name + "_steps", key)).start();
        }
        for (int n = 1; ; n++, pause()) {
            String body = instance + "-tx " + n;
            try {
                template.sendMessageInTransaction(name + "_orders", MessageBuilder.withPayload(body).build(), n);
            } catch (RuntimeException e) {
                System.err.println(body + ": " + e);
            }
            decide(body, ROLLBACK);
        }
    }
}
