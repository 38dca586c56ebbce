"""The arguments, and the helpers of all checks."""

import asyncio
import contextlib
import sys
import traceback

from rstream import AMQPMessage, Consumer, ConsumerOffsetSpecification, Producer, amqp_decoder, exceptions

MODE, PREFIX, HOST, *REST = sys.argv[1:]
WAIT = 120  # seconds until a message counts as lost
# The client takes one address. In a failover that is the last node, which stays.
BROKER = {"host": HOST, "port": int(REST[0 if MODE == "checks" else -1]), "username": "guest", "password": "guest"}


def expect(got, want, what):
    if got != want:
        raise AssertionError(f"{what}: got {got!r:.300}, want {want!r:.300}")


async def refused(call, error, what):
    with contextlib.suppress(error):
        await call
        raise AssertionError(f"{what}: no {error.__name__}")


async def take(queue):
    return await asyncio.wait_for(queue.get(), WAIT)


def numbers(first, end, identified=False):
    messages = [AMQPMessage(body=b"%d" % i) for i in range(first, end)]
    if identified:
        for i, message in enumerate(messages, first):
            message.publishing_id = i  # the constructor refuses it
    return messages


def at(kind, value=None):
    return {"offset_specification": ConsumerOffsetSpecification(kind, value)}


class Inbox(asyncio.Queue):
    def handle(self, message, context):
        self.put_nowait((message, context))

    async def bodies(self, n):
        return [(await take(self))[0].body for _ in range(n)]

    async def expect_numbers(self, first, end):
        """Reads the offsets from first to end-1, each of which must have its number as body."""
        for i in range(first, end):
            message, context = await take(self)
            expect((context.offset, message.body), (i, b"%d" % i), "offset and body")


class Stream:
    """A stream. Each of its producers and consumers has connections of its own."""

    def __init__(self, name):
        self.name, self.broker, self.clients = name, BROKER, []

    def open(self, kind, **options):
        self.clients.append(kind(**self.broker | options))
        return self.clients[-1]

    async def close(self):
        clients, self.clients = self.clients, []
        await asyncio.gather(*(client.close() for client in clients))

    async def publish(self, messages, name=None, **options):
        """Sends the messages in one batch, and waits for their confirms."""
        confirms = asyncio.Queue()
        await self.open(Producer, **options).send_batch(self.name, messages, name, confirms.put_nowait)
        await await_confirms(confirms, len(messages))

    async def publish_sub_entries(self, compressions):
        """Publishes 100 numbers in each compression, and returns their total."""
        producer, confirms = self.open(Producer), asyncio.Queue()
        for i, compression in enumerate(compressions):
            await producer.send_sub_entry(self.name, numbers(100 * i, 100 * i + 100), compression,
                                          on_publish_confirm=confirms.put_nowait)
        await await_confirms(confirms, len(compressions))
        return 100 * len(compressions)

    async def subscribe(self, consumer=None, **options):
        inbox = Inbox()
        await (consumer or self.open(Consumer)).subscribe(self.name, inbox.handle, decoder=amqp_decoder, **options)
        return inbox

    async def stored(self, name):
        return await self.open(Consumer).query_offset(self.name, name)

    async def store(self, name, offset):
        """Stores an offset, and waits until the broker returns it."""
        consumer = self.open(Consumer)
        await consumer.store_offset(self.name, name, offset)
        for _ in range(WAIT * 100):
            with contextlib.suppress(exceptions.OffsetNotFound):
                if await consumer.query_offset(self.name, name) == offset:
                    return
            await asyncio.sleep(0.01)
        raise AssertionError("the offset is not stored")

    async def sequence(self, name):
        return await (await self.open(Consumer).default_client).query_publisher_sequence(self.name, name)


async def await_confirms(confirms, n):
    for _ in range(n):
        expect((await take(confirms)).is_confirmed, True, "confirmed")


async def check(name, work):
    """Prints the result of work, and returns whether it has passed."""
    try:
        await work
    except Exception as e:
        traceback.print_exc()
        print(f"FAIL {name}: {e!r}", flush=True)
        return False
    print("ok", name, flush=True)
    return True
