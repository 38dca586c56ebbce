import java.util.HashMap;
import java.util.HexFormat;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.RequestCallback;
import org.apache.rocketmq.client.utils.MessageUtil;
import org.apache.rocketmq.common.compression.CompressionType;
import org.apache.rocketmq.common.message.Message;

/**
 * The RocketMQ client of ../matrix. Usage: java Client HOST:PORT
 *
 * <p>It answers each line of its input with one line. Words are separated by tabs. A message is its body in
 * hexadecimal digits, and then the names and values of its properties.
 */
public class Client {
  static final int WAIT = 120_000; // milliseconds until a message counts as lost
  static final HexFormat HEX = HexFormat.of();
  static final Map<String, BlockingQueue<Message>> sources = new HashMap<>();
  static final BlockingQueue<Message> replies = new LinkedBlockingQueue<>();
  static final DefaultMQProducer producer = new DefaultMQProducer("matrix");
  static Message current; // made or received last
  static int compressed;

  static void listen(String topic) throws Exception {
    var source = new LinkedBlockingQueue<Message>();
    sources.put(topic, source);
    var consumer = new DefaultMQPushConsumer("readers-of-" + topic);
    consumer.setNamesrvAddr(producer.getNamesrvAddr());
    consumer.setMqClientApiTimeout(WAIT);
    consumer.subscribe(topic, "*");
    consumer.registerMessageListener((MessageListenerConcurrently) (messages, _) -> {
      source.addAll(messages);
      return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
    });
    consumer.start();
  }

  static Message make(String[] word) {
    var m = new Message(null, HEX.parseHex(word[1]));
    for (int i = 2; i < word.length; i += 2) {
      switch (word[i]) {
        case "KEYS" -> m.setKeys(word[i + 1]);
        case "TAGS" -> m.setTags(word[i + 1]);
        default -> m.putUserProperty(word[i], word[i + 1]);
      }
    }
    return m;
  }

  static String show(Message m) {
    var line = new StringBuilder("body\t" + HEX.formatHex(m.getBody()));
    m.getProperties().forEach((name, value) -> line.append("\t" + name + "\t" + value));
    return line.toString();
  }

  static String obey(String[] word) throws Exception {
    switch (word[0]) {
      case "listen" -> listen(word[1]);
      case "make" -> current = make(word);
      case "send" -> {
        current.setTopic(word[1]);
        if (current.getBody().length >= producer.getCompressMsgBodyOverHowmuch()) { // each format in turn
          producer.setCompressType(CompressionType.values()[compressed++ % CompressionType.values().length]);
        }
        producer.send(current);
      }
      case "request" -> {
        current.setTopic(word[1]);
        producer.request(current, new RequestCallback() {
          @Override
          public void onSuccess(Message reply) {
            if (reply != null) {
              replies.add(reply);
            }
          }

          @Override
          public void onException(Throwable e) {} // some responders cannot answer
        }, WAIT);
      }
      case "take" -> {
        current = sources.getOrDefault(word[1], replies).poll(WAIT, TimeUnit.MILLISECONDS);
        return current == null ? "error\tno message" : show(current);
      }
      default -> producer.send(MessageUtil.createReplyMessage(current, HEX.parseHex(word[1])));
    }
    return "done";
  }

  public static void main(String[] args) throws Exception {
    producer.setNamesrvAddr(args[0]);
    producer.setSendMsgTimeout(WAIT);
    producer.setMqClientApiTimeout(WAIT);
    producer.start();
    for (Scanner in = new Scanner(System.in); in.hasNextLine(); ) {
      try {
        System.out.println(obey(in.nextLine().split("\t")));
      } catch (Exception e) {
        System.out.println("error\t" + e.toString().replace('\n', ' '));
      }
    }
    System.exit(0); // the client has threads
  }
}
