"""Publishes and consumes while nodes fail. See ../README.md for the dialogue."""

import asyncio
import sys
import time

from rstream import Consumer, Producer
from rstream.recovery import BackOffRecoveryStrategy

from fixture import PREFIX, WAIT, Stream, await_confirms, check, expect, numbers

BATCH = 100  # messages


async def failover():
    s, sent = Stream(PREFIX), BATCH
    await s.publish(numbers(0, BATCH, identified=True), "early")
    await s.close()
    await s.store("reader", 42)
    inbox = await s.subscribe(s.open(Consumer, recovery_strategy=BackOffRecoveryStrategy(jitter=1)))
    producer = s.open(Producer)

    async def send():
        """The producer reconnects, but does not send again. Only one batch is on its way: the confirm of a later id
        would make the broker drop the repetition of an earlier one."""
        nonlocal sent
        late = time.monotonic() + WAIT
        while time.monotonic() < late:
            confirms = asyncio.Queue()
            try:
                batch = numbers(sent, sent + BATCH, identified=True)
                await producer.send_batch(s.name, batch, "producer", confirms.put_nowait)
                await await_confirms(confirms, BATCH)
            except Exception as e:
                print(f"batch {sent}: {e!r}", file=sys.stderr)
                await asyncio.sleep(0.2)
            else:
                sent += BATCH
                return
        raise AssertionError(f"batch {sent} is not confirmed")

    async def publish():
        nonlocal sent
        await send()
        print("publishing", flush=True)
        over = asyncio.get_running_loop().run_in_executor(None, sys.stdin.read)
        while not over.done():
            await send()
        await send()
        sent -= BATCH  # once more, for the new leader to drop
        await send()
        await send()

    async def expect_all(source):
        for i in range(sent):  # not by offsets: in RabbitMQ a stored offset takes one
            expect(await source.bodies(1), [b"%d" % i], "message")

    async def sequences():
        expect(await s.sequence("early"), BATCH - 1, "sequence of an earlier producer")
        expect(await s.sequence("producer"), sent - 1, "sequence")

    async def stored_offset():
        expect(await s.stored("reader"), 42, "stored offset")

    return [await check("confirms", publish()), await check("consumer", expect_all(inbox)),
            await check("stream", expect_all(await s.subscribe())), await check("sequences", sequences()),
            await check("stored-offset", stored_offset())]
