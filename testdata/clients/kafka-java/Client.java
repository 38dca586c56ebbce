// Kafka's Java client and RabbitMQ's on the same streams. Usage: Client AMQP_URL PREFIX KAFKA_HOST:PORT

import com.rabbitmq.client.AMQP;
import com.rabbitmq.client.Channel;
import com.rabbitmq.client.Connection;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.Delivery;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Client {
    static final long WAIT = 120; // seconds; only a failure takes so long
    static final long TIME = 1_700_000_000_123L;
    static final List<String> CODECS = List.of("none", "gzip", "snappy", "lz4", "zstd");

    static String url, prefix, bootstrap;
    static boolean failed;

    interface Check {
        void run(String topic) throws Exception;
    }

    public static void main(String[] args) {
        url = args[0];
        prefix = args[1];
        bootstrap = args[2];
        run("to-amqp", Client::toAmqp);
        run("from-amqp", Client::fromAmqp);
        run("group", Client::group);
        run("transactions", Client::transactions);
        run("share", Client::share);
        run("refusals", Client::refusals);
        System.exit(failed ? 1 : 0);
    }

    static void run(String title, Check check) {
        try {
            check.run(prefix + "." + title);
            System.out.println("ok " + title);
        } catch (Exception | AssertionError e) {
            failed = true;
            e.printStackTrace();
            System.out.println("FAIL " + title + ": " + e);
        }
    }

    static void expect(Object got, Object want, String what) {
        if (!Objects.equals(got, want)) {
            throw new AssertionError(what + ": got " + got + ", want " + want);
        }
    }

    static Map<String, Object> settings(Map<String, Object> more) {
        var all = new HashMap<>(more);
        all.put("bootstrap.servers", bootstrap);
        return all;
    }

    static Map<String, Object> login(String password) {
        var module = "org.apache.kafka.common.security.plain.PlainLoginModule";
        return Map.of("security.protocol", "SASL_PLAINTEXT", "sasl.mechanism", "PLAIN",
                "sasl.jaas.config", module + " required username=\"guest\" password=\"" + password + "\";");
    }

    static void create(String topic, int partitions) throws Exception {
        try (var admin = Admin.create(settings(Map.of()))) {
            admin.createTopics(List.of(new NewTopic(topic, partitions, (short) 1))).all().get();
        }
    }

    static KafkaProducer<String, String> producer(Map<String, Object> more) {
        return new KafkaProducer<>(settings(more), new StringSerializer(), new StringSerializer());
    }

    static KafkaConsumer<String, String> member(String topic, Map<String, Object> more) {
        var all = settings(more);
        all.putAll(Map.of("group.id", topic, "auto.offset.reset", "earliest", "enable.auto.commit", false,
                "max.poll.records", 1));
        var consumer = new KafkaConsumer<>(all, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        return consumer;
    }

    static List<ConsumerRecord<String, String>> take(KafkaConsumer<String, String> consumer, int count) {
        var records = new ArrayList<ConsumerRecord<String, String>>();
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(WAIT);
        while (records.size() < count && System.nanoTime() < deadline) {
            consumer.poll(Duration.ofSeconds(1)).forEach(records::add);
        }
        expect(records.size(), count, "the number of records");
        return records;
    }

    static Connection amqp() throws Exception {
        var factory = new ConnectionFactory();
        factory.setUri(url);
        return factory.newConnection();
    }

    static void toAmqp(String topic) throws Exception {
        create(topic, 1);
        for (var codec : CODECS) {
            try (var producer = producer(Map.of("compression.type", codec))) {
                var record = new ProducerRecord<>(topic, null, TIME, codec, codec.repeat(500));
                record.headers().add("h", codec.getBytes());
                expect(producer.send(record).get().offset(), (long) CODECS.indexOf(codec), "the offset");
            }
        }
        try (var producer = producer(Map.of())) {
            producer.send(new ProducerRecord<>(topic, "gone", null)).get();
        }
        try (var connection = amqp()) {
            Channel channel = connection.createChannel();
            channel.basicQos(100);
            var deliveries = new LinkedBlockingQueue<Delivery>();
            channel.basicConsume(topic + "-0", false, Map.of("x-stream-offset", "first"),
                    (tag, delivery) -> deliveries.add(delivery), tag -> {});
            for (var codec : CODECS) {
                var d = deliveries.poll(WAIT, TimeUnit.SECONDS);
                var headers = d.getProperties().getHeaders();
                expect(d.getEnvelope().getRoutingKey(), codec, "the key");
                expect(new String(d.getBody()), codec.repeat(500), "the body");
                expect(headers.get("h").toString(), codec, "the header");
                expect(headers.get("timestamp_in_ms"), TIME, "the time");
            }
            var tombstone = deliveries.poll(WAIT, TimeUnit.SECONDS);
            expect(tombstone.getProperties().getHeaders().get("x-kafka-tombstone"), true, "a tombstone");
        }
    }

    static void fromAmqp(String topic) throws Exception {
        create(topic, 12);
        var partitions = new HashMap<String, Integer>();
        try (var producer = producer(Map.of()); var connection = amqp()) {
            Channel channel = connection.createChannel();
            channel.confirmSelect();
            Map<String, Object> headers = Map.of("n", 7, "timestamp_in_ms", TIME, "x-kafka-tombstone", true);
            for (int i = 0; i < 8; i++) {
                var key = "customer-" + i;
                partitions.put(key, producer.send(new ProducerRecord<>(topic, key, "kafka")).get().partition());
                channel.basicPublish(topic, key, new AMQP.BasicProperties.Builder().headers(headers).build(), null);
            }
            channel.waitForConfirmsOrDie();
        }
        var tombstones = new HashMap<String, Integer>();
        try (var consumer = member(topic, Map.of())) {
            for (var record : take(consumer, 2 * partitions.size())) {
                if (record.value() == null) {
                    tombstones.put(record.key(), record.partition());
                    expect(new String(record.headers().lastHeader("n").value()), "7", "the header");
                    expect(record.timestamp(), TIME, "the time");
                }
            }
        }
        expect(tombstones, partitions, "the partitions of the keys");
    }

    static void group(String topic) throws Exception {
        try (var producer = producer(Map.of())) { // this creates the topic
            for (int i = 0; i < 10; i++) {
                producer.send(new ProducerRecord<>(topic, String.valueOf(i)));
            }
        }
        for (var want : List.of("01234", "56789")) {
            try (var consumer = member(topic, login("guest"))) {
                var values = take(consumer, 5).stream().map(ConsumerRecord::value).toList();
                expect(String.join("", values), want, "the values");
                consumer.commitSync();
            }
        }
    }

    static void transactions(String topic) throws Exception {
        create(topic, 1);
        try (var producer = producer(Map.of("transactional.id", topic))) {
            producer.initTransactions();
            for (var value : List.of("aborted", "committed", "aborted")) {
                producer.beginTransaction();
                producer.send(new ProducerRecord<>(topic, value)).get();
                if (value.equals("committed")) {
                    producer.commitTransaction();
                } else {
                    producer.abortTransaction();
                }
            }
        }
        var module = "org.apache.kafka.common.security.scram.ScramLoginModule";
        try (var consumer = member(topic, Map.of("group.protocol", "consumer", "isolation.level", "read_committed",
                "security.protocol", "SASL_PLAINTEXT", "sasl.mechanism", "SCRAM-SHA-512",
                "sasl.jaas.config", module + " required username=\"guest\" password=\"guest\";"))) {
            expect(take(consumer, 1).getFirst().value(), "committed", "the value");
            var partition = consumer.assignment().iterator().next();
            long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(WAIT);
            while (consumer.position(partition) < 6 && System.nanoTime() < deadline) {
                expect(consumer.poll(Duration.ofMillis(100)).count(), 0, "further records");
            }
            expect(consumer.position(partition), 6L, "the position");
        }
    }

    static void share(String topic) throws Exception {
        create(topic, 2);
        try (var producer = producer(Map.of("compression.type", "gzip")); var admin = Admin.create(settings(Map.of()))) {
            for (var how : List.of("ACCEPT", "REJECT", "RELEASE")) {
                producer.send(new ProducerRecord<>(topic, how, how));
            }
            var start = new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
            admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, topic), List.of(start))).all().get();
        }
        var counts = new HashMap<String, Integer>();
        var more = Map.<String, Object>of("group.id", topic, "share.acknowledgement.mode", "explicit");
        try (var consumer = new KafkaShareConsumer<>(settings(more), new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(WAIT);
            while (counts.values().stream().mapToInt(n -> n).sum() < 7 && System.nanoTime() < deadline) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    counts.put(record.key(), (int) record.deliveryCount().orElseThrow());
                    consumer.acknowledge(record, AcknowledgeType.valueOf(record.key()));
                }
            }
        }
        expect(counts, Map.of("ACCEPT", 1, "REJECT", 1, "RELEASE", 5), "the deliveries");
    }

    static void refused(Runnable action, String want) {
        try {
            action.run();
        } catch (RuntimeException e) {
            for (Throwable cause = e; cause != null; cause = cause.getCause()) {
                if (cause.toString().contains(want)) {
                    return;
                }
            }
            throw e;
        }
        throw new AssertionError("no refusal with " + want);
    }

    static void refusals(String topic) throws Exception {
        create(topic, 1);
        try (var consumer = member(topic, login("wrong"))) {
            refused(() -> take(consumer, 1), "SaslAuthenticationException");
        }
    }
}
