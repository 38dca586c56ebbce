import java.util.List;
import java.util.Objects;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.spring.annotation.ConsumeMode;
import org.apache.rocketmq.spring.annotation.RocketMQMessageListener;
import org.apache.rocketmq.spring.annotation.RocketMQTransactionListener;
import org.apache.rocketmq.spring.autoconfigure.RocketMQAutoConfiguration;
import org.apache.rocketmq.spring.core.RocketMQListener;
import org.apache.rocketmq.spring.core.RocketMQLocalTransactionListener;
import org.apache.rocketmq.spring.core.RocketMQLocalTransactionState;
import org.apache.rocketmq.spring.core.RocketMQPushConsumerLifecycleListener;
import org.apache.rocketmq.spring.core.RocketMQTemplate;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.messaging.Message;
import org.springframework.messaging.support.MessageBuilder;

/**
 * An application with RocketMQ's starter for Spring Boot. It signs its requests, and uses TLS. The topics "orders",
 * "mail" and "steps" must exist. Usage: java Client HOST:PORT ACCESS_KEY SECRET_KEY
 */
public class Client {
  static final int WAIT = 120_000; // milliseconds until a message counts as lost
  static final BlockingQueue<String> paid = new LinkedBlockingQueue<>();
  static final BlockingQueue<String> tries = new LinkedBlockingQueue<>();
  static final BlockingQueue<String> steps = new LinkedBlockingQueue<>();

  /** The client waits 3 seconds for a route, which a busy machine spends on loading classes. */
  public static class Patient implements RocketMQPushConsumerLifecycleListener {
    @Override
    public void prepareStart(DefaultMQPushConsumer consumer) {
      consumer.setMqClientApiTimeout(WAIT);
    }
  }

  public static class PatientProducer implements BeanPostProcessor {
    @Override
    public Object postProcessBeforeInitialization(Object bean, String name) {
      if (bean instanceof ClientConfig client) {
        client.setMqClientApiTimeout(WAIT);
      }
      return bean;
    }
  }

  @RocketMQMessageListener(topic = "orders", consumerGroup = "billing", selectorExpression = "paid",
      consumeMode = ConsumeMode.ORDERLY, tlsEnable = "true")
  public static class Billing extends Patient implements RocketMQListener<String> {
    @Override
    public void onMessage(String order) {
      paid.add(order);
    }
  }

  @RocketMQMessageListener(topic = "mail", consumerGroup = "post", delayLevelWhenNextConsume = 1, tlsEnable = "true")
  public static class Post extends Patient implements RocketMQListener<MessageExt> {
    @Override
    public void onMessage(MessageExt m) {
      tries.add(m.getTopic() + " " + m.getReconsumeTimes());
      if (m.getReconsumeTimes() == 0) {
        throw new IllegalStateException("the first attempt fails");
      }
    }
  }

  @RocketMQMessageListener(topic = "steps", consumerGroup = "books", consumeMode = ConsumeMode.ORDERLY,
      tlsEnable = "true")
  public static class Books extends Patient implements RocketMQListener<String> {
    @Override
    public void onMessage(String step) {
      steps.add(step);
    }
  }

  @RocketMQTransactionListener
  public static class Database implements RocketMQLocalTransactionListener {
    @Override
    public RocketMQLocalTransactionState executeLocalTransaction(Message m, Object outcome) {
      return (RocketMQLocalTransactionState) outcome;
    }

    @Override
    public RocketMQLocalTransactionState checkLocalTransaction(Message m) {
      return RocketMQLocalTransactionState.valueOf(new String((byte[]) m.getPayload()).replace("UNKNOWN", "COMMIT"));
    }
  }

  interface Check {
    void run() throws Exception;
  }

  static void check(String name, Check check) {
    try {
      check.run();
      System.out.println("ok " + name);
    } catch (Exception | AssertionError e) {
      System.out.println("FAIL " + name + ": " + e.toString().replace('\n', ' '));
    }
  }

  static void expect(BlockingQueue<String> source, String... texts) throws InterruptedException {
    for (String want : texts) {
      String got = source.poll(WAIT, TimeUnit.MILLISECONDS);
      if (!Objects.equals(got, want)) {
        throw new AssertionError("got " + got + ", want " + want);
      }
    }
  }

  public static void main(String[] args) {
    Thread.currentThread().setUncaughtExceptionHandler((_, e) -> {
      e.printStackTrace();
      System.exit(1); // the client has threads
    });
    var application = new SpringApplicationBuilder(
        RocketMQAutoConfiguration.class, PatientProducer.class, Billing.class, Post.class, Books.class, Database.class);
    application.properties("spring.main.banner-mode=off", "logging.level.root=off", "rocketmq.name-server=" + args[0],
        "rocketmq.producer.group=shop", "rocketmq.producer.tls-enable=true",
        "rocketmq.producer.send-message-timeout=" + WAIT);
    for (String side : List.of("rocketmq.producer", "rocketmq.consumer")) {
      application.properties(side + ".access-key=" + args[1], side + ".secret-key=" + args[2]);
    }
    var template = application.run().getBean(RocketMQTemplate.class);

    check("tags-in-order", () -> {
      for (int n = 0; n < 6; n++) {
        template.syncSendOrderly(n % 2 == 0 ? "orders:new" : "orders:paid", "order " + n, "customer-7");
      }
      expect(paid, "order 1", "order 3", "order 5");
    });
    check("retry", () -> {
      template.syncSend("mail", "hello");
      expect(tries, "mail 0", "mail 1");
    });
    check("transactions", () -> {
      for (String outcome : List.of("ROLLBACK", "COMMIT", "UNKNOWN")) {
        var m = MessageBuilder.withPayload(outcome).build();
        template.sendMessageInTransaction("steps", m, RocketMQLocalTransactionState.valueOf(outcome));
      }
      expect(steps, "COMMIT", "UNKNOWN"); // the second after the broker has asked
    });
    System.exit(0);
  }
}
