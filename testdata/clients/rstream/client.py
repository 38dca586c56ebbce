"""rstream, the Python client of RabbitMQ's stream protocol. Usage:

    client.py checks PREFIX HOST PORT TLS_PORT AMQP_PORT CA_FILE
    client.py failover STREAM HOST PORT...
"""

import asyncio
import contextlib
import ssl
import sys
import time

import pika
from rstream import (AMQPMessage, CompressionType, Consumer, FilterConfiguration, OffsetSpecification, OffsetType,
                     Producer, Properties, RouteType, SuperStreamConsumer, SuperStreamProducer, amqp_decoder,
                     exceptions)

from failover import failover
from fixture import (BROKER, HOST, MODE, PREFIX, REST, WAIT, Inbox, Stream, at, await_confirms, check, expect, numbers,
                     refused, take)


async def login(s):
    await refused(Producer(**BROKER | {"password": "wrong"}).start(), exceptions.AuthenticationFailure, "password")
    await refused(Producer(**BROKER, vhost="missing").start(), exceptions.VirtualHostAccessFailure, "vhost")


async def tls(s):
    context = ssl.create_default_context(cafile=REST[3])
    s.broker = BROKER | {"port": int(REST[1]), "ssl_context": context}
    await s.publish(numbers(0, 1000))
    await (await s.subscribe()).expect_numbers(0, 1000)


async def create_delete(s):
    name, admin = s.name + ".limited", s.open(Consumer)
    limits = {"max-age": "1h", "max-length-bytes": "50000000", "stream-max-segment-size-bytes": "5000000"}
    expect(await admin.stream_exists(name), False, "exists before")
    await admin.create_stream(name, limits)
    expect(await admin.stream_exists(name), True, "exists")
    await refused(admin.create_stream(name, limits), exceptions.StreamAlreadyExists, "the same arguments")
    await refused(admin.create_stream(name, limits | {"max-age": "1m"}), exceptions.PreconditionFailed, "others")
    await admin.delete_stream(name)
    await refused(admin.delete_stream(name), exceptions.StreamDoesNotExist, "second deletion")
    await refused(s.open(Producer).send_wait(name, b""), exceptions.StreamDoesNotExist, "producer")
    await refused(admin.subscribe(name, print), exceptions.StreamDoesNotExist, "consumer")


async def confirm(s):
    """Sends in each of the client's three ways. The consumer has one credit."""
    inbox = await s.subscribe(initial_credit=1)
    producer, confirms = s.open(Producer), asyncio.Queue()
    for message in numbers(0, 10):
        await producer.send_wait(s.name, message, timeout=WAIT)
    for message in numbers(10, 500):
        await producer.send(s.name, message, on_publish_confirm=confirms.put_nowait)
    await await_confirms(confirms, 490)
    await s.publish(numbers(500, 1000))
    await inbox.expect_numbers(0, 1000)


async def large_body(s):
    body = b"large " * 150000
    await s.publish([AMQPMessage(body=body)])
    expect(await (await s.subscribe()).bodies(1), [body], "body")


COMPRESSIONS = [CompressionType.No, CompressionType.Gzip]  # the client has no other codecs


async def sub_entries(s):
    n = await s.publish_sub_entries(COMPRESSIONS)
    await (await s.subscribe()).expect_numbers(0, n)
    await (await s.subscribe(**at(OffsetType.OFFSET, 150))).expect_numbers(150, n)


async def deduplication(s):
    expect(await s.sequence("producer"), 0, "sequence of a new name")
    await s.publish(numbers(0, 10, identified=True), "producer")
    await s.publish(numbers(5, 15, identified=True), "producer")
    expect(await s.sequence("producer"), 14, "sequence")
    await s.publish(numbers(15, 16), "producer")  # the client continues the sequence
    await (await s.subscribe()).expect_numbers(0, 16)


async def offsets(s):
    await s.publish(numbers(0, 10))
    between = int(time.time() * 1000) + 1
    while time.time() * 1000 < between + 1:
        await asyncio.sleep(0)
    await s.publish(numbers(10, 20))
    await s.publish(numbers(20, 21))
    starts = {0: at(OffsetType.FIRST), 7: at(OffsetType.OFFSET, 7), 10: at(OffsetType.TIMESTAMP, between),
              20: at(OffsetType.LAST), 21: at(OffsetType.NEXT)}
    inboxes = {first: await s.subscribe(**start) for first, start in starts.items()}
    await s.publish(numbers(21, 22))
    for first, inbox in inboxes.items():
        await inbox.expect_numbers(first, 22)


async def stored_offsets(s):
    await s.publish(numbers(0, 10))
    await refused(s.stored("reader"), exceptions.OffsetNotFound, "offset of a new name")
    await s.store("reader", 8)
    await s.store("reader", 3)
    await (await s.subscribe(**at(OffsetType.OFFSET, await s.stored("reader") + 1))).expect_numbers(4, 10)


async def body_as_key(message):
    return message.body.decode()


async def filters(s):
    """There is no filter in the client, so it sees the chunks that the broker sends."""
    for body in b"red", b"green", b"plain", b"blue":
        await s.publish([AMQPMessage(body=body)], filter_value_extractor=None if body == b"plain" else body_as_key)
    for values, unfiltered, first in (["red", "blue"], False, b"red"), (["blue"], True, b"plain"):
        inbox = await s.subscribe(filter_input=FilterConfiguration(values, lambda _: True, unfiltered))
        expect(await inbox.bodies(2), [first, b"blue"], values)


async def deletion(s):
    news = asyncio.Queue()
    await s.publish(numbers(0, 1), on_close_handler=news.put_nowait)
    await s.subscribe(s.open(Consumer, on_close_handler=news.put_nowait))
    await s.open(Consumer).delete_stream(s.name)
    for _ in "producer", "consumer":
        end = await take(news)
        expect((end.reason, end.streams), ("Metadata Update", [s.name]), "end")


GROUP = {"single-active-consumer": "true", "name": "group"}


async def single_active(s):
    """The second consumer continues after the offset that is stored when it takes over."""

    async def from_first(active, context):
        return OffsetSpecification(OffsetType.FIRST, 0)

    async def after_stored(active, context):
        return OffsetSpecification(OffsetType.OFFSET, await s.stored("group") + 1)

    first = s.open(Consumer)
    a = await s.subscribe(first, properties=GROUP, consumer_update_listener=from_first)
    b = await s.subscribe(properties=GROUP, consumer_update_listener=after_stored)
    await s.publish(numbers(0, 10))
    await a.expect_numbers(0, 10)
    await s.store("group", 5)
    await first.close()
    await b.expect_numbers(6, 10)


@contextlib.asynccontextmanager
async def super_stream(s, routing, partitions=0, keys=None):
    """Creates a super stream, and yields a function that sends bodies as their own keys."""
    await s.open(SuperStreamConsumer, super_stream=s.name).create_super_stream(s.name, partitions, keys)

    async def send(*bodies):
        confirms = asyncio.Queue()
        for body in bodies:  # a producer for each, because one that routes by key keeps the route of its first key
            producer = s.open(SuperStreamProducer, super_stream=s.name, routing=routing, routing_extractor=body_as_key)
            await producer.start()
            await producer.send(AMQPMessage(body=body.encode()), confirms.put_nowait)
        await await_confirms(confirms, len(bodies))

    yield send
    await s.close()
    await s.open(SuperStreamConsumer, super_stream=s.name).delete_super_stream(s.name)


async def subscribe_all(s, **options):
    consumer, inbox = s.open(SuperStreamConsumer, super_stream=s.name), Inbox()
    await consumer.subscribe(inbox.handle, decoder=amqp_decoder, **options)
    return consumer, inbox


async def routes(s, n):
    """Returns "key>partition" for n messages, sorted."""
    _, inbox = await subscribe_all(s)
    got = [await take(inbox) for _ in range(n)]
    return " ".join(sorted(f"{m.body.decode()}>{context.stream[len(s.name) + 1:]}" for m, context in got))


async def super_hash(s):
    async with super_stream(s, RouteType.Hash, partitions=3) as send:
        await send(*"abcdef")
        expect(await routes(s, 6), "a>1 b>2 c>0 d>0 e>1 f>2", "partitions, which are not those of Go and Java")


async def super_key(s):
    async with super_stream(s, RouteType.Key, keys=["north", "south", "east"]) as send:
        await send("south", "east", "south")
        expect(await routes(s, 3), "east>east south>south south>south", "partitions")


async def super_single_active(s):
    """A second consumer takes one of three partitions, and then all."""
    activated, rounds = asyncio.Queue(), 0

    async def resume(active, context):
        if active:
            activated.put_nowait(context.stream)
        return OffsetSpecification(OffsetType.OFFSET, rounds)

    def join():
        return subscribe_all(s, properties=GROUP | {"super-stream": s.name}, consumer_update_listener=resume)

    async def send_round(activations):
        nonlocal rounds
        for _ in range(activations):
            await take(activated)
        await send(*"012")
        rounds += 1

    async with super_stream(s, RouteType.Key, partitions=3) as send:
        first, a = await join()
        await send_round(3)
        expect(sorted(await a.bodies(3)), [b"0", b"1", b"2"], "partitions of the only consumer")
        _, b = await join()
        await send_round(1)
        expect(sorted(await a.bodies(2)), [b"0", b"2"], "partitions of the first consumer")
        expect(await b.bodies(1), [b"1"], "partitions of the second consumer")
        await first.close()
        await send_round(2)
        expect(sorted(await b.bodies(3)), [b"0", b"1", b"2"], "partitions of the remaining consumer")


HEADERS = {"text": "grüße", "int": 7, "yes": True}


async def with_amqp(work):
    """Calls work with a channel of pika, in a thread."""

    def run():
        parameters = pika.ConnectionParameters(HOST, int(REST[2]), socket_timeout=WAIT, stack_timeout=WAIT)
        with pika.BlockingConnection(parameters) as connection:
            return work(connection.channel())

    return await asyncio.to_thread(run)


async def read_amqp(s, n):
    def read(ch):
        ch.basic_qos(prefetch_count=n)
        deliveries = ch.consume(s.name, arguments={"x-stream-offset": "first"}, inactivity_timeout=WAIT)
        return [next(deliveries)[1:] for _ in range(n)]

    return await with_amqp(read)


async def to_amqp(s):
    properties = Properties(message_id="id", content_type="text/plain", reply_to="back")
    await s.publish([AMQPMessage(body=b"body", properties=properties, application_properties=HEADERS)])
    (p, body), = await read_amqp(s, 1)
    expect((body, p.message_id, p.content_type, p.reply_to), (b"body", "id", "text/plain", "back"), "message")
    expect(p.headers, HEADERS | {"x-stream-offset": 0}, "headers")


async def from_amqp(s):
    properties = pika.BasicProperties(message_id="id", content_type="text/plain", headers=HEADERS)
    await with_amqp(lambda ch: ch.basic_publish("", s.name, b"body", properties))
    m, _ = await take(await s.subscribe())
    expect((m.body, m.properties.message_id, m.properties.content_type), (b"body", b"id", b"text/plain"), "message")
    expect(m.application_properties, {b"text": "grüße".encode(), b"int": 7, b"yes": True}, "application properties")
    expect(m.message_annotations[b"x-routing-key"], s.name.encode(), "routing key")


async def sub_entries_to_amqp(s):
    platform = await with_amqp(lambda ch: ch.connection._impl.server_properties["platform"])
    # RabbitMQ does not decompress
    n = await s.publish_sub_entries(COMPRESSIONS[:1] if platform.startswith("Erlang") else COMPRESSIONS)
    got = [(p.headers["x-stream-offset"], body) for p, body in await read_amqp(s, n)]
    expect(got, [(i, b"%d" % i) for i in range(n)], "offsets and bodies")


CHECKS = {
    "login": login, "tls": tls, "create-delete": create_delete, "confirm": confirm, "large-body": large_body,
    "sub-entries": sub_entries, "deduplication": deduplication, "offsets": offsets, "stored-offsets": stored_offsets,
    "filter": filters, "deletion": deletion, "single-active": single_active, "super-hash": super_hash,
    "super-key": super_key, "super-single-active": super_single_active, "to-amqp": to_amqp, "from-amqp": from_amqp,
    "sub-entries-to-amqp": sub_entries_to_amqp,
}


async def on_new_stream(name, work):
    s = Stream(f"{PREFIX}.{name}")
    async with Consumer(**BROKER) as admin:
        await admin.create_stream(s.name)
        await work(s)
        await s.close()
        await admin.delete_stream(s.name, missing_ok=True)


async def checks():
    return await asyncio.gather(*(check(name, on_new_stream(name, work)) for name, work in CHECKS.items()))


sys.exit(not all(asyncio.run(checks() if MODE == "checks" else failover())))
