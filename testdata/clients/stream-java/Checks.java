import static com.rabbitmq.stream.Constants.*;
import static java.util.Map.entry;

import com.rabbitmq.client.AMQP.BasicProperties;
import com.rabbitmq.client.Channel;
import com.rabbitmq.client.Connection;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.stream.*;
import com.rabbitmq.stream.compression.Compression;
import io.netty.handler.ssl.SslContextBuilder;
import java.io.File;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicLong;

/** The checks. Each has an instance of its own, with a new stream. */
class Checks extends Fixture implements AutoCloseable {
  interface Check {
    void run(Checks checks) throws Exception;
  }

  static final Map<String, Check> ALL = Map.ofEntries(
      entry("login", Checks::login), entry("tls", Checks::tls), entry("create-delete", Checks::createDelete),
      entry("confirm", Checks::confirm), entry("large-body", Checks::largeBody),
      entry("sub-entries", Checks::subEntries), entry("deduplication", Checks::deduplication),
      entry("offsets", Checks::offsets), entry("stored-offsets", Checks::storedOffsets),
      entry("filter", Checks::filter), entry("stats", Checks::stats), entry("deletion", Checks::deletion),
      entry("single-active", Checks::singleActive), entry("super-hash", Checks::superHash),
      entry("super-key", Checks::superKey), entry("super-single-active", Checks::superSingleActive),
      entry("to-amqp", Checks::toAmqp), entry("from-amqp", Checks::fromAmqp),
      entry("sub-entries-to-amqp", Checks::subEntriesToAmqp));

  static final long CREATED = 1700000000000L;

  final List<String> port, tlsPort;
  final int amqpPort;
  final File ca;

  Checks(String name, List<String> args) {
    super(name, environment("rabbitmq-stream", args.subList(0, 1)));
    port = args.subList(0, 1);
    tlsPort = args.subList(1, 2);
    amqpPort = Integer.parseInt(args.get(2));
    ca = new File(args.get(3));
    env.streamCreator().stream(name).create();
  }

  @Override
  public void close() {
    env.close();
    try (Environment other = environment("rabbitmq-stream", port).build()) {
      if (other.streamExists(name)) {
        other.deleteStream(name);
      }
    }
  }

  void login() throws Exception {
    String address = "@" + Client.host + ":" + port.get(0);
    expectCode(environment("rabbitmq-stream", port).uri("rabbitmq-stream://guest:wrong" + address)::build,
        RESPONSE_CODE_AUTHENTICATION_FAILURE, "wrong password");
    expectCode(environment("rabbitmq-stream", port).uri("rabbitmq-stream://guest:guest" + address + "/missing")::build,
        RESPONSE_CODE_VIRTUAL_HOST_ACCESS_FAILURE, "unknown vhost");
  }

  void tls() throws Exception {
    env.close();
    env = environment("rabbitmq-stream+tls", tlsPort)
        .tls().sslContext(SslContextBuilder.forClient().trustManager(ca).build()).environmentBuilder().build();
    confirm();
  }

  void createDelete() throws Exception {
    String limited = name + ".limited";
    StreamCreator creator = env.streamCreator().stream(limited).maxAge(Duration.ofHours(1))
        .maxLengthBytes(ByteCapacity.MB(50)).maxSegmentSizeBytes(ByteCapacity.MB(5)).filterSize(32);
    expect(env.streamExists(limited), false, "exists before");
    creator.create();
    expect(env.streamExists(limited), true, "exists");
    creator.create();
    expectCode(creator.maxAge(Duration.ofMinutes(1))::create, RESPONSE_CODE_PRECONDITION_FAILED, "other arguments");
    env.deleteStream(limited);
    expectCode(() -> env.deleteStream(limited), RESPONSE_CODE_STREAM_DOES_NOT_EXIST, "second deletion");
    expectCode(producer().stream(limited)::build, RESPONSE_CODE_STREAM_DOES_NOT_EXIST, "producer");
    expectCode(() -> new Inbox(fromFirst().stream(limited)), RESPONSE_CODE_STREAM_DOES_NOT_EXIST, "consumer");
  }

  /** Sends a frame for each message, and then batches. The consumer has one credit. */
  void confirm() throws Exception {
    Inbox inbox = new Inbox(fromFirst().flow().initialCredits(1).builder());
    publish(producer().batchSize(1), numbers(0, 200));
    publish(producer().batchSize(500), numbers(200, 4000));
    inbox.expectNumbers(0, 4000);
  }

  void largeBody() throws Exception {
    List<String> body = List.of("large ".repeat(150000));
    publish(producer(), body);
    expect(new Inbox(fromFirst()).bodies(1), body, "body");
  }

  /** Publishes 100 numbers in each compression, and returns their total. */
  int publishSubEntries(Compression... compressions) throws Exception {
    int n = 0;
    for (Compression c : compressions) {
      publish(producer().subEntrySize(40).compression(c), numbers(n, n += 100));
    }
    return n;
  }

  void subEntries() throws Exception {
    int n = publishSubEntries(Compression.values());
    new Inbox(fromFirst()).expectNumbers(0, n);
    new Inbox(from(OffsetSpecification.offset(150))).expectNumbers(150, n);
  }

  void deduplication() throws Exception {
    expect(sequence("producer"), 0, "sequence of a new name");
    publishIdentified("producer", 0, 10);
    publishIdentified("producer", 5, 15);
    expect(sequence("producer"), 14, "sequence");
    publish(producer(), numbers(15, 16));
    new Inbox(fromFirst()).expectNumbers(0, 16);
  }

  void offsets() throws Exception {
    publish(producer(), numbers(0, 10));
    long between = System.currentTimeMillis() + 1;
    until("the next millisecond", () -> System.currentTimeMillis() > between);
    publish(producer(), numbers(10, 20));
    publish(producer(), numbers(20, 21));
    Map<Integer, Inbox> inboxes = Map.of( // by the first offset
        0, new Inbox(fromFirst()),
        7, new Inbox(from(OffsetSpecification.offset(7))),
        10, new Inbox(from(OffsetSpecification.timestamp(between))),
        20, new Inbox(from(OffsetSpecification.last())),
        21, new Inbox(from(OffsetSpecification.next())));
    publish(producer(), numbers(21, 22));
    for (var e : inboxes.entrySet()) {
      e.getValue().expectNumbers(e.getKey(), 22);
    }
  }

  /** A consumer with a name continues after its stored offset, and stores the offset of every sixth message. */
  void storedOffsets() throws Exception {
    publish(producer(), numbers(0, 10));
    expect(stored("reader"), -1, "offset of a new name");
    store("reader", 8);
    store("reader", 3);
    new Inbox(fromFirst().name("reader").autoTrackingStrategy().messageCountBeforeStorage(6).builder())
        .expectNumbers(4, 10);
    until("the automatic offset", () -> stored("reader") == 9);
  }

  /** There is no filter in the client, so it sees the chunks that the broker sends. */
  void filter() throws Exception {
    for (String body : List.of("red", "green", "plain", "blue")) {
      publish(producer().filterValue(m -> body.equals("plain") ? null : body), List.of(body));
    }
    var two = fromFirst().filter().values("red", "blue").postFilter(m -> true);
    expect(new Inbox(two.builder()).bodies(2), "[red, blue]", "two values");
    var unfiltered = fromFirst().filter().values("blue").matchUnfiltered().postFilter(m -> true);
    expect(new Inbox(unfiltered.builder()).bodies(2), "[plain, blue]", "with unfiltered messages");
  }

  void stats() throws Exception {
    expectCode(env.queryStreamStats(name)::firstOffset, RESPONSE_CODE_NO_OFFSET, "first offset of an empty stream");
    publish(producer(), numbers(0, 10));
    publish(producer(), numbers(10, 11));
    StreamStats stats = env.queryStreamStats(name);
    expect(List.of(stats.firstOffset(), stats.committedChunkId()), "[0, 10]", "first offset and committed chunk");
    BlockingQueue<Long> committed = new LinkedBlockingQueue<>();
    fromFirst().messageHandler((context, m) -> committed.add(context.committedChunkId())).build();
    expect(next(committed), 10, "committed chunk in a delivery");
  }

  void deletion() throws Exception {
    env.close();
    BackOffDelayPolicy soon = BackOffDelayPolicy.fixed(Duration.ofMillis(100)); // the default is 5 s
    env = environment("rabbitmq-stream", port)
        .recoveryBackOffDelayPolicy(soon).topologyUpdateBackOffDelayPolicy(soon).build();
    CountDownLatch open = new CountDownLatch(2);
    Resource.StateListener listener = change -> {
      if (change.currentState() == Resource.State.CLOSED) {
        open.countDown();
      }
    };
    producer().listeners(listener).build();
    new Inbox(fromFirst().listeners(listener));
    env.deleteStream(name);
    expect(open.await(WAIT.toSeconds(), TimeUnit.SECONDS), true, "producer and consumer closed");
  }

  /** The second consumer continues after the offset that the first has stored. */
  void singleActive() throws Exception {
    Inbox a = new Inbox(fromFirst().name("group").singleActiveConsumer().manualTrackingStrategy().builder());
    Inbox b = new Inbox(fromFirst().name("group").singleActiveConsumer());
    publish(producer(), numbers(0, 6));
    publish(producer(), numbers(6, 10)); // in new chunks: after a takeover the client delivers a chunk whole
    a.expectNumbers(0, 10);
    a.consumer.store(5);
    until("the stored offset", () -> stored("group") == 5);
    a.consumer.close();
    b.expectNumbers(6, 10);
  }

  /** Sends each key as a message to the super stream, and returns "key>partition" for each, sorted. */
  List<String> route(ProducerBuilder producer, String... keys) throws Exception {
    publish(producer, List.of(keys));
    Inbox inbox = new Inbox(env.consumerBuilder().superStream(name).offset(OffsetSpecification.first()));
    List<String> routes = new ArrayList<>();
    while (routes.size() < keys.length) {
      Delivery d = next(inbox.deliveries);
      routes.add(text(d.message()) + ">" + d.stream().substring(name.length() + 1));
    }
    inbox.consumer.close();
    env.deleteSuperStream(name);
    return routes.stream().sorted().toList();
  }

  ProducerBuilder.RoutingConfiguration bodyAsKey() {
    return env.producerBuilder().superStream(name).confirmTimeout(WAIT).routing(Fixture::text);
  }

  void superHash() throws Exception {
    env.streamCreator().name(name).superStream().partitions(3).creator().create();
    expect(route(bodyAsKey().producerBuilder(), "a", "b", "c", "d", "e", "f"),
        "[a>1, b>2, c>1, d>0, e>1, f>1]", "partitions, the same as with Go");
    expect(env.streamExists(name + "-0"), false, "a partition exists after the deletion");
  }

  void superKey() throws Exception {
    env.streamCreator().name(name).superStream().bindingKeys("north", "south", "east").creator().create();
    expect(route(bodyAsKey().key().producerBuilder(), "south", "east", "south"),
        "[east>east, south>south, south>south]", "partitions");
  }

  /** A second consumer takes one of three partitions, and then all. */
  void superSingleActive() throws Exception {
    env.streamCreator().name(name).superStream().partitions(3).creator().create();
    Inbox a = join();
    round(3);
    expect(new TreeSet<>(a.bodies(3)), "[0, 1, 2]", "partitions of the only consumer");
    Inbox b = join();
    round(1);
    expect(new TreeSet<>(a.bodies(2)), "[0, 2]", "partitions of the first consumer");
    expect(b.bodies(1), "[1]", "partitions of the second consumer");
    a.consumer.close();
    round(2);
    expect(new TreeSet<>(b.bodies(3)), "[0, 1, 2]", "partitions of the remaining consumer");
    b.consumer.close();
    env.deleteSuperStream(name);
  }

  final AtomicLong rounds = new AtomicLong(); // messages in each partition
  final BlockingQueue<String> activated = new LinkedBlockingQueue<>();

  Inbox join() {
    return new Inbox(env.consumerBuilder().superStream(name).name("group").singleActiveConsumer().noTrackingStrategy()
        .consumerUpdateListener(update -> {
          OffsetSpecification offset = OffsetSpecification.offset(rounds.get());
          if (update.isActive()) {
            activated.add(update.stream());
          }
          return offset;
        }));
  }

  /** Waits for activations, and then sends each partition its number. */
  void round(int activations) throws Exception {
    for (int i = 0; i < activations; i++) {
      next(activated);
    }
    publish(bodyAsKey().key().producerBuilder(), numbers(0, 3));
    rounds.incrementAndGet();
  }

  Connection amqp() throws Exception {
    ConnectionFactory factory = new ConnectionFactory();
    factory.setHost(Client.host);
    factory.setPort(amqpPort);
    factory.setHandshakeTimeout((int) WAIT.toMillis());
    return factory.newConnection();
  }

  BlockingQueue<com.rabbitmq.client.Delivery> consume(Connection connection) throws Exception {
    BlockingQueue<com.rabbitmq.client.Delivery> deliveries = new LinkedBlockingQueue<>();
    Channel ch = connection.createChannel();
    ch.basicQos(1000);
    ch.basicConsume(name, false, Map.of("x-stream-offset", "first"), (tag, d) -> deliveries.add(d), tag -> {});
    return deliveries;
  }

  void toAmqp() throws Exception {
    UUID id = UUID.randomUUID();
    Producer producer = producer().build();
    send(producer, List.of(producer.messageBuilder().addData("body".getBytes())
        .properties().messageId(id).correlationId(7L).contentType("text/plain").creationTime(CREATED).messageBuilder()
        .applicationProperties().entry("text", "grüße").entry("long", 1L << 40).entry("yes", true).messageBuilder()
        .build()));
    try (Connection connection = amqp()) {
      var d = next(consume(connection));
      BasicProperties p = d.getProperties();
      expect(List.of(new String(d.getBody()), p.getMessageId(), p.getCorrelationId(), p.getContentType(),
          p.getTimestamp().getTime()), List.of("body", "urn:uuid:" + id, 7, "text/plain", CREATED), "message");
      expect(new TreeMap<>(p.getHeaders()), "{long=1099511627776, text=grüße, x-stream-offset=0, yes=true}",
          "headers");
    }
  }

  void fromAmqp() throws Exception {
    Map<String, Object> headers = new TreeMap<>(Map.of("text", "grüße", "long", 1L << 40, "yes", true));
    try (Connection connection = amqp()) {
      connection.createChannel().basicPublish("", name, new BasicProperties.Builder().messageId("id")
          .contentType("text/plain").timestamp(new Date(CREATED)).headers(headers).build(), "body".getBytes());
      Message m = next(new Inbox(fromFirst()).deliveries).message();
      var p = m.getProperties();
      expect(List.of(text(m), p.getMessageId(), p.getContentType(), p.getCreationTime()),
          List.of("body", "id", "text/plain", CREATED), "message");
      expect(new TreeMap<>(m.getApplicationProperties()), headers, "application properties");
      expect(m.getMessageAnnotations().get("x-routing-key"), name, "routing key");
    }
  }

  void subEntriesToAmqp() throws Exception {
    try (Connection connection = amqp()) {
      // RabbitMQ does not decompress
      boolean rabbit = connection.getServerProperties().get("platform").toString().startsWith("Erlang");
      int n = rabbit ? publishSubEntries(Compression.NONE) : publishSubEntries(Compression.values());
      var deliveries = consume(connection);
      for (int i = 0; i < n; i++) {
        var d = next(deliveries);
        expect(List.of(d.getProperties().getHeaders().get("x-stream-offset"), new String(d.getBody())),
            List.of(i, i), "offset and body");
      }
    }
  }
}
