"""librdkafka and pika on the same streams. Usage: client.py AMQP_URL PREFIX KAFKA_HOST:PORT"""

import sys
import time
import traceback

import pika
from confluent_kafka import AcknowledgeType, Consumer, KafkaError, Producer, ShareConsumer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

URL, PREFIX, BOOTSTRAP = sys.argv[1:4]
WAIT = 120  # seconds; only a failure takes so long
TIME = 1_700_000_000_123
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")


def expect(got, want, what):
    if got != want:
        raise AssertionError(f"{what}: got {got!r}, want {want!r}")


def settings(more=None):
    return {"bootstrap.servers": BOOTSTRAP, **(more or {})}


def create(topic, partitions):
    admin = AdminClient(settings())
    admin.create_topics([NewTopic(topic, partitions)])[topic].result(WAIT)


def send(topic, records, more=None):
    """Returns the partition and the offset of each record, by its key."""
    producer, places, errors = Producer(settings(more)), {}, []

    def delivered(error, m):
        errors.append(error)
        places[m.key()] = (m.partition(), m.offset())

    for record in records:
        producer.produce(topic, on_delivery=delivered, **record)
    producer.flush(WAIT)
    expect(errors, [None] * len(records), "the delivery reports")
    return places


def member(topic, more=None):
    defaults = {"group.id": topic, "auto.offset.reset": "earliest", "enable.auto.commit": False, "check.crcs": True}
    consumer = Consumer(settings({**defaults, **(more or {})}))
    consumer.subscribe([topic])
    return consumer


def take(consumer, count):
    messages = consumer.consume(count, WAIT)
    expect([m.error() for m in messages], [None] * count, "the errors of the records")
    return messages


def to_amqp(topic):
    create(topic, 1)
    for offset, codec in enumerate(CODECS):
        record = {"key": codec, "value": codec * 500, "headers": [("h", codec)], "timestamp": TIME}
        places = send(topic, [record], {"compression.type": codec, "enable.idempotence": True})
        expect(places, {codec.encode(): (0, offset)}, "the place")
    send(topic, [{"key": "gone", "value": None}])
    with pika.BlockingConnection(pika.URLParameters(URL)) as connection:
        channel = connection.channel()
        channel.basic_qos(prefetch_count=100)
        deliveries = channel.consume(f"{topic}-0", arguments={"x-stream-offset": "first"}, inactivity_timeout=WAIT)
        for codec in CODECS:
            method, properties, body = next(deliveries)
            expect((method.routing_key, body), (codec, codec.encode() * 500), "the key and the body")
            expect((properties.headers["h"], properties.headers["timestamp_in_ms"]), (codec, TIME), "the headers")
        method, properties, body = next(deliveries)
        expect((method.routing_key, body, properties.headers["x-kafka-tombstone"]), ("gone", b"", True), "a tombstone")


def from_amqp(topic):
    create(topic, 12)
    keys = [f"customer-{i}" for i in range(8)]
    places = send(topic, [{"key": key, "value": "kafka"} for key in keys], {"partitioner": "murmur2_random"})
    with pika.BlockingConnection(pika.URLParameters(URL)) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for key in keys:
            headers = {"n": 7, "timestamp_in_ms": TIME, "x-kafka-tombstone": True}
            channel.basic_publish(topic, key, b"", pika.BasicProperties(headers=headers))
    consumer = member(topic)
    tombstones = [m for m in take(consumer, 2 * len(keys)) if m.value() is None]
    consumer.close()
    expect(sorted(m.key().decode() for m in tombstones), keys, "the keys of the tombstones")
    for m in tombstones:
        expect((m.partition(), m.headers(), m.timestamp()[1]), (places[m.key()][0], [("n", b"7")], TIME), "a record")


def group(topic):
    send(topic, [{"value": str(i)} for i in range(10)])  # this creates the topic
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
    for first in (0, 5):
        consumer = member(topic, {**login, "sasl.username": "guest", "sasl.password": "guest"})
        messages = take(consumer, 5)
        expect([int(m.value()) for m in messages], list(range(first, first + 5)), "the values")
        consumer.commit(messages[-1], asynchronous=False)
        consumer.close()


def transactions(topic):
    create(topic, 1)
    producer = Producer(settings({"transactional.id": topic}))
    producer.init_transactions(WAIT)
    for value in ("aborted", "committed", "aborted"):
        producer.begin_transaction()
        producer.produce(topic, value)
        producer.flush(WAIT)
        (producer.commit_transaction if value == "committed" else producer.abort_transaction)(WAIT)
    consumer = member(topic, {
        "group.protocol": "consumer", "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-256",
        "sasl.username": "guest", "sasl.password": "guest",
    })
    expect(take(consumer, 1)[0].value(), b"committed", "the value")
    deadline = time.monotonic() + WAIT
    while consumer.position(consumer.assignment())[0].offset < 6:  # Quix Streams waits for this
        expect((consumer.poll(0.1), time.monotonic() < deadline), (None, True), "on the way to the end")
    consumer.close()


def share(topic):
    create(topic, 2)
    send(topic, [{"key": how, "value": how * 100} for how in ("ACCEPT", "REJECT", "RELEASE")], {"compression.type": "zstd"})
    admin = AdminClient(settings())
    start = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
    for done in admin.incremental_alter_configs([ConfigResource("group", topic, incremental_configs=[start])]).values():
        done.result(WAIT)
    consumer = ShareConsumer(settings({"group.id": topic, "share.acknowledgement.mode": "explicit"}))
    consumer.subscribe([topic])
    counts, deadline = {}, time.monotonic() + WAIT
    while sum(counts.values()) < 7 and time.monotonic() < deadline:
        for m in consumer.poll(0.1):
            counts[m.key().decode()] = m.delivery_count()
            consumer.acknowledge(m, getattr(AcknowledgeType, m.key().decode()))
    consumer.close()
    expect(counts, {"ACCEPT": 1, "REJECT": 1, "RELEASE": 5}, "the deliveries")


def refusals(topic):
    errors, deadline = [], time.monotonic() + WAIT
    producer = Producer(settings({
        "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "guest",
        "sasl.password": "wrong", "error_cb": lambda error: errors.append(error.code()),
    }))
    while KafkaError._AUTHENTICATION not in errors and time.monotonic() < deadline:
        producer.poll(0.1)
    expect(KafkaError._AUTHENTICATION in errors, True, "a wrong password is refused")


failed = False
for check in (to_amqp, from_amqp, group, transactions, share, refusals):
    title = check.__name__.replace("_", "-")
    try:
        check(f"{PREFIX}.{title}")
        print("ok", title, flush=True)
    except Exception as e:
        failed = True
        traceback.print_exc()
        print(f"FAIL {title}: {e!r}", flush=True)
sys.exit(failed)
